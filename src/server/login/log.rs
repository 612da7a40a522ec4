//! The log of logins: denials, at most a configured number each second, and a warning if every login is allowed.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use aws_lc_rs::hmac::{HMAC_SHA256, Key, sign};
use parking_lot::Mutex;
use portcullis_model::auth::{
    Access, AuthenticatorKey, BoundedTable, Chain, Clock, Credentials, Decision, DeniedLogin, FirstLogin, Instant,
    LoginActivity, LoginOutcome, LoginStep, Permission, PermissionSource, Reason, StepVerdict, Timestamp,
    namespace_error, without_token, without_tokens_in,
};
use portcullis_model::text::{first_chars, non_empty};
use serde::{Deserialize, Serialize};

use super::denied_topics::TopicLog;
use crate::permissions::Basis;
use crate::telemetry::{RefusedKeys, UndecidedCounts};

/// Longer topics are cut off in the log.
pub(super) const MAX_TOPIC_CHARS: usize = 256;
/// Longer names are cut off in reports to other nodes.
pub(super) const MAX_REPORTED_CHARS: usize = 128;
/// A longer detail of a step is cut off.
const MAX_DETAIL_CHARS: usize = 256;
/// Steps that a denial keeps.
const MAX_STEPS: usize = 32;
/// If more brokers have had a login, all count as new again.
const MAX_BROKERS: usize = 4096;
/// Several reports contain a denial, because one can be lost.
pub(super) const REPORTED_FOR: Duration = Duration::from_secs(10);

/// How the log shows the names of users and clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LoggedNames {
    #[default]
    Plain,
    /// The log shows a hash that stays the same until the node restarts.
    Hashed,
    Off,
}

pub struct LoginLog {
    pub(super) names: LoggedNames,
    /// The key of the name hashes.
    key: Key,
    /// The value 0 turns the limit off.
    max_per_second: u32,
    current: Mutex<CurrentSecond>,
    /// Whether the last login was allowed because no authenticator is enabled.
    is_open: AtomicBool,
    has_brokers: AtomicBool,
    activity: Mutex<Activity>,
    pub(super) topics: TopicLog,
    pub undecided: Arc<UndecidedCounts>,
    pub refused_keys: Arc<RefusedKeys>,
    /// The logins that brokers have allowed by themselves.
    pub readmissions: Arc<AtomicU64>,
}

#[derive(Default)]
struct Activity {
    report: LoginActivity,
    /// The brokers that have had an allowed login.
    brokers: BTreeSet<String>,
}

impl Activity {
    fn add_first_login(&mut self, login: FirstLogin) {
        if self.brokers.contains(&login.broker) {
            return;
        }
        if login.denial.is_none() {
            if BoundedTable::KnownBrokers.overflows(self.brokers.len() + 1, MAX_BROKERS) {
                self.brokers.clear();
            }
            self.brokers.insert(login.broker.clone());
        }
        self.report.add_first_login(login);
    }
}

/// The namespace that the caller or the client's name selects, whether it exists or not.
fn claimed_namespace<'a>(chain: &Chain, client: &'a Credentials) -> &'a str {
    let sources = chain.links.iter().filter_map(|link| link.users);
    let mut claimed = sources.map(|source| {
        source
            .claimed(&client.namespace, source.id_type.pick(client.names()))
            .namespace
    });
    claimed
        .find(|name| namespace_error(name).is_none())
        .unwrap_or(&client.namespace.name)
}

/// The user name of the connection, or else the name in the client's SCRAM exchange or certificate.
fn claimed_username(chain: &Chain, client: &Credentials) -> String {
    if !client.username.is_empty() {
        return client.username.clone();
    }
    let mut links = chain.links.iter();
    let in_exchange = links.find_map(|link| link.provider.name_in_exchange(client));
    let claimed = in_exchange.or_else(|| portcullis_backends::claimed_name(&client.cert_pem));
    claimed.unwrap_or_default()
}

/// The ID that the client has sent. For a client without one, Mosquitto invents `auto-` and a new UUID at each attempt.
pub(super) fn own_client_id(client: &Credentials) -> &str {
    let uuid = client.client_id.strip_prefix("auto-").unwrap_or_default();
    let is_invented = uuid.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && uuid
            .bytes()
            .all(|byte| matches!(byte, b'0'..=b'9' | b'A'..=b'F' | b'-'));
    if is_invented { "" } else { &client.client_id }
}

/// If a chain has more than [`MAX_STEPS`], a denial keeps the steps up to the last one that was asked.
fn recorded_steps(steps: &[LoginStep]) -> Arc<[LoginStep]> {
    let last_asked = steps.iter().rposition(|step| step.verdict.was_asked()).unwrap_or(0);
    let kept = steps
        .iter()
        .skip((last_asked + 1).saturating_sub(MAX_STEPS))
        .take(MAX_STEPS);
    kept.map(|step| LoginStep {
        authenticator: step.authenticator.clone(),
        detail: first_chars(&step.detail, MAX_DETAIL_CHARS),
        ..*step
    })
    .collect()
}

#[derive(Default)]
struct CurrentSecond {
    second: u64,
    logged: u32,
    /// Denials since the last line.
    omitted: u64,
}

impl LoginLog {
    /// `key` must be random.
    pub fn new(names: LoggedNames, max_per_second: u32, key: &[u8; 32]) -> Self {
        Self {
            names,
            key: Key::new(HMAC_SHA256, key),
            max_per_second,
            current: Mutex::default(),
            is_open: AtomicBool::default(),
            activity: Mutex::default(),
            topics: TopicLog::new(),
            undecided: Arc::default(),
            refused_keys: Arc::default(),
            readmissions: Arc::default(),
            has_brokers: AtomicBool::new(false),
        }
    }

    pub(super) fn record(&self, chain: &Chain, credentials: &Credentials, decision: &Decision, now: Instant) {
        let listener = &*credentials.listener;
        let authenticator = &*decision.authenticator;
        match decision.outcome {
            LoginOutcome::Allow(_) => {
                tracing::debug!(listener, authenticator, "login allowed");
                self.warn_if_open(listener, authenticator);
            }
            LoginOutcome::Deny(reason) => self.log_denial(chain, credentials, decision, reason, now),
            LoginOutcome::Continue(_) => tracing::debug!(listener, authenticator, "login continues"),
        }
    }

    /// Records a call of a broker or proxy. Only the first one writes, so that the cores keep sharing the cache line.
    pub(crate) fn note_broker(&self) {
        if !self.has_brokers() {
            self.has_brokers.store(true, Ordering::Relaxed);
        }
    }

    pub fn has_brokers(&self) -> bool {
        self.has_brokers.load(Ordering::Relaxed)
    }

    /// Counts a login for the dashboard. Keeps it if it was denied, or if its broker has had no allowed login before.
    pub(super) fn add_activity(
        &self,
        chain: &Chain,
        broker: Option<&str>,
        client: &Credentials,
        decision: &Decision,
        clock: &dyn Clock,
    ) {
        let new_broker = {
            let Activity { report, brokers } = &mut *self.activity.lock();
            report.count(&chain.name, &decision.outcome, !decision.authenticator.is_empty());
            broker.filter(|broker| !brokers.contains(*broker))
        };
        let denial = match decision.outcome {
            LoginOutcome::Deny(reason) => Some(self.denied_login(chain, client, decision, reason)),
            LoginOutcome::Allow(_) if new_broker.is_some() => None,
            LoginOutcome::Allow(_) | LoginOutcome::Continue(_) => return,
        };
        if let Some(broker) = new_broker {
            let name = if client.username.is_empty() {
                &client.client_id
            } else {
                &client.username
            };
            self.activity.lock().add_first_login(FirstLogin {
                broker: broker.to_owned(),
                at: clock.now(),
                client: first_chars(&self.name(name), MAX_REPORTED_CHARS),
                denial: denial.clone(),
            });
        }
        if let Some(login) = denial {
            let steps = recorded_steps(&decision.steps);
            self.activity.lock().report.add_denial(login, clock.now(), steps);
        }
    }

    pub(super) fn count_allowed(&self, chain: &str) {
        self.activity.lock().report.count_allowed(chain);
    }

    /// Keeps a refused request among the denials. It does not count as a login of the chain.
    pub(super) fn add_refusal(&self, chain: &Chain, client: &Credentials, decision: &Decision, now: Timestamp) {
        if let LoginOutcome::Deny(reason) = decision.outcome {
            let login = self.denied_login(chain, client, decision, reason);
            let steps = recorded_steps(&decision.steps);
            self.activity.lock().report.add_denial(login, now, steps);
        }
    }

    fn denied_login(&self, chain: &Chain, client: &Credentials, decision: &Decision, reason: Reason) -> DeniedLogin {
        let short = |text: &str| first_chars(text, MAX_REPORTED_CHARS);
        let sent_name = &claimed_username(chain, client);
        let username = short(&self.name(sent_name));
        let sent_id = own_client_id(client);
        let client_id = short(&self.name(sent_id));
        let step = decision
            .steps
            .iter()
            .rfind(|step| matches!(step.verdict, StepVerdict::Denied | StepVerdict::Failed));
        DeniedLogin {
            has_real_names: username == *sent_name && client_id == sent_id,
            username,
            client_id,
            listener: short(&client.listener),
            namespace: short(claimed_namespace(chain, client)),
            peer_host: short(&client.peer_host),
            reason: step.and_then(|step| step.reason).unwrap_or(reason),
            step: AuthenticatorKey {
                chain: chain.name.clone(),
                id: step.map(|step| step.authenticator.clone()).unwrap_or_default(),
            },
        }
    }

    /// The activity for the report of this node.
    pub fn activity(&self, now: Timestamp) -> LoginActivity {
        let topics = self.topics.report(now);
        let activity = &self.activity.lock().report;
        let recent = activity
            .denials
            .iter()
            .take_while(|denial| now < denial.at.plus(REPORTED_FOR));
        LoginActivity {
            chains: activity.chains.clone(),
            denials: recent.cloned().collect(),
            first_logins: activity.first_logins.clone(),
            topics,
        }
    }

    /// Warns once, and again after an authenticator has allowed a login.
    fn warn_if_open(&self, listener: &str, authenticator: &str) {
        let is_open = authenticator.is_empty();
        if self.is_open.load(Ordering::Relaxed) != is_open {
            self.is_open.store(is_open, Ordering::Relaxed);
            if is_open {
                let advice = "create an authenticator, or set `no_authenticator` to deny";
                tracing::warn!(
                    listener,
                    advice,
                    "every login is allowed because no authenticator is enabled"
                );
            }
        }
    }

    fn log_denial(&self, chain: &Chain, credentials: &Credentials, decision: &Decision, reason: Reason, now: Instant) {
        let Some(omitted) = self.admit(now) else { return };
        let authenticator = decision.authenticator.as_str();
        let decided = decision.steps.iter().find(|step| step.authenticator == authenticator);
        let mut detail = decided.map_or("", |step| step.detail.as_str());
        if reason == Reason::TokenClaimMismatch
            && let Some((without_values, _)) = detail.split_once(Reason::CLAIM_VALUES_MARK)
        {
            detail = without_values;
        }
        let took = decision.steps.iter().map(|step| step.took).sum::<std::time::Duration>();
        let asked = decision.steps.iter().filter(|step| step.verdict.was_asked());
        let steps: Vec<_> = asked
            .map(|step| {
                let verdict = step.verdict.name();
                let reason = step.reason.map_or("", Reason::name);
                format!("{}: {verdict} {reason} {:.1?}", step.authenticator, step.took)
            })
            .collect();
        tracing::info!(
            username = self.name(&claimed_username(chain, credentials)),
            client_id = self.name(&credentials.client_id),
            listener = credentials.listener,
            peer_host = credentials.peer_host,
            namespace = non_empty(&credentials.namespace.name),
            reason = reason.name(),
            detail,
            authenticator,
            steps = steps.join("; "),
            ?took,
            omitted,
            "login denied"
        );
    }

    pub(super) fn record_denied_access(
        &self,
        client: &Credentials,
        access: &Access,
        permission: &Permission,
        basis: Basis,
        now: Instant,
    ) {
        let Some(omitted) = self.admit(now) else { return };
        let shown = |text: &str| non_empty(self.short_text(text, client));
        tracing::info!(
            username = self.name(&client.username),
            client_id = self.name(&client.client_id),
            listener = client.listener,
            peer_host = client.peer_host,
            action = ?access.action,
            topic = shown(&access.topic),
            reason = permission.denial.map(Reason::name),
            source = permission.source.name(),
            rule_source = (permission.source == PermissionSource::RuleSource).then_some(&*permission.source_name),
            row = (permission.source_row > 0).then_some(permission.source_row),
            error = permission.failure().map(|_| &*permission.detail),
            known_by = basis.name(),
            rule = permission.rule.as_ref().and_then(|rule| shown(&rule.to_string())),
            omitted,
            "access denied"
        );
    }

    /// Logs a request of a broker or proxy that got no decision. `error` must not contain values of the request.
    pub fn record_refusal(&self, adapter: &str, error: &str, now: Instant) {
        if let Some(omitted) = self.admit(now) {
            tracing::warn!(adapter, error, omitted, "request refused");
        }
    }

    pub(crate) fn record_refused_key(&self, key_id: Option<&str>, address: Option<IpAddr>, error: &str, now: Instant) {
        if let Some(omitted) = self.admit(now) {
            let address = address.map(|address| address.to_canonical().to_string());
            tracing::warn!(key_id, address, error, omitted, "request refused");
        }
    }

    /// Returns how many denials were omitted since the last line, or `None` if this one is omitted too.
    fn admit(&self, now: Instant) -> Option<u64> {
        let mut current = self.current.lock();
        if current.second != now.second() {
            current.second = now.second();
            current.logged = 0;
        }
        if self.max_per_second > 0 && current.logged >= self.max_per_second {
            current.omitted += 1;
            return None;
        }
        current.logged += 1;
        Some(std::mem::take(&mut current.omitted))
    }

    pub(super) fn name(&self, name: &str) -> String {
        match self.names {
            LoggedNames::Off => String::new(),
            _ if name.is_empty() => String::new(),
            LoggedNames::Plain => without_tokens_in(without_token(name)),
            LoggedNames::Hashed => {
                let tag = sign(&self.key, name.as_bytes());
                hex::encode(tag.as_ref().get(..8).unwrap_or_default())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::TestClock;

    use super::*;

    fn decision(outcome: LoginOutcome, steps: usize) -> Decision {
        let step = |number: usize| LoginStep {
            authenticator: number.to_string(),
            verdict: if number == steps {
                StepVerdict::Denied
            } else {
                StepVerdict::NotFound
            },
            reason: None,
            detail: "é".repeat(1000),
            took: Duration::ZERO,
            times: Default::default(),
        };
        Decision {
            outcome,
            authenticator: String::new(),
            last_message: Vec::new(),
            steps: (1..=steps).map(step).collect(),
        }
    }

    #[test]
    fn a_denial_keeps_a_limited_number_of_steps_with_the_one_that_denied() {
        let log = LoginLog::new(LoggedNames::Plain, 0, &[0; 32]);
        let clock = TestClock::at(5000);
        let denied = decision(LoginOutcome::Deny(Reason::Locked), 100);
        log.add_activity(&Chain::default(), None, &Credentials::default(), &denied, &clock);
        let activity = log.activity(clock.now());
        let steps = &activity.denials[0].steps;
        assert_eq!((steps.len(), &*steps[MAX_STEPS - 1].authenticator), (MAX_STEPS, "100"));
        assert_eq!(steps[0].detail.chars().count(), MAX_DETAIL_CHARS);
    }

    #[test]
    fn the_logins_of_a_broker_are_kept_until_one_is_allowed() {
        let log = LoginLog::new(LoggedNames::Plain, 0, &[0; 32]);
        let clock = TestClock::at(5000);
        let allow = LoginOutcome::Allow(Box::default());
        let deny = LoginOutcome::Deny(Reason::Locked);
        for (name, outcome, kept) in [
            ("ann", &deny, ("ann", true)),
            ("bob", &allow, ("bob", false)),
            ("cat", &allow, ("bob", false)),
            ("dan", &deny, ("bob", false)),
        ] {
            let client = Credentials {
                username: name.into(),
                ..Credentials::default()
            };
            log.add_activity(
                &Chain::default(),
                Some("key"),
                &client,
                &decision(outcome.clone(), 1),
                &clock,
            );
            let first = log.activity(clock.now()).first_logins;
            let first: Vec<_> = first
                .iter()
                .map(|login| (&*login.client, login.denial.is_some()))
                .collect();
            assert_eq!(first, [kept]);
        }
    }

    #[test]
    fn denials_over_the_limit_are_omitted_and_counted_in_the_next_line() {
        let log = LoginLog::new(LoggedNames::Plain, 2, &[0; 32]);
        let clock = TestClock::at(5000);
        let admitted: Vec<_> = (0..5).map(|_| log.admit(clock.instant())).collect();
        assert_eq!(admitted, [Some(0), Some(0), None, None, None]);
        clock.advance(Duration::from_secs(1));
        assert_eq!(log.admit(clock.instant()), Some(3));
        let unlimited = LoginLog::new(LoggedNames::Plain, 0, &[0; 32]);
        assert!((0..1000).all(|_| unlimited.admit(clock.instant()) == Some(0)));
    }

    #[test]
    fn a_hashed_name_is_stable_and_hides_the_name() {
        let log = LoginLog::new(LoggedNames::Hashed, 0, &[1; 32]);
        let name = log.name("ann");
        assert_eq!(name, log.name("ann"));
        assert!(name.len() == 16 && name != log.name("bob") && !name.contains("ann"));
        assert_ne!(name, LoginLog::new(LoggedNames::Hashed, 0, &[2; 32]).name("ann"));
        assert_eq!(LoginLog::new(LoggedNames::Off, 0, &[1; 32]).name("ann"), "");
    }

    #[test]
    fn a_token_is_not_logged_as_a_name() {
        assert_eq!(without_token("eyJhbGciOiJIUzI1NiJ9.e30.c2ln"), "(a token)");
        for name in ["", "ada", "eyre", "eyre.j", "a.b.c"] {
            assert_eq!(without_token(name), name);
        }
    }
}
