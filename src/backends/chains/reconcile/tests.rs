//! Chains follow the stored authenticators.

mod changed_secrets;
mod logins;

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_model::auth::{
    AuthenticatorFeed, AuthenticatorKey, AuthenticatorRecord, AuthenticatorReport, Chain, Credentials, LoginOutcome,
    NoAuthenticator, OnFailure, ProviderStatus, Reason, Secret, TestClock, Timestamp,
};
use sha2::{Digest as _, Sha256};
use tokio::sync::watch;

use super::Reconciler;
use crate::testing::auth_server::{AuthServer, Reply, Request};
use crate::testing::context;

/// Stored authenticators, and the number of their changes.
struct StoredAuthenticators(Mutex<(Vec<AuthenticatorRecord>, u64)>);

impl StoredAuthenticators {
    fn change(&self, records: Vec<AuthenticatorRecord>) {
        let mut stored = self.0.lock();
        *stored = (records, stored.1 + 1);
    }
}

impl AuthenticatorFeed for StoredAuthenticators {
    fn authenticators(&self) -> Vec<AuthenticatorRecord> {
        self.0.lock().0.clone()
    }

    fn authenticators_version(&self) -> u64 {
        self.0.lock().1
    }
}

fn record(chain: &str, id: &str) -> AuthenticatorRecord {
    AuthenticatorRecord {
        key: AuthenticatorKey {
            chain: chain.to_owned(),
            id: id.to_owned(),
        },
        mechanism: "password_based".to_owned(),
        backend: "built_in_database".to_owned(),
        enabled: true,
        settings: r#"{"password_hash_algorithm": {"name": "sha256"}}"#.to_owned(),
        precondition: String::new(),
        on_failure: OnFailure::Deny,
        timeout: Duration::from_secs(5),
        revision: 1,
        updated_at: Timestamp(0),
        updated_by: String::new(),
    }
}

struct TestNode {
    stored: Arc<StoredAuthenticators>,
    clock: Arc<TestClock>,
    reconciler: Arc<Reconciler>,
}

fn node(records: Vec<AuthenticatorRecord>) -> TestNode {
    node_in(PathBuf::new(), records)
}

/// With this folder for secrets and other files.
fn node_in(dir: PathBuf, records: Vec<AuthenticatorRecord>) -> TestNode {
    let stored = Arc::new(StoredAuthenticators(Mutex::new((records, 0))));
    let clock = Arc::new(TestClock::at(1000));
    let context = context(&clock, &dir);
    let feed = Arc::clone(&stored) as Arc<dyn AuthenticatorFeed>;
    let reconciler = Arc::new(Reconciler::new(feed, context));
    TestNode {
        stored,
        clock,
        reconciler,
    }
}

impl TestNode {
    fn store(&self, records: Vec<AuthenticatorRecord>) {
        self.stored.change(records);
        self.reconciler.catch_up();
    }

    fn global(&self) -> Arc<Chain> {
        self.reconciler.chain("global")
    }

    async fn login(&self) -> LoginOutcome {
        self.login_through("global").await
    }

    async fn login_through(&self, listener: &str) -> LoginOutcome {
        let credentials = Credentials {
            username: "u".to_owned(),
            password: Some(Secret::new("p")),
            ..Credentials::default()
        };
        self.reconciler
            .chain(listener)
            .decide(
                &credentials,
                NoAuthenticator::Allow,
                &*self.clock,
                std::future::pending(),
            )
            .await
            .outcome
    }

    /// Waits until no authenticator is being opened.
    async fn wait_until_open(&self) {
        let is_opening = |report: &AuthenticatorReport| report.health.status == ProviderStatus::Connecting;
        while self.reconciler.status().iter().any(is_opening) {
            tokio::task::yield_now().await;
        }
    }

    async fn only_status(&self) -> (ProviderStatus, String, u64) {
        self.wait_until_open().await;
        let AuthenticatorReport { health, metrics, .. } = self.reconciler.status().pop().unwrap();
        (health.status, health.error, metrics.total)
    }
}

#[tokio::test]
async fn chains_have_the_stored_authenticators_in_order() {
    let node = node(vec![
        record("global", "a"),
        record("global", "b"),
        record("tcp:own", "c"),
    ]);
    let ids = |chain: Arc<Chain>| chain.links.iter().map(|link| link.id.clone()).collect::<Vec<_>>();
    assert_eq!(ids(node.global()), ["a", "b"]);
    assert_eq!(ids(node.reconciler.chain("tcp:own")), ["c"]);
    node.store(vec![record("global", "b"), record("global", "a")]);
    assert_eq!(ids(node.global()), ["b", "a"]);
    assert_eq!(ids(node.reconciler.chain("tcp:own")), ["b", "a"]);
}

#[tokio::test]
async fn an_authenticator_is_reopened_only_if_its_settings_change() {
    let node = node(vec![record("global", "a")]);
    let first = Arc::clone(&node.global().links[0].provider);
    let touched = AuthenticatorRecord {
        on_failure: OnFailure::Next,
        revision: 9,
        ..record("global", "a")
    };
    node.store(vec![record("global", "b"), touched]);
    let link = &node.global().links[1];
    assert!(Arc::ptr_eq(&first, &link.provider));
    assert_eq!(link.on_failure, OnFailure::Next);
    node.store(vec![AuthenticatorRecord {
        settings: "{}".to_owned(),
        ..record("global", "a")
    }]);
    assert!(!Arc::ptr_eq(&first, &node.global().links[0].provider));
}

#[tokio::test]
async fn metrics_are_kept_until_the_authenticator_is_deleted() {
    let node = node(vec![record("global", "a")]);
    assert_eq!(node.login().await, LoginOutcome::Deny(Reason::UnknownUser));
    let changed = AuthenticatorRecord {
        timeout: Duration::from_secs(1),
        ..record("global", "a")
    };
    node.store(vec![changed]);
    assert_eq!(node.only_status().await, (ProviderStatus::Connected, String::new(), 1));
    node.store(vec![]);
    assert!(node.reconciler.status().is_empty());
    assert!(node.global().links.is_empty());
    node.store(vec![record("global", "a")]);
    assert_eq!(node.only_status().await.2, 0);
}

#[tokio::test]
async fn an_authenticator_that_cannot_be_opened_fails_its_logins() {
    for (settings, backend) in [
        ("{\"colour\": 1}", "built_in_database"),
        ("{", "built_in_database"),
        ("{}", "no_such_backend"),
    ] {
        let broken = AuthenticatorRecord {
            settings: settings.to_owned(),
            backend: backend.to_owned(),
            ..record("global", "a")
        };
        let node = node(vec![broken]);
        assert_eq!(node.login().await, LoginOutcome::Deny(Reason::BackendUnavailable));
        let (status, error, total) = node.only_status().await;
        assert_eq!((status, total), (ProviderStatus::Disconnected, 1));
        assert!(!error.is_empty());
    }
}

/// The old settings could allow clients that the new ones deny.
#[tokio::test]
async fn an_authenticator_does_not_keep_old_settings_if_the_new_ones_fail() {
    let node = node(vec![record("global", "a")]);
    assert_eq!(node.login().await, LoginOutcome::Deny(Reason::UnknownUser));
    let unusable = AuthenticatorRecord {
        settings: r#"{"colour": 1}"#.to_owned(),
        ..record("global", "a")
    };
    node.store(vec![unusable]);
    assert_eq!(node.login().await, LoginOutcome::Deny(Reason::BackendUnavailable));
    let (status, error, total) = node.only_status().await;
    assert_eq!((status, total), (ProviderStatus::Disconnected, 2));
    assert!(error.contains("settings.colour"), "{error}");
    node.store(vec![record("global", "a")]);
    assert_eq!(node.login().await, LoginOutcome::Deny(Reason::UnknownUser));
    assert_eq!(node.only_status().await, (ProviderStatus::Connected, String::new(), 3));
}

fn conditional(precondition: &str) -> AuthenticatorRecord {
    AuthenticatorRecord {
        precondition: precondition.to_owned(),
        ..record("global", "a")
    }
}

#[tokio::test]
async fn an_authenticator_is_used_only_if_its_precondition_is_true() {
    let node = node(vec![conditional("username == 'u'")]);
    assert_eq!(node.login().await, LoginOutcome::Deny(Reason::UnknownUser));
    assert_eq!(node.only_status().await, (ProviderStatus::Connected, String::new(), 1));
    node.store(vec![conditional("username == 'v'")]);
    assert_eq!(node.login().await, LoginOutcome::Deny(Reason::NotAuthorized));
    assert_eq!(node.only_status().await.2, 1);
    node.store(vec![conditional("client_attrs.tns == 'acme'")]);
    assert_eq!(node.login().await, LoginOutcome::Deny(Reason::PreconditionError));
    assert_eq!(node.only_status().await, (ProviderStatus::Connected, String::new(), 2));
}

#[tokio::test]
async fn a_precondition_that_does_not_compile_denies_all_clients() {
    let node = node(vec![conditional("from_a_later_version(username)")]);
    assert_eq!(node.login().await, LoginOutcome::Deny(Reason::PreconditionError));
    let (status, error, total) = node.only_status().await;
    assert_eq!((status, total), (ProviderStatus::Disconnected, 1));
    assert!(error.contains("line 1, column 21: there is no function"), "{error}");
}

#[tokio::test]
async fn a_disabled_authenticator_is_skipped_until_it_is_enabled() {
    let off = AuthenticatorRecord {
        enabled: false,
        ..record("global", "a")
    };
    let node = node(vec![off]);
    assert!(matches!(node.login().await, LoginOutcome::Allow(_)));
    assert_eq!(node.only_status().await, (ProviderStatus::Disabled, String::new(), 0));
    node.store(vec![record("global", "a")]);
    assert_eq!(node.only_status().await.0, ProviderStatus::Connected);
    assert_eq!(node.login().await, LoginOutcome::Deny(Reason::UnknownUser));
}

#[tokio::test]
async fn chains_are_updated_after_every_change() {
    let node = node(vec![]);
    let (changed, changes) = watch::channel(0);
    let running = tokio::spawn(Arc::clone(&node.reconciler).run(changes));
    node.stored.change(vec![record("global", "a")]);
    changed.send(1).unwrap();
    drop(changed);
    tokio::time::timeout(Duration::from_secs(5), running)
        .await
        .unwrap()
        .unwrap();
    assert_eq!(node.reconciler.chains.named("global").unwrap().links.len(), 1);
}

/// The file with the key set of an authenticator.
fn key_set_file(id: &str) -> String {
    let digest = Sha256::digest(format!("global\0{id}"));
    format!("jwks-{}.json", hex::encode(&digest[..16]))
}

#[tokio::test]
async fn files_of_deleted_authenticators_are_removed_once_the_node_is_ready() {
    let dir = tempfile::tempdir().unwrap();
    let [stays, goes] = ["a", "b"].map(key_set_file);
    let gone = key_set_file("c");
    let unfinished = format!("{}.new", key_set_file("c"));
    // Not files of key sets.
    let others = ["jwks.json", "mysql-00.json", "jwks-00.txt"];
    for name in [&stays, &goes, &gone, &unfinished]
        .into_iter()
        .map(String::as_str)
        .chain(others)
    {
        fs::write(dir.path().join(name), "{}").unwrap();
    }
    let node = node_in(dir.path().into(), vec![record("global", "a"), record("global", "b")]);
    let (ready, is_ready) = watch::channel(false);
    let (changed, changes) = watch::channel(0);
    let clearing = tokio::spawn(Arc::clone(&node.reconciler).remove_old_files(is_ready, changes));
    let is_there = |name: &str| dir.path().join(name).exists();
    let disappears = async |name: &str| {
        let end = tokio::time::Instant::now() + Duration::from_secs(20);
        while is_there(name) {
            assert!(tokio::time::Instant::now() < end, "{name} is still there");
            tokio::task::yield_now().await;
        }
    };
    changed.send_modify(|version| *version += 1);
    tokio::task::yield_now().await;
    assert!(is_there(&gone));
    ready.send_replace(true);
    disappears(&gone).await;
    disappears(&unfinished).await;
    assert!(is_there(&goes));
    node.store(vec![record("global", "a")]);
    changed.send_modify(|version| *version += 1);
    disappears(&goes).await;
    assert!([stays.as_str()].into_iter().chain(others).all(is_there));
    drop(changed);
    clearing.await.unwrap();
}

/// With a secret in a file of the node.
fn with_named_secret(id: &str) -> AuthenticatorRecord {
    AuthenticatorRecord {
        mechanism: "jwt".to_owned(),
        backend: String::new(),
        settings: r#"{"algorithm": "hmac-based", "secret": "file:shared"}"#.to_owned(),
        ..record("global", id)
    }
}

#[tokio::test]
async fn an_authenticator_is_reopened_when_a_named_secret_appears_or_changes() {
    let dir = tempfile::tempdir().unwrap();
    let secret = dir.path().join("shared");
    let node = node_in(dir.path().into(), vec![with_named_secret("jwt"), record("global", "a")]);
    node.wait_until_open().await;
    let running = |place: usize| Arc::clone(&node.global().links[place].provider);
    let missing = running(0);
    let other = running(1);
    let health = missing.health();
    assert_eq!(health.status, ProviderStatus::Disconnected);
    assert!(health.error.contains("shared"), "{health:?}");
    node.reconciler.reopen().await;
    assert!(Arc::ptr_eq(&running(0), &missing));

    fs::write(&secret, "a secret of more than thirty-two bytes").unwrap();
    node.reconciler.reopen().await;
    let first = running(0);
    assert_eq!(first.health().status, ProviderStatus::Connected);
    node.reconciler.reopen().await;
    assert!(Arc::ptr_eq(&running(0), &first), "nothing has changed");

    fs::write(&secret, "another secret of more than thirty-two bytes").unwrap();
    node.reconciler.reopen().await;
    let second = running(0);
    assert!(!Arc::ptr_eq(&second, &first));
    assert!(Arc::ptr_eq(&running(1), &other), "it names none");
}

#[tokio::test]
async fn the_old_secret_stays_in_use_if_the_new_one_is_missing_or_does_not_work() {
    let dir = tempfile::tempdir().unwrap();
    let secret = dir.path().join("shared");
    fs::write(&secret, "a secret of more than thirty-two bytes").unwrap();
    let node = node_in(dir.path().into(), vec![with_named_secret("jwt")]);
    node.wait_until_open().await;
    let running = || Arc::clone(&node.global().links[0].provider);
    let first = running();
    fs::remove_file(&secret).unwrap();
    node.reconciler.reopen().await;
    assert!(Arc::ptr_eq(&running(), &first));
    assert!(first.health().error.contains("cannot be read"));
    fs::write(&secret, "").unwrap();
    node.reconciler.reopen().await;
    assert!(Arc::ptr_eq(&running(), &first));
    assert!(first.health().error.contains("still uses their old content"));
    assert_eq!(first.health().status, ProviderStatus::Connected);
    fs::write(&secret, "another secret of more than thirty-two bytes").unwrap();
    node.reconciler.reopen().await;
    assert!(!Arc::ptr_eq(&running(), &first));
    assert_eq!(running().health().error, "");
}

#[tokio::test]
async fn a_waiting_secret_is_tested_again_as_soon_as_the_old_one_fails() {
    let accepting = |token: &'static str, refusal: &'static str| {
        move |request: &Request| {
            let is_right = request.header("authorization") == token;
            Reply::status(if is_right { "204 No Content" } else { refusal })
        }
    };
    let service = AuthServer::start(accepting("first", "401 Unauthorized")).await.unwrap();
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("token"), "first").unwrap();
    let mut http = record("global", "http");
    http.backend = "http".to_owned();
    http.settings = serde_json::json!({
        "method": "post", "url": service.url(), "headers": {"authorization": "file:token"}, "body": {"name": "${username}"},
    })
    .to_string();
    let node = node_in(dir.path().into(), vec![http]);
    node.wait_until_open().await;
    let running = || Arc::clone(&node.global().links[0].provider);
    fs::write(dir.path().join("token"), "second").unwrap();
    let reconciler = Arc::clone(&node.reconciler);
    tokio::spawn(async move { reconciler.reopen_every(Duration::from_secs(3600)).await });

    let rotation = async {
        let mut ticks = tokio::time::interval(Duration::from_millis(10));
        while !running().health().error.contains("old content") {
            ticks.tick().await;
        }
        service.decide(accepting("second", "500 Internal Server Error"));
        let mut client = Credentials {
            username: "u".to_owned(),
            password: Some(Secret::new("p")),
            ..Credentials::default()
        };
        while running().authenticate(&client).await.is_err() {
            client.username.push('u');
            ticks.tick().await;
        }
        assert!(!running().health().error.contains("old content"));
    };
    tokio::time::timeout(Duration::from_secs(30), rotation).await.unwrap();
}

#[tokio::test]
async fn an_unsaved_authenticator_is_tested_only_in_its_own_chain() {
    let node = node(vec![
        record("global", "one"),
        record("tcp:own", "one"),
        record("tcp:own", "two"),
    ]);
    let tried = async |chain: &str, id: &str, listener: &str| {
        let draft = record(chain, id);
        let limit = Duration::from_secs(5);
        let chain = node.reconciler.chain_with_draft(&draft, listener, limit).await?;
        Ok::<_, String>(chain.links.iter().map(|link| link.id.clone()).collect::<Vec<_>>())
    };
    assert_eq!(tried("global", "new", "").await.unwrap(), ["one", "new"]);
    assert_eq!(tried("global", "one", "tcp:none").await.unwrap(), ["one"]);
    assert_eq!(tried("tcp:own", "two", "tcp:own").await.unwrap(), ["one", "two"]);
    assert_eq!(tried("tcp:none", "new", "tcp:none").await.unwrap(), ["new"]);
    // The global one of the same id is another.
    for (chain, listener) in [("tcp:own", ""), ("tcp:own", "tcp:none"), ("global", "tcp:own")] {
        let refused = tried(chain, "one", listener).await.unwrap_err();
        assert!(refused.contains("the chain `"), "{refused}");
    }
}
