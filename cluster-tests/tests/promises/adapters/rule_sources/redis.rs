//! Rules in Redis.

use anyhow::Result;
use cluster_tests::servers::Redis;
use serde_json::json;

use super::{OF_SOURCE, SourceTest};

const KEY: &str = "mqtt:acl:ada";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn redis_gives_rules_and_its_failures_allow_nothing() -> Result<()> {
    let server = Redis::start().await?;
    let news = r#"{"action": "subscribe", "qos": 0}"#;
    server
        .command::<()>(&["HSET", KEY, "plant/${username}/#", "publish", "news", news])
        .await?;
    let mut test = SourceTest::of_database(&server, json!({"cmd": "HGETALL mqtt:acl:${username}"})).await?;
    test.check_rules().await?;
    test.check_frozen(&server).await?;
    server
        .command::<()>(&["HSET", KEY, "secret", r#"{"permission": "deny", "action": "all"}"#])
        .await?;
    test.check_wrong_row("can only allow").await?;
    test.test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_list_of_a_broker_ends_with_the_cached_answer() -> Result<()> {
    let server = Redis::start().await?;
    server.command::<()>(&["HSET", KEY, OF_SOURCE, "all"]).await?;
    let settings = json!({"cmd": "HGETALL mqtt:acl:${username}", "cache": {"ttl": "3s"}});
    let mut test = SourceTest::of_database(&server, settings).await?;
    test.wait_for_broker(OF_SOURCE, true).await?;
    server.command::<()>(&["DEL", KEY]).await?;
    test.wait_for_broker(OF_SOURCE, false).await?;
    test.test.passed()
}
