//! Servers that do not respond, stop and start again.

use futures_util::future::join_all;
use futures_util::poll;
use portcullis_model::auth::BoxFuture;

use super::*;

#[tokio::test]
async fn a_login_fails_if_the_server_closes_the_connection_or_does_not_respond() {
    for (reply, timeout, expected) in [
        (Reply::HangUp, "60s", "fail BACKEND_UNAVAILABLE"),
        (Reply::Silence, "1s", "fail BACKEND_TIMEOUT"),
    ] {
        let test = start(move |_| reply.clone(), json!({"request_timeout": timeout})).await;
        assert_eq!(test.login("ann", "pw").await, expected);
    }
}

#[tokio::test]
async fn an_unavailable_server_gets_no_logins_until_a_probe_succeeds() {
    let mut test = start(|_| Reply::status("204 No Content"), json!({})).await;
    test.server.stop().await;
    let end = Instant::now() + TIMEOUT;
    while !test
        .authenticate(&client("ann", "pw"))
        .await
        .unwrap_err()
        .detail
        .starts_with("not asked")
    {
        assert!(Instant::now() < end, "each login still reaches the server");
    }
    assert_eq!(test.provider.health().status, ProviderStatus::Disconnected);
    test.server.start_again().unwrap();
    test.wait_for_health(|health| health.status == ProviderStatus::Connected)
        .await;
    assert_eq!(test.login("ann", "pw").await, "allow");
}

#[tokio::test]
async fn an_error_response_for_one_client_does_not_affect_others() {
    for status in [
        "400 Bad Request",
        "429 Too Many Requests",
        "500 Internal Server Error",
        "503 Service Unavailable",
    ] {
        let decide = move |request: &Request| {
            if request.text().contains("boom") {
                Reply::status(status)
            } else {
                Reply::status("204 No Content")
            }
        };
        let test = start(decide, json!({})).await;
        let results = join_all((0..10).map(|_| test.login("boom", "pw"))).await;
        assert_eq!(test.login("ann", "pw").await, "allow", "{status}");
        assert!(
            results.iter().all(|result| result == "fail BACKEND_BAD_RESPONSE"),
            "{results:?}"
        );
    }
}

#[tokio::test]
async fn slow_requests_of_one_client_do_not_delay_others() {
    let decide = |request: &Request| {
        if request.text().contains("slow") {
            Reply::Silence
        } else {
            Reply::status("204 No Content")
        }
    };
    let test = start(decide, json!({})).await;
    let slow = client("slow", "pw");
    let mut hanging: Vec<_> = (0..20).map(|_| test.provider.authenticate(&slow)).collect();
    for login in &mut hanging {
        assert!(poll!(login).is_pending());
    }
    assert_eq!(test.login("ann", "pw").await, "allow");
}

impl HttpTest {
    /// Starts a login and returns it when the server has received its request.
    async fn start_login<'a>(&'a self, client: &'a Credentials) -> BoxFuture<'a, Result<Verdict, ProviderError>> {
        let mut login = self.provider.authenticate(client);
        let is_received = || {
            self.server
                .requests()
                .iter()
                .any(|request| request.text().contains(&client.username))
        };
        while !is_received() {
            assert!(poll!(&mut login).is_pending());
            tokio::task::yield_now().await;
        }
        login
    }
}

/// Probes cannot detect this.
#[tokio::test]
async fn single_logins_test_a_server_that_accepts_connections_but_does_not_respond() {
    let test = start(|_| Reply::Silence, json!({})).await;
    for name in ["ann", "bob", "cid"] {
        let client = client(name, "pw");
        let cancelled = test.start_login(&client).await;
        test.clock.advance(Duration::from_secs(1));
        drop(cancelled);
    }
    let dan = client("dan", "pw");
    let _trial = test.start_login(&dan).await;
    let error = test.authenticate(&client("eve", "pw")).await.unwrap_err();
    assert!(error.detail.starts_with("not asked"), "{error}");
    test.server.decide(|_| Reply::status("204 No Content"));
    test.clock.advance(Duration::from_secs(1));
    for name in ["eve", "fay"] {
        assert_eq!(test.login(name, "pw").await, "allow");
    }
}

#[tokio::test]
async fn logins_beyond_the_queue_fail_at_once() {
    let decide = |request: &Request| {
        if request.text().contains("slow") {
            Reply::Silence
        } else {
            Reply::status("204 No Content")
        }
    };
    let more = json!({"pool_size": 2, "max_waiting": 2});
    let test = start(decide, more).await;
    let slow = client("slow", "pw");
    let mut of_one: Vec<_> = (0..3).map(|_| test.provider.authenticate(&slow)).collect();
    for login in &mut of_one {
        assert!(poll!(login).is_pending());
    }
    // One user alone cannot fill the queue.
    assert_eq!(test.login("slow", "pw").await, "fail OVERLOADED");
    assert_eq!(test.login("ann", "pw").await, "allow");
    let slow = client("also slow", "pw");
    let mut of_another = test.provider.authenticate(&slow);
    assert!(poll!(&mut of_another).is_pending());
    let usage = test.provider.usage();
    assert_eq!((usage.asking, usage.waiting), (2, 2));
    assert_eq!(test.login("ann", "pw").await, "fail OVERLOADED");
}

#[tokio::test]
async fn errors_do_not_contain_secrets() {
    let test = start(
        |_| Reply::status("204 No Content"),
        json!({"headers": {"x-key": "hunter2"}}),
    )
    .await;
    let HttpTest { server, provider, .. } = test;
    drop(server);
    let error = provider.authenticate(&client("ann", "hunter3")).await.unwrap_err();
    let shown = format!("{error} {error:?} {:?}", provider.health());
    assert!(!shown.contains("hunter"), "{shown}");
}
