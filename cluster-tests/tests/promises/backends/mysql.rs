//! The MySQL backend with MariaDB.

use anyhow::Result;
use cluster_tests::conformance::{self, Expected, TestNode};
use cluster_tests::servers::MariaDb;
use cluster_tests::{node_binary, wait_for};
use portcullis::wire::pb::v1::{Reason, Verdict};
use serde_json::json;

use super::sql::{
    DEVICE_HASH, DEVICE_SALT, allowed, check_connections, check_manual_certificates, check_query_timeout, check_tests,
    device_row, device_rows, row, rows,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mariadb_logins_follow_the_conformance_table_and_recover_after_outages() -> Result<()> {
    conformance::check_backend(node_binary!(), &mut MariaDb::start().await?).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn values_in_unprepared_mariadb_statements_are_safe() -> Result<()> {
    let mut server = MariaDb::start().await?;
    server.overrides = json!({"disable_prepared_statements": true});
    let node = TestNode::start(node_binary!()).await?;
    conformance::hostile_names_match_no_other_user(&node, &server).await?;
    server
        .execute(&["SET GLOBAL sql_mode = 'NO_BACKSLASH_ESCAPES,ANSI_QUOTES'"])
        .await?;
    conformance::check_conformance_table(&node, &server).await?;
    node.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unusual_mariadb_results_are_read_or_fail() -> Result<()> {
    let mut server = MariaDb::start().await?;
    server
        .execute(&[
            "CREATE TABLE mqtt.odd (password_hash VARBINARY(9), is_superuser BIT(1), ends TIMESTAMP, ended DATETIME, at_all TIME)",
            "INSERT INTO mqtt.odd VALUES ('x', b'1', '2030-01-01 00:00:00', '2000-01-01 00:00:00', '01:00:00')",
            "CREATE TABLE mqtt.many (password_hash TEXT) SELECT 'x' AS password_hash FROM mqtt.seq_1_to_300000",
            "SET GLOBAL time_zone = '+05:00'",
        ])
        .await?;
    let node = TestNode::start(node_binary!()).await?;
    let bad = Expected::Failed(&[Reason::BackendBadResponse]);
    for is_text in [false, true] {
        server.overrides = json!({ "disable_prepared_statements": is_text });
        let mut rows = rows();
        for (columns, expected) in [
            (
                "password_hash, is_superuser FROM odd",
                Expected::Allowed(json!({"isSuperuser": true})),
            ),
            (
                "password_hash, ends AS expire_at FROM odd",
                Expected::Allowed(json!({"expireAt": "2030-01-01T00:00:00+00:00"})),
            ),
            (
                "password_hash, ended AS expire_at FROM odd",
                Expected::Denied(Reason::CredentialExpired),
            ),
            ("password_hash, at_all AS expire_at FROM odd", bad.clone()),
            ("X'ff' AS password_hash", bad.clone()),
            ("password_hash FROM many", allowed()),
            (
                "'x' AS password_hash, CAST(1 AS UNSIGNED) AS is_superuser",
                Expected::Allowed(json!({"isSuperuser": true})),
            ),
            (
                "'x' AS password_hash, 1e0 AS is_superuser",
                Expected::Allowed(json!({"isSuperuser": true})),
            ),
        ] {
            rows.push(row(columns, &format!("SELECT {columns}"), "x", expected));
        }
        conformance::run(&node, &server, rows).await?;
    }
    node.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mariadb_tables_of_other_programs_give_the_right_answer() -> Result<()> {
    let mut server = MariaDb::start().await?;
    server
        .execute(&[
            "SET GLOBAL time_zone = '+08:00'",
            "SET time_zone = '+08:00', sql_mode = ''",
            "CREATE TABLE mqtt.devices (username VARCHAR(40), mail VARCHAR(40), number INT, password_hash CHAR(64), \
             salt VARBINARY(16), id BINARY(16), built DATE, opens TIME, ended DATETIME) COLLATE utf8mb4_general_ci",
            &format!(
                "INSERT INTO mqtt.devices VALUES ('ada', 'ada@example.com', 42, '{DEVICE_HASH}', X'{DEVICE_SALT}', X'ff', \
                 '0000-00-00', '08:00', NOW() - INTERVAL 1 HOUR)"
            ),
            "CREATE PROCEDURE mqtt.find(u VARCHAR(40)) BEGIN IF u = '' THEN SIGNAL SQLSTATE '45000'; END IF; \
             SELECT * FROM devices WHERE username = u; END",
            "CREATE PROCEDURE mqtt.names(u VARCHAR(40)) SELECT username FROM devices WHERE username = u",
            "CREATE PROCEDURE mqtt.broken(u VARCHAR(40)) SELECT password_hash FROM nowhere",
            "GRANT EXECUTE ON mqtt.* TO portcullis@'127.0.0.1'",
        ])
        .await?;
    let node = TestNode::start(node_binary!()).await?;
    let wrong = || Expected::Denied(Reason::BadUsernameOrPassword);
    let until = |time: &str| Expected::Allowed(json!({ "expireAt": format!("{time}+00:00") }));
    let select = |more: &str| format!("SELECT password_hash, salt{more} FROM devices WHERE username = ${{username}}");
    for is_text in [false, true] {
        server.overrides = json!({ "disable_prepared_statements": is_text });
        let mut rows = device_rows();
        for (text, name, expected) in [
            (select(""), "àda", wrong()),
            (select(""), "ada ", wrong()),
            (select("") + " AND NOW() < ended", "ada", Expected::NotFound),
            (
                select(", ended AS expire_at"),
                "ada",
                Expected::Denied(Reason::CredentialExpired),
            ),
            (
                select(", DATE '2037-01-02' AS expire_at"),
                "ada",
                until("2037-01-01T16:00:00"),
            ),
            (
                select(", TIMESTAMP '2100-01-01 08:00:00' AS expire_at"),
                "ada",
                until("2100-01-01T00:00:00"),
            ),
            (
                select(", TIMESTAMP '9999-12-31 23:59:59' AS expire_at"),
                "ada",
                allowed(),
            ),
            ("CALL find(${username})".to_owned(), "ada", allowed()),
            ("CALL find(${username})".to_owned(), "ADA", wrong()),
        ] {
            rows.push(device_row(&text, None, name, expected));
        }
        conformance::run(&node, &server, rows).await?;
        let cases = [
            ("CALL find(${username})", ""),
            ("CALL names(${username})", "no column `password_hash`"),
            ("CALL broken(${username})", "nowhere"),
            (&select(", opens AS expire_at"), "`expire_at` has the type"),
        ];
        check_tests(&node, &server, &cases).await?;
    }
    node.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mariadb_tls_is_verified() -> Result<()> {
    let server = MariaDb::start().await?;
    server
        .execute(&[
            "CREATE USER curved@'127.0.0.1' IDENTIFIED VIA ed25519 USING PASSWORD('on the curve')",
            "GRANT SELECT ON mqtt.* TO curved@'127.0.0.1'",
        ])
        .await?;
    let node = TestNode::start(node_binary!()).await?;
    conformance::tls_verifies_authority_and_host_name(&node, &server).await?;

    // Authentication methods of the database server.
    let certificate = server.authority.client("certified")?;
    let ssl = json!({"enable": true, "cacertfile": server.authority.certificate});
    let mut shown = ssl.clone();
    conformance::merge(
        &mut shown,
        json!({"certfile": certificate.certificate, "keyfile": certificate.key}),
    );
    let cases = [
        (json!({"username": "curved", "password": "on the curve"}), true),
        (json!({"username": "curved", "password": "beside it"}), false),
        (
            json!({"username": "curved", "password": "on the curve", "ssl": ssl}),
            true,
        ),
        (json!({"username": "certified", "ssl": shown}), true),
        (json!({"username": "certified", "ssl": ssl}), false),
        (json!({"database": "nowhere"}), false),
        (json!({"password": null}), false),
    ];
    check_connections(&node, &server, cases).await?;
    check_manual_certificates(&node, &server, async |own, clients| {
        server.replace_certificates(own, clients).await
    })
    .await?;
    node.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mariadb_statements_have_a_timeout() -> Result<()> {
    let server = MariaDb::start().await?;
    let node = TestNode::start(node_binary!()).await?;
    check_query_timeout(&node, &server, "SELECT SLEEP(600) AS password_hash").await?;
    wait_for("the server to cancel the statement", async || {
        let running = server.count("SELECT COUNT(*) FROM information_schema.processlist WHERE user = 'portcullis' AND info LIKE '%SLEEP(600)%'");
        Ok((running.await? == 0).then_some(()))
    })
    .await?;
    node.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_name_that_a_mariadb_table_cannot_hold_is_unknown() -> Result<()> {
    let server = MariaDb::start().await?;
    let node = TestNode::start(node_binary!()).await?;
    for (charset, is_text) in [("latin1", false), ("utf8mb3", true)] {
        let create =
            format!("CREATE TABLE mqtt.{charset} (name VARCHAR(9), password_hash VARCHAR(9)) CHARSET {charset}");
        let insert = format!("INSERT INTO mqtt.{charset} VALUES ('zoë', 'x')");
        server.execute(&[&create, &insert]).await?;
        let settings = json!({
            "query": format!("SELECT password_hash FROM {charset} WHERE name = ${{username}}"),
            "password_hash_algorithm": {"name": "plain", "salt_position": "disable"},
            "disable_prepared_statements": is_text,
        });
        let authenticator = node.create_for(&server, settings, json!({})).await?;
        node.wait_for_verdict(&authenticator, ("zoë", "x"), Verdict::Allowed)
            .await?;
        conformance::no_client_makes_it_fail(&node, &authenticator, "zoë").await?;
    }
    node.passed()
}
