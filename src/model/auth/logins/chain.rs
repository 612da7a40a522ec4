//! Chains of authenticators: one after another is asked until one decides.

use std::collections::HashMap;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use futures_util::future::{Either, select};
use serde::{Deserialize, Serialize};

use super::provider::{Challenge, ClientIdentity, Credentials, Provider, ProviderError, Verdict};
use super::reason::Reason;
use super::trace::StepTimes;
use crate::auth::authenticator::{GLOBAL_CHAIN, OnFailure};
use crate::auth::blocking::guess::LookupName;
use crate::auth::blocking::standing::{GuessRefusal, PassOnly};
use crate::auth::clock::{Clock, Instant};
use crate::auth::settings::NoAuthenticator;
use crate::auth::status::metrics::{LoginMetrics, LoginResult};
use crate::auth::users::namespace::UserSource;
use crate::auth::{AnonymousRights, NameProof, SourceLink, SourceStep};

/// One authenticator of a chain.
#[derive(Clone)]
pub struct Link {
    /// The authenticator's id.
    pub id: String,
    /// The revision of the authenticator's last change.
    pub revision: u64,
    /// Whether the authenticator is asked.
    pub enabled: bool,
    /// Whether the authenticator checks passwords. Then it is skipped without a password, and in MQTT 5 enhanced authentication.
    pub needs_password: bool,
    /// How the authenticator finds its users, if the cluster stores them.
    pub users: Option<UserSource>,
    /// Set if the authenticator admits anonymous clients.
    pub anonymous: Option<AnonymousRights>,
    /// An issuer or the alphabet orders the groups of its clients, and not the operator.
    pub has_unordered_groups: bool,
    pub on_failure: OnFailure,
    pub provider: Arc<dyn Provider>,
    pub metrics: Arc<LoginMetrics>,
}

/// Authenticators in the order in which they are asked.
pub struct Chain {
    /// `global` or the id of a listener.
    pub name: String,
    pub links: Vec<Link>,
    /// The enabled rule sources, in their order.
    pub sources: Vec<Arc<SourceLink>>,
    /// The source that stands for the stored rules is disabled.
    pub skips_stored_rules: bool,
}

impl Default for Chain {
    fn default() -> Self {
        Self {
            name: GLOBAL_CHAIN.to_owned(),
            links: Vec::new(),
            sources: Vec::new(),
            skips_stored_rules: false,
        }
    }
}

/// The result of a login for the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoginOutcome {
    Allow(Box<ClientIdentity>),
    Deny(Reason),
    /// The client must respond to a challenge.
    Continue(Challenge),
}

/// How a chain decided a login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    pub outcome: LoginOutcome,
    /// Id of the authenticator that decided; empty if none did.
    pub authenticator: String,
    /// The last message of an exchange that ends in a denial, for the client.
    pub last_message: Vec<u8>,
    /// One step for each link.
    pub steps: Vec<LoginStep>,
}

/// The result of one authenticator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepVerdict {
    Allowed,
    Denied,
    /// The authenticator does not know the client.
    NotFound,
    /// The authenticator was not asked, or does not apply to the client.
    Skipped,
    /// The authenticator could not decide.
    Failed,
    /// The authenticator sent a challenge.
    Continues,
    /// An earlier authenticator decided.
    NotReached,
}

impl StepVerdict {
    fn of(verdict: &Result<Verdict, ProviderError>) -> Self {
        match verdict {
            Ok(Verdict::Allow(_)) => Self::Allowed,
            Ok(Verdict::Continue(_)) => Self::Continues,
            Ok(Verdict::Deny(_)) => Self::Denied,
            Ok(Verdict::Ignore(rejection)) if is_skip(rejection.reason) => Self::Skipped,
            Ok(Verdict::Ignore(_)) => Self::NotFound,
            Err(_) => Self::Failed,
        }
    }

    /// The name in the public API.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Allowed => "ALLOWED",
            Self::Denied => "DENIED",
            Self::NotFound => "NOT_FOUND",
            Self::Skipped => "SKIPPED",
            Self::Failed => "FAILED",
            Self::Continues => "CONTINUES",
            Self::NotReached => "NOT_REACHED",
        }
    }

    pub const fn was_asked(self) -> bool {
        !matches!(self, Self::Skipped | Self::NotReached)
    }
}

/// One authenticator's part in a decision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoginStep {
    /// The authenticator's id.
    pub authenticator: String,
    pub verdict: StepVerdict,
    pub reason: Option<Reason>,
    /// What the reason leaves open. Only operators see this text, and it has no secrets.
    pub detail: String,
    pub took: Duration,
    /// What the time was spent on. Only explanations measure it.
    pub times: StepTimes,
}

impl Chain {
    pub fn link(&self, id: &str) -> Option<&Link> {
        self.links.iter().find(|link| link.id == id)
    }

    /// The characters with which the names of its clients can begin with their namespace.
    pub fn separators(&self) -> impl Iterator<Item = char> {
        self.links.iter().filter_map(|link| link.users?.separator)
    }

    pub fn has_enabled_link(&self) -> bool {
        self.links.iter().any(|link| link.enabled)
    }

    /// The names whose password a login can check, with the positions of their links.
    pub fn lookup_names<'a>(&self, credentials: &'a Credentials) -> impl Iterator<Item = (usize, LookupName<'a>)> {
        let links = self.links.iter().enumerate();
        let asked = links.filter(|(_, link)| link.skip_reason(credentials).is_none());
        asked.filter_map(|(index, link)| Some((index, link.provider.lookup_name(credentials)?)))
    }

    /// Asks the enabled authenticators in order. Counts the login, unless its trace records an explanation. `deadline` completes when
    /// the caller's time is over: then the authenticator that is being asked has failed, and the login ends.
    pub async fn decide(
        &self,
        credentials: &Credentials,
        no_authenticator: NoAuthenticator,
        clock: &dyn Clock,
        deadline: impl Future<Output = ()> + Send,
    ) -> Decision {
        let mut deadline = pin!(deadline);
        let mut decision = Decision {
            outcome: LoginOutcome::Deny(Reason::NotAuthorized),
            authenticator: String::new(),
            last_message: Vec::new(),
            steps: Vec::with_capacity(self.links.len()),
        };
        let mut pass_only = PassOnly::new(&credentials.standing.pass_only);
        for (index, link) in self.links.iter().enumerate() {
            let started = clock.instant();
            let refusal = credentials.standing.refusal.filter(|refusal| refusal.link == index);
            let mut ended = started;
            let verdict = if let Some(refusal) = refusal {
                refusal.verdict()
            } else if let Some(reason) = link.skip_reason(credentials) {
                Ok(Verdict::ignore(reason))
            } else {
                let verdict = match select(link.provider.authenticate(credentials), deadline.as_mut()).await {
                    Either::Left((verdict, _)) => verdict,
                    Either::Right(_) => {
                        let error = "no decision before the caller's deadline";
                        Err(ProviderError::new(Reason::DeadlineExceeded, error))
                    }
                };
                ended = clock.instant();
                credentials.standing.end_link(index);
                verdict.and_then(|verdict| pass_only.limit(index, verdict))
            };

            let took = ended.since(started);
            if !credentials.trace.is_recording() {
                link.count(credentials, &verdict, took, ended);
            }
            if let Some(outcome) = decision.add_step(link, verdict, took, credentials) {
                decision.outcome = outcome;
                decision.authenticator.clone_from(&link.id);
                let others = self.links.iter().skip(index + 1);
                decision
                    .steps
                    .extend(others.map(|link| LoginStep::new(link, StepVerdict::NotReached)));
                return decision;
            }
        }
        decision.outcome = if self.has_enabled_link() {
            LoginOutcome::Deny(decision.reason_without_verdict(credentials))
        } else {
            match no_authenticator {
                NoAuthenticator::Allow => LoginOutcome::Allow(Box::default()),
                NoAuthenticator::Deny => LoginOutcome::Deny(Reason::NoAuthenticator),
            }
        };
        if let Some(refusal) = pass_only.first_passed {
            decision.refuse(refusal);
        }
        decision
    }
}

/// The current chains by name. A login costs one atomic load.
#[derive(Default)]
pub struct LiveChains(ArcSwap<VersionedChains>);

#[derive(Default)]
struct VersionedChains {
    version: u64,
    has_sources: bool,
    chains: HashMap<String, Arc<Chain>>,
}

impl LiveChains {
    /// Replaces all chains. Logins in progress continue with the old ones. `version` is that of [`crate::auth::AuthenticatorFeed`].
    pub fn replace(&self, version: u64, chains: HashMap<String, Arc<Chain>>) {
        let has_sources = chains
            .values()
            .any(|chain| !chain.sources.is_empty() || chain.skips_stored_rules);
        self.0.store(Arc::new(VersionedChains {
            version,
            has_sources,
            chains,
        }));
    }

    pub fn version(&self) -> u64 {
        self.0.load().version
    }

    /// The chain that decides for a listener: its own if that has an authenticator, else `global`.
    pub fn for_listener(&self, listener: &str) -> Option<Arc<Chain>> {
        let chains = &self.0.load().chains;
        let own = chains.get(listener).filter(|chain| !chain.links.is_empty());
        own.or_else(|| chains.get(GLOBAL_CHAIN)).cloned()
    }

    pub fn all(&self) -> Vec<Arc<Chain>> {
        self.0.load().chains.values().cloned().collect()
    }

    /// The chain of exactly this name.
    pub fn named(&self, name: &str) -> Option<Arc<Chain>> {
        self.0.load().chains.get(name).cloned()
    }

    /// The rule sources of a chain, for a client with these user names.
    pub fn source_steps(&self, chain: &str, proven_name: &str, sent_name: &str) -> Vec<SourceStep> {
        let current = self.0.load();
        if !current.has_sources {
            return Vec::new();
        }
        let sources = current.chains.get(chain).into_iter().flat_map(|chain| &chain.sources);
        let step = |link: &Arc<SourceLink>| {
            let username = if link.uses_sent_username {
                sent_name
            } else {
                proven_name
            };
            SourceStep::new(link, username)
        };
        sources.map(step).collect()
    }

    pub fn skips_stored_rules(&self, chain: &str) -> bool {
        let current = self.0.load();
        current.has_sources && current.chains.get(chain).is_some_and(|chain| chain.skips_stored_rules)
    }
}

impl Link {
    pub fn name_proof(&self) -> NameProof {
        if self.anonymous.is_some() {
            return NameProof::Anonymous;
        }
        self.provider.name_proof()
    }

    /// Why the authenticator is not asked about these credentials; `None` if it is.
    fn skip_reason(&self, credentials: &Credentials) -> Option<Reason> {
        let method = &credentials.auth_method;
        if !self.enabled {
            Some(Reason::Disabled)
        } else if !method.is_empty() && (self.needs_password || !self.provider.supports(method)) {
            Some(Reason::MethodMismatch)
        } else if self.needs_password && credentials.password.is_none() {
            Some(Reason::MissingCredential)
        } else {
            None
        }
    }

    /// An exchange counts once, when it ends. Skipped authenticators count nothing.
    fn count(&self, credentials: &Credentials, verdict: &Result<Verdict, ProviderError>, took: Duration, now: Instant) {
        let result = match verdict {
            Ok(Verdict::Allow(identity)) => {
                self.provider.on_allowed(credentials, identity);
                LoginResult::Allowed
            }
            Ok(Verdict::Deny(rejection)) => LoginResult::Denied(rejection.reason),
            Ok(Verdict::Ignore(rejection)) if !is_skip(rejection.reason) => LoginResult::NotFound,
            Ok(Verdict::Ignore(_) | Verdict::Continue(_)) => return,
            Err(error) => LoginResult::Failed(error.reason),
        };
        self.metrics.record(result, took, now);
    }
}

/// Whether an authenticator that ignores a client for this reason does not apply to it at all.
const fn is_skip(reason: Reason) -> bool {
    matches!(
        reason,
        Reason::MissingCredential | Reason::MethodMismatch | Reason::PreconditionFalse | Reason::Disabled
    )
}

impl LoginStep {
    fn new(link: &Link, verdict: StepVerdict) -> Self {
        Self {
            authenticator: link.id.clone(),
            verdict,
            reason: None,
            detail: String::new(),
            took: Duration::ZERO,
            times: StepTimes::default(),
        }
    }
}

impl Decision {
    /// Adds a step for the verdict of a link. Returns the outcome if the login ends with it.
    fn add_step(
        &mut self,
        link: &Link,
        verdict: Result<Verdict, ProviderError>,
        took: Duration,
        credentials: &Credentials,
    ) -> Option<LoginOutcome> {
        let mut step = LoginStep::new(link, StepVerdict::of(&verdict));
        step.took = took;
        let outcome = match verdict {
            Ok(Verdict::Allow(identity)) => Some(LoginOutcome::Allow(identity)),
            Ok(Verdict::Continue(challenge)) => Some(LoginOutcome::Continue(challenge)),
            Ok(Verdict::Deny(rejection)) => {
                step.reason = Some(rejection.reason);
                step.detail = rejection.detail;
                self.last_message = rejection.auth_data;
                Some(LoginOutcome::Deny(rejection.reason))
            }
            Ok(Verdict::Ignore(rejection)) => {
                step.reason = Some(rejection.reason);
                step.detail = rejection.detail;
                None
            }
            Err(error) => {
                step.reason = Some(error.reason);
                step.detail = error.detail;
                // An overloaded or starting node, or a short deadline, must not get a client past an authenticator.
                let is_end = link.on_failure == OnFailure::Deny || error.reason.is_undecided();
                is_end.then_some(LoginOutcome::Deny(error.reason))
            }
        };
        let (detail, times) = credentials.trace.finish_step(step.detail);
        self.steps.push(LoginStep { detail, times, ..step });
        outcome
    }

    /// Ends a login that no authenticator has decided as if the limits had stopped it, because they would have stopped a user.
    fn refuse(&mut self, refusal: GuessRefusal) {
        if self.outcome == LoginOutcome::Deny(Reason::BackendUnavailable) {
            return;
        }
        self.outcome = LoginOutcome::Deny(refusal.reason);
        if let Some(step) = self.steps.get_mut(refusal.link) {
            step.verdict = StepVerdict::Denied;
            self.authenticator.clone_from(&step.authenticator);
        }
    }

    /// Why the login is denied if no authenticator decided.
    fn reason_without_verdict(&self, credentials: &Credentials) -> Reason {
        let has_reason = |reason| self.steps.iter().any(|step| step.reason == Some(reason));
        if self.steps.iter().any(|step| step.verdict == StepVerdict::Failed) {
            // The authenticator that failed might know the client, so its password may be right.
            Reason::BackendUnavailable
        } else if has_reason(Reason::CertificateUntrusted) {
            Reason::CertificateUntrusted
        } else if has_reason(Reason::TokenBadSignature) {
            Reason::TokenBadSignature
        } else if has_reason(Reason::TokenUnknownKey) {
            Reason::TokenUnknownKey
        } else if has_reason(Reason::UnknownUser) {
            Reason::UnknownUser
        } else if !credentials.exchange.is_empty() {
            // No authenticator of this chain began the exchange.
            Reason::ScramBadState
        } else {
            Reason::NotAuthorized
        }
    }
}

#[cfg(test)]
mod tests;
