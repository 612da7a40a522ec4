//! Keys that are found from the URL of their issuer.

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use portcullis_model::auth::ProviderStatus;

use super::key_sets::health_when;
use super::*;
use crate::testing::auth_server::{AuthServer, Reply};

fn key_pair() -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap()
}

fn token_of(issuer: &str) -> String {
    let message = format!(
        "{}.{}",
        encode(r#"{"alg":"EdDSA"}"#),
        encode(json!({"iss": issuer}).to_string())
    );
    format!("{message}.{}", encode(key_pair().sign(message.as_bytes())))
}

/// A provider whose keys are on another server.
struct TestProvider {
    issuer: String,
    documents: AuthServer,
    keys: AuthServer,
}

impl TestProvider {
    async fn start() -> Self {
        let set = json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "x": encode(key_pair().public_key())}]});
        let keys = AuthServer::start(move |_| Reply::json(&set)).await.unwrap();
        let documents = AuthServer::start(|_| Reply::HangUp).await.unwrap();
        let provider = Self {
            issuer: format!("{}/realms/fleet/", documents.url()),
            documents,
            keys,
        };
        provider.call_itself(&provider.issuer);
        provider
    }

    fn call_itself(&self, issuer: &str) {
        let document = json!({"issuer": issuer, "jwks_uri": self.keys.url()});
        self.documents.decide(move |request| match request.line() {
            "GET /realms/fleet/.well-known/openid-configuration" => Reply::json(&document),
            // Keycloak responds so at the URL of a realm.
            _ => Reply::json(json!({"realm": "fleet"})),
        });
    }
}

#[tokio::test]
async fn the_url_of_the_issuer_is_enough_and_its_tokens_must_name_it() {
    let provider = TestProvider::start().await;
    let issuer = provider.issuer.as_str();
    let document = format!("{issuer}.well-known/openid-configuration");
    let headers = json!({"x-secret": "hush"});
    for settings in [
        json!({"issuer": issuer.trim_end_matches('/')}),
        json!({"issuer": document, "use_jwks": true}),
        json!({"endpoint": issuer, "use_jwks": true}),
        json!({"endpoint": document, "use_jwks": true, "headers": headers}),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let fixture = open_in(folder.path().into(), &settings);
        health_when(&fixture, |health| health.status == ProviderStatus::Connected).await;
        assert_eq!(fixture.says(&token_of(issuer)).await, "allow", "{settings}");
        let denied = fixture.says(&token_of("https://other")).await;
        assert!(
            denied.contains("found `https://other`, expected `http://127"),
            "{denied}"
        );
    }
    let has_header = |server: &AuthServer| server.requests().iter().any(|request| request.head.contains("hush"));
    assert!(has_header(&provider.documents) && !has_header(&provider.keys));
}

#[tokio::test]
async fn the_issuer_still_counts_after_a_restart_during_an_outage() {
    let mut provider = TestProvider::start().await;
    let folder = tempfile::tempdir().unwrap();
    let settings = json!({"endpoint": provider.issuer, "use_jwks": true});
    let first = open_in(folder.path().into(), &settings);
    health_when(&first, |health| health.status == ProviderStatus::Connected).await;
    provider.documents.stop().await;

    let second = open_in(folder.path().into(), &settings);
    health_when(&second, |health| health.status == ProviderStatus::Disconnected).await;
    assert_eq!(second.says(&token_of(&provider.issuer)).await, "allow");
    assert!(second.says(&token_of("https://other")).await.starts_with("deny"));
}

#[tokio::test]
async fn a_provider_with_another_name_counts_only_if_that_is_the_issuer() {
    let provider = TestProvider::start().await;
    provider.call_itself("https://public.example");
    let folder = tempfile::tempdir().unwrap();
    let fixture = open_in(folder.path().into(), &json!({"issuer": provider.issuer}));
    let health = health_when(&fixture, |health| health.status == ProviderStatus::Disconnected).await;
    assert!(
        health.error.contains("calls itself `https://public.example`"),
        "{health:?}"
    );

    let settings = json!({"issuer": "https://public.example", "endpoint": provider.issuer, "use_jwks": true});
    let fixture = open_in(folder.path().into(), &settings);
    health_when(&fixture, |health| health.status == ProviderStatus::Connected).await;
    assert_eq!(fixture.says(&token_of("https://public.example")).await, "allow");
}

#[tokio::test]
async fn the_saved_keys_of_an_earlier_issuer_do_not_count() {
    let provider = TestProvider::start().await;
    let folder = tempfile::tempdir().unwrap();
    let open_for = |issuer: &str| {
        let settings = json!({"issuer": issuer, "endpoint": provider.issuer, "use_jwks": true});
        open_in(folder.path().into(), &settings)
    };
    health_when(&open_for(&provider.issuer), |health| {
        health.status == ProviderStatus::Connected
    })
    .await;

    let changed = open_for("https://new.example");
    health_when(&changed, |health| health.status == ProviderStatus::Disconnected).await;
    for issuer in [provider.issuer.as_str(), "https://new.example"] {
        let failure = changed.answer(&token_of(issuer)).await.unwrap_err();
        assert!(failure.detail.contains("no keys"), "{failure:?}");
    }
}

#[tokio::test]
async fn the_keys_of_a_provider_with_another_name_are_fetched_under_that_name() {
    let set = json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "x": encode(key_pair().public_key())}]});
    let public = AuthServer::start(|_| Reply::HangUp).await.unwrap();
    let issuer = format!("{}/realms/fleet", public.url());
    let document = json!({"issuer": issuer, "jwks_uri": format!("{issuer}/certs")});
    let internal = AuthServer::start(move |request| match request.line() {
        "GET /auth/fleet/certs" => Reply::json(&set),
        _ => Reply::json(&document),
    });
    let internal = internal.await.unwrap();
    let endpoint = format!("{}/auth/fleet", internal.url());
    let folder = tempfile::tempdir().unwrap();
    let settings = json!({"issuer": issuer, "endpoint": endpoint, "use_jwks": true});
    let fixture = open_in(folder.path().into(), &settings);
    health_when(&fixture, |health| health.status == ProviderStatus::Connected).await;
    assert_eq!(fixture.says(&token_of(&issuer)).await, "allow");
    assert!(public.requests().is_empty());
}

#[tokio::test]
async fn the_first_of_two_issuers_leads_to_the_keys_of_both() {
    let provider = TestProvider::start().await;
    let issuers = [provider.issuer.as_str(), "http://adfs.example/adfs/services/trust"];
    let folder = tempfile::tempdir().unwrap();
    let fixture = open_in(folder.path().into(), &json!({"issuer": issuers}));
    health_when(&fixture, |health| health.status == ProviderStatus::Connected).await;
    for issuer in issuers {
        assert_eq!(fixture.says(&token_of(issuer)).await, "allow");
    }
}
