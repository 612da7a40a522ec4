//! OAuth 2.0.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;

fn issue_token(request: &Request) -> Reply {
    match request.text().as_str() {
        "grant_type=client_credentials&scope=auth&client_id=me&client_secret=s%26cret" => {
            Reply::json(json!({"access_token": "t0ken", "token_type": "Bearer", "expires_in": 3600}))
        }
        _ => Reply::status("401 Unauthorized"),
    }
}

fn require_token(request: &Request) -> Reply {
    match request.header("authorization") {
        "Bearer t0ken" => Reply::json(json!({"result": "allow"})),
        _ => Reply::status("401 Unauthorized"),
    }
}

fn oauth2(server: &AuthServer, secret: &str) -> Value {
    json!({"oauth2": {
        "enable": true,
        "token_endpoint": format!("{}/token", server.url()),
        "client_id": "me",
        "client_secret": secret,
        "scope": "auth",
    }})
}

#[tokio::test]
async fn one_access_token_is_used_for_all_requests() {
    let tokens = AuthServer::start(issue_token).await.unwrap();
    let test = start(require_token, oauth2(&tokens, "s&cret")).await;
    for _ in 0..3 {
        assert_eq!(test.login("ann", "pw").await, "allow");
    }
    assert_eq!(tokens.requests().len(), 1);
}

#[tokio::test]
async fn a_token_may_have_any_lifetime() {
    let endless = json!({"access_token": "t0ken", "expires_in": u64::MAX});
    let tokens = AuthServer::start(move |_| Reply::json(&endless)).await.unwrap();
    let test = start(require_token, oauth2(&tokens, "s&cret")).await;
    assert_eq!(test.login("ann", "pw").await, "allow");
}

#[tokio::test]
async fn without_an_access_token_no_request_is_sent() {
    let tokens = AuthServer::start(issue_token).await.unwrap();
    let test = start(require_token, oauth2(&tokens, "wrong")).await;
    let error = test.authenticate(&client("ann", "pw")).await.unwrap_err();
    assert!(
        error.detail.contains("access token") && error.detail.contains("401"),
        "{error}"
    );
    assert!(test.server.requests().is_empty());
    assert_eq!(test.provider.health().status, ProviderStatus::Disconnected);
}

#[tokio::test]
async fn the_client_secret_can_be_read_from_a_file_and_change() {
    let tokens = AuthServer::start(issue_token).await.unwrap();
    let test = start(require_token, oauth2(&tokens, "file:idp")).await;
    let health = test.provider.health();
    assert!(health.error.contains("idp"), "{health:?}");
    std::fs::write(test.secrets.path().join("idp"), "s&cret\n").unwrap();
    test.wait_for_health(|health| health.status == ProviderStatus::Connected)
        .await;
    assert_eq!(test.login("ann", "pw").await, "allow");
}

/// Issues the tokens `t1`, `t2` and so on.
async fn counting_issuer(expires_in: Value) -> AuthServer {
    let issued = AtomicUsize::new(0);
    let issue = move |_: &Request| {
        let token = format!("t{}", issued.fetch_add(1, Ordering::SeqCst) + 1);
        Reply::json(json!({"access_token": token, "expires_in": expires_in}))
    };
    AuthServer::start(issue).await.unwrap()
}

fn accept_only(token: &'static str) -> impl Fn(&Request) -> Reply + Send + Sync + 'static {
    move |request| {
        if request.header("authorization").strip_prefix("Bearer ") == Some(token) {
            Reply::json(json!({"result": "allow"}))
        } else {
            Reply::status("401 Unauthorized")
        }
    }
}

/// Lets time pass without waiting.
async fn skip_seconds(seconds: u64) {
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(seconds)).await;
    tokio::time::resume();
}

#[tokio::test]
async fn a_refused_token_is_replaced_within_the_login() {
    let tokens = counting_issuer(json!(3600)).await;
    let test = start(accept_only("t1"), oauth2(&tokens, "s")).await;
    assert_eq!(test.login("ann", "pw").await, "allow");
    test.server.decide(accept_only("t2"));
    let logins = futures_util::future::join_all(["ann", "bob", "cid"].map(|name| test.login(name, "pw")));
    assert_eq!(logins.await, ["allow"; 3]);
    assert_eq!(tokens.requests().len(), 2);
}

#[tokio::test]
async fn a_refusal_of_the_client_differs_from_a_refusal_of_the_token() {
    let tokens = counting_issuer(json!(3600)).await;
    let started = Instant::now();
    let test = start(accept_only("t1"), oauth2(&tokens, "s")).await;
    let unknown = "ignore UNKNOWN_USER";
    let failed = "fail BACKEND_BAD_RESPONSE";
    for (status, expected) in [
        ("401 Unauthorized", unknown),
        ("401 Unauthorized\r\nWWW-Authenticate: Basic realm=\"bearer\"", unknown),
        ("403 Forbidden", unknown),
        ("401 Unauthorized\r\nWWW-Authenticate: Bearer", failed),
        ("401 Unauthorized\r\nWWW-Authenticate: Bearer realm=\"Zürich\"", failed),
        (
            "401 Unauthorized\r\nWWW-Authenticate: Basic, Bearer error=\"invalid_token\"",
            failed,
        ),
        (
            "403 Forbidden\r\nWWW-Authenticate: Bearer error=\"insufficient_scope\"",
            failed,
        ),
    ] {
        test.server.decide(move |_| Reply::status(status));
        for _ in 0..5 {
            assert_eq!(test.login("ann", "pw").await, expected, "{status}");
        }
    }
    let fetches = tokens.requests().len() as u64;
    assert!(fetches <= started.elapsed().as_secs() + 2, "{fetches} fetches");
}

#[tokio::test]
async fn a_token_is_renewed_in_the_background_and_used_until_it_expires() {
    let tokens = counting_issuer(json!("4000")).await;
    let test = start(accept_only("t1"), oauth2(&tokens, "s")).await;
    skip_seconds(2000).await;
    assert_eq!(test.login("ann", "pw").await, "allow");
    assert_eq!(tokens.requests().len(), 1, "the lifetime can be text");
    tokens.decide(|_| Reply::status("503 Service Unavailable"));
    skip_seconds(1100).await;
    let end = Instant::now() + TIMEOUT;
    // The second attempt shows that the first one has failed.
    while tokens.requests().len() < 3 {
        assert_eq!(test.login("ann", "pw").await, "allow");
        assert!(Instant::now() < end, "the token is not renewed");
    }
    skip_seconds(1000).await;
    assert_eq!(test.login("ann", "pw").await, "fail BACKEND_UNAVAILABLE");
}

#[tokio::test]
async fn an_issuer_may_accept_only_basic_authentication() {
    let issue = |request: &Request| match (request.header("authorization"), request.text().as_str()) {
        // `me:s%26cret`
        ("Basic bWU6cyUyNmNyZXQ=", "grant_type=client_credentials&scope=auth") => {
            Reply::json(json!({"access_token": "t0ken"}))
        }
        _ => {
            let error = json!({"error": "invalid_client", "error_description": request.text()});
            Reply::Raw("HTTP/1.1 401 Unauthorized".to_owned(), error.to_string().into_bytes())
        }
    };
    let tokens = AuthServer::start(issue).await.unwrap();
    let test = start(require_token, oauth2(&tokens, "s&cret")).await;
    assert_eq!(test.login("ann", "pw").await, "allow");
    let wrong = start(require_token, oauth2(&tokens, "wrong")).await;
    assert_eq!(
        wrong.provider.health().error,
        "cannot fetch an access token: the server returned status 401 (`invalid_client`)"
    );
}
