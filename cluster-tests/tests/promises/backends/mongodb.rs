//! The MongoDB backend.

use anyhow::{Result, ensure};
use cluster_tests::authority::Authority;
use cluster_tests::conformance::{self, Expected, Row, Server as _, TestNode, User};
use cluster_tests::node_binary;
use cluster_tests::servers::Mongo;
use cluster_tests::servers::mongo::REPLICA_SET;
use mongodb::bson::spec::BinarySubtype;
use mongodb::bson::{Binary, Bson, DateTime, Decimal128, doc};
use portcullis::wire::pb::v1::authenticator_status::Status;
use portcullis::wire::pb::v1::{Reason, Verdict};
use serde_json::json;

use super::{plain_passwords, test_error};

const PASSWORD: &str = "secret word";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mongodb_logins_follow_the_conformance_table_and_recover_after_outages() -> Result<()> {
    conformance::check_backend(node_binary!(), &mut Mongo::start().await?).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mongodb_documents_with_unusual_field_types_are_read() -> Result<()> {
    let server = Mongo::start().await?;
    let node = TestNode::start(node_binary!()).await?;
    let ends = |millis: i64| DateTime::from_millis(millis);
    let ignores_case = doc! {"create": "users", "collation": {"locale": "en", "strength": 1}};
    server
        .accounts()?
        .client()
        .database("mqtt")
        .run_command(ignores_case)
        .await?;
    for (collection, is_missing) in [("users", false), ("usres", true)] {
        let error = test_error(
            &node.client,
            "mongodb",
            server.settings(),
            json!({ "collection": collection }),
        )
        .await?;
        ensure!(
            error.contains("no collection") == is_missing && error.is_empty() != is_missing,
            "{collection}: {error}"
        );
    }
    let salt = Binary {
        subtype: BinarySubtype::Generic,
        bytes: vec![255, 0],
    };
    let accounts = [
        doc! {"username": "own", "password_hash": PASSWORD, "salt": salt, "acl": ["read"], "expire_at": 0},
        doc! {"username": "millis", "password_hash": PASSWORD, "expire_at": 4_102_444_800_000_i64},
        doc! {"username": "millis over", "password_hash": PASSWORD, "expire_at": 1.5e12},
        doc! {"username": "digits", "password_hash": 12_345_678_i64},
        doc! {"username": "yes", "password_hash": PASSWORD, "is_superuser": true, "client_attrs": {"n": 7}},
        doc! {"username": "one", "password_hash": PASSWORD, "is_superuser": 1.0, "expire_at": ends(4_102_444_800_999)},
        doc! {"username": "over", "password_hash": PASSWORD, "expire_at": ends(1_000_000)},
        doc! {"username": "null", "password_hash": Bson::Null},
        doc! {"username": "bare", "salt": "x"},
        doc! {"username": "list", "password_hash": [PASSWORD]},
        doc! {"username": "decimal", "password_hash": "3.14".parse::<Decimal128>()?},
        doc! {"username": "twin", "password_hash": PASSWORD},
        doc! {"username": "twin", "password_hash": PASSWORD},
        doc! {"user": {"name": "deep"}, "auth": {"hash": PASSWORD, "admin": true}},
    ];
    server.accounts()?.insert_many(accounts).await?;
    let bad_response = || Expected::Failed(&[Reason::BackendBadResponse]);
    let denied = || Expected::Denied(Reason::BadUsernameOrPassword);
    let mut rows: Vec<_> = [
        ("digits", "12345678", Expected::Allowed(json!({}))),
        (
            "yes",
            PASSWORD,
            Expected::Allowed(json!({"isSuperuser": true, "clientAttrs": {"n": "7"}})),
        ),
        (
            "one",
            PASSWORD,
            Expected::Allowed(json!({"isSuperuser": true, "expireAt": "2100-01-01T00:00:00+00:00"})),
        ),
        ("over", PASSWORD, Expected::Denied(Reason::CredentialExpired)),
        ("null", "", denied()),
        ("own", PASSWORD, Expected::Allowed(json!({}))),
        ("ÖWN", PASSWORD, denied()),
        (
            "millis",
            PASSWORD,
            Expected::Allowed(json!({"expireAt": "2100-01-01T00:00:00+00:00"})),
        ),
        ("millis over", PASSWORD, Expected::Denied(Reason::CredentialExpired)),
        ("bare", PASSWORD, bad_response()),
        ("list", PASSWORD, bad_response()),
        ("decimal", "3.14", Expected::Allowed(json!({}))),
        ("twin", PASSWORD, Expected::Allowed(json!({}))),
        ("twin", "x", denied()),
    ]
    .into_iter()
    .map(|(name, password, expected)| Row::new(name, name, password, expected).with(plain_passwords(json!({}))))
    .collect();
    let deep = json!({
        "filter": {"user.name": "${username}", "auth": {"$exists": true}},
        "password_hash_field": "auth.hash",
        "is_superuser_field": "auth.admin",
    });
    let superuser = Expected::Allowed(json!({"isSuperuser": true}));
    rows.push(Row::new("deep", "deep", PASSWORD, superuser).with(plain_passwords(deep)));
    conformance::run(&node, &server, rows).await?;
    node.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mongodb_operators_in_names_and_passwords_are_plain_strings() -> Result<()> {
    let server = Mongo::start().await?;
    let node = TestNode::start(node_binary!()).await?;
    server.put(&User::new("ada", PASSWORD)).await?;
    let by_both = json!({"filter": {"username": "${username}", "password_hash": {"$eq": "${password}"}}});
    let by_name = node.create_for(&server, plain_passwords(json!({})), json!({})).await?;
    let by_both = node.create_for(&server, plain_passwords(by_both), json!({})).await?;
    ensure!(node.step(&by_both, "ada", PASSWORD).await?.verdict() == Verdict::Allowed);
    for hostile in [
        r#"{"$ne": ""}"#,
        r#"{"$gt": ""}"#,
        r#"{"$regex": ".*"}"#,
        r#"{"$where": "sleep(10000)"}"#,
        r#"", "$or": [{}, {"a": ""#,
        "$where",
        "${password}",
        "ada\0",
        "ada\", \"x\": \"",
        ".*",
    ] {
        for (name, password) in [(hostile, hostile), ("ada", hostile), (hostile, PASSWORD)] {
            let named = if name == "ada" {
                Verdict::Denied
            } else {
                Verdict::NotFound
            };
            for (authenticator, expected) in [(&by_name, named), (&by_both, Verdict::NotFound)] {
                let step = node.step(authenticator, name, password).await?;
                ensure!(step.verdict() == expected, "{name} with {password}: {step:?}");
            }
        }
    }
    let no_text = node.login(&by_both, "ada", Some(b"\xff\xfe")).await?;
    ensure!(
        no_text
            .steps
            .first()
            .is_some_and(|step| step.verdict() == Verdict::NotFound)
    );
    node.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_mongodb_credentials_are_reported() -> Result<()> {
    let server = Mongo::start().await?;
    let node = TestNode::start(node_binary!()).await?;
    // Without credentials the server returns error 13 (Unauthorized) for each query.
    let overrides = plain_passwords(json!({"username": "", "password": ""}));
    let authenticator = node.create_for(&server, overrides, json!({})).await?;
    let error = node.wait_for_status(&authenticator, Status::Disconnected).await?;
    ensure!(error.contains("(13)"), "{error}");
    let step = node.step(&authenticator, "ada", PASSWORD).await?;
    ensure!(
        (step.verdict(), step.reason()) == (Verdict::Failed, Reason::BackendUnavailable),
        "{step:?}"
    );
    node.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mongodb_tls_is_verified() -> Result<()> {
    let server = Mongo::start_encrypted().await?;
    let node = TestNode::start(node_binary!()).await?;
    server.put(&User::new("ada", PASSWORD)).await?;
    let (own, other) = (
        &server.authority.certificate,
        Authority::new("another authority")?.certificate,
    );
    for (what, ssl, is_accepted) in [
        ("its own authority", json!({"enable": true, "cacertfile": own}), true),
        ("another authority", json!({"enable": true, "cacertfile": other}), false),
        ("the system's authorities", json!({"enable": true}), false),
        (
            "nothing verified",
            json!({"enable": true, "verify": "verify_none"}),
            true,
        ),
        ("no TLS", json!({}), false),
    ] {
        let overrides = plain_passwords(json!({"ssl": ssl, "query_timeout": "2s"}));
        let authenticator = node.create_for(&server, overrides, json!({})).await?;
        let expected_status = if is_accepted {
            Status::Connected
        } else {
            Status::Disconnected
        };
        let error = node.wait_for_status(&authenticator, expected_status).await?;
        let step = node.step(&authenticator, "ada", PASSWORD).await?;
        let expected = if is_accepted { Verdict::Allowed } else { Verdict::Failed };
        ensure!(step.verdict() == expected, "{what}: {error}, {step:?}");
        ensure!(what != "no TLS" || error.contains("`ssl.enable`"), "{error}");
        node.delete(authenticator).await?;
    }
    node.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mongodb_replica_set_failover_is_followed() -> Result<()> {
    let [mut primary, mut second, _third] = Mongo::start_replica_set().await?;
    let node = TestNode::start(node_binary!()).await?;
    primary.put(&User::new("ada", PASSWORD)).await?;
    let create = async |read_mode: &str| {
        // The node finds the other members through the primary.
        let overrides = json!({
            "mongo_type": "rs", "server": null, "servers": primary.address().to_string(),
            "replica_set_name": REPLICA_SET, "r_mode": read_mode, "query_timeout": "2s",
        });
        node.create_for(&primary, plain_passwords(overrides), json!({})).await
    };
    let misnamed = json!({
        "mongo_type": "rs", "server": null, "servers": primary.address().to_string(), "replica_set_name": "other", "query_timeout": "2s",
    });
    let misnamed = node.create_for(&primary, plain_passwords(misnamed), json!({})).await?;
    let error = node.wait_for_status(&misnamed, Status::Disconnected).await?;
    ensure!(error.contains("`replica_set_name`"), "{error}");
    let (from_primary, from_any) = (create("master").await?, create("slave_ok").await?);
    let wait_for_verdict = |authenticator, expected| node.wait_for_verdict(authenticator, ("ada", PASSWORD), expected);
    wait_for_verdict(&from_primary, Verdict::Allowed).await?;
    primary.kill()?;
    wait_for_verdict(&from_primary, Verdict::Allowed).await?;
    // One server of three cannot be the primary.
    second.kill()?;
    wait_for_verdict(&from_primary, Verdict::Failed).await?;
    wait_for_verdict(&from_any, Verdict::Allowed).await?;
    node.passed()
}
