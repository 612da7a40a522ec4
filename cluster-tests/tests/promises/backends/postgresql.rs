//! The PostgreSQL backend.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::calls::{faulty_fields, message};
use cluster_tests::conformance::{self, Expected, Row, Server as _, TestNode, User};
use cluster_tests::servers::PostgreSql;
use cluster_tests::{node_binary, wait_at_most, wait_for};
use portcullis::wire::pb::v1;
use portcullis::wire::pb::v1::authenticator_status::Status;
use portcullis::wire::pb::v1::{Reason, Verdict};
use serde_json::json;

use super::sql::{
    BAD, DEVICE_HASH, DEVICE_SALT, allowed, check_connections, check_manual_certificates, check_query_timeout,
    check_tests, device_row, device_rows, query, row, rows,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn postgresql_logins_follow_the_conformance_table_and_recover_after_outages() -> Result<()> {
    conformance::check_backend(node_binary!(), &mut PostgreSql::start().await?).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unusual_postgresql_results_are_read_or_fail() -> Result<()> {
    let server = PostgreSql::start().await?;
    server
        .execute("CREATE EXTENSION citext; CREATE TYPE mood AS ENUM ('x'); CREATE DOMAIN word AS text; ALTER ROLE portcullis SET timezone = 'UTC'")
        .await?;
    let node = TestNode::start(node_binary!()).await?;
    let mut rows = rows();
    let yes = Expected::Allowed(json!({"isSuperuser": true}));
    let until_2100 = Expected::Allowed(json!({"expireAt": "2100-01-01T00:00:00+00:00"}));
    let bad = Expected::Failed(&[Reason::BackendBadResponse]);
    for (columns, expected) in [
        ("'x'::bytea AS password_hash", allowed()),
        ("'x'::char(9) AS password_hash", allowed()),
        ("'x'::citext AS password_hash", allowed()),
        ("'x'::mood AS password_hash", allowed()),
        ("'x'::word AS password_hash", allowed()),
        ("'x' AS password_hash, 1::smallint AS is_superuser", yes.clone()),
        ("'x' AS password_hash, 1::numeric AS is_superuser", yes.clone()),
        ("'x' AS password_hash, 1::float8 AS is_superuser", yes.clone()),
        ("'x' AS password_hash, '1'::varchar(5) AS is_superuser", yes),
        (
            "'x' AS password_hash, '2100-01-01 00:00:00+00'::timestamptz AS expire_at",
            until_2100.clone(),
        ),
        ("'x' AS password_hash, '2100-01-01'::timestamp AS expire_at", until_2100),
        ("'x' AS password_hash, 'infinity'::timestamp AS expire_at", allowed()),
        (
            "'x' AS password_hash, '-infinity'::timestamp AS expire_at",
            Expected::Denied(Reason::CredentialExpired),
        ),
        (
            "'x' AS password_hash, '{\"a\": \"b\"}'::json AS client_attrs",
            Expected::Allowed(json!({"clientAttrs": {"a": "b"}})),
        ),
        ("'\\xff'::bytea AS password_hash", bad.clone()),
        ("'127.0.0.1'::inet AS password_hash", bad.clone()),
        ("ARRAY['x'] AS password_hash", bad.clone()),
        ("'x' AS password_hash, '1 day'::interval AS expire_at", bad),
        ("'x' AS password_hash FROM generate_series(1, 1000000)", allowed()),
        ("pg_sleep(0)::text AS password_hash, 1/0 AS is_superuser", BAD),
        // Errors about client values, without client values.
        ("'x' AS password_hash, 'y'::text::int AS is_superuser", BAD),
    ] {
        rows.push(row(columns, &format!("SELECT {columns}"), "x", expected));
    }
    // Parameters of any type. A value that does not fit matches no user.
    for (of, value, others) in [
        ("int", "42", ["x", "99999999999999", "4 2"]),
        ("bigint", "42", ["x", "1e3", "'"]),
        ("uuid", "7d444840-9dc0-11d1-b245-5ffdce74fad2", ["x", "7d444840", "--"]),
        ("inet", "10.0.0.1", ["x", "10.0.0.300", "10.0.0.2"]),
        ("timestamptz", "2000-01-01 00:00:00+00", ["x", "2000-13-01", "now()"]),
        ("boolean", "true", ["x", "2", "maybe"]),
        ("citext", "ADA", ["x", "ad", "ada "]),
        ("varchar(3)", "ada", ["x", "adaa", "ada'"]),
    ] {
        let text =
            format!("SELECT 'x' AS password_hash FROM (SELECT '{value}'::{of} AS it) AS one WHERE it = ${{username}}");
        rows.push(Row::new(of, value, "x", allowed()).with(query(&text)));
        for other in others {
            let name = format!("{of} that is `{other}`");
            rows.push(Row::new(name, other, "x", Expected::NotFound).with(query(&text)));
        }
    }
    rows.push(
        Row::new("a NUL", "a\0b", "x", Expected::NotFound)
            .with(query("SELECT 'x' AS password_hash, ${username} AS salt")),
    );
    conformance::run(&node, &server, rows).await?;
    node.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn postgresql_tables_of_other_programs_give_the_right_answer() -> Result<()> {
    let server = PostgreSql::start().await?;
    let setup = format!(
        "CREATE EXTENSION citext; ALTER DATABASE postgres SET timezone = 'Europe/Berlin'; SET timezone = 'Europe/Berlin';
         CREATE TABLE devices (username citext, mail text, number int, password_hash text, salt bytea, built date, ip inet,
             tags text[], ended timestamp);
         INSERT INTO devices VALUES ('ada', 'ada@example.com', 42, '{DEVICE_HASH}', '\\x{DEVICE_SALT}', '2024-05-01',
             '10.0.0.1', '{{a}}', localtimestamp - interval '10 minutes');
         GRANT SELECT ON devices TO portcullis; CREATE TABLE hidden (LIKE devices)"
    );
    server.execute(&setup).await?;
    let node = TestNode::start(node_binary!()).await?;
    let until = |time: &str| Expected::Allowed(json!({ "expireAt": format!("{time}+00:00") }));
    let select = |time: &str| format!("SELECT *, {time} AS expire_at FROM devices WHERE username = ${{username}}");
    let mut rows = device_rows();
    for (time, expected) in [
        ("ended", Expected::Denied(Reason::CredentialExpired)),
        ("'2100-07-01 12:00'::timestamp", until("2100-07-01T10:00:00")),
        ("'2100-01-02'::date", until("2100-01-01T23:00:00")),
        (
            "extract(epoch FROM '2100-01-01 00:00:00.25+00'::timestamptz)",
            until("2100-01-01T00:00:00"),
        ),
        ("'9999-12-31'::date", allowed()),
        ("'infinity'::date", allowed()),
    ] {
        rows.push(device_row(&select(time), None, "ada", expected));
    }
    conformance::run(&node, &server, rows).await?;
    let cases = [
        ("SELECT * FROM devices WHERE number = ${username}", ""),
        ("SELECT * FROM hidden WHERE mail = ${username}", "permission denied"),
        ("SELECT * FROM hidden WHERE number = ${username}", "permission denied"),
        (&select("ip"), "`expire_at` has the type `inet`"),
    ];
    check_tests(&node, &server, &cases).await?;
    node.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn postgresql_tls_is_verified() -> Result<()> {
    let server = PostgreSql::start().await?;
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
        (json!({"username": "old"}), true),
        (json!({"username": "old", "password": "x"}), false),
        (json!({"username": "certified", "ssl": shown}), true),
        (json!({"username": "certified", "ssl": ssl}), false),
        (json!({"username": "unknown"}), false),
        (json!({"database": "nowhere"}), false),
        (json!({"password": null}), false),
    ];
    check_connections(&node, &server, cases).await?;
    // The server signs its handshake in another way than with TLS 1.3.
    server
        .execute("ALTER SYSTEM SET ssl_max_protocol_version = 'TLSv1.2'")
        .await?;
    check_manual_certificates(&node, &server, async |own, clients| {
        server.replace_certificates(own, clients).await
    })
    .await?;
    node.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn postgresql_statements_have_a_timeout_and_survive_table_changes() -> Result<()> {
    let server = PostgreSql::start().await?;
    let node = TestNode::start(node_binary!()).await?;
    check_query_timeout(&node, &server, "SELECT 'x' AS password_hash FROM pg_sleep(600)").await?;
    wait_for("the server to cancel the statement", async || {
        let running = server.count("SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND query LIKE '%pg_sleep(600)%' AND pid <> pg_backend_pid()");
        Ok((running.await? == 0).then_some(()))
    })
    .await?;

    let user = User::new("ada", "x");
    server.put(&user).await?;
    let everything = query("SELECT * FROM users WHERE username = ${username}");
    let authenticator = node.create_for(&server, everything, json!({})).await?;
    for change in [
        "",
        "ALTER TABLE users ADD COLUMN more int",
        "ALTER TABLE users ALTER COLUMN salt TYPE varchar(99)",
    ] {
        server.execute(change).await?;
        let step = node.step(&authenticator, "ada", "x").await?;
        ensure!(step.verdict() == Verdict::Allowed, "after `{change}`: {step:?}");
    }
    server
        .execute("ALTER TABLE users RENAME COLUMN password_hash TO other")
        .await?;
    let step = node.step(&authenticator, "ada", "x").await?;
    ensure!(step.verdict() == Verdict::Failed, "without its column: {step:?}");
    let mut error = String::new();
    wait_at_most("the probe to fail", Duration::from_secs(60), async || {
        let (status, why) = node.status(&authenticator).await?;
        error = why;
        Ok((status == Status::Disconnected).then_some(()))
    })
    .await?;
    ensure!(error.contains("password_hash"), "{error}");
    node.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unusable_postgresql_settings_are_refused() -> Result<()> {
    let node = TestNode::start(node_binary!()).await?;
    let settings = json!({
        "server": "a:1,b:2",
        "database": "",
        "query": "SELECT 'mqtt:${username}'",
        "query_timeout": "1h",
        "pool": 5,
    });
    for backend in ["postgresql", "mysql"] {
        let authenticator = json!({"mechanism": "password_based", "backend": backend, "settings": settings});
        let request: v1::CreateAuthenticatorRequest = message(json!({ "authenticator": authenticator }))?;
        let Err(refused) = node.client.authenticators().create(request).await else {
            anyhow::bail!("{backend}: it was not refused");
        };
        let mut expected: Vec<String> = ["database", "pool", "query", "query_timeout", "server"]
            .map(|field| format!("settings.{field}"))
            .into();
        if backend == "postgresql" {
            expected.push("settings.username".into());
        }
        assert_eq!(faulty_fields(&refused), expected, "{backend}");
    }
    node.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_name_that_a_postgresql_database_cannot_hold_is_unknown() -> Result<()> {
    let server = PostgreSql::start().await?;
    server
        .execute("CREATE DATABASE western ENCODING 'LATIN1' LOCALE 'C' TEMPLATE template0")
        .await?;
    let node = TestNode::start(node_binary!()).await?;
    for is_text in [false, true] {
        let settings = json!({
            "database": "western",
            "query": "SELECT 'x' AS password_hash WHERE ${username} = 'zoë'",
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_hash_of_a_postgresql_role_matches_a_password_that_saslprep_prohibits() -> Result<()> {
    let server = PostgreSql::start().await?;
    server
        .execute(
            "CREATE ROLE keyed PASSWORD 'secret-\u{1f511}'; CREATE ROLE plain PASSWORD 'secret';
            CREATE TABLE roles AS SELECT rolname::text, rolpassword FROM pg_authid; GRANT SELECT ON roles TO portcullis",
        )
        .await?;
    let node = TestNode::start(node_binary!()).await?;
    let settings = json!({"query": "SELECT rolpassword AS password_hash FROM roles WHERE rolname = ${username}"});
    let authenticator = node.create_for(&server, settings, json!({})).await?;
    node.wait_for_verdict(&authenticator, ("keyed", "secret-\u{1f511}"), Verdict::Allowed)
        .await?;
    for (name, password) in [
        ("keyed", "secret-\u{1f512}"),
        ("keyed", "secret-"),
        ("plain", "secret\0"),
    ] {
        assert_eq!(
            node.step(&authenticator, name, password).await?.verdict(),
            Verdict::Denied
        );
    }
    node.passed()
}
