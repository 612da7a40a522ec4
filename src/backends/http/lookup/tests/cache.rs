//! The cache.

use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::join_all;

use super::*;

fn cache(mut more: Value) -> Value {
    more["enable"] = true.into();
    json!({ "cache": more })
}

fn allow_pw(request: &Request) -> Reply {
    let is_right = request.text().contains(r#""password":"pw""#);
    Reply::json(json!({ "result": if is_right { "allow" } else { "deny" } }))
}

#[tokio::test]
async fn without_a_cache_each_login_sends_a_request() {
    let test = start(allow_pw, json!({})).await;
    for _ in 0..3 {
        assert_eq!(test.login("ann", "pw").await, "allow");
    }
    assert_eq!(test.server.requests().len(), 3);
    assert_eq!(test.provider.usage().cache, None);
}

#[tokio::test]
async fn equal_requests_are_sent_once() {
    let test = start(allow_pw, cache(json!({}))).await;
    for _ in 0..3 {
        assert_eq!(test.login("ann", "pw").await, "allow");
        assert_eq!(test.login("ann", "wrong").await, "deny NOT_AUTHORIZED");
    }
    assert_eq!(test.server.requests().len(), 2);
    let cache = test.provider.usage().cache.unwrap();
    assert_eq!((cache.hits, cache.misses), (4, 2));
    // Values that the request does not contain make no difference.
    let other_port = Credentials {
        peer_port: 4711,
        ..client("ann", "pw")
    };
    assert_eq!(says(&*test.provider, &other_port).await, "allow");
    assert_eq!(test.server.requests().len(), 2);
}

#[tokio::test]
async fn equal_requests_at_the_same_time_are_sent_once() {
    let test = start(allow_pw, cache(json!({}))).await;
    let results = join_all((0..20).map(|_| test.login("ann", "pw"))).await;
    assert!(results.iter().all(|result| result == "allow"));
    assert_eq!(test.server.requests().len(), 1);
}

#[tokio::test]
async fn an_answer_is_not_kept_beyond_the_age_of_its_login() {
    let mut settings = cache(json!({"ttl": "1h"}));
    settings["max_login_age"] = json!("1s");
    let test = start(allow_pw, settings).await;
    let end = Instant::now() + TIMEOUT;
    while test.server.requests().len() < 2 {
        assert!(Instant::now() < end, "the answer is still cached");
        test.login("ann", "pw").await;
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_purge_reaches_a_lookup_that_is_running() {
    let test = start(allow_pw, cache(json!({}))).await;
    let provider = Arc::clone(&test.provider);
    let is_deleted = AtomicBool::new(false);
    // The user is deleted, and the cache purged, while the first answer is on its way.
    test.server.decide(move |_| {
        if is_deleted.swap(true, Ordering::Relaxed) {
            return Reply::json(json!({"result": "deny"}));
        }
        provider.purge();
        Reply::json(json!({"result": "allow"}))
    });
    for _ in 0..2 {
        assert_eq!(test.login("ann", "pw").await, "deny NOT_AUTHORIZED");
    }
    assert_eq!(test.server.requests().len(), 2);
}

#[tokio::test]
async fn a_purge_and_a_time_to_live_of_zero_clear_the_cache() {
    let purged = start(allow_pw, cache(json!({}))).await;
    purged.login("ann", "pw").await;
    purged.provider.purge();
    purged.login("ann", "pw").await;
    assert_eq!(purged.server.requests().len(), 2);

    let short = start(allow_pw, cache(json!({"negative_ttl": 0}))).await;
    for _ in 0..2 {
        short.login("ann", "wrong").await;
        short.login("ann", "pw").await;
    }
    assert_eq!(short.server.requests().len(), 3);
}

#[tokio::test]
async fn errors_are_not_cached() {
    let test = start(|_| Reply::status("400 Bad Request"), cache(json!({}))).await;
    assert_eq!(test.login("ann", "pw").await, "fail BACKEND_BAD_RESPONSE");
    test.server.decide(allow_pw);
    assert_eq!(test.login("ann", "pw").await, "allow");
}
