//! Asks a chain within the limits on guesses and the deadline.

use std::pin::pin;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use super::bans;
use crate::auth::{
    Ban, Chain, Clock, ClusterSettings, Credentials, Deadline, Decision, LoginOutcome, LookupName, NameKind, Reason,
    Secret, StepVerdict,
};
use crate::backends::{Attempt, AttemptResult, GuessLimiter, with_dummy_hash};
use crate::permissions::{
    AllowedLogin, Client, Separator, StoreView, Tenant, ban_of, is_in_deleted_namespace, sent_names,
};
use crate::store::{BannedNames, Store};

/// A chain with all that it needs to decide.
pub(super) struct LimitedChain<'a> {
    pub(super) chain: &'a Chain,
    pub(super) guesses: &'a GuessLimiter,
    pub(super) settings: &'a ClusterSettings,
    pub(super) store: &'a Store,
    pub(super) clock: &'a dyn Clock,
    /// The revision that this node had applied before it chose the chain.
    pub(super) revision: u64,
    /// The broker ignores a client ID that a token or a backend returns.
    pub(super) keeps_client_id: bool,
}

pub(super) struct ChainAnswer {
    pub(super) decision: Decision,
    /// Set if the login is allowed.
    pub(super) client: Option<Client>,
}

impl From<Decision> for ChainAnswer {
    fn from(decision: Decision) -> Self {
        Self { decision, client: None }
    }
}

impl LimitedChain<'_> {
    /// Sets the deadline and the standing of the credentials.
    pub(super) async fn ask(&self, credentials: &mut Credentials, deadline: Instant) -> ChainAnswer {
        if self.store.has_bans()
            && let Some(ban) = self.ban_before_login(credentials)
        {
            return bans::denial(&ban, Vec::new()).into();
        }
        credentials.deadline = Deadline::at(deadline.into_std());
        let secret = match credentials.auth_method.is_empty() {
            true => credentials.password.as_ref().map(Secret::expose),
            false => Some(credentials.auth_data.as_slice()),
        };
        let attempt = Attempt {
            chain: &self.chain.name,
            secret: secret.unwrap_or_default(),
            client_id: &credentials.client_id,
            address: &credentials.peer_host,
            is_behind_gateway: credentials.is_behind_gateway,
            has_secret_id: false,
            is_signed_in: false,
            deadline: deadline.into_std(),
        };
        let names = secret
            .map(|_| self.chain.lookup_names(credentials))
            .into_iter()
            .flatten();
        let ticket = self.guesses.admit(&attempt, names, self.settings.guess_limit).await;
        let standing = &mut credentials.standing;
        (standing.is_known, standing.name, standing.refusal) = (ticket.is_known(), ticket.name(), ticket.refusal);

        // Most logins end before the timer is first polled, and then it is never created.
        let timer = pin!(async { sleep_until(deadline).await });
        // Pinned here, because each layer that takes the future by value would hold a copy of it.
        let decision = pin!(
            self.chain
                .decide(credentials, self.settings.no_authenticator, self.clock, timer)
        );
        let decision = with_dummy_hash(credentials, self.clock, decision).await;
        ticket.end(attempt_result(credentials, &decision));
        self.check_client(credentials, decision)
    }

    /// A ban of the sent names, also in the namespaces that they claim. A banned client must not get a password checked.
    fn ban_before_login(&self, credentials: &Credentials) -> Option<Ban> {
        let sent = sent_names(credentials);
        let now = self.clock.now();
        let ban_of_claimed = |name: LookupName<'_>| {
            let mut claimed = BannedNames {
                namespace: &name.namespace,
                ..sent
            };
            let of_sent = self.store.ban_of(claimed, now);
            match name.kind {
                NameKind::ClientId => claimed.client_id = &name.text,
                _ => claimed.username = &name.text,
            }
            of_sent.or_else(|| self.store.ban_of(claimed, now))
        };
        self.store.ban_of(sent, now).or_else(|| {
            let names = self.chain.lookup_names(credentials).map(|(_, name)| name);
            names.filter(|name| !name.namespace.is_empty()).find_map(ban_of_claimed)
        })
    }

    /// Only an allowed login shows the names that a token or a certificate proves, and the client's namespace.
    fn check_client(&self, credentials: &Credentials, decision: Decision) -> ChainAnswer {
        let LoginOutcome::Allow(identity) = &decision.outcome else {
            return decision.into();
        };
        let login = AllowedLogin::new(self.chain, &decision.authenticator, identity, self.revision);
        let client = Client::of_login(login, credentials);
        let view = StoreView {
            store: self.store,
            sent: credentials,
            now: self.clock.now(),
        };
        if let Some(ban) = ban_of(&client, view) {
            return bans::denial(&ban, decision.steps).into();
        }
        if is_in_deleted_namespace(&client, view) {
            let why =
                "the client's namespace was deleted; a user, a rule or an operator of that namespace creates it again";
            return bans::refusal("Namespace", Reason::NamespaceDeleted, why.to_owned(), decision.steps).into();
        }
        let is_replaced = !self.keeps_client_id && !identity.client_id_override.is_empty();
        let client_id = if is_replaced {
            &identity.client_id_override
        } else {
            &credentials.client_id
        };
        if let Some(why) = self.client_id_error(&client, client_id) {
            let why = format!("the client ID {why}");
            return bans::refusal("Namespace", Reason::ClientIdMismatch, why, decision.steps).into();
        }
        ChainAnswer {
            decision,
            client: Some(client),
        }
    }

    fn client_id_error(&self, client: &Client, client_id: &str) -> Option<String> {
        let separators = self.chain.links.iter().filter_map(|link| {
            Some(Separator {
                authenticator: &link.id,
                sign: link.users?.separator?,
            })
        });
        let tenant = Tenant {
            store: self.store,
            chain: &client.chain,
            namespace: &client.namespace,
        };
        tenant.client_id_error(client_id, separators)
    }
}

fn attempt_result(credentials: &Credentials, decision: &Decision) -> AttemptResult {
    match decision.outcome {
        LoginOutcome::Allow(_) => {
            let link = decision
                .steps
                .iter()
                .position(|step| step.verdict == StepVerdict::Allowed);
            // An operator can claim any client ID and address.
            AttemptResult::Right(link.filter(|_| !credentials.trace.is_recording()))
        }
        LoginOutcome::Deny(reason) if !reason.is_failure() && !is_refusal(reason) => AttemptResult::Wrong,
        _ if credentials.standing.is_compared() => AttemptResult::Inconclusive,
        LoginOutcome::Deny(_) | LoginOutcome::Continue(_) => AttemptResult::Unchecked,
    }
}

const fn is_refusal(reason: Reason) -> bool {
    matches!(reason, Reason::Locked | Reason::RateLimited)
}

/// When the client may try again, if the limits have denied it.
pub(super) fn retry_after(credentials: &Credentials, decision: &Decision) -> Option<Duration> {
    let refusal = credentials.standing.refusal?;
    (decision.outcome == LoginOutcome::Deny(refusal.reason) && is_refusal(refusal.reason))
        .then_some(refusal.retry_after)
}
