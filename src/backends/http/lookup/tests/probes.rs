//! Probes and health checks.

use tokio::io::AsyncReadExt as _;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use super::*;
use crate::testing::authority::Authority;

#[tokio::test]
async fn a_probe_opens_a_connection_and_sends_no_login() {
    let test = start(|_| Reply::status("500 Internal Server Error"), json!({})).await;
    let health = test.provider.health();
    assert_eq!((health.status, &*health.error), (ProviderStatus::Connected, ""));
    assert_eq!(test.server.requests().len(), 0);
}

#[tokio::test]
async fn a_probe_of_an_https_server_verifies_its_certificate_and_sends_nothing() {
    let authority = Authority::new("an authority").unwrap();
    let tls = authority.acceptor("auth.example", None).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}/auth", listener.local_addr().unwrap());
    let (sender, mut receiver) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let Ok(mut stream) = tls.accept(stream).await else {
                continue;
            };
            let mut bytes = Vec::new();
            let _ended = stream.read_to_end(&mut bytes).await;
            sender.send(bytes).unwrap();
        }
    });
    let other = Authority::new("another authority").unwrap();
    for (trusted, name, error) in [
        (&authority, "auth.example", ""),
        (&authority, "other.example", "certificate"),
        (&other, "auth.example", "certificate"),
    ] {
        let ssl = json!({"cacertfile": trusted.certificate, "server_name_indication": name});
        let (provider, _secrets, _clock) = open(&json!({"method": "post", "url": url, "ssl": ssl}));
        let health = wait_for_health(&*provider, |health| health.status != ProviderStatus::Connecting).await;
        assert_eq!(
            health.status == ProviderStatus::Connected,
            error.is_empty(),
            "{health:?}"
        );
        assert!(health.error.contains(error), "{health:?}");
    }
    assert_eq!(receiver.recv().await.unwrap(), b"");
}

#[tokio::test]
async fn a_failed_health_check_is_shown_and_does_not_stop_logins() {
    let decide = |request: &Request| match request.line() {
        "GET /health?deep=1" => Reply::status("503 Service Unavailable"),
        _ => Reply::status("204 No Content"),
    };
    let more = json!({"health_check": "/health?deep=1", "headers": {"authorization": "hunter2"}});
    let test = start(decide, more).await;
    let health = test.provider.health();
    assert_eq!(health.status, ProviderStatus::Connected);
    assert!(health.error.contains("503"), "{health:?}");
    let request = test.server.requests().swap_remove(0);
    assert!(!request.head.contains("hunter2"), "{request:?}");
    for _ in 0..10 {
        assert_eq!(test.login("ann", "pw").await, "allow");
    }
    test.server.decide(|_| Reply::status("404 Not Found"));
    test.wait_for_health(|health| health.error.is_empty()).await;
}

#[tokio::test]
async fn a_test_of_the_settings_looks_a_client_up() {
    let test = start(|_| Reply::status("503 Service Unavailable"), json!({})).await;
    let error = test.provider.test().await.unwrap_err();
    assert!(error.detail.ends_with("the server returned status 503"), "{error}");
    assert!(test.server.requests()[0].text().contains("portcullis-test"));
    for reply in [
        Reply::status("401 Unauthorized"),
        Reply::json(json!({"result": "deny"})),
    ] {
        test.server.decide(move |_| reply.clone());
        assert_eq!(test.provider.test().await, Ok(()));
    }
}
