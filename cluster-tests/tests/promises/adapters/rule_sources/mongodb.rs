//! Rules in MongoDB.

use anyhow::Result;
use cluster_tests::servers::Mongo;
use mongodb::bson::doc;
use serde_json::json;

use super::SourceTest;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mongodb_gives_rules_and_its_failures_allow_nothing() -> Result<()> {
    let server = Mongo::start().await?;
    let rules = server.accounts()?;
    rules.insert_many([
        doc! {"username": "ada", "permission": "allow", "action": "publish", "topics": ["a", "plant/${username}/#"]},
        doc! {"username": "ada", "permission": "allow", "action": "subscribe", "topic": "news", "qos": [0.0]},
        doc! {"username": "bob", "permission": "allow", "action": "all", "topic": "#"},
    ]).await?;
    let mut test = SourceTest::of_database(&server, json!({})).await?;
    test.check_rules().await?;
    test.check_frozen(&server).await?;
    rules
        .insert_one(doc! {"username": "ada", "permission": "Deny", "action": "all", "topic": "#"})
        .await?;
    test.check_wrong_row("row 3 has a rule whose permission").await?;
    test.test.passed()
}
