//! Replacing password hashes after an algorithm change.

use anyhow::{Result, ensure};
use cluster_tests::calls::{create_user, get_user, is_allowed, set_algorithm, status};
use cluster_tests::proxy::Fault;
use cluster_tests::{Cluster, Options, node_binary, wait_for};
use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use serde_json::{Value, json};

fn argon2id() -> Value {
    json!({ "name": "argon2id", "memory_kib": 1024, "iterations": 1, "parallelism": 1 })
}

fn bcrypt() -> Value {
    json!({ "name": "bcrypt", "salt_rounds": 4 })
}

async fn start(nodes: u64) -> Result<Cluster> {
    Options::new(node_binary!(), nodes)
        .set("hash", "rehash_per_second", 200)
        .start()
        .await
}

/// Logs in until the hash is replaced. A busy node may leave it to a later login.
async fn wait_for_hash(client: &Client, name: &str, password: &str, hash: &str) -> Result<v1::User> {
    wait_for(&format!("the {hash} hash of `{name}`"), async || {
        ensure!(is_allowed(client, name, password).await?, "`{name}` cannot log in");
        let user = get_user(client, name).await?;
        Ok((user.hash == hash).then_some(user))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn logins_replace_weaker_hashes_after_an_algorithm_change() -> Result<()> {
    let cluster = start(3).await?;
    let leader = cluster.client(cluster.leader().await?).await?;
    let follower = cluster.client(cluster.follower().await?).await?;
    let created = create_user(&leader, "ada", "lovelace").await?;
    create_user(&leader, "bob", "by-himself").await?;
    create_user(&leader, "eve", "later").await?;
    assert_eq!(created.hash, "sha256");

    let mut before = created;
    for (algorithm, hash) in [(bcrypt(), "bcrypt"), (argon2id(), "argon2id")] {
        set_algorithm(&leader, algorithm).await?;
        cluster.agree().await?;
        let after = wait_for_hash(&follower, "ada", "lovelace", hash).await?;
        assert!(after.revision > before.revision, "{before:?} {after:?}");
        for id in cluster.ids() {
            let client = cluster.client(id).await?;
            // After this linearizable read, logins see the change.
            assert_eq!(get_user(&client, "ada").await?.hash, hash, "node {id}");
            assert!(is_allowed(&client, "ada", "lovelace").await?, "node {id}");
            assert!(!is_allowed(&client, "ada", "wrong").await?, "node {id}");
        }
        assert_eq!(get_user(&leader, "bob").await?.hash, "sha256");
        before = after;
    }
    for id in cluster.ids() {
        assert!(
            is_allowed(&cluster.client(id).await?, "bob", "by-himself").await?,
            "node {id}"
        );
    }
    wait_for_hash(&follower, "bob", "by-himself", "argon2id").await?;

    let weaker = set_algorithm(&leader, bcrypt()).await?;
    let warned = weaker.warnings.iter().any(|warning| warning.contains("weaker"));
    assert!(warned, "{:?}", weaker.warnings);
    cluster.agree().await?;
    assert!(is_allowed(&follower, "ada", "lovelace").await?);
    // Hashes are replaced in login order, so her hash was considered before.
    wait_for_hash(&follower, "eve", "later", "bcrypt").await?;
    assert_eq!(get_user(&follower, "ada").await?.hash, "argon2id");
    cluster.agree().await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_password_too_long_for_the_new_algorithm_keeps_its_hash() -> Result<()> {
    let cluster = start(1).await?;
    let client = cluster.client(1).await?;
    let long = "long-enough-".repeat(7);
    create_user(&client, "ada", &long).await?;
    create_user(&client, "bob", "short").await?;
    set_algorithm(&client, bcrypt()).await?;
    assert!(is_allowed(&client, "ada", &long).await?);
    // The hash of a later login is replaced, so hers was considered before.
    wait_for_hash(&client, "bob", "short", "bcrypt").await?;
    assert_eq!(get_user(&client, "ada").await?.hash, "sha256");
    assert!(is_allowed(&client, "ada", &long).await?);
    assert!(!is_allowed(&client, "ada", &long[..72]).await?);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_quorum_logins_work_and_hashes_are_replaced_later() -> Result<()> {
    let cluster = start(3).await?;
    let leader = cluster.client(cluster.leader().await?).await?;
    create_user(&leader, "ada", "lovelace").await?;
    set_algorithm(&leader, argon2id()).await?;
    cluster.agree().await?;

    let cut = cluster.follower().await?;
    let client = cluster.client(cut).await?;
    cluster.isolate(cut, Fault::Silence);
    wait_for("a dropped rehash", async || {
        ensure!(
            is_allowed(&client, "ada", "lovelace").await?,
            "a login failed without a quorum"
        );
        let hashing = status(&client).await?.hashing.unwrap_or_default();
        Ok((hashing.rehash_dropped > 0).then_some(()))
    })
    .await?;
    assert_eq!(get_user(&leader, "ada").await?.hash, "sha256");

    cluster.heal();
    let user = wait_for_hash(&client, "ada", "lovelace", "argon2id").await?;
    assert!(is_allowed(&leader, "ada", "lovelace").await?);
    assert_eq!(user.hash, "argon2id");
    cluster.agree().await?;
    cluster.passed()
}
