//! Key sets: rotation, outages, invalid responses and the cache on disk.

mod restart;
mod rotation;

use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use portcullis_model::auth::{Health, ProviderStatus};
use tempfile::TempDir;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};

use super::jwks_server::{JwksResponse, JwksServer};
use super::other_libraries::{LibraryTokens, library_tokens};
use super::*;
use crate::testing::auth_server::{AuthServer, Reply};
use crate::testing::in_words;

const DEADLINE: Duration = Duration::from_secs(20);
const UNKNOWN: &str = "ignore TOKEN_UNKNOWN_KEY";
const UNAVAILABLE: &str = "fail BACKEND_UNAVAILABLE";

/// An authenticator that has fetched the key set of an issuer once, or has tried to.
struct TestIssuer {
    issuer: JwksServer,
    dir: TempDir,
    tokens: LibraryTokens,
    fixture: Fixture,
}

async fn start(answer: JwksResponse, more: Value) -> TestIssuer {
    let issuer = JwksServer::start(answer).await.unwrap();
    let dir = tempfile::tempdir().unwrap();
    let fixture = open_in(dir.path().into(), &settings(&issuer, more));
    let test = TestIssuer {
        issuer,
        dir,
        tokens: library_tokens(),
        fixture,
    };
    test.health_when(|health| health.status != ProviderStatus::Connecting)
        .await;
    test
}

/// Settings to fetch once, and then only for unknown keys.
fn settings(issuer: &JwksServer, more: Value) -> Value {
    let mut settings = json!({"use_jwks": true, "endpoint": issuer.url(), "refresh_interval": "1d"});
    if let (Some(settings), Value::Object(more)) = (settings.as_object_mut(), more) {
        settings.extend(more);
    }
    settings
}

fn set(kids: &[&str], tag: &'static str) -> JwksResponse {
    JwksResponse::Set(library_tokens().set(kids), tag)
}

fn raw(head: &str, body: impl Into<String>) -> JwksResponse {
    JwksResponse::Raw(head.to_owned(), body.into())
}

const JSON: &str = "HTTP/1.1 200 OK\r\nContent-Type: application/json";

pub(super) async fn health_when(fixture: &Fixture, holds: impl Fn(&Health) -> bool) -> Health {
    let end = Instant::now() + DEADLINE;
    loop {
        let health = fixture.provider.health();
        if holds(&health) {
            return health;
        }
        assert!(Instant::now() < end, "still {health:?}");
        tokio::task::yield_now().await;
    }
}

impl TestIssuer {
    async fn health_when(&self, holds: impl Fn(&Health) -> bool) -> Health {
        health_when(&self.fixture, holds).await
    }

    async fn says_of(&self, alg: &str) -> String {
        self.fixture.says(&self.tokens.token(alg, "pyjwt")).await
    }

    /// Makes the node fetch again, with a token of an unknown key.
    async fn fetch_again(&self) -> String {
        self.fixture.clock.advance(Duration::from_secs(31));
        in_words(&self.fixture.answer(&self.tokens.next_token()).await)
    }

    /// The answer to a token whose key no issuer has.
    async fn answer_for_id(&self, id: usize) -> String {
        let header = encode(format!(r#"{{"alg":"RS256","kid":"../' OR {id}\u0000"}}"#));
        let token = format!("{header}.{}.{}", encode("{}"), encode([1_u8; 256]));
        in_words(&self.fixture.answer(&token).await)
    }
}

#[tokio::test]
async fn a_key_set_is_fetched_at_start_and_its_keys_are_chosen_by_id() {
    let test = start(set(&["rsa", "p256", "p384", "p521", "ed25519"], "1"), json!({})).await;
    assert_eq!(test.fixture.provider.health().status, ProviderStatus::Connected);
    for alg in ["RS256", "PS512", "ES256", "ES384", "ES512", "EdDSA"] {
        assert_eq!(test.says_of(alg).await, "allow", "{alg}");
    }
    assert_eq!(test.says_of("HS256").await, UNKNOWN);
    assert_eq!(test.issuer.requests().len(), 1, "a secret's token asks for no key");
    let head = &test.issuer.requests()[0];
    assert!(
        head.starts_with("get /jwks.json ") && head.contains("accept: application/json"),
        "{head}"
    );
}

#[tokio::test]
async fn a_login_waits_for_the_first_fetch() {
    let issuer = JwksServer::start(set(&["rsa"], "1")).await.unwrap();
    let dir = tempfile::tempdir().unwrap();
    let fixture = open_in(dir.path().into(), &settings(&issuer, json!({})));
    assert_eq!(fixture.says(&library_tokens().token("RS256", "pyjwt")).await, "allow");
}

#[tokio::test]
async fn a_set_may_have_any_content_type_and_an_ignored_key_shows_in_the_status() {
    let weak = r#"[{"kty":"RSA","kid":"weak","n":"AQAB","e":"AQAB"},"#;
    let keys = format!("\u{feff}{}", library_tokens().set(&["rsa"]).replacen('[', weak, 1));
    for head in ["HTTP/1.1 200 OK", "HTTP/1.1 200 OK\r\nContent-Type: text/plain"] {
        let test = start(raw(head, &keys), json!({})).await;
        assert_eq!(test.says_of("RS256").await, "allow");
        let health = test.fixture.provider.health();
        assert_eq!(health.status, ProviderStatus::Connected);
        assert!(health.error.starts_with("the key `weak` is ignored"), "{health:?}");
    }
}

#[tokio::test]
async fn a_set_can_be_fetched_through_a_proxy() {
    let proxy = AuthServer::start(|_| Reply::json(library_tokens().set(&["rsa"])))
        .await
        .unwrap();
    let test = start(JwksResponse::HangUp, json!({"proxy": proxy.url()})).await;
    assert_eq!(test.says_of("RS256").await, "allow");
    assert_eq!(proxy.requests()[0].line(), format!("GET {}", test.issuer.url()));
}

#[tokio::test]
async fn a_set_that_has_not_changed_is_not_sent_again() {
    let test = start(set(&["rsa"], "tag"), json!({})).await;
    assert_eq!(test.fetch_again().await, UNKNOWN);
    let requests = test.issuer.requests();
    assert_eq!(requests.len(), 2);
    assert!(!requests[0].contains("if-none-match"));
    assert!(requests[1].contains("if-none-match: \"tag\""), "{}", requests[1]);
    assert_eq!(test.fixture.provider.health().status, ProviderStatus::Connected);
    assert_eq!(test.says_of("RS256").await, "allow");
}

#[tokio::test]
async fn keys_are_used_during_an_outage_until_they_are_too_old() {
    let test = start(set(&["rsa"], "1"), json!({"max_stale": 600})).await;
    test.issuer.answer(JwksResponse::HangUp);
    test.fetch_again().await;
    let health = test
        .health_when(|health| health.status == ProviderStatus::Disconnected)
        .await;
    assert!(
        health.error.contains("keys fetched 31 s ago are used for up to 600 s"),
        "{}",
        health.error
    );
    assert!(
        health.last_success.is_some() && health.probed_at > health.last_success,
        "{health:?}"
    );
    test.fixture.clock.advance(Duration::from_secs(569));
    assert_eq!(test.says_of("RS256").await, "allow");
    test.fixture.clock.advance(Duration::from_secs(1));
    let error = test
        .fixture
        .answer(&test.tokens.token("RS256", "pyjwt"))
        .await
        .unwrap_err();
    assert_eq!(error.reason, Reason::BackendUnavailable);
    assert!(test.fixture.provider.health().error.contains("are too old"));
    // Passwords do not need the key set.
    assert_eq!(test.fixture.says("password").await, "ignore TOKEN_MALFORMED");
    test.issuer.answer(set(&["rsa"], "1"));
    test.health_when(|health| health.status == ProviderStatus::Connected)
        .await;
    assert_eq!(test.says_of("RS256").await, "allow");
}

#[tokio::test]
async fn a_correction_of_the_wall_clock_does_not_end_the_use_of_keys() {
    let test = start(set(&["rsa"], "1"), json!({"max_stale": 600})).await;
    test.issuer.answer(JwksResponse::HangUp);
    test.fetch_again().await;
    test.health_when(|health| health.status == ProviderStatus::Disconnected)
        .await;
    test.fixture.clock.correct_wall_clock(Duration::from_secs(7200));
    assert_eq!(test.says_of("RS256").await, "allow");
}

#[tokio::test]
async fn the_age_of_keys_does_not_matter_while_the_endpoint_works() {
    let test = start(set(&["rsa"], "1"), json!({"max_stale": 0})).await;
    test.fixture.clock.advance(Duration::from_secs(80_000));
    assert_eq!(test.says_of("RS256").await, "allow");
    test.issuer.answer(JwksResponse::HangUp);
    test.fetch_again().await;
    assert!(test.fixture.answer(&test.tokens.token("RS256", "pyjwt")).await.is_err());
}

#[tokio::test]
async fn all_logins_with_a_new_key_wait_for_one_fetch() {
    let test = start(set(&["rsa"], "1"), json!({})).await;
    test.issuer.answer(set(&["rsa-next"], "2"));
    let token = test.tokens.next_token();
    let logins = (0..20).map(|_| test.fixture.says(&token));
    let said = futures_util::future::join_all(logins).await;
    assert!(said.iter().all(|said| said == "allow"), "{said:?}");
    assert_eq!(test.issuer.requests().len(), 2);
}

#[tokio::test]
async fn an_invalid_response_leaves_the_last_keys_and_is_reported() {
    let test = start(set(&["rsa"], "1"), json!({})).await;
    let good = test.tokens.set(&["rsa-next"]);
    let elsewhere = JwksServer::start(set(&["rsa-next"], "1")).await.unwrap();
    let redirect = |to: String| raw(&format!("HTTP/1.1 302 Found\r\nLocation: {to}"), "");
    let huge = format!("{{\"keys\": [], \"x\": \"{}\"}}", "y".repeat(300 * 1024));
    let kept_long = format!("{JSON}\r\nTransfer-Encoding: chunked");
    for (answer, why) in [
        (
            raw("HTTP/1.1 500 Oops\r\nContent-Type: application/json", &good),
            "returned status 500",
        ),
        (
            raw("HTTP/1.1 404 Not Found\r\nContent-Type: application/json", &good),
            "returned status 404",
        ),
        (
            raw("HTTP/1.1 201 Created\r\nContent-Type: application/json", &good),
            "returned status 201",
        ),
        (raw(JSON, "<html>"), "not a JSON object"),
        (raw(JSON, &good[..good.len() / 2]), "not a JSON object"),
        (JwksResponse::Half(good.clone()), ""),
        (
            raw(JSON, format!("{{\"keys\": 1, {}", good.get(1..).unwrap())),
            "duplicate name",
        ),
        (raw(JSON, huge), "larger than 256 KiB"),
        (raw(&kept_long, "zz\r\n"), ""),
        (redirect(elsewhere.url()), "redirects to another host"),
        (
            redirect(test.issuer.url().replace("http:", "https:")),
            "redirects to another host",
        ),
        (redirect(format!("file://{}/passwd", test.dir.path().display())), ""),
        (redirect(test.issuer.url()), "redirects too often"),
        (raw("no HTTP at all", ""), ""),
        (JwksResponse::HangUp, ""),
    ] {
        let reported = format!("{answer:?}");
        test.issuer.answer(answer);
        assert_eq!(test.fetch_again().await, UNAVAILABLE, "{reported}");
        let health =
            test.health_when(|health| health.status == ProviderStatus::Disconnected && health.error.contains(why));
        let error = health.await.error;
        assert!(
            error.len() < 300 && !error.contains("passwd") && !error.contains("html>"),
            "{error}"
        );
        assert_eq!(test.says_of("RS256").await, "allow", "{reported}");
    }
    assert_eq!(elsewhere.requests().len(), 0, "no request to the other host");
}

#[tokio::test]
async fn a_redirect_at_the_same_host_is_followed() {
    let issuer = JwksServer::start(JwksResponse::HangUp).await.unwrap();
    let moved = issuer.url().replace("jwks.json", "moved");
    issuer.answer(raw(&format!("HTTP/1.1 301 Moved\r\nLocation: {moved}"), ""));
    let dir = tempfile::tempdir().unwrap();
    let fixture = open_in(dir.path().into(), &settings(&issuer, json!({})));
    let end = Instant::now() + DEADLINE;
    while issuer.requests().len() < 2 {
        assert!(Instant::now() < end);
        tokio::task::yield_now().await;
    }
    assert!(issuer.requests()[1].starts_with("get /moved "));
    drop(fixture);
}

#[tokio::test]
async fn a_login_waits_briefly_for_a_silent_endpoint() {
    check_silent_endpoint(JwksResponse::Silence).await;
}

#[tokio::test]
async fn a_login_waits_briefly_for_half_a_response() {
    check_silent_endpoint(JwksResponse::HalfAndSilence(library_tokens().set(&["rsa-next"]))).await;
}

async fn check_silent_endpoint(answer: JwksResponse) {
    let test = start(set(&["rsa"], "1"), json!({})).await;
    test.issuer.answer(answer);
    let asked = timeout(DEADLINE, test.fetch_again()).await.unwrap();
    assert_eq!(asked, UNAVAILABLE);
    assert_eq!(test.says_of("RS256").await, "allow");
    let health = test
        .health_when(|health| health.status == ProviderStatus::Disconnected)
        .await;
    assert!(
        health.error.starts_with("the endpoint did not respond within 5s"),
        "{}",
        health.error
    );
}

#[tokio::test]
async fn keys_are_used_after_the_issuer_has_stopped() {
    let test = start(set(&["rsa"], "1"), json!({})).await;
    let TestIssuer {
        issuer,
        fixture,
        tokens,
        ..
    } = test;
    drop(issuer);
    fixture.clock.advance(Duration::from_secs(31));
    assert_eq!(in_words(&fixture.answer(&tokens.next_token()).await), UNAVAILABLE);
    let health = health_when(&fixture, |health| health.status == ProviderStatus::Disconnected).await;
    assert!(health.error.starts_with("Connection refused"), "{}", health.error);
    assert_eq!(fixture.says(&tokens.token("RS256", "pyjwt")).await, "allow");
}

#[tokio::test]
async fn a_node_that_starts_during_an_outage_uses_the_cached_keys() {
    let test = start(set(&["rsa"], "1"), json!({})).await;
    let find_cache = || {
        let mut files = std::fs::read_dir(test.dir.path()).unwrap().map(Result::unwrap);
        files.find(|file| file.path().extension().is_some_and(|extension| extension == "json"))
    };
    let end = Instant::now() + DEADLINE;
    let cache = loop {
        if let Some(cache) = find_cache() {
            break cache;
        }
        assert!(Instant::now() < end, "the key set is not cached");
        tokio::task::yield_now().await;
    };
    assert_eq!(cache.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    test.issuer.answer(JwksResponse::HangUp);
    let again = |max_stale: u64| {
        open_in(
            test.dir.path().into(),
            &settings(&test.issuer, json!({ "max_stale": max_stale })),
        )
    };
    let fixture = again(600);
    assert_eq!(fixture.says(&test.tokens.token("RS256", "pyjwt")).await, "allow");
    // The clock has gone on while the node was down.
    let late = again(0);
    late.clock.advance(Duration::from_secs(3600));
    let error = late.answer(&test.tokens.token("RS256", "pyjwt")).await.unwrap_err();
    assert_eq!(error.reason, Reason::BackendUnavailable);
}

#[tokio::test]
async fn a_cached_set_is_not_used_if_it_is_damaged_or_of_another_endpoint() {
    let test = start(set(&["rsa"], "1"), json!({})).await;
    let other = JwksServer::start(JwksResponse::HangUp).await.unwrap();
    let fixture = open_in(test.dir.path().into(), &settings(&other, json!({})));
    let token = test.tokens.token("RS256", "pyjwt");
    assert!(fixture.answer(&token).await.is_err());
    drop(fixture);
    test.issuer.answer(JwksResponse::HangUp);
    for damage in ["", "{", "{}", "[]"] {
        for file in std::fs::read_dir(test.dir.path()).unwrap() {
            std::fs::write(file.unwrap().path(), damage).unwrap();
        }
        let fixture = open_in(test.dir.path().into(), &settings(&test.issuer, json!({})));
        let error = fixture.answer(&token).await.unwrap_err();
        assert_eq!(error.reason, Reason::BackendUnavailable, "{damage}");
    }
}

#[tokio::test]
async fn fetching_ends_with_the_authenticator() {
    let before = Handle::current().metrics().num_alive_tasks();
    let dir = tempfile::tempdir().unwrap();
    let settings = json!({"use_jwks": true, "endpoint": "http://127.0.0.1:9/", "refresh_interval": 1});
    let fixture = open_in(dir.path().into(), &settings);
    assert!(Handle::current().metrics().num_alive_tasks() > before);
    drop(fixture);
    let end = Instant::now() + DEADLINE;
    while Handle::current().metrics().num_alive_tasks() > before {
        assert!(Instant::now() < end, "a task is left");
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn headers_go_with_every_request() {
    let more = json!({"headers": {"Authorization": "Bearer hunter2", "Accept": "application/jwk-set+json"}});
    let test = start(set(&["rsa"], "1"), more).await;
    let head = &test.issuer.requests()[0];
    assert!(head.contains("authorization: bearer hunter2"), "{head}");
    assert!(head.contains("accept: application/jwk-set+json"), "{head}");
    assert_eq!(head.matches("accept:").count(), 1);
}

#[tokio::test]
async fn the_expected_server_name_does_not_change_the_address() {
    let issuer = JwksServer::start(set(&["rsa"], "1")).await.unwrap();
    let dir = tempfile::tempdir().unwrap();
    let more = json!({"ssl": {"server_name_indication": "issuer.example"}});
    let fixture = open_in(dir.path().into(), &settings(&issuer, more));
    assert_eq!(fixture.says(&library_tokens().token("RS256", "pyjwt")).await, "allow");
    let host = issuer.url().replace("http://", "host: ").replace("/jwks.json", "");
    assert!(issuer.requests()[0].contains(&host), "{}", issuer.requests()[0]);
}
