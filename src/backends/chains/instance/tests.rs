//! Tests of the preconditions, time limits and status of an authenticator.

use std::future::pending;

use portcullis_model::auth::{Deadline, TestClock};

use super::*;
use crate::testing::{EmptyCluster, key};

/// Allows every client, or never answers and then reports a reason. Stores how much time queues and hashes had.
struct TestProvider {
    silent: Option<Reason>,
    time_left: Mutex<Option<Duration>>,
}

impl Provider for TestProvider {
    fn authenticate<'a>(&'a self, credentials: &'a Credentials) -> BoxFuture<'a, Result<Verdict, ProviderError>> {
        Box::pin(async {
            *self.time_left.lock() = credentials
                .deadline
                .of_work()
                .map(|end| end - Instant::now().into_std());
            match self.silent {
                Some(_) => pending().await,
                None => Ok(Verdict::Allow(Box::default())),
            }
        })
    }

    fn health(&self) -> Health {
        Health::connected(Timestamp(0))
    }

    fn timeout_reason(&self) -> Reason {
        self.silent.unwrap_or(Reason::BackendTimeout)
    }
}

fn instance(silent: Option<Reason>, precondition: &str) -> (Arc<Instance>, Arc<TestProvider>) {
    let time_left = Mutex::default();
    let provider = Arc::new(TestProvider { silent, time_left });
    let authenticator = OpenAuthenticator {
        public_files: Arc::default(),
        is_conditional_list: false,
        max_login_age: None,
        certificates: Vec::new(),
        clock: Arc::new(TestClock::at(0)),
        provider: provider.clone(),
        precondition: Some(Precondition::compile(precondition).unwrap()),
        timeout: Duration::from_millis(250),
        failed: FailedClients::new(key(), Arc::new(TestClock::at(0))),
        hasher: RandomState::new(),
        scope: ScopeGuard {
            key: key(),
            users: Arc::new(EmptyCluster),
        },
    };
    (Instance::opened(authenticator, Timestamp(0)), provider)
}

#[test]
fn a_tenants_guess_counts_in_its_namespace_while_the_authenticator_opens() {
    let instance = Instance::with(None, SecretFolder::default(), Timestamp(0));
    for (is_from_key, expected) in [(true, "acme"), (false, "")] {
        let mut credentials = Credentials {
            username: "meter".into(),
            ..Credentials::default()
        };
        credentials.namespace.name = "acme".into();
        credentials.namespace.is_from_key = is_from_key;
        assert_eq!(instance.lookup_name(&credentials).unwrap().namespace, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_login_is_undecided_if_the_authenticator_is_not_open_in_time() {
    let instance = Instance::with(None, SecretFolder::default(), Timestamp(0));
    let error = instance.authenticate(&Credentials::default()).await.unwrap_err();
    assert_eq!(error.reason, Reason::NotReady);
}

#[tokio::test(start_paused = true)]
async fn a_silent_provider_times_out_with_its_own_reason() {
    for reason in [Reason::BackendTimeout, Reason::Overloaded] {
        let (silent, _) = instance(Some(reason), "true");
        let error = silent.authenticate(&Credentials::default()).await.unwrap_err();
        assert_eq!((error.reason, &*error.detail), (reason, "no decision within 250ms"));
    }
}

#[tokio::test(start_paused = true)]
async fn queues_and_hashes_end_before_the_timeout_and_the_callers_deadline() {
    let (instance, provider) = instance(None, "true");
    // Only the wait for a backend leaves time for them.
    instance.set_followers(3);
    for (callers, expected) in [(100, 100), (9000, 230)] {
        let credentials = Credentials {
            deadline: Deadline::at(Instant::now().into_std() + Duration::from_millis(callers)),
            ..Credentials::default()
        };
        let answer = instance.authenticate(&credentials).await;
        assert_eq!(answer, Ok(Verdict::Allow(Box::default())));
        let time_left = *provider.time_left.lock();
        assert_eq!(time_left, Some(Duration::from_millis(expected)));
    }
}

#[tokio::test(start_paused = true)]
async fn errors_of_the_precondition_and_missed_deadlines_of_many_clients_show_in_the_status() {
    for (silent, precondition, expected) in [
        (None, "client_attrs.tns == ''", "the precondition has no value"),
        (Some(Reason::BackendTimeout), "true", "no decision before the caller's"),
    ] {
        let (instance, _) = instance(silent, precondition);
        for name in ["ann", "bob", "cid", "dan", "eve"] {
            assert_eq!(instance.health().status, ProviderStatus::Connected);
            let wait = Duration::from_millis(100);
            let credentials = Credentials {
                username: name.to_owned(),
                deadline: Deadline::at(Instant::now().into_std() + wait),
                ..Credentials::default()
            };
            let _failed = timeout(wait, instance.authenticate(&credentials)).await;
        }
        let health = instance.health();
        assert_eq!(health.status, ProviderStatus::Failing);
        assert!(health.error.starts_with(expected), "{health:?}");
    }
}

#[tokio::test]
async fn an_authenticator_is_asked_only_if_its_precondition_is_true() {
    let ada = Credentials {
        username: "ada".to_owned(),
        ..Credentials::default()
    };
    for (precondition, expected) in [
        ("username == 'ada'", Ok(Verdict::Allow(Box::default()))),
        ("username == 'eve'", Ok(Verdict::ignore(Reason::PreconditionFalse))),
        ("client_attrs.tns == ''", Err(Reason::PreconditionError)),
    ] {
        let answer = instance(None, precondition).0.authenticate(&ada).await;
        assert_eq!(answer.map_err(|error| error.reason), expected, "{precondition}");
    }
}
