//! Tests with an HTTP server.

mod cache;
mod connections;
mod failures;
mod probes;
mod requests;
mod responses;
mod tokens;

use std::sync::Arc;
use std::time::Duration;

use portcullis_model::auth::{
    Credentials, Health, Provider, ProviderError, ProviderStatus, Secret, TestClock, Verdict,
};
use portcullis_model::fields::{read, to_json};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::Instant;

use crate::backend::BackendSettings as _;
use crate::http::HttpBackendSettings;
use crate::testing::auth_server::{AuthServer, Reply, Request};
use crate::testing::{context, key, says};

/// Long, so that the tests also pass on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A server, and an authenticator that uses it.
struct HttpTest {
    server: AuthServer,
    provider: Arc<dyn Provider>,
    secrets: TempDir,
    clock: Arc<TestClock>,
}

/// Starts both with more settings, of which `url` is only the path.
async fn start(decide: impl Fn(&Request) -> Reply + Send + Sync + 'static, more: Value) -> HttpTest {
    let server = AuthServer::start(decide).await.unwrap();
    let mut settings = json!({
        "method": "post",
        "url": "/auth",
        "body": {"username": "${username}", "password": "${password}"},
        "request_timeout": TIMEOUT.as_secs(),
    });
    if let (Some(settings), Value::Object(more)) = (settings.as_object_mut(), more) {
        settings.extend(more);
    }
    settings["url"] = format!("{}{}", server.url(), settings["url"].as_str().unwrap()).into();
    let (provider, secrets, clock) = open(&settings);
    let test = HttpTest {
        server,
        provider,
        secrets,
        clock,
    };
    test.wait_for_health(|health| health.status != ProviderStatus::Connecting)
        .await;
    test
}

fn open(settings: &Value) -> (Arc<dyn Provider>, TempDir, Arc<TestClock>) {
    let clock = Arc::new(TestClock::at(1_700_000_000_000));
    let secrets = tempfile::tempdir().unwrap();
    std::fs::write(secrets.path().join("header"), "Bearer n4med\n").unwrap();
    let settings = Box::new(read::<HttpBackendSettings>(settings).ok().unwrap());
    let provider = settings.open(&key(), &context(&clock, secrets.path())).unwrap();
    (provider, secrets, clock)
}

async fn wait_for_health(provider: &dyn Provider, holds: impl Fn(&Health) -> bool) -> Health {
    let end = Instant::now() + TIMEOUT;
    loop {
        let health = provider.health();
        if holds(&health) {
            return health;
        }
        assert!(Instant::now() < end, "still {health:?}");
        tokio::task::yield_now().await;
    }
}

impl HttpTest {
    async fn wait_for_health(&self, holds: impl Fn(&Health) -> bool) -> Health {
        wait_for_health(&*self.provider, holds).await
    }

    async fn authenticate(&self, credentials: &Credentials) -> Result<Verdict, ProviderError> {
        self.provider.authenticate(credentials).await
    }

    async fn login(&self, name: &str, password: &str) -> String {
        says(&*self.provider, &client(name, password)).await
    }
}

fn client(name: &str, password: &str) -> Credentials {
    Credentials {
        username: name.to_owned(),
        client_id: "c1".to_owned(),
        password: Some(Secret::new(password)),
        peer_host: "10.0.0.7".to_owned(),
        ..Credentials::default()
    }
}
