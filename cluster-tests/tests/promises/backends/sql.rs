//! Conformance rows for SQL queries.

use anyhow::{Result, ensure};
use cluster_tests::authority::CertifiedKey;
use cluster_tests::conformance::{Expected, Row, Server, TestNode, merge};
use cluster_tests::servers::OpenSslFiles;
use cluster_tests::wait_for;
use portcullis::wire::pb::v1::authenticator_status::Status;
use portcullis::wire::pb::v1::{Reason, Verdict};
use serde_json::{Value, json};

use super::{plain_passwords, test_error};

/// An invalid query. The health probe detects it too; then logins fail without a query.
pub(super) const BAD: Expected = Expected::Failed(&[Reason::BackendBadResponse, Reason::BackendUnavailable]);

/// Settings with plain passwords and this query.
pub(super) fn query(query: &str) -> Value {
    plain_passwords(json!({ "query": query }))
}

pub(super) fn allowed() -> Expected {
    Expected::Allowed(json!({}))
}

/// A row with this query.
pub(super) fn row(name: &str, text: &str, password: &str, expected: Expected) -> Row {
    Row::new(name, "ada", password, expected).with(query(text))
}

/// Rows for all SQL databases.
pub(super) fn rows() -> Vec<Row> {
    let two = "SELECT password_hash FROM (SELECT 1 AS n, 'first' AS password_hash UNION ALL SELECT 2, 'second') AS two ORDER BY n";
    let wrong = Expected::Denied(Reason::BadUsernameOrPassword);
    let superuser = |is_superuser: bool| Expected::Allowed(json!({ "isSuperuser": is_superuser }));
    vec![
        row("two rows: the first", two, "first", allowed()),
        row("two rows: the second", two, "second", wrong.clone()),
        row(
            "no row",
            "SELECT 'x' AS password_hash FROM users WHERE 1 = 0",
            "x",
            Expected::NotFound,
        ),
        row("the other name of the column", "SELECT 'x' AS password", "x", allowed()),
        row(
            "both names",
            "SELECT 'x' AS password, 'y' AS password_hash",
            "y",
            allowed(),
        ),
        row(
            "one name twice",
            "SELECT 'x' AS password_hash, 'y' AS password_hash",
            "x",
            BAD,
        ),
        row("no column with a password", "SELECT 'x' AS salt", "x", BAD),
        row("no such table", "SELECT password_hash FROM nowhere", "x", BAD),
        row("no such column", "SELECT secret AS password_hash FROM users", "x", BAD),
        row("not SQL", "SELEKT", "x", BAD),
        row(
            "a number as the password",
            "SELECT 12345 AS password_hash",
            "12345",
            allowed(),
        ),
        row("NULL as the password", "SELECT NULL AS password_hash", "", wrong),
        row(
            "NULL everywhere else",
            "SELECT 'x' AS password_hash, NULL AS salt, NULL AS is_superuser, NULL AS client_attrs, NULL AS expire_at, NULL AS acl",
            "x",
            superuser(false),
        ),
        row(
            "superuser 1",
            "SELECT 'x' AS password_hash, 1 AS is_superuser",
            "x",
            superuser(true),
        ),
        row(
            "superuser 0",
            "SELECT 'x' AS password_hash, 0 AS is_superuser",
            "x",
            superuser(false),
        ),
        row(
            "superuser 1.0",
            "SELECT 'x' AS password_hash, 1.0 AS is_superuser",
            "x",
            superuser(true),
        ),
        row(
            "superuser true",
            "SELECT 'x' AS password_hash, TRUE AS is_superuser",
            "x",
            superuser(true),
        ),
        row(
            "a time as a number",
            "SELECT 'x' AS password_hash, 4102444800 AS expire_at",
            "x",
            Expected::Allowed(json!({"expireAt": "2100-01-01T00:00:00+00:00"})),
        ),
        row(
            "a time as a decimal",
            "SELECT 'x' AS password_hash, CAST(4102444800 AS DECIMAL(12, 2)) AS expire_at",
            "x",
            Expected::Allowed(json!({"expireAt": "2100-01-01T00:00:00+00:00"})),
        ),
        row(
            "a time that is over",
            "SELECT 'x' AS password_hash, 5 AS expire_at",
            "x",
            Expected::Denied(Reason::CredentialExpired),
        ),
        row(
            "a time that is none",
            "SELECT 'x' AS password_hash, 'soon' AS expire_at",
            "x",
            Expected::Failed(&[Reason::BackendBadResponse]),
        ),
        row(
            "attributes as text",
            "SELECT 'x' AS password_hash, '{\"tns\": \"acme\"}' AS client_attrs",
            "x",
            Expected::Allowed(json!({"clientAttrs": {"tns": "acme"}})),
        ),
        row(
            "the password as a parameter",
            "SELECT ${password} AS password_hash FROM users WHERE 1 = 0",
            "x",
            Expected::NotFound,
        ),
        row(
            "a placeholder in quotes",
            "SELECT 'x' AS password_hash FROM (SELECT 1 AS n) AS one WHERE '${username}' = 'ada'",
            "x",
            allowed(),
        ),
        row(
            "a placeholder in a comment",
            "SELECT 'x' AS password_hash -- the device's row\n/* ${username} */ FROM (SELECT 1 AS n) AS one WHERE ${username} = 'ada'",
            "x",
            allowed(),
        ),
    ]
}

/// Rows for a table `devices` whose `username` ignores case, with the user `ada` and the address `ada@example.com`. Its other columns
/// have unusual types. Its hash is that of `tide-pool 7` and the bytes 0x82 to 0x91.
pub(super) fn device_rows() -> Vec<Row> {
    let wrong = || Expected::Denied(Reason::BadUsernameOrPassword);
    let usual = "SELECT password_hash, salt FROM devices WHERE username = ${username} LIMIT 1";
    let either = "SELECT * FROM devices d WHERE d.username = ${username} OR d.mail = '${username}'";
    let grouped = "SELECT password_hash, salt, COUNT(*) AS n FROM devices WHERE username = ${username} GROUP BY 1, 2";
    let inner = "SELECT * FROM (SELECT * FROM devices WHERE username = ${username} OR mail = ${username}) AS one";
    let lower = "SELECT password_hash, salt FROM devices WHERE LOWER(mail) = LOWER(${username})";
    let by_number = "SELECT password_hash, salt FROM devices WHERE number = ${username}";
    let cases = [
        (usual, None, "ada", allowed()),
        (usual, None, "ADA", wrong()),
        (usual, Some("ignore_case"), "ADA", allowed()),
        (either, None, "ada@example.com", allowed()),
        (either, None, "Ada", wrong()),
        (grouped, None, "ada", allowed()),
        (grouped, None, "ADA", wrong()),
        (inner, None, "ada@example.com", allowed()),
        (inner, None, "ADA", wrong()),
        (lower, None, "Ada@Example.com", allowed()),
        (lower, Some("exact"), "Ada@Example.com", wrong()),
        (by_number, None, "42", allowed()),
        (by_number, None, "042", wrong()),
        (by_number, Some("any"), "042", allowed()),
    ];
    cases
        .into_iter()
        .map(|(text, matching, name, expected)| device_row(text, matching, name, expected))
        .collect()
}

pub(super) const DEVICE_HASH: &str = "93836f46ce6e109b9dfc1198b54fa61ef28adc5ed4f384e64eedd7a33dedae6e";
pub(super) const DEVICE_SALT: &str = "82838485868788898a8b8c8d8e8f9091";

pub(super) fn device_row(text: &str, matching: Option<&str>, name: &str, expected: Expected) -> Row {
    let algorithm = json!({"name": "sha256", "salt_position": "suffix"});
    let mut settings = json!({"query": text, "password_hash_algorithm": algorithm});
    if let Some(matching) = matching {
        settings["name_matching"] = matching.into();
    }
    Row::new(format!("{name:?} {matching:?}: {text}"), name, "tide-pool 7", expected).with(settings)
}

/// Checks that the test of each query fails with this text in its error, or passes if the text is empty.
pub(super) async fn check_tests(node: &TestNode, server: &impl Server, cases: &[(&str, &str)]) -> Result<()> {
    for (text, expected) in cases {
        let error = test_error(&node.client, server.backend(), server.settings(), query(text)).await?;
        ensure!(
            error.contains(expected) && error.is_empty() == expected.is_empty(),
            "{text}: {error:?}"
        );
    }
    Ok(())
}

/// Connects to a server with each certificate that the manuals produce, and with a client certificate of that kind.
pub(super) async fn check_manual_certificates(
    node: &TestNode,
    server: &impl Server,
    replace: impl AsyncFn(&CertifiedKey, &str) -> Result<()>,
) -> Result<()> {
    let files = OpenSslFiles::create()?;
    let (localhost, other_name) = (
        json!({"server_name_indication": "localhost"}),
        "does not have its host name",
    );
    for (shown, trusted, more, expected) in [
        ("self-signed.crt", "self-signed.crt", json!({}), ""),
        ("mysql.crt", "mysql-ca.crt", json!({}), ""),
        (
            "below-intermediate.crt intermediate.crt",
            "root.crt",
            localhost.clone(),
            "",
        ),
        ("server.crt", "root.crt", localhost.clone(), ""),
        ("server.crt", "root.crt", json!({}), other_name),
        ("server.crt", "root.crt", json!({"verify": "verify_ca"}), ""),
        ("server.crt", "impostor.crt", localhost, "no trusted CA"),
        ("server.crt", "impostor.crt", json!({"verify": "verify_none"}), ""),
    ] {
        let (certificate, key) = (files.read(shown)?, files.read("leaf.key")?);
        replace(&CertifiedKey { certificate, key }, &files.read("root.crt")?).await?;
        let mut ssl = json!({
            "enable": true, "cacertfile": files.read(trusted)?,
            "certfile": files.read("client.crt")?, "keyfile": files.read("other.key")?,
        });
        merge(&mut ssl, more);
        wait_for(&format!("{shown} with {trusted}"), async || {
            let overrides = json!({"username": "certified", "ssl": ssl});
            let error = test_error(&node.client, server.backend(), server.settings(), overrides).await?;
            ensure!(
                error.contains(expected) && error.is_empty() == expected.is_empty(),
                "{error:?}"
            );
            Ok(Some(()))
        })
        .await?;
    }
    Ok(())
}

/// Checks whether the server accepts connections with these settings.
pub(super) async fn check_connections(
    node: &TestNode,
    server: &impl Server,
    cases: impl IntoIterator<Item = (Value, bool)>,
) -> Result<()> {
    for (overrides, is_accepted) in cases {
        let authenticator = node.create_for(server, overrides.clone(), json!({})).await?;
        let (status, error) = node.status(&authenticator).await?;
        ensure!(
            (status == Status::Connected) == is_accepted && (is_accepted || !error.is_empty()),
            "{overrides}: {status:?}, {error:?}"
        );
    }
    Ok(())
}

/// Checks that a login with this slow query fails in time.
pub(super) async fn check_query_timeout(node: &TestNode, server: &impl Server, slow: &str) -> Result<()> {
    let settings = plain_passwords(json!({ "query": slow, "query_timeout": "500ms" }));
    let authenticator = node.create_for(server, settings, json!({})).await?;
    let step = node.step(&authenticator, "ada", "x").await?;
    // The server can report its own timeout at the same time.
    let known = [Reason::BackendTimeout, Reason::BackendBadResponse];
    ensure!(
        step.verdict() == Verdict::Failed && known.contains(&step.reason()),
        "{step:?}"
    );
    Ok(())
}
