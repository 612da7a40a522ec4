//! Formats the result of a login in the words of the dashboard.

use portcullis_client::pb::v1::{AuthenticateResponse, Decision, ExplainResponse, Reason, Step, Verdict};
use portcullis_model::auth;
use portcullis_model::auth::StepVerdict;
use portcullis_model::text::printable;
use portcullis_server::words;

use crate::cli::terminal::layout::screen;
use crate::cli::terminal::output::{count, fields, join, list, pairs, span, table, time, yes_no};

/// Whether an authenticator or the cluster's settings have decided. A broker denies a client also if its backend is down.
pub(in crate::cli) fn is_decided(response: &AuthenticateResponse) -> bool {
    match response.decision() {
        Decision::Allow => true,
        Decision::Deny => !is_failure(response.reason()),
        Decision::Continue | Decision::Unspecified => false,
    }
}

pub(in crate::cli) fn is_failure(reason: Reason) -> bool {
    domain_reason(reason).is_some_and(auth::Reason::is_failure)
}

fn domain_reason(reason: Reason) -> Option<auth::Reason> {
    let mut all = auth::Reason::ALL.iter().copied();
    all.find(|known| known.name() == reason.as_str_name())
}

/// A reason in words, which name the authenticator if its backend has failed.
pub(in crate::cli) fn reason_at(reason: Reason, authenticator: &str, step: Option<&Step>) -> String {
    let detail = step.map(|step| step.detail.as_str());
    domain_reason(reason)
        .map(|reason| words::reason_of_step(reason, authenticator, detail))
        .unwrap_or_default()
}

/// The name of a reason in the API, or nothing if there is none.
pub(in crate::cli) fn reason_name(reason: Reason) -> String {
    match reason {
        Reason::Unspecified => String::new(),
        _ => reason.as_str_name().to_owned(),
    }
}

/// One or two lines, or all fields with `--wide`.
pub(in crate::cli) fn result(response: &AuthenticateResponse) -> String {
    let is_coarse = response.reason() == Reason::BadUsernameOrPassword && response.authenticator.is_empty();
    let retry = format!(
        "The next password is checked in {}. See `portcullis user unlock`.",
        span(response.retry_after.as_ref())
    );
    let advice = match response.decision() {
        Decision::Allow => "",
        _ if response.reason() == Reason::Locked => &retry,
        _ if is_coarse => "An unknown, disabled or expired user gets this too. --explain shows which.",
        _ => "--explain shows what each authenticator did.",
    };
    join("\n", &[headline(response, &[]), footer(response, advice)])
}

/// The result, then what each authenticator did.
pub(in crate::cli) fn explanation(explained: &ExplainResponse) -> String {
    let response = explained.decision.clone().unwrap_or_default();
    let steps = match explained.steps.as_slice() {
        [] => String::new(),
        steps => step_list(steps),
    };
    join(
        "\n\n",
        &[headline(&response, &explained.steps), steps, footer(&response, "")],
    )
}

fn headline(response: &AuthenticateResponse, steps: &[Step]) -> String {
    let cause = steps
        .iter()
        .rfind(|step| matches!(step.verdict(), Verdict::Denied | Verdict::Failed));
    let why = if let Some(step) = cause {
        reason_at(step.reason(), &step.authenticator, Some(step))
    } else if let Some(error) = &response.error {
        words::cause(&error.message)
    } else {
        reason_at(response.reason(), &response.authenticator, None)
    };
    let line = match response.decision() {
        Decision::Allow if response.authenticator.is_empty() => "Allowed: No authenticator is on.".to_owned(),
        Decision::Allow => format!(
            "Allowed by {}{}.",
            words::authenticator(&response.authenticator),
            identity(response)
        ),
        Decision::Continue => "Not decided: The exchange continues.".to_owned(),
        _ if is_decided(response) => format!("Denied: {why}."),
        _ => format!("Not decided: {why}."),
    };
    printable(&line).into_owned()
}

/// What a broker learns about the client, in parentheses.
fn identity(response: &AuthenticateResponse) -> String {
    let mut parts = Vec::new();
    if response.is_superuser {
        parts.push("superuser".to_owned());
    }
    for (label, value) in [
        ("until", time(response.expire_at.as_ref())),
        ("client ID", response.client_id_override.clone()),
        ("namespace", response.namespace.clone()),
        ("in", response.groups.join(", ")),
    ] {
        if !value.is_empty() {
            parts.push(format!("{label} {value}"));
        }
    }
    if !response.client_attrs.is_empty() {
        parts.push(count(response.client_attrs.len() as u64, "attribute"));
    }
    if !response.acl.is_empty() {
        parts.push(count(response.acl.len() as u64, "rule"));
    }

    if parts.is_empty() {
        return String::new();
    }
    format!(" ({})", parts.join(", "))
}

/// A terminal gets the advice. Scripts look for the names of the API.
fn footer(response: &AuthenticateResponse, advice: &str) -> String {
    let (decision, reason) = match &response.error {
        Some(error) => ("none", reason_name(error.reason())),
        None => (response.decision().as_str_name(), reason_name(response.reason())),
    };
    if screen().stdout.is_some() {
        advice.to_owned()
    } else if screen().is_wide {
        let names = [("decision", decision.to_owned()), ("reason", reason)];
        fields(names.into_iter().chain(further_fields(response)))
    } else if reason.is_empty() {
        format!("decision {decision}")
    } else {
        format!("decision {decision}  reason {reason}")
    }
}

fn further_fields(response: &AuthenticateResponse) -> Vec<(&'static str, String)> {
    if let Some(error) = &response.error {
        return vec![("error", error.message.clone()), ("node", response.node.clone())];
    }
    vec![
        ("authenticator", response.authenticator.clone()),
        ("superuser", yes_no(response.is_superuser)),
        ("attributes", pairs(&response.client_attrs)),
        ("client id", response.client_id_override.clone()),
        ("expires", time(response.expire_at.as_ref())),
        ("rules", response.acl.len().to_string()),
        ("node", response.node.clone()),
        ("revision", response.revision.to_string()),
        ("staleness", span(response.staleness.as_ref())),
    ]
}

/// What each authenticator did.
pub(in crate::cli) fn step_list(steps: &[Step]) -> String {
    if screen().is_wide {
        return list::<Step>(
            &[
                ("AUTHENTICATOR", |step| step.authenticator.clone()),
                ("VERDICT", |step| step.verdict().as_str_name().to_owned()),
                ("REASON", |step| reason_name(step.reason())),
                ("TOOK", |step| span(step.took.as_ref())),
                ("QUEUE", |step| span(step.queued.as_ref())),
                ("BACKEND", |step| span(step.backend.as_ref())),
                ("HASHING", |step| span(step.hashing.as_ref())),
                ("DETAIL", |step| step.detail.clone()),
            ],
            steps,
        );
    }
    let row = |step: &Step| {
        let took = if step.verdict() == Verdict::NotReached {
            String::new()
        } else {
            span(step.took.as_ref())
        };
        [
            words::authenticator(&step.authenticator).to_owned(),
            verdict(step.verdict()).to_owned(),
            took,
            why(step),
        ]
    };
    table(["AUTHENTICATOR", "RESULT", "TOOK", "WHY"], steps.iter().map(row))
}

fn verdict(verdict: Verdict) -> &'static str {
    words::verdict(match verdict {
        Verdict::Allowed => StepVerdict::Allowed,
        Verdict::Denied => StepVerdict::Denied,
        Verdict::NotFound => StepVerdict::NotFound,
        Verdict::Skipped => StepVerdict::Skipped,
        Verdict::Failed => StepVerdict::Failed,
        Verdict::Continues => StepVerdict::Continues,
        Verdict::NotReached | Verdict::Unspecified => StepVerdict::NotReached,
    })
}

fn why(step: &Step) -> String {
    let reason = reason_at(step.reason(), "", Some(step));
    let why = join(". ", &[reason, words::cause(&step.detail)]);
    if why.is_empty() { why } else { why + "." }
}

#[cfg(test)]
mod tests {
    use portcullis_client::pb::v1::Undecided;

    use super::*;

    #[test]
    fn a_result_has_the_words_of_the_dashboard_and_a_line_for_scripts() {
        for (decision, reason, text) in [
            (
                Decision::Allow,
                Reason::Unspecified,
                "Allowed by PostgreSQL.\ndecision ALLOW",
            ),
            (
                Decision::Deny,
                Reason::BadUsernameOrPassword,
                "Denied: Wrong password.\ndecision DENY  reason BAD_USERNAME_OR_PASSWORD",
            ),
            (
                Decision::Deny,
                Reason::BackendUnavailable,
                "Not decided: PostgreSQL is down.\ndecision DENY  reason BACKEND_UNAVAILABLE",
            ),
        ] {
            let response = AuthenticateResponse {
                decision: decision.into(),
                reason: reason.into(),
                authenticator: "password_based:postgresql".into(),
                ..AuthenticateResponse::default()
            };
            assert_eq!(result(&response), text);
        }
    }

    #[test]
    fn an_explanation_shows_the_detail_of_each_step_and_why_there_is_no_decision() {
        let step = Step {
            authenticator: "users".into(),
            verdict: Verdict::Failed.into(),
            reason: Reason::Overloaded.into(),
            detail: "No free connection.".into(),
            ..Step::default()
        };
        let error = Undecided {
            reason: Reason::Overloaded.into(),
            ..Undecided::default()
        };
        let text = explanation(&ExplainResponse {
            decision: Some(AuthenticateResponse {
                error: Some(error),
                ..AuthenticateResponse::default()
            }),
            steps: vec![step],
            permissions: Vec::new(),
        });
        assert!(text.starts_with("Not decided: Node overloaded.\n"), "{text}");
        assert!(text.contains("Node overloaded. No free connection.\n"), "{text}");
    }
}
