//! The files that the settings name change while a node runs.

use std::fs;

use anyhow::Result;
use cluster_tests::auth_server::{AuthServer, Reply, Request};
use cluster_tests::authority::Authority;
use cluster_tests::calls::{create_authenticator, is_allowed};
use cluster_tests::conformance::{Server as _, User};
use cluster_tests::guesses::metric;
use cluster_tests::servers::postgresql::{PASSWORD, PostgreSql};
use cluster_tests::{Cluster, Options, node_binary, wait_for};
use serde_json::json;

use super::fixture::AgeingCluster;

const WARNING: &str = r#"portcullis_backend_warning{chain="global",authenticator="password_based:postgresql"}"#;
const OUTDATED: &str = "still uses their old content";

pub(super) fn write_secret(cluster: &Cluster, name: &str, content: &str) -> Result<()> {
    for id in cluster.ids() {
        let folder = cluster.node(id)?.data_dir().join("secrets");
        fs::create_dir_all(&folder)?;
        fs::write(folder.join(name), content)?;
    }
    Ok(())
}

/// Adds a database with the user `ada` to the chain. Its password and its CA are in files.
pub(super) async fn add_database(cluster: &Cluster) -> Result<PostgreSql> {
    let database = PostgreSql::start().await?;
    database.put(&User::new("ada", "lovelace")).await?;
    write_secret(cluster, "database", PASSWORD)?;
    write_secret(cluster, "database-ca.pem", &database.authority.certificate)?;
    let mut settings = database.settings();
    settings["password"] = json!("file:database");
    settings["ssl"] = json!({"enable": true, "cacertfile": "file:database-ca.pem"});
    settings["password_hash_algorithm"] = json!({"name": "plain", "salt_position": "disable"});
    let authenticator = json!({"mechanism": "password_based", "backend": "postgresql", "settings": settings});
    create_authenticator(&cluster.client(1).await?, authenticator).await?;
    Ok(database)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_password_waits_for_the_database_and_a_new_ca_does_not() -> Result<()> {
    let test = AgeingCluster::start(Options::new(node_binary!(), 1)).await?;
    let cluster = &test.cluster;
    let client = cluster.client(1).await?;
    let database = add_database(cluster).await?;
    let wait_for_login = async |is_expected: bool| {
        wait_for("the decision", async || {
            Ok((is_allowed(&client, "ada", "lovelace").await? == is_expected).then_some(()))
        })
        .await
    };
    wait_for_login(true).await?;

    // The new CA reopens the authenticator, which must connect with the old password.
    let other_ca = Authority::new("other")?.certificate;
    write_secret(cluster, "database", "the-next-password")?;
    write_secret(
        cluster,
        "database-ca.pem",
        &format!("{other_ca}{}", database.authority.certificate),
    )?;
    cluster.wait_for_log(1, "authenticator reopened").await?;
    wait_for_login(true).await?;
    test.wait_for_finding(1, OUTDATED).await?;
    assert!(metric(cluster, 1, WARNING).await? > 0.0);
    assert!(!cluster.node(1)?.log().contains("backend unavailable"));

    database
        .execute("ALTER ROLE portcullis PASSWORD 'the-next-password'")
        .await?;
    wait_for("the new password", async || {
        Ok((!test.findings(1).await?.contains(OUTDATED)).then_some(()))
    })
    .await?;
    assert!(is_allowed(&client, "ada", "lovelace").await?);
    assert!(metric(cluster, 1, WARNING).await? < 1.0);

    write_secret(cluster, "database-ca.pem", &other_ca)?;
    wait_for_login(false).await?;
    assert!(!cluster.node(1)?.log().contains("the-next-password"));
    test.cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_token_waits_for_the_http_service() -> Result<()> {
    let accepting = |token: &'static str| {
        move |request: &Request| {
            if request.header("authorization") != token {
                return Reply::status("401 Unauthorized");
            }
            Reply::json(json!({"result": if request.text().contains("\"ada\"") { "allow" } else { "ignore" }}))
        }
    };
    let service = AuthServer::start(accepting("first")).await?;
    let test = AgeingCluster::start(Options::new(node_binary!(), 1)).await?;
    let client = test.cluster.client(1).await?;
    write_secret(&test.cluster, "token", "first")?;
    let settings = json!({"method": "post", "url": service.url(), "headers": {"authorization": "file:token"}, "body": {"name": "${username}"}});
    create_authenticator(
        &client,
        json!({"mechanism": "password_based", "backend": "http", "settings": settings}),
    )
    .await?;
    assert!(is_allowed(&client, "ada", "pw").await?);

    write_secret(&test.cluster, "token", "second")?;
    test.cluster.wait_for_log(1, "keeping the old ones").await?;
    assert!(is_allowed(&client, "ada", "pw").await?);
    service.decide(accepting("second"));
    test.cluster.wait_for_log(1, "authenticator reopened").await?;
    assert!(is_allowed(&client, "ada", "pw").await?);
    test.cluster.passed()
}
