//! Tests of what all rule sources share, with a service as the backend.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use portcullis_model::auth::{
    Access, Action, Credentials, Patience, Provider, ProviderStatus, Reason, SourceAnswer, SourcePurpose, SourceReply,
    SourceRequest, TestClock, Waiter,
};
use serde_json::{Value, json};

use crate::catalog::{check, settings_of};
use crate::testing::auth_server::{AuthServer, Reply};
use crate::testing::{context, key, record};

const LONG: Duration = Duration::from_secs(3600);

fn open(server: &AuthServer, mut settings: Value) -> Arc<dyn Provider> {
    settings["method"] = json!("post");
    settings["url"] = json!(server.url());
    settings["body"] = json!({"username": "${username}", "topic": "${topic}", "acc": "${acc}"});
    settings["request_timeout"] = json!("60s");
    let stored = record("rules", "http", &check("rules", "http", &settings).unwrap());
    let context = context(&Arc::new(TestClock::at(0)), &std::env::temp_dir());
    settings_of(&stored).unwrap().open(&key(), &context).unwrap()
}

fn question(topic: &str, wait: Duration) -> SourceRequest {
    SourceRequest {
        is_check: false,
        whole_usernames: Vec::new(),
        client: Credentials {
            username: "ada".to_owned(),
            access: Some(Box::new(Access::new(Action::Publish, topic))),
            ..Credentials::default()
        },
        purpose: SourcePurpose::Decision,
        patience: Patience::of(Waiter::Broker, wait),
    }
}

#[tokio::test]
async fn equal_questions_share_a_lookup_also_without_a_cache() {
    let server = AuthServer::start(|_| Reply::status("204 No Content")).await.unwrap();
    let source = open(&server, json!({"cache": {"enable": false}}));
    for round in 1..=2 {
        for reply in join_all((0..20).map(|_| source.ask_for_rules(question("a", LONG)))).await {
            assert_eq!(reply, Ok(SourceReply::ForTopic(SourceAnswer::Allow)));
        }
        assert_eq!(server.requests().len(), round);
    }
}

#[tokio::test]
async fn an_answer_in_use_is_renewed_before_it_ends() {
    let server = AuthServer::start(|_| Reply::status("204 No Content")).await.unwrap();
    let source = open(&server, json!({"cache": {"ttl": "8s"}}));
    source.ask_for_rules(question("a", LONG)).await.unwrap();
    server.set_delay(LONG);
    let mut ticks = tokio::time::interval(Duration::from_millis(20));
    while server.requests().len() == 1 {
        ticks.tick().await;
        let reply = source.ask_for_rules(question("a", Duration::ZERO)).await;
        assert_eq!(reply, Ok(SourceReply::ForTopic(SourceAnswer::Allow)));
    }
}

#[tokio::test]
async fn max_stale_keeps_an_answer_only_while_the_source_fails_and_until_a_purge() {
    let allowed = Ok(SourceReply::ForTopic(SourceAnswer::Allow));
    for (more, is_kept) in [(json!(null), false), (json!("1h"), true)] {
        let server = AuthServer::start(|_| Reply::status("204 No Content")).await.unwrap();
        let source = open(&server, json!({"cache": {"ttl": "1ms"}, "max_stale": more}));
        let ask_later = async |topic| {
            let _ttl = tokio::time::timeout(Duration::from_millis(10), std::future::pending::<()>()).await;
            source.ask_for_rules(question(topic, LONG)).await
        };
        assert_eq!(ask_later("a").await, allowed);
        assert_eq!(ask_later("b").await, allowed);
        server.decide(|_| Reply::json(json!({"result": "deny"})));
        assert_eq!(ask_later("b").await, Ok(SourceReply::ForTopic(SourceAnswer::Deny)));
        server.decide(|_| Reply::status("503 Service Unavailable"));
        assert_eq!(ask_later("a").await == allowed, is_kept);
        let is_reported = || source.health().status == ProviderStatus::Failing && source.health().error.contains("503");
        assert_eq!(is_reported(), is_kept);
        server.decide(|_| Reply::status("204 No Content"));
        assert_eq!(ask_later("a").await, allowed);
        assert!(!is_reported());
        server.decide(|_| Reply::status("503 Service Unavailable"));
        assert!(ask_later("unknown").await.is_err());
        source.purge();
        assert!(ask_later("a").await.is_err());
    }
}

#[tokio::test]
async fn a_broker_waits_only_once_for_a_source_that_hangs() {
    let server = AuthServer::start(|_| Reply::Silence).await.unwrap();
    let source = open(&server, json!({}));
    for (topic, wait) in [("a", Duration::from_millis(10)), ("b", LONG)] {
        let error = source.ask_for_rules(question(topic, wait)).await.unwrap_err();
        assert_eq!(error.reason, Reason::BackendTimeout);
        assert!(error.detail.contains("the caller waits"), "{error}");
    }
}

#[tokio::test]
async fn the_response_modes_of_go_auth_allow_only_what_go_auth_allows() {
    for (mode, status, body, expected) in [
        ("status", 201, "", Some(SourceAnswer::Allow)),
        ("status", 400, "ok", Some(SourceAnswer::Ignore)),
        ("status", 403, "", Some(SourceAnswer::Ignore)),
        ("status", 302, "", None),
        ("status", 503, "", None),
        ("text", 200, "ok", Some(SourceAnswer::Allow)),
        ("text", 200, "ok\n", Some(SourceAnswer::Ignore)),
        ("json", 200, r#"{"Ok": true}"#, Some(SourceAnswer::Allow)),
        ("json", 200, r#"{"ok": "true"}"#, Some(SourceAnswer::Ignore)),
        ("json", 200, "ok", None),
    ] {
        let server = AuthServer::start(move |_| Reply::Raw(format!("HTTP/1.1 {status} X"), body.into()))
            .await
            .unwrap();
        let source = open(&server, json!({"response_mode": mode}));
        let reply = source.ask_for_rules(question("a", LONG)).await;
        assert_eq!(
            reply.ok(),
            expected.map(SourceReply::ForTopic),
            "{mode} {status} {body}"
        );
        assert_eq!(server.requests()[0].text(), r#"{"username":"ada","topic":"a","acc":2}"#);
    }
}

#[test]
fn placeholders_without_a_value_are_refused() {
    let sql = |query: &str| json!({"server": "db", "database": "d", "username": "u", "query": query});
    let http = |value: &str| json!({"method": "post", "url": "http://service", "body": {"a": value}});
    for (mechanism, backend, settings, named) in [
        ("rules", "mysql", sql("SELECT ${topic}"), "${topic}"),
        ("rules", "postgresql", sql("SELECT ${acc}"), "${acc}"),
        ("rules", "postgresql", sql("SELECT ${password}"), "${password}"),
        ("rules", "http", http("${password}"), "${password}"),
        ("password_based", "http", http("${topic}"), "${topic}"),
        ("password_based", "mysql", sql("SELECT ${topic}"), "${topic}"),
    ] {
        let violations = check(mechanism, backend, &settings).unwrap_err();
        assert!(violations[0].why.contains(named), "{violations:?}");
    }
}
