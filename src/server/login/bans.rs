//! Denies a login by a ban, or by another check that is no authenticator.

use std::time::Duration;

use portcullis_model::auth::{Ban, Decision, LoginOutcome, LoginStep, Reason, StepVerdict};

pub(super) fn denial(ban: &Ban, steps: Vec<LoginStep>) -> Decision {
    let mut detail = format!("the {} `{}` is banned", ban.subject.kind(), ban.subject);
    if !ban.reason.is_empty() {
        detail.push_str(": ");
        detail.push_str(&ban.reason);
    }
    refusal("Bans", Reason::Banned, detail, steps)
}

/// A denial by a check that is no authenticator, after these steps.
pub(super) fn refusal(check: &str, reason: Reason, detail: String, mut steps: Vec<LoginStep>) -> Decision {
    steps.push(LoginStep {
        authenticator: check.to_owned(),
        verdict: StepVerdict::Denied,
        reason: Some(reason),
        detail,
        took: Duration::ZERO,
        times: Default::default(),
    });
    Decision {
        outcome: LoginOutcome::Deny(reason),
        authenticator: check.to_owned(),
        steps,
        last_message: Vec::new(),
    }
}
