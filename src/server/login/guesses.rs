//! Tells the limits on guesses about a login, and reads from its steps which passwords were compared.

use portcullis_backends::{Attempt, AttemptResult, GuessReservation, LinkAnswer, LinkName};
use portcullis_model::auth::{
    Chain, Credentials, Decision, Feature, LoginOutcome, Reason, Secret, StepVerdict, UserKind,
};
use tokio::time::Instant;

use super::chain::LimitedChain;

impl<'a> LimitedChain<'a> {
    /// Reserves the guesses of a login.
    pub(super) async fn admit(&self, credentials: &Credentials, deadline: Instant) -> GuessReservation<'a> {
        let is_proof = !credentials.auth_method.is_empty();
        let secret = if is_proof {
            Some(credentials.auth_data.as_slice())
        } else {
            credentials.password.as_ref().map(Secret::expose)
        };
        let counts_apart = credentials.namespace.is_from_key && self.store.has(Feature::TenantAddresses);
        let attempt = Attempt {
            chain: &self.chain.name,
            secret: secret.unwrap_or_default(),
            is_proof,
            client_id: &credentials.client_id,
            address: &credentials.peer_host,
            tenant: if counts_apart { &credentials.namespace.name } else { "" },
            is_address_exempt: credentials.is_behind_gateway || self.settings.exempts(&credentials.peer_host),
            can_use_certificate: !credentials.cert_pem.is_empty() && checks_certificates(self.chain),
            has_secret_id: false,
            is_signed_in: false,
            deadline: deadline.into_std(),
        };
        let names = secret.is_some().then(|| link_names(self.chain, credentials));
        self.guesses
            .admit(&attempt, names.into_iter().flatten(), self.settings.guess_limit)
            .await
    }
}

fn link_names<'a>(chain: &'a Chain, credentials: &'a Credentials) -> impl Iterator<Item = LinkName<'a>> + Send {
    chain.lookup_names(credentials).filter_map(|(position, name)| {
        let link = chain.links.get(position)?;
        Some(LinkName {
            link: position,
            authenticator: &link.id,
            presence: link.provider.presence(&name),
            name,
        })
    })
}

fn checks_certificates(chain: &Chain) -> bool {
    let mut enabled = chain.links.iter().filter(|link| link.enabled);
    enabled.any(|link| link.users.is_some_and(|users| users.kind == UserKind::Certificate))
}

/// What the authenticator at this position has said about the password.
pub(super) fn link_answer(
    chain: &Chain,
    credentials: &Credentials,
    decision: &Decision,
    position: usize,
) -> LinkAnswer {
    let (Some(link), Some(step)) = (chain.links.get(position), decision.steps.get(position)) else {
        return LinkAnswer::Unchecked;
    };
    match (step.verdict, step.reason) {
        (StepVerdict::Allowed, _) => LinkAnswer::Right,
        (StepVerdict::NotFound, _) => LinkAnswer::NotFound,
        (StepVerdict::Denied, Some(reason)) => {
            let has_password = link.provider.lookup_name(credentials).is_some();
            if has_password {
                denial_answer(reason, credentials)
            } else {
                LinkAnswer::Unchecked
            }
        }
        (StepVerdict::Failed, _) if credentials.standing.was_compared_at(position) => LinkAnswer::Wrong,
        // The hash of a built-in user is unusable. Later authenticators have no reservation, so their answers count here.
        (StepVerdict::Failed, Some(Reason::BackendBadResponse)) if link.users.is_some() => LinkAnswer::Wrong,
        _ => LinkAnswer::Unchecked,
    }
}

fn denial_answer(reason: Reason, credentials: &Credentials) -> LinkAnswer {
    match reason {
        // Authenticators give these reasons only after the right password.
        Reason::UserDisabled | Reason::CredentialExpired | Reason::ClientIdMismatch => LinkAnswer::Right,
        // The authenticator was not asked, and then it has no reservation, or it could only pass the login on.
        Reason::Locked | Reason::RateLimited | Reason::Overloaded => LinkAnswer::NotFound,
        Reason::ScramBadProof => LinkAnswer::Wrong,
        _ if credentials.auth_method.is_empty() => LinkAnswer::Wrong,
        // An exchange has failed before its proof was checked, or after a right one.
        _ => LinkAnswer::Unchecked,
    }
}

/// `is_right` says whether an authenticator has accepted the client's credential.
pub(super) fn attempt_result(credentials: &Credentials, decision: &Decision, is_right: bool) -> AttemptResult {
    match decision.outcome {
        // An operator can claim any client ID and address.
        LoginOutcome::Allow(_) if credentials.trace.is_recording() => AttemptResult::Right(None),
        LoginOutcome::Allow(_) => AttemptResult::Right(
            decision
                .steps
                .iter()
                .position(|step| step.verdict == StepVerdict::Allowed),
        ),
        LoginOutcome::Deny(_) if is_right => AttemptResult::Right(None),
        LoginOutcome::Deny(reason) if reason.is_failure() || reason.is_guess_limit() => AttemptResult::Inconclusive,
        LoginOutcome::Deny(_) => AttemptResult::Wrong,
        LoginOutcome::Continue(_) => AttemptResult::Unchecked,
    }
}
