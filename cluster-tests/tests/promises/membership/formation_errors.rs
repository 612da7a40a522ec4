//! The commands say what keeps a node from forming or joining its cluster.

use std::fs;
use std::path::Path;

use anyhow::Result;
use cluster_tests::calls::join_token;
use cluster_tests::{Cluster, Options, node_binary};

use crate::command_line::shell::Shell;
use crate::sites::wait_for_output;

/// Waits until each command fails with this text. Before the cluster exists, an operator has no valid key, or none at all.
async fn require_cause(cluster: &Cluster, id: u64, text: &str) -> Result<()> {
    let health = format!("health --config {}", cluster.node(id)?.config_file().display());
    for key in ["pck_0123456789ab_unknown", ""] {
        let shell = Shell::new(cluster, id)?.with_key(key);
        for command in ["--timeout 1s status", "doctor", &health] {
            let code = wait_for_output(&shell, command, text).await?;
            assert_ne!(code, Some(0), "{command}");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_commands_name_what_keeps_the_initial_nodes_apart() -> Result<()> {
    let mut cluster = Options::as_shipped(node_binary!(), 2).prepare().await?;
    cluster.node_mut(1)?.start()?;
    let second = cluster.node(2)?.peer;
    require_cause(&cluster, 1, &format!("`{second}`: Connection refused")).await?;

    // The list has an address, and the node advertises a name.
    let name = format!("localhost:{}", second.port());
    let node = cluster.node_mut(2)?;
    let config = node.config_file();
    let right = fs::read_to_string(&config)?;
    fs::write(
        &config,
        right.replace("[peer]", &format!("[peer]\nadvertise = \"{name}\"")),
    )?;
    node.start()?;
    let cause = format!("`{name}`, which is not in `cluster.initial_nodes`: set `peer.advertise`");
    require_cause(&cluster, 2, &cause).await?;
    let check = format!("config check {}", config.display());
    assert_eq!(
        wait_for_output(&Shell::new(&cluster, 2)?, &check, &cause).await?,
        Some(0)
    );

    let node = cluster.node_mut(2)?;
    node.kill().await?;
    node.wipe()?;
    fs::write(&config, right)?;
    let secret = config.with_file_name("other-secret");
    fs::write(&secret, "0123456789abcdef".repeat(4))?;
    node.set_environment("PORTCULLIS__CLUSTER__SECRET_FILE", &secret);
    node.start()?;
    require_cause(&cluster, 1, "secret is wrong").await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_commands_name_why_the_founder_creates_no_admin() -> Result<()> {
    let mut cluster = Options::new(node_binary!(), 2).prepare().await?;
    let key_file = cluster.node(1)?.data_dir().join("first-admin.key");
    fs::create_dir_all(cluster.node(1)?.data_dir())?;
    fs::write(&key_file, "no key")?;
    cluster.start_all()?;
    require_cause(&cluster, 1, "it cannot create the first admin: not a valid API key").await?;

    fs::remove_file(key_file)?;
    cluster.initialize().await?;
    cluster.ready().await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_commands_name_why_a_node_is_not_admitted() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 1).await?;
    let token = join_token(&cluster.client(1).await?).await?;
    cluster.prepare_to_join(2, &token).await?;
    let node = cluster.node_mut(2)?;
    node.set_environment("PORTCULLIS__PEER__ADVERTISE", Path::new("127.0.0.1:1"));
    node.start()?;
    require_cause(&cluster, 2, "correct its `peer.advertise`").await?;
    // The cluster has keys, which this node lacks.
    let without_key = Shell::new(&cluster, 2)?.with_key("");
    wait_for_output(&without_key, "status", "no API key is known here yet").await?;

    let api = cluster.node(1)?.api.to_string();
    let node = cluster.node_mut(2)?;
    node.kill().await?;
    node.set_environment("PORTCULLIS__CLUSTER__JOIN", Path::new(&api));
    node.start()?;
    require_cause(&cluster, 2, "this is no peer port").await?;
    cluster.passed()
}
