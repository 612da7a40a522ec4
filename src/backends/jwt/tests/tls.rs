//! Issuers behind TLS: whom a node takes its keys from, and as whom it asks for them.

use portcullis_model::auth::ProviderStatus;

use super::jwks_server::{JwksResponse, JwksServer};
use super::key_sets::health_when;
use super::other_libraries::library_tokens;
use super::*;
use crate::testing::authority::{Authority, CertifiedKey};

fn set() -> JwksResponse {
    JwksResponse::Set(library_tokens().set(&["rsa"]), "1")
}

/// What comes of an endpoint with this `ssl`: an empty text if the keys are there, else what the status says.
async fn fetch_error(issuer: &JwksServer, ssl: Value) -> String {
    let dir = tempfile::tempdir().unwrap();
    let settings = json!({"use_jwks": true, "endpoint": issuer.url(), "refresh_interval": "1d", "ssl": ssl});
    let fixture = open_in(dir.path().into(), &settings);
    let health = health_when(&fixture, |health| health.status != ProviderStatus::Connecting).await;
    let answer = fixture.answer(&library_tokens().token("RS256", "pyjwt")).await;
    match health.status {
        ProviderStatus::Connected => assert_eq!(said(&answer.unwrap()), "allow"),
        _ => assert_eq!(answer.unwrap_err().reason, Reason::BackendUnavailable),
    }
    health.error
}

#[tokio::test]
async fn a_certificate_of_an_unknown_authority_is_refused() {
    let authority = Authority::new("an authority").unwrap();
    let tls = authority.acceptor("127.0.0.1", None).unwrap();
    let issuer = JwksServer::start_with_tls(set(), tls).await.unwrap();
    let other = Authority::new("an authority").unwrap().certificate;
    for ssl in [json!({}), json!({"cacertfile": other})] {
        let error = fetch_error(&issuer, ssl).await;
        assert!(
            error.starts_with("invalid peer certificate: ") && error.ends_with("; there are no keys"),
            "{error}"
        );
    }
    assert_eq!(issuer.requests().len(), 0);
    assert_eq!(
        fetch_error(&issuer, json!({"cacertfile": authority.certificate})).await,
        ""
    );
    assert_eq!(issuer.requests().len(), 1);
}

#[tokio::test]
async fn a_certificate_for_another_name_is_refused_unless_it_is_expected() {
    let authority = Authority::new("an authority").unwrap();
    let tls = authority.acceptor("issuer.example", None).unwrap();
    let issuer = JwksServer::start_with_tls(set(), tls).await.unwrap();
    let error = fetch_error(&issuer, json!({"cacertfile": authority.certificate})).await;
    assert!(
        error.starts_with("invalid peer certificate: ") && error.contains("issuer.example"),
        "{error}"
    );
    assert_eq!(issuer.requests().len(), 0);
    for (name, is_expected) in [("issuer.example", true), ("other.example", false)] {
        let ssl = json!({"cacertfile": authority.certificate, "server_name_indication": name});
        assert_eq!(fetch_error(&issuer, ssl).await.is_empty(), is_expected, "{name}");
    }
}

#[tokio::test]
async fn without_verification_any_certificate_is_accepted() {
    let tls = Authority::new("an authority")
        .unwrap()
        .acceptor("other.example", None)
        .unwrap();
    let issuer = JwksServer::start_with_tls(set(), tls).await.unwrap();
    assert_eq!(fetch_error(&issuer, json!({"verify": "verify_none"})).await, "");
}

#[tokio::test]
async fn a_node_sends_its_client_certificate() {
    let servers = Authority::new("an authority").unwrap();
    let clients = Authority::new("an authority").unwrap();
    let tls = servers.acceptor("127.0.0.1", Some(&clients)).unwrap();
    let issuer = JwksServer::start_with_tls(set(), tls).await.unwrap();
    let showing = |CertifiedKey { certificate, key }| json!({"cacertfile": servers.certificate, "certfile": certificate, "keyfile": key});
    assert_eq!(
        fetch_error(&issuer, showing(clients.client("a node").unwrap())).await,
        ""
    );
    assert_eq!(issuer.requests().len(), 1);
    for ssl in [
        json!({"cacertfile": servers.certificate}),
        showing(servers.client("a node").unwrap()),
    ] {
        let error = fetch_error(&issuer, ssl).await;
        assert!(error.contains("alert"), "{error}");
    }
    assert_eq!(issuer.requests().len(), 1);
}

#[tokio::test]
async fn certificates_keys_and_headers_can_be_read_from_files() {
    let servers = Authority::new("an authority").unwrap();
    let clients = Authority::new("an authority").unwrap();
    let tls = servers.acceptor("127.0.0.1", Some(&clients)).unwrap();
    let issuer = JwksServer::start_with_tls(set(), tls).await.unwrap();
    let (dir, CertifiedKey { certificate, key }) = (tempfile::tempdir().unwrap(), clients.client("a node").unwrap());
    for (name, text) in [
        ("ca", servers.certificate),
        ("cert", certificate),
        ("key", key),
        ("header", "Bearer x\n".into()),
    ] {
        std::fs::write(dir.path().join(name), text).unwrap();
    }
    let settings = json!({
        "use_jwks": true, "endpoint": issuer.url(), "headers": {"authorization": "file:header"},
        "ssl": {"cacertfile": "file:ca", "certfile": "file:cert", "keyfile": "file:key"},
    });
    let fixture = open_in(dir.path().into(), &settings);
    let health = health_when(&fixture, |health| health.status != ProviderStatus::Connecting).await;
    assert_eq!((health.status, &*health.error), (ProviderStatus::Connected, ""));
    let headers = issuer.requests()[0].to_ascii_lowercase();
    assert!(headers.contains("authorization: bearer x"), "{headers}");
}

#[tokio::test]
async fn a_redirect_from_tls_to_plain_text_is_refused() {
    let plain = JwksServer::start(set()).await.unwrap();
    let authority = Authority::new("an authority").unwrap();
    let tls = authority.acceptor("127.0.0.1", None).unwrap();
    let redirect = JwksResponse::Raw(
        format!("HTTP/1.1 302 Found\r\nLocation: {}", plain.url()),
        String::new(),
    );
    let issuer = JwksServer::start_with_tls(redirect, tls).await.unwrap();
    let error = fetch_error(&issuer, json!({"cacertfile": authority.certificate})).await;
    assert!(error.contains("redirects to another host"), "{error}");
    assert_eq!(plain.requests().len(), 0);
}
