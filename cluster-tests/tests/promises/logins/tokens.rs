//! JSON Web Tokens and key sets.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use aws_lc_rs::hmac::{self, HMAC_SHA256};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use cluster_tests::authority::Authority;
use cluster_tests::calls::{
    BUILT_IN, authenticator_status, create_authenticator, create_user, delete_authenticator, delete_user,
    faulty_fields, global_chain, is_allowed, login, message, update_authenticator,
};
use cluster_tests::jwks_server::{JwksResponse, JwksServer};
use cluster_tests::token_fixtures::TokenFixtures;
use cluster_tests::{Cluster, node_binary, wait_at_most, wait_for};
use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use portcullis::wire::pb::v1::authenticator_status::Status;
use serde_json::{Value, json};
use tokio::process::Command;

/// Creates an authenticator at the start of the chain.
async fn create(client: &Client, id: &str, settings: Value) -> Result<v1::Authenticator> {
    let authenticator = json!({"id": id, "mechanism": "jwt", "enabled": true, "settings": settings});
    let created = create_authenticator(client, authenticator).await?;
    let to_the_front: v1::MoveAuthenticatorRequest = message(json!({"id": id, "front": true}))?;
    client.authenticators().r#move(to_the_front).await?;
    Ok(created)
}

/// Deletes everything but the built-in authenticator, for the next check on this cluster.
async fn delete_token_authenticators(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(1).await?;
    for id in global_chain(&client).await?.iter().filter(|id| *id != BUILT_IN) {
        delete_authenticator(&client, id).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_allows_valid_tokens_and_denies_wrong_claims() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 3).await?;
    tokens_work_on_every_node_and_passwords_pass_to_the_next_authenticator(&cluster).await?;
    a_token_with_a_wrong_claim_is_denied_and_explain_names_it(&cluster).await?;
    cluster.passed()
}

async fn tokens_work_on_every_node_and_passwords_pass_to_the_next_authenticator(cluster: &Cluster) -> Result<()> {
    let fixtures = TokenFixtures::stored()?;
    let first = cluster.client(1).await?;
    create_user(&first, "ada", "lovelace").await?;
    create(&first, "shared", fixtures.by_secret()?).await?;
    create(&first, "jwt", fixtures.by_public_keys()?).await?;
    cluster.agree().await?;
    for id in cluster.ids() {
        let client = cluster.client(id).await?;
        for (alg, by) in [
            ("HS256", "shared"),
            ("RS256", "jwt"),
            ("ES256", "jwt"),
            ("ES512", "jwt"),
            ("EdDSA", "jwt"),
        ] {
            let response = login(&client, "any", fixtures.token(alg)?).await?;
            assert_eq!(response.decision(), v1::Decision::Allow, "{alg} on node {id}");
            assert_eq!(response.authenticator, by, "{alg} on node {id}");
            assert!(response.is_superuser);
            assert_eq!(response.client_attrs.get("tenant").map(String::as_str), Some("a"));
            assert_eq!(response.acl.first().map(|rule| rule.topic.as_str()), Some("a/#"));
        }
        let by_password = login(&client, "ada", "lovelace").await?;
        assert_eq!(by_password.decision(), v1::Decision::Allow, "node {id}");
        assert_eq!(by_password.authenticator, BUILT_IN);
        assert!(!is_allowed(&client, "ada", "wrong").await?, "node {id}");
    }
    delete_user(&first, "ada").await?;
    delete_token_authenticators(cluster).await
}

async fn a_token_with_a_wrong_claim_is_denied_and_explain_names_it(cluster: &Cluster) -> Result<()> {
    let fixtures = TokenFixtures::stored()?;
    let first = cluster.client(1).await?;
    let mut settings = fixtures.by_public_keys()?;
    settings["verify_claims"] = json!({"realm.role": "operator"});
    create(&first, "jwt", settings).await?;
    // The next authenticator would allow this user.
    let token = fixtures.token("ES256")?;
    create_user(&first, "ada", token).await?;
    cluster.agree().await?;
    for id in cluster.ids() {
        let client = cluster.client(id).await?;
        let request = v1::AuthenticateRequest {
            username: "ada".into(),
            password: Some(Bytes::copy_from_slice(token.as_bytes())),
            ..v1::AuthenticateRequest::default()
        };
        let explained = client.login().explain(request).await?.into_inner();
        let decision = explained.decision.context("no decision")?;
        assert_eq!(decision.decision(), v1::Decision::Deny, "node {id}");
        assert_eq!(decision.reason(), v1::Reason::TokenClaimMismatch, "node {id}");
        let step = explained.steps.first().context("no step")?;
        assert!(step.detail.ends_with("expected `operator`."), "{}", step.detail);
        login(&client, "ada", token).await?;
        cluster.wait_for_log(id, "claim `realm.role` has another value").await?;
        assert!(!cluster.node(id)?.log().contains("expected `operator`"));
        let last = explained.steps.last().context("no step")?;
        assert_eq!(
            (last.authenticator.as_str(), last.verdict()),
            (BUILT_IN, v1::Verdict::NotReached)
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_secrets_are_never_returned_and_are_read_again_when_their_file_changes() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    secrets_and_tokens_are_never_returned(&cluster).await?;
    a_changed_secret_file_takes_effect(&cluster).await?;
    cluster.passed()
}

async fn secrets_and_tokens_are_never_returned(cluster: &Cluster) -> Result<()> {
    let fixtures = TokenFixtures::stored()?;
    let client = cluster.client(1).await?;
    let created = create(&client, "shared", fixtures.by_secret()?).await?;
    let issuer = JwksServer::start(JwksResponse::Set(fixtures.set(&["rsa"])?, "1")).await?;
    let credential = "Bearer a-credential-of-the-node";
    let settings = json!({"use_jwks": true, "endpoint": issuer.url(), "headers": {"Authorization": credential}});
    let set = create(&client, "set", settings).await?;
    let listed = client
        .authenticators()
        .list(v1::ListAuthenticatorsRequest::default())
        .await?
        .into_inner();
    let shown = serde_json::to_string(&json!([created, set, listed]))?;
    assert!(
        !shown.contains(&fixtures.secret()?) && !shown.contains(credential),
        "{shown}"
    );
    assert_eq!(shown.matches("******").count(), 4, "{shown}");

    // The hidden value can be sent back and keeps the secret.
    update_authenticator(
        &client,
        json!({"id": "shared", "settings": created.settings}),
        &["settings"],
    )
    .await?;
    assert!(is_allowed(&client, "any", fixtures.token("HS256")?).await?);
    // A denied token in the user name does not appear in the log.
    let denied = login(&client, fixtures.token("HS256")?, "wrong").await?;
    assert_eq!(denied.decision(), v1::Decision::Deny);
    cluster.wait_for_log(1, "(a token)").await?;
    let log = cluster.node(1)?.log();
    for secret in [fixtures.secret()?.as_str(), credential, fixtures.token("HS256")?] {
        assert!(!log.contains(secret), "the log contains a secret");
    }
    delete_token_authenticators(cluster).await
}

/// A token with exactly this length.
fn signed(secret: &str, bytes: usize) -> Result<String> {
    let encode = |part: &[u8]| URL_SAFE_NO_PAD.encode(part);
    let header = encode(br#"{"alg":"HS256"}"#);
    let key = hmac::Key::new(HMAC_SHA256, secret.as_bytes());
    // Base64: three bytes of payload become four characters.
    let mut tokens = (0..bytes * 3 / 4).rev().map(|filler| {
        let message = format!(
            "{header}.{}",
            encode(format!("{{\"x\":\"{}\"}}", "y".repeat(filler)).as_bytes())
        );
        let signature = hmac::sign(&key, message.as_bytes());
        format!("{message}.{}", encode(signature.as_ref()))
    });
    tokens
        .find(|token| token.len() == bytes)
        .context("no token has that length")
}

async fn tokens_are_limited_to_16_kib(cluster: &Cluster) -> Result<()> {
    const LONGEST: usize = 16 * 1024;
    let client = cluster.client(1).await?;
    let secret = "a secret of more than thirty-two bytes";
    let settings = |from| json!({"algorithm": "hmac-based", "secret": secret, "from": from});
    create(&client, "by-password", settings("password")).await?;
    create(&client, "by-name", settings("username")).await?;
    let (longest, longer) = (signed(secret, LONGEST)?, signed(secret, LONGEST + 1)?);
    assert!(is_allowed(&client, "ada", &longest).await?);
    assert!(is_allowed(&client, &longest, "").await?);
    // Not a token: the next authenticator decides, and denies.
    let filler = "x".repeat(LONGEST);
    let denied = login(&client, "ada", &filler).await?;
    assert_eq!(denied.reason(), v1::Reason::BadUsernameOrPassword);
    for (name, password, field) in [("ada", &longer, "password"), (longer.as_str(), &filler, "username")] {
        let refused = login(&client, name, password).await.unwrap_err();
        assert_eq!(refused.code(), tonic::Code::InvalidArgument);
        assert_eq!(faulty_fields(&refused), [field]);
    }
    delete_token_authenticators(cluster).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_keys_come_from_verified_servers_and_insecure_ones_cause_a_warning() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    key_sets_are_fetched_over_verified_tls(&cluster).await?;
    insecure_token_keys_cause_a_warning(&cluster).await?;
    cluster.passed()
}

async fn key_sets_are_fetched_over_verified_tls(cluster: &Cluster) -> Result<()> {
    let fixtures = TokenFixtures::stored()?;
    let client = cluster.client(1).await?;
    let authority = Authority::new("the issuer's authority")?;
    let tls = authority.acceptor("127.0.0.1", None)?;
    let issuer = JwksServer::start_with_tls(JwksResponse::Set(fixtures.set(&["rsa"])?, "1"), tls).await?;
    let settings = |ssl: Value| json!({"use_jwks": true, "endpoint": issuer.url(), "ssl": ssl});
    create(&client, "strict", settings(json!({}))).await?;
    wait_for("the certificate error in the status", async || {
        let nodes = authenticator_status(&client, "strict").await?.nodes;
        let tells = |node: &v1::NodeAuthenticatorStatus| {
            node.status() == Status::Disconnected && node.error.contains("invalid peer certificate")
        };
        Ok((nodes.len() == 1 && nodes.iter().all(tells)).then_some(()))
    })
    .await?;
    assert!(!is_allowed(&client, "any", fixtures.token("RS256")?).await?);
    create(
        &client,
        "trusting",
        settings(json!({"cacertfile": authority.certificate})),
    )
    .await?;
    let response = login(&client, "any", fixtures.token("RS256")?).await?;
    assert_eq!(
        (response.decision(), response.authenticator.as_str()),
        (v1::Decision::Allow, "trusting")
    );
    delete_token_authenticators(cluster).await
}

async fn insecure_token_keys_cause_a_warning(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(1).await?;
    let issuer = JwksServer::start(JwksResponse::HangUp).await?;
    // In this spelling the address does not count as local.
    let plain = issuer.url().replace("127.0.0.1", "[::ffff:127.0.0.1]");
    let secure = plain.replace("http:", "https:");
    let set =
        |endpoint: &str, ssl: Value| json!({"use_jwks": true, "endpoint": endpoint, "ssl": ssl, "audience": "mqtt"});
    for (id, settings, warned_of) in [
        ("plain", set(&plain, json!({})), "`endpoint` has no TLS"),
        (
            "trusting",
            set(&secure, json!({"verify": "verify_none"})),
            "`ssl.verify`",
        ),
        (
            "any",
            json!({"use_jwks": true, "endpoint": issuer.url()}),
            "`audience` is not set",
        ),
        (
            "short",
            json!({"algorithm": "hmac-based", "secret": "abcdef"}),
            "fewer than 32 bytes",
        ),
    ] {
        let warnings = create(&client, id, settings).await?.warnings;
        assert!(
            warnings.len() == 1 && warnings[0].contains(warned_of),
            "{id}: {warnings:?}"
        );
        cluster.wait_for_log(1, &warnings[0]).await?;
    }
    let strict = create(&client, "strict", set(&secure, json!({}))).await?;
    assert_eq!(strict.warnings, Vec::<String>::new());
    delete_token_authenticators(cluster).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cached_key_sets_are_deleted_with_their_authenticator() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 1).await?;
    let fixtures = TokenFixtures::stored()?;
    let client = cluster.client(1).await?;
    let issuer = JwksServer::start(JwksResponse::Set(fixtures.set(&["rsa"])?, "1")).await?;
    create(&client, "jwt", json!({"use_jwks": true, "endpoint": issuer.url()})).await?;
    let folder = cluster.node(1)?.data_dir().join("kept");
    let stored_files = async || -> Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in std::fs::read_dir(&folder)? {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        Ok(names)
    };
    let own = wait_for("the stored key set", async || {
        let names = stored_files().await?;
        Ok(names.into_iter().find(|name| name.ends_with(".json")))
    })
    .await?;

    // This one was deleted while the node was down.
    cluster.node_mut(1)?.kill().await?;
    std::fs::write(folder.join("jwks-00000000000000000000000000000000.json"), "{}")?;
    issuer.answer(JwksResponse::HangUp);
    cluster.node_mut(1)?.start()?;
    cluster.node_ready(1).await?;
    wait_for("the removal of the unused file", async || {
        Ok((stored_files().await? == [own.as_str()]).then_some(()))
    })
    .await?;
    let client = cluster.client(1).await?;
    assert!(is_allowed(&client, "any", fixtures.token("RS256")?).await?);

    delete_authenticator(&client, "jwt").await?;
    wait_for("the removal of the key set file", async || {
        Ok(stored_files().await?.is_empty().then_some(()))
    })
    .await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_follow_key_rotation_and_survive_an_issuer_outage() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 3).await?;
    let fixtures = TokenFixtures::stored()?;
    let first = cluster.client(1).await?;
    let issuer = JwksServer::start(JwksResponse::Set(fixtures.set(&["rsa"])?, "1")).await?;
    create(
        &first,
        "jwt",
        json!({"use_jwks": true, "endpoint": issuer.url(), "refresh_interval": 1}),
    )
    .await?;
    cluster.agree().await?;
    for id in cluster.ids() {
        assert!(
            is_allowed(&cluster.client(id).await?, "any", fixtures.token("RS256")?).await?,
            "node {id}"
        );
    }

    issuer.answer(JwksResponse::Set(fixtures.set(&["rsa-next"])?, "2"));
    for id in cluster.ids() {
        let client = cluster.client(id).await?;
        wait_for(&format!("node {id} to follow the rotation"), async || {
            let (new, old) = (fixtures.next_token()?, fixtures.token("RS256")?);
            let follows = is_allowed(&client, "any", new).await? && !is_allowed(&client, "any", old).await?;
            Ok(follows.then_some(()))
        })
        .await?;
    }
    wait_for("every node to report the key set", async || {
        Ok((authenticator_status(&first, "jwt").await?.status() == Status::Connected).then_some(()))
    })
    .await?;

    issuer.answer(JwksResponse::HangUp);
    wait_for("the issuer outage in the status of every node", async || {
        let nodes = authenticator_status(&first, "jwt").await?.nodes;
        let tells = |node: &v1::NodeAuthenticatorStatus| {
            node.status() == Status::Disconnected && node.error.contains("s ago are used")
        };
        Ok((nodes.len() == 3 && nodes.iter().all(tells)).then_some(()))
    })
    .await?;
    for id in cluster.ids() {
        assert!(
            is_allowed(&cluster.client(id).await?, "any", fixtures.next_token()?).await?,
            "node {id}"
        );
    }

    // A node that starts during the outage loads the keys from disk.
    let follower = cluster.follower().await?;
    cluster.node_mut(follower)?.kill().await?;
    cluster.node_mut(follower)?.start()?;
    cluster.node_ready(follower).await?;
    let restarted = cluster.client(follower).await?;
    wait_for("the restarted node to use the stored keys", async || {
        Ok(is_allowed(&restarted, "any", fixtures.next_token()?)
            .await?
            .then_some(()))
    })
    .await?;

    issuer.answer(JwksResponse::Set(fixtures.set(&["rsa-next"])?, "2"));
    wait_at_most(
        "every node to be connected again",
        Duration::from_secs(60),
        async || Ok((authenticator_status(&first, "jwt").await?.status() == Status::Connected).then_some(())),
    )
    .await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_of_other_implementations_work_and_tokens_are_limited_to_16_kib() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    new_tokens_of_two_other_implementations_work(&cluster).await?;
    tokens_are_limited_to_16_kib(&cluster).await?;
    cluster.passed()
}

async fn new_tokens_of_two_other_implementations_work(cluster: &Cluster) -> Result<()> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let python = root.join("target/tests-python/bin/python");
    ensure!(
        python.exists(),
        "`target/tests-python` is missing: `cluster-tests/install` makes it, with PyJWT, jwcrypto and cryptography"
    );
    let output = Command::new(python)
        .arg(root.join("cluster-tests/data/tokens.py"))
        .output()
        .await?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let fixtures = TokenFixtures::parse(&output.stdout)?;
    let client = cluster.client(1).await?;
    create(&client, "shared", fixtures.by_secret()?).await?;
    create(&client, "jwt", fixtures.by_public_keys()?).await?;
    let mut seen = 0;
    for entry in fixtures.list("tokens")? {
        let (alg, by) = (&entry["alg"], &entry["by"]);
        let token = entry["token"].as_str().context("no token")?;
        assert!(is_allowed(&client, "any", token).await?, "{alg} by {by}");
        seen += 1;
    }
    assert_eq!(seen, 28);
    delete_token_authenticators(cluster).await
}

async fn a_changed_secret_file_takes_effect(cluster: &Cluster) -> Result<()> {
    let (fixtures, client) = (TokenFixtures::stored()?, cluster.client(1).await?);
    let mut settings = fixtures.by_secret()?;
    settings["secret"] = "file:shared".into();
    let created = create(&client, "named", settings).await?;
    let shown = serde_json::to_value(&created.settings)?;
    assert_eq!(shown["secret"], "file:shared");
    let wait_until = async |status: Status| {
        wait_for(&format!("{status:?}"), async || {
            let found = authenticator_status(&client, "named").await?;
            let node = found.nodes.into_iter().next().context("no node")?;
            Ok((node.status() == status).then_some(node.error))
        })
        .await
    };
    let error = wait_until(Status::Disconnected).await?;
    ensure!(error.contains("secrets/shared"), "{error}");
    let folder = cluster.node(1)?.data_dir().join("secrets");
    std::fs::create_dir_all(&folder)?;
    std::fs::write(folder.join("shared"), fixtures.secret()?)?;
    wait_until(Status::Connected).await?;
    ensure!(is_allowed(&client, "any", fixtures.token("HS256")?).await?);
    std::fs::write(
        folder.join("shared"),
        "YW5vdGhlciBzZWNyZXQgb2YgbW9yZSB0aGFuIDMyIGJ5dGVz\n",
    )?;
    wait_for("tokens of the old secret to be denied", async || {
        let is_allowed_now = is_allowed(&client, "any", fixtures.token("HS256")?).await?;
        Ok((!is_allowed_now).then_some(()))
    })
    .await?;
    delete_token_authenticators(cluster).await
}
