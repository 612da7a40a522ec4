//! Verified passwords need no second hash, and never allow a login that the current user record denies.

use anyhow::Result;
use cluster_tests::calls::{
    create_authenticator, create_scram_with_user, create_user, create_user_of, delete_authenticator, is_allowed,
    set_algorithm, status,
};
use cluster_tests::token_fixtures::{hs256_authenticator, hs256_token};
use cluster_tests::{Cluster, Options, node_binary, wait_for};
use futures_util::future::try_join_all;
use serde_json::json;

use crate::command_line::cli::succeed;
use crate::command_line::shell::Shell;

/// Logs in eight times at once. Returns the decision, and how many hashes the node has computed.
async fn log_in(cluster: &Cluster, node: u64, name: &str, password: &str) -> Result<(bool, u64)> {
    let client = cluster.client(node).await?;
    let hashes = async || anyhow::Ok(status(&client).await?.hashing.unwrap_or_default().done);
    let before = hashes().await?;
    let allowed = try_join_all((0..8).map(|_| is_allowed(&client, name, password))).await?;
    assert_eq!(allowed, [allowed[0]; 8]);
    Ok((allowed[0], hashes().await? - before))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_password_is_hashed_once_for_all_nodes_and_changes_apply_at_once() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 3).await?;
    let client = cluster.client(1).await?;
    // Waits for the keys of the cluster.
    create_scram_with_user(&client, "other", "pencil").await?;
    set_algorithm(&client, json!({"name": "argon2id"})).await?;
    create_user(&client, "ada", "lovelace").await?;
    // The work must not show which users exist.
    for (name, password, is_right) in [
        ("ada", "lovelace", true),
        ("ada", "x", false),
        ("bob", "x", false),
        ("cid", "x", false),
    ] {
        assert_eq!(log_in(&cluster, 1, name, password).await?, (is_right, 1), "{name}");
        assert_eq!(log_in(&cluster, 1, name, password).await?, (is_right, 0), "{name}");
    }

    cluster.agree().await?;
    wait_for("node 2 to copy the entry", async || {
        let metrics = reqwest::get(format!("http://{}/metrics", cluster.node(2)?.http))
            .await?
            .text()
            .await?;
        Ok(metrics
            .contains("portcullis_remembered{kind=\"passwords\"} 1\n")
            .then_some(()))
    })
    .await?;
    assert_eq!(log_in(&cluster, 2, "ada", "lovelace").await?, (true, 0));
    cluster.node_mut(1)?.kill().await?;
    cluster.start_all()?;
    cluster.ready().await?;
    assert_eq!(log_in(&cluster, 1, "ada", "lovelace").await?, (true, 0));

    for (change, password, expected) in [
        ("update ada --disabled true", "lovelace", false),
        ("update ada --disabled false", "lovelace", true),
        ("update ada --expires-at 2020-01-01T00:00:00Z", "lovelace", false),
        ("update ada --never-expires", "pw", false),
        ("update ada --password-stdin", "lovelace", false),
        ("get ada", "pw", true),
        ("delete ada", "pw", false),
    ] {
        succeed(
            &cluster,
            &["user"].into_iter().chain(change.split(' ')).collect::<Vec<_>>(),
        )
        .await?;
        assert_eq!(log_in(&cluster, 1, "ada", password).await?.0, expected, "{change}");
    }
    only_a_denial_costs_a_dummy_hash(&cluster).await?;
    cluster.passed()
}

async fn restart(cluster: &mut Cluster) -> Result<()> {
    let node = cluster.node_mut(1)?;
    node.terminate()?;
    node.exited(cluster_tests::TIMEOUT).await?;
    cluster.start_all()?;
    cluster.ready().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn saved_passwords_of_built_in_users_outlast_a_restart_until_the_operator_turns_that_off() -> Result<()> {
    let options = Options::new(node_binary!(), 1).set("hash", "cache_saved", true);
    let mut cluster = options.start().await?;
    let client = cluster.client(1).await?;
    create_scram_with_user(&client, "other", "pencil").await?;
    set_algorithm(&client, json!({"name": "argon2id"})).await?;
    for name in ["ada", "bob"] {
        create_user(&client, name, "lovelace").await?;
        assert_eq!(log_in(&cluster, 1, name, "lovelace").await?, (true, 1));
    }
    let shell = Shell::new(&cluster, 1)?;
    shell.script("user update bob --password-stdin <<< another").await?;
    let doctor = async || anyhow::Ok(String::from_utf8(shell.run("doctor --output json").await?.stdout)?);
    assert!(doctor().await?.contains("verified passwords are saved"));

    restart(&mut cluster).await?;
    assert_eq!(log_in(&cluster, 1, "ada", "lovelace").await?, (true, 0));
    assert_eq!(log_in(&cluster, 1, "bob", "lovelace").await?, (false, 1));
    // The file that a start has rewritten is whole too.
    restart(&mut cluster).await?;
    assert_eq!(log_in(&cluster, 1, "ada", "lovelace").await?, (true, 0));

    let node = cluster.node(1)?;
    let file = node.data_dir().join("passwords-1");
    assert!(file.exists());
    let config = std::fs::read_to_string(node.config_file())?;
    std::fs::write(
        node.config_file(),
        config.replace("cache_saved = true", "cache_saved = false"),
    )?;
    restart(&mut cluster).await?;
    assert!(!file.exists());
    assert_eq!(log_in(&cluster, 1, "ada", "lovelace").await?, (true, 1));
    let advice = doctor().await?;
    assert!(
        advice.contains("(about 2) need") && advice.contains("`hash.cache_saved`"),
        "{advice}"
    );
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_password_whose_hash_was_just_replaced_is_saved_too() -> Result<()> {
    let mut cluster = Options::new(node_binary!(), 1)
        .set("hash", "cache_saved", true)
        .start()
        .await?;
    let client = cluster.client(1).await?;
    let created = create_user(&client, "ada", "lovelace").await?;
    set_algorithm(&client, json!({"name": "argon2id"})).await?;
    assert!(log_in(&cluster, 1, "ada", "lovelace").await?.0);
    cluster_tests::wait_for("the new hash", async || {
        let user = cluster_tests::calls::get_user(&client, "ada").await?;
        Ok((user.revision > created.revision).then_some(()))
    })
    .await?;
    restart(&mut cluster).await?;
    assert_eq!(log_in(&cluster, 1, "ada", "lovelace").await?, (true, 0));
    cluster.passed()
}

async fn only_a_denial_costs_a_dummy_hash(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(1).await?;
    let slow = json!({"password_hash_algorithm": {"name": "bcrypt", "salt_rounds": 4}});
    let second =
        json!({"id": "second", "mechanism": "password_based", "backend": "built_in_database", "settings": slow});
    create_authenticator(&client, second).await?;
    create_user_of(&client, "", "second", "dan", "pw").await?;
    create_authenticator(&client, hs256_authenticator()).await?;
    for (name, password, expected) in [
        ("joe", &*hs256_token(&json!({})), (true, 0)),
        ("dan", "pw", (true, 1)),
        ("dan", "wrong", (false, 1)),
        ("eve", "wrong", (false, 1)),
    ] {
        assert_eq!(log_in(cluster, 1, name, password).await?, expected, "{name}");
    }

    // Unknown names cost as much as stored users, even if new passwords get a fast hash and no user has logged in yet.
    create_user(&client, "fay", "pw").await?;
    delete_authenticator(&client, "second").await?;
    set_algorithm(&client, json!({"name": "sha256"})).await?;
    assert_eq!(log_in(cluster, 1, "gus", "wrong").await?, (false, 1));
    Ok(())
}
