//! Rules in PostgreSQL and MariaDB, in the tables that EMQX's manual describes.

use anyhow::Result;
use cluster_tests::servers::{MariaDb, PostgreSql};
use serde_json::json;

use super::{OF_CHAIN, SourceTest};

const QUERY: &str =
    "SELECT action, permission, topic, qos, retain FROM mqtt_acl WHERE username = ${username} ORDER BY id";
const ROWS: &str = "mqtt_acl VALUES (1, 'ada', 'allow', 'publish', 'plant/${username}/#', NULL, NULL), \
    (2, 'ada', 'allow', 'subscribe', 'news', 0, NULL), (3, 'ada', 'deny', 'publish', 'devices/#', NULL, 1), \
    (4, 'bob', 'allow', 'all', '#', NULL, NULL)";
const WRONG_ROW: &str = "mqtt_acl VALUES (5, 'ada', 'deny', 'all', NULL, NULL, NULL)";

async fn check_table(test: &mut SourceTest) -> Result<()> {
    test.check_rules().await?;
    assert_eq!(
        test.answer(&format!("publish {OF_CHAIN} --retain")).await?,
        "DENY NOT_AUTHORIZED acl 3"
    );
    let injection = r#"--username "x' OR username = 'bob" publish news"#;
    assert!(test.shell.permission(injection).await?.starts_with("DENY"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn postgresql_gives_rules_and_its_failures_allow_nothing() -> Result<()> {
    let server = PostgreSql::start().await?;
    let table = "CREATE TYPE verdict AS ENUM ('allow', 'deny'); \
        CREATE TABLE mqtt_acl (id int, username text, permission verdict, action varchar(9), topic text, qos smallint, retain smallint); \
        GRANT SELECT ON mqtt_acl TO portcullis";
    server.execute(&format!("{table}; INSERT INTO {ROWS}")).await?;
    let mut test = SourceTest::of_database(&server, json!({"query": QUERY})).await?;
    check_table(&mut test).await?;
    test.check_frozen(&server).await?;
    server.execute(&format!("INSERT INTO {WRONG_ROW}")).await?;
    test.check_wrong_row("row 4 has a rule without a topic").await?;
    server
        .execute("INSERT INTO mqtt_acl SELECT n, 'ada', 'allow', 'all', 't' FROM generate_series(6, 10002) n")
        .await?;
    test.check_wrong_row("more than 10000 rows").await?;

    let folder = test.test.folder.path().join("dump");
    test.shell
        .script(&format!("dump {0}\napply -f {0} --dry-run", folder.display()))
        .await?;
    test.shell
        .script("authenticator update acl --set 'query=SELECT topic FROM mqtt_acl'")
        .await?;
    cluster_tests::wait_for("the missing column in the status", async || {
        let status = test.shell.json("authenticator status acl").await?;
        Ok(status.to_string().contains("no column `permission`").then_some(()))
    })
    .await?;
    test.test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mariadb_gives_rules_and_its_failures_allow_nothing() -> Result<()> {
    let server = MariaDb::start().await?;
    let table = "CREATE TABLE mqtt.mqtt_acl (id INT, username TEXT, permission ENUM('allow', 'deny'), action VARCHAR(9), topic TEXT, \
        qos TINYINT(1), retain TINYINT(1))";
    server.execute(&[table, &format!("INSERT INTO mqtt.{ROWS}")]).await?;
    let mut test = SourceTest::of_database(&server, json!({"query": QUERY})).await?;
    check_table(&mut test).await?;
    test.check_frozen(&server).await?;
    server.execute(&[&format!("INSERT INTO mqtt.{WRONG_ROW}")]).await?;
    test.check_wrong_row("row 4 has a rule without a topic").await?;
    test.test.passed()
}
