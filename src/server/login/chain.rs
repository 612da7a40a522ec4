//! Asks a chain within the limits on guesses and the deadline.
#![warn(clippy::large_futures)]

use std::pin::pin;
use std::time::Duration;

use portcullis_backends::{GuessLimiter, LinkAnswer, with_dummy_hash};
use portcullis_model::auth::{
    Ban, Chain, Clock, ClusterSettings, Credentials, Deadline, Decision, LiveChains, LoginOutcome, LookupName,
    LookupSource, Reason, StepVerdict, UserPresence,
};
use portcullis_store::{BannedNames, Store};
use tokio::time::{Instant, sleep_until};

use super::bans;
use super::guesses::{attempt_result, link_answer};
use crate::permissions::{AllowedLogin, Client, StoreView, Tenant, ban_of, is_in_deleted_namespace, sent_names};

/// A chain with all that it needs to decide.
pub(super) struct LimitedChain<'a> {
    pub(super) chain: &'a Chain,
    pub(super) guesses: &'a GuessLimiter,
    pub(super) settings: &'a ClusterSettings,
    pub(super) store: &'a Store,
    pub(super) chains: &'a LiveChains,
    pub(super) clock: &'a dyn Clock,
    /// The revision that this node had applied before it chose the chain.
    pub(super) revision: u64,
    /// The broker can ignore a client ID that a token or a backend returns.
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
        credentials.deadline = Deadline::at(deadline.into_std()).giving_up_at(credentials.deadline.given_up_at());
        let mut reservation = self.admit(credentials, deadline).await;
        let standing = &mut credentials.standing;
        standing.is_known = reservation.is_known();
        standing.name = reservation.name();
        standing.refusal = reservation.refusal;
        standing.pass_only.clone_from(&reservation.pass_only);
        let credentials = &*credentials;

        let mut is_right = false;
        let mut decision = {
            // Most logins end before the timer is first polled, and then it is never created.
            let timer = pin!(async { sleep_until(deadline).await });
            // Pinned here, because each layer that takes the future by value would hold a copy of it.
            let decision = pin!(async {
                let decision = self
                    .chain
                    .decide(credentials, self.settings.no_authenticator, self.clock, timer)
                    .await;
                // A dummy hash that fails changes the steps, so they are read before it.
                let answer_at = |link| link_answer(self.chain, credentials, &decision, link);
                is_right = (0..decision.steps.len()).any(|link| answer_at(link) == LinkAnswer::Right);
                reservation.note_answers(answer_at);
                decision
            });
            with_dummy_hash(credentials, self.clock, decision).await
        };
        reservation.end(attempt_result(credentials, &decision, is_right));
        if credentials.namespace.is_from_key {
            self.hide_unknown_user(credentials, &mut decision);
        }
        self.check_client(credentials, decision)
    }

    /// A backend that all tenants share passes on the right password of another's user. The tenant must not tell that from a wrong one.
    fn hide_unknown_user(&self, credentials: &Credentials, decision: &mut Decision) {
        if decision.outcome != LoginOutcome::Deny(Reason::UnknownUser) {
            return;
        }
        for (link, step) in self.chain.links.iter().zip(&mut decision.steps) {
            let has_checked =
                step.reason == Some(Reason::UnknownUser) && link.provider.lookup_name(credentials).is_some();
            if has_checked && !link.provider.looks_up_namespace() {
                step.verdict = StepVerdict::Denied;
                step.reason = Some(Reason::BadUsernameOrPassword);
                decision.outcome = LoginOutcome::Deny(Reason::BadUsernameOrPassword);
                decision.authenticator.clone_from(&link.id);
                return;
            }
        }
    }

    /// A ban of the sent names, also in the namespaces that they claim. A banned client must not get a password checked.
    /// A ban that spares tenants usually waits for the login, which shows who the client is.
    pub(super) fn ban_before_login(&self, credentials: &Credentials) -> Option<Ban> {
        let sent = sent_names(credentials);
        let ban = self.ban_of_names(sent, credentials)?;
        if !ban.spares_tenants || self.is_password_of_own_user(credentials) {
            return Some(ban);
        }
        self.ban_of_names(
            BannedNames {
                is_tenants: true,
                ..sent
            },
            credentials,
        )
    }

    fn ban_of_names(&self, sent: BannedNames<'_>, credentials: &Credentials) -> Option<Ban> {
        let now = self.clock.now();
        let ban_of_claimed = |name: LookupName<'_>| {
            let mut claimed = BannedNames {
                namespace: &name.namespace,
                ..sent
            };
            let of_sent = self.store.ban_of(claimed, now);
            match name.kind {
                LookupSource::ClientId => claimed.client_id = &name.text,
                _ => claimed.username = &name.text,
            }
            of_sent.or_else(|| self.store.ban_of(claimed, now))
        };
        self.store.ban_of(sent, now).or_else(|| {
            let names = self.chain.lookup_names(credentials).map(|(_, name)| name);
            names.filter(|name| !name.namespace.is_empty()).find_map(ban_of_claimed)
        })
    }

    /// Whether the first authenticator that checks the password has a user without a namespace for it.
    fn is_password_of_own_user(&self, credentials: &Credentials) -> bool {
        let Some((position, name)) = self.chain.lookup_names(credentials).next() else {
            return false;
        };
        let mut earlier = self.chain.links.iter().take(position);
        // A token of a tenant can be sent with the name of that user.
        let takes_tokens = earlier.any(|link| link.enabled && link.users.is_none());
        let has_user = self
            .chain
            .links
            .get(position)
            .is_some_and(|link| link.provider.presence(&name) == UserPresence::Stored);
        has_user && name.namespace.is_empty() && !takes_tokens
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
            chains: self.chains,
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
        let replacement = identity.client_id_override.as_str();
        let is_replaced = !self.keeps_client_id && !replacement.is_empty();
        let own_id = if is_replaced { "" } else { &credentials.client_id };
        let tenant = Tenant {
            store: self.store,
            chain: &client.chain,
            namespace: &client.namespace,
        };
        if let Some(why) = [own_id, replacement]
            .into_iter()
            .find_map(|id| tenant.client_id_error_in(id, self.chain))
        {
            let why = format!("the client ID {why}");
            return bans::refusal("Namespace", Reason::ClientIdMismatch, why, decision.steps).into();
        }
        ChainAnswer {
            decision,
            client: Some(client),
        }
    }
}

/// When the client may try again, if the limits have denied it.
pub(super) fn retry_after(credentials: &Credentials, decision: &Decision) -> Option<Duration> {
    match decision.outcome {
        LoginOutcome::Deny(reason) => credentials.standing.retry_after(reason),
        LoginOutcome::Allow(_) | LoginOutcome::Continue(_) => None,
    }
}
