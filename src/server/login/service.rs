//! Decides logins: checks limits and freshness, asks the chain, then counts, logs and traces the decision.

use std::sync::Arc;
use std::time::Duration;

use portcullis_backends::{Reconciler, Violation, is_behind_scram_exchange};
use portcullis_cluster::{Cluster, Freshness, ReadRequirement};
use portcullis_hash::Hasher;
use portcullis_model::auth;
use portcullis_model::auth::{
    Chain, ClientIdentity, ClientRules, Clock, Credentials, Decision, Feature, KeyRing as _, LoginMetrics,
    LoginOutcome, LoginResult, LoginStep, LoginTrace, Permission, Reason, UserDirectory as _,
};
use portcullis_store::Store;
use tokio::time::Instant;

use super::authorize::hide_shared_rules;
use super::caches::LoginCaches;
use super::chain::retry_after;
use super::copies::ClusterLinks;
use super::decider::{Decider, LoginEnd, LoginStart};
use super::log::LoginLog;
use super::readmissions::Readmission;
use super::request::{CallSpan, LoginRequest, check_accesses, check_limits};
use crate::permissions::{AllowedLogin, Asker, rules_at_login};
use crate::telemetry::{AuthorizationCounts, LoginSpan, Traces};

/// The longest time for one login, whatever its caller asks for.
const MAX_TIMEOUT: Duration = Duration::from_secs(3600);
/// The fewest logins that each stream may have in progress, if the node can decide that many.
const MIN_SHARE: usize = 4;

/// Decides the logins of this node.
pub struct LoginService {
    pub cluster: Cluster,
    pub authenticators: Arc<Reconciler>,
    pub store: Store,
    pub hasher: Hasher,
    pub clock: Arc<dyn Clock>,
    /// Counts whole logins. Each authenticator has its own metrics.
    pub metrics: Arc<LoginMetrics>,
    pub authorizations: Arc<AuthorizationCounts>,
    pub caches: Arc<LoginCaches>,
    pub log: Arc<LoginLog>,
    pub traces: Option<Arc<Traces>>,
}

/// A decision that may be shown to the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginResponse {
    pub decision: Decision,
    /// How old the data can be that the decision is based on.
    pub freshness: Freshness,
    /// Set if the limits on guesses have denied the login.
    pub retry_after: Option<Duration>,
    /// Says who an allowed client is, in later questions. Empty if the caller or the cluster cannot use one.
    pub ticket: String,
    /// The client has sent another name than it has proved. A broker that passes tags on must tag its connection.
    pub is_tagged: bool,
    /// An earlier login with the names of this one is remembered.
    pub(crate) has_known_names: bool,
    pub(crate) readmission: Option<Readmission>,
}

/// How a login would be decided, for operators.
pub struct Explanation {
    pub response: Result<LoginResponse, LoginError>,
    pub steps: Vec<LoginStep>,
    /// Each access of the request has one permission, if the login is allowed.
    pub permissions: Vec<Permission>,
    /// The chain whose rules apply.
    pub chain: String,
}

/// Why there is no decision. An error is never a denial.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoginError {
    #[error("the request is invalid")]
    Invalid(Vec<Violation>),
    #[error("the API key is limited to the chain `{allowed}`, but the chain `{requested}` decides for this listener")]
    OtherChain { allowed: String, requested: String },
    #[error("the API key is limited to the namespace `{0}`")]
    OtherNamespace(String),
    /// This node cannot decide now. A retry or another node may succeed.
    #[error("{message}")]
    Undecided { reason: Reason, message: String },
}

/// A decision with its exact reason, before it is prepared for the client.
struct DecidedLogin {
    response: LoginResponse,
    detailed_reasons: bool,
    chain_started: auth::Instant,
}

impl LoginService {
    /// Decides a login. Unless the cluster setting `detailed_reasons` is on, the response does not reveal whether a user exists.
    pub async fn authenticate(&self, request: &mut LoginRequest) -> Result<LoginResponse, LoginError> {
        let started = self.traces.is_some().then(|| SpanStart {
            since_epoch: self.clock.since_epoch(),
            instant: self.clock.instant(),
        });
        let decided = self.decide(request).await;
        if let Some(traces) = &self.traces
            && let Some(started) = started
        {
            traces.record(&span(&request.call, started, self.clock.instant(), &decided));
        }
        let DecidedLogin {
            response,
            detailed_reasons,
            ..
        } = decided?;
        Ok(response
            .unless_undecided(&request.credentials)?
            .for_client(detailed_reasons))
    }

    /// Shows an operator how a login would be decided. Only a wrong password leaves a trace: it counts as a guess.
    pub async fn explain(&self, mut request: LoginRequest) -> Result<Explanation, LoginError> {
        request.credentials.trace = LoginTrace::recording(Arc::clone(&self.clock));
        let mut response = self.decide(&mut request).await?.response;
        let steps = std::mem::take(&mut response.decision.steps);
        let mut permissions = Vec::new();
        if let LoginOutcome::Allow(identity) = &response.decision.outcome {
            let mut rules = self.rules_at_login(&request.credentials, &response.decision.authenticator, identity);
            let call = self.decider().source_call(&request);
            for access in &request.accesses {
                tokio::task::yield_now().await;
                rules.ask_sources(access, call).await;
                permissions.push(rules.decide(access, request.credentials.names()));
            }
        }
        hide_shared_rules(&mut permissions, &request);
        Ok(Explanation {
            response: response.unless_undecided(&request.credentials),
            steps,
            permissions,
            chain: self.authenticators.chain(&request.credentials.listener).name.clone(),
        })
    }

    /// Checks the request and the freshness of this node. Returns the chain that decides.
    pub(super) async fn admit(&self, request: &mut LoginRequest) -> Result<(Arc<Chain>, Freshness), LoginError> {
        let mut violations = std::mem::take(&mut request.violations);
        request.fill_certificate_names();
        violations.extend(check_limits(&request.credentials));
        violations.extend(check_accesses(&request.accesses));
        if !violations.is_empty() {
            return Err(LoginError::Invalid(violations));
        }
        request.choose_namespace()?;
        let mut freshness = self.wait_until_fresh(request.requirement, request.timeout).await?;
        let exchange = &request.credentials.exchange;
        if !exchange.is_empty()
            && let Some(keys) = self.store.shared_keys()
            && is_behind_scram_exchange(exchange, &keys, freshness.revision)
        {
            return Err(cannot_continue_exchange());
        }
        let chain = self.decider().choose_chain(request)?;
        if let Some(following) = self.store.following()
            && self.store.is_copied(&chain.name)
        {
            self.caches
                .copy_age
                .add_to(&mut freshness, request.requirement, &following, &*self.clock)?;
        }
        Ok((chain, freshness))
    }

    pub(super) async fn wait_until_fresh(
        &self,
        requirement: ReadRequirement,
        timeout: Duration,
    ) -> Result<Freshness, LoginError> {
        let fresh = self.cluster.before_read(requirement, timeout).await;
        let freshness = fresh.map_err(|error| LoginError::Undecided {
            reason: error.reason,
            message: error.why,
        })?;
        self.caches.copy_age.check(&self.store, &*self.clock)?;
        Ok(freshness)
    }

    pub(super) const fn links(&self) -> ClusterLinks<'_> {
        ClusterLinks {
            cluster: &self.cluster,
            store: &self.store,
        }
    }

    pub(super) fn decider(&self) -> Decider<'_> {
        Decider {
            store: &self.store,
            authenticators: &self.authenticators,
            caches: &self.caches,
            clock: &*self.clock,
        }
    }

    /// The rules of a client that this authenticator has just allowed.
    pub fn rules_at_login(&self, sent: &Credentials, authenticator: &str, identity: &ClientIdentity) -> ClientRules {
        let chain = self.authenticators.chain(&sent.listener);
        let login = AllowedLogin::new(&chain, authenticator, identity, self.cluster.freshness().revision);
        rules_at_login(
            AllowedLogin {
                keeps_certificate: true,
                ..login
            },
            self.decider().view(sent),
        )
    }

    async fn decide(&self, request: &mut LoginRequest) -> Result<DecidedLogin, LoginError> {
        let deadline = Instant::now() + request.timeout.min(MAX_TIMEOUT);
        let admitted = self.admit(request).await;
        let (chain, freshness) = admitted.inspect_err(|error| self.list_error(request, error))?;
        let start = LoginStart {
            chain,
            // Read after the chain: if the last authenticator was just deleted, this setting is what the operator chose for that.
            settings: self.store.settings(),
            revision: freshness.revision,
            deadline,
        };
        let chain_started = self.clock.instant();
        let LoginEnd { decision, added } = self.decider().log_in(request, &start).await;
        if !added.urgent_entries.is_empty() {
            self.caches
                .send_logins(self.links(), &request.operator, added.urgent_entries)
                .await;
        }
        let credentials = &request.credentials;
        if !credentials.trace.is_recording() {
            self.count_and_log(&start.chain, credentials, &decision, chain_started);
            let broker = (request.asker == Asker::Broker).then_some(&*request.operator);
            self.log
                .add_activity(&start.chain, broker, credentials, &decision, &*self.clock);
            if let LoginOutcome::Allow(identity) = &decision.outcome
                && let Some(user) = identity.user.as_ref().filter(|user| user.new_login.is_some())
                && self.store.has(Feature::LastLogins)
            {
                self.caches
                    .last_logins
                    .add(&start.chain.name, &decision.authenticator, user);
            }
        }
        let mut readmission = None;
        // Without a ticket, the lease of a login depends on the logins at other brokers.
        if request.wants_readmission && !added.ticket.is_empty() {
            readmission = self.readmission(&start.chain, credentials, &decision);
        }
        Ok(DecidedLogin {
            response: LoginResponse {
                retry_after: retry_after(credentials, &decision),
                decision,
                freshness,
                ticket: added.ticket,
                is_tagged: added.is_tagged,
                has_known_names: added.has_known_names,
                readmission,
            },
            detailed_reasons: start.settings.detailed_reasons,
            chain_started,
        })
    }

    fn count_and_log(&self, chain: &Chain, credentials: &Credentials, decision: &Decision, started: auth::Instant) {
        let now = self.clock.instant();
        self.log.record(chain, credentials, decision, now);
        let result = match decision.outcome {
            LoginOutcome::Allow(_) => LoginResult::Allowed,
            LoginOutcome::Deny(reason) => LoginResult::Denied(reason),
            // An exchange counts once, when it ends.
            LoginOutcome::Continue(_) => return,
        };
        self.metrics.record(result, now.since(started), now);
    }

    /// How many logins each of several streams may have in progress, so that their passwords can be hashed within a quarter of
    /// `timeout`. `None` if the queue for hashing is short, or full of guesses: then the owners' logins must not wait behind them.
    pub fn share_of_stream(&self, streams: usize, timeout: Duration) -> Option<usize> {
        let limit = timeout / 4;
        let is_slow = self.hasher.expected_wait() >= limit && !self.hasher.is_flooded();
        is_slow.then(|| share(self.hasher.capacity(limit), streams))
    }
}

fn cannot_continue_exchange() -> LoginError {
    LoginError::Undecided {
        reason: Reason::NotReady,
        message: "this node cannot continue the SCRAM exchange: ask another node, or begin the exchange again".into(),
    }
}

fn share(logins: usize, streams: usize) -> usize {
    (logins / streams.max(1)).max(MIN_SHARE.min(logins)).max(1)
}

impl LoginResponse {
    /// Removes what only operators may see.
    fn for_client(mut self, detailed_reasons: bool) -> Self {
        let decision = &mut self.decision;
        decision.steps.clear();
        if let LoginOutcome::Allow(identity) = &mut decision.outcome {
            for rule in identity.acl.iter_mut().filter(|rule| rule.topic.contains('%')) {
                rule.topic = rule.with_long_placeholders().into_owned();
            }
        }
        if let LoginOutcome::Deny(reason) = &mut decision.outcome
            && !detailed_reasons
        {
            *reason = reason.coarse();
            // The authenticator's name would reveal that it knows the user.
            if *reason == Reason::BadUsernameOrPassword {
                decision.authenticator.clear();
            }
        }
        self
    }

    /// Turns a denial into an error if its reason is this node and not the client.
    fn unless_undecided(self, sent: &Credentials) -> Result<Self, LoginError> {
        match self.decision.outcome {
            LoginOutcome::Deny(Reason::NotReady) if !sent.exchange.is_empty() => Err(cannot_continue_exchange()),
            LoginOutcome::Deny(reason) if reason.is_undecided() => {
                let authenticator = &self.decision.authenticator;
                let message = format!("authenticator `{authenticator}` could not decide: {reason}");
                Err(LoginError::Undecided { reason, message })
            }
            _ => Ok(self),
        }
    }
}

/// When a login began, by both clocks.
#[derive(Clone, Copy)]
struct SpanStart {
    since_epoch: Duration,
    instant: auth::Instant,
}

fn span<'a>(
    call: &'a CallSpan,
    started: SpanStart,
    ended: auth::Instant,
    decided: &'a Result<DecidedLogin, LoginError>,
) -> LoginSpan<'a> {
    let mut span = LoginSpan {
        method: call.method,
        traceparent: &call.traceparent,
        started: started.since_epoch,
        took: ended.since(started.instant),
        before_chain: Duration::ZERO,
        decision: "UNDECIDED",
        reason: None,
        authenticator: "",
        steps: &[],
    };
    match decided {
        Ok(decided) => {
            let decision = &decided.response.decision;
            span.before_chain = decided.chain_started.since(started.instant);
            span.authenticator = &decision.authenticator;
            span.steps = &decision.steps;
            if let LoginOutcome::Deny(reason) = decision.outcome {
                span.reason = Some(reason);
            }
            span.decision = match decision.outcome {
                LoginOutcome::Allow(_) => "ALLOW",
                LoginOutcome::Continue(_) => "CONTINUE",
                LoginOutcome::Deny(reason) if reason.is_undecided() => "UNDECIDED",
                LoginOutcome::Deny(_) => "DENY",
            };
        }
        Err(LoginError::Undecided { reason, .. }) => span.reason = Some(*reason),
        Err(LoginError::Invalid(_) | LoginError::OtherChain { .. } | LoginError::OtherNamespace(_)) => {}
    }
    span
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::{Secret, StepVerdict, TestClock};

    use super::*;
    use crate::login::request::{MAX_ATTRIBUTES, MAX_NAME_BYTES, MAX_TOKEN_BYTES};

    #[test]
    fn all_fields_that_are_too_long_are_reported_at_once() {
        let with = |extra: usize| Credentials {
            client_id: "c".repeat(MAX_NAME_BYTES + extra),
            username: "u".repeat(MAX_TOKEN_BYTES + extra),
            password: Some(Secret::new(vec![0; MAX_TOKEN_BYTES + extra])),
            client_attrs: (0..MAX_ATTRIBUTES + extra)
                .map(|n| (n.to_string(), String::new()))
                .collect(),
            ..Credentials::default()
        };
        assert_eq!(check_limits(&with(0)), []);
        let fields: Vec<_> = check_limits(&with(1)).into_iter().map(|found| found.field).collect();
        assert_eq!(fields, ["client_id", "username", "password", "client_attrs"]);
    }

    #[test]
    fn each_stream_gets_an_equal_share_of_the_logins() {
        assert_eq!(
            [(100, 1), (100, 5), (5, 5), (2, 5), (0, 5)].map(|(logins, streams)| share(logins, streams)),
            [100, 20, MIN_SHARE, 2, 1]
        );
    }

    fn denied(reason: Reason, authenticator: &str) -> LoginResponse {
        let step = LoginStep {
            authenticator: authenticator.into(),
            verdict: StepVerdict::Denied,
            reason: Some(reason),
            detail: "claim `aud`".into(),
            took: Duration::ZERO,
            times: Default::default(),
        };
        LoginResponse {
            retry_after: None,
            ticket: String::new(),
            is_tagged: false,
            has_known_names: false,
            readmission: None,
            decision: Decision {
                outcome: LoginOutcome::Deny(reason),
                authenticator: authenticator.into(),
                last_message: Vec::new(),
                steps: vec![step],
            },
            freshness: Freshness {
                revision: 1,
                staleness: None,
            },
        }
    }

    #[test]
    fn a_client_cannot_tell_an_unknown_user_from_a_wrong_password() {
        let wrong = denied(Reason::BadUsernameOrPassword, "users").for_client(false);
        assert_eq!(
            wrong.decision.outcome,
            LoginOutcome::Deny(Reason::BadUsernameOrPassword)
        );
        assert_eq!(denied(Reason::UnknownUser, "").for_client(false), wrong);
        assert_eq!(denied(Reason::UserDisabled, "users").for_client(false), wrong);
    }

    #[test]
    fn detailed_reasons_name_the_reason_and_the_authenticator_but_no_steps() {
        let decision = denied(Reason::UserDisabled, "users").for_client(true).decision;
        assert_eq!(decision.outcome, LoginOutcome::Deny(Reason::UserDisabled));
        assert_eq!((decision.authenticator.as_str(), decision.steps.len()), ("users", 0));
    }

    #[test]
    fn an_overload_is_an_error_and_a_wrong_password_is_a_denial() {
        let is_denial = |reason| denied(reason, "a").unless_undecided(&Credentials::default()).is_ok();
        assert!(!is_denial(Reason::Overloaded));
        assert!(is_denial(Reason::BadUsernameOrPassword));
        assert!(is_denial(Reason::BackendUnavailable));
    }

    #[test]
    fn an_undecided_login_has_a_span_with_its_time_and_reason() {
        let clock = TestClock::at(5000);
        let call = CallSpan::default();
        let started = SpanStart {
            since_epoch: clock.since_epoch(),
            instant: clock.instant(),
        };
        clock.advance(Duration::from_millis(7));
        let undecided = LoginError::Undecided {
            reason: Reason::Stale,
            message: String::new(),
        };
        for (error, reason) in [(undecided, Some(Reason::Stale)), (LoginError::Invalid(vec![]), None)] {
            let decided = Err(error);
            let span = span(&call, started, clock.instant(), &decided);
            assert_eq!((span.decision, span.reason), ("UNDECIDED", reason));
            assert_eq!(
                (span.started, span.took),
                (Duration::from_secs(5), Duration::from_millis(7))
            );
        }
    }
}
