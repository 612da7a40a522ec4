//! A data folder of format 0: `serve` leaves it alone, and `restore` makes a new cluster of it.

use std::fs;

use anyhow::{Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cluster_tests::browser::WebClient;
use hmac::{Hmac, KeyInit as _, Mac as _};
use serde_json::{Value, json};
use sha2::Sha256;

use crate::sample::{SampleNode, files_in, unpack};

const FORMAT: &str = "format-0";
const JWT_SECRET: &str = "ada-secret-of-the-format-0-sample-000000";

fn token() -> Result<String> {
    let parts = [json!({"alg": "HS256"}), json!({"exp": 7_000_000_000_u64})];
    let signed = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    let mac = Hmac::<Sha256>::new_from_slice(JWT_SECRET.as_bytes())?.chain_update(&signed);
    Ok(format!(
        "{signed}.{}",
        URL_SAFE_NO_PAD.encode(mac.finalize().into_bytes())
    ))
}

/// `ada-late` was created after the snapshot, and `ada-gone` was deleted after it.
async fn has_all_records(node: &SampleNode) -> Result<()> {
    let list = node.json(&["user", "list"], "").await?.remove(0);
    let users = list["users"].as_array().unwrap();
    let names: Vec<&Value> = users.iter().map(|user| &user["userId"]).collect();
    assert_eq!(names, ["ada jürgen", "ada-1", "ada-late", "ada-off", "demo"]);
    assert_eq!(users[0]["attributes"], json!({"site": "north"}));
    assert_eq!([&users[1]["isSuperuser"], &users[3]["disabled"]], [true, true]);
    for (name, password, is_allowed) in [
        ("ada-1", "one", true),
        ("ada-1", "two", false),
        ("ada jürgen", "zwei drei", true),
        ("ada-late", "late", true),
        ("ada-off", "off", false),
        ("any", &token()?, true),
    ] {
        assert_eq!(node.is_allowed(name, password).await?, is_allowed, "{name}");
    }
    let scram = [
        "login",
        "--username",
        "ada-scram",
        "--scram",
        "sha256",
        "--password-stdin",
    ];
    node.succeed(&scram, "scram").await?;
    assert_eq!(node.json(&["settings", "get"], "").await?[0]["noAuthenticator"], "DENY");
    let dashboard = WebClient::new(format!("http://{}", node.cluster.node(1)?.http))?;
    dashboard.sign_in("ada", "a long sample password").await?;
    node.succeed(&["user", "create", "later", "--password-stdin"], "later")
        .await?;
    ensure!(node.is_allowed("later", "later").await?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_data_folder_of_format_0_is_left_alone_and_restored_in_place() -> Result<()> {
    let mut node = SampleNode::with_folder(FORMAT).await?;
    let way_out = format!("`portcullis restore {}`", node.folder().display());
    node.is_refused_unchanged(&["format 0", &way_out]).await?;
    node.restore(&node.folder(), &[]).await?;
    node.start().await?;
    has_all_records(&node).await?;
    let is_old = |path: &std::path::Path| path.to_string_lossy().contains("before-restore-");
    for (path, content) in files_in(&node.folder())?.iter().filter(|(path, _)| !is_old(path)) {
        for secret in [JWT_SECRET, "$argon2id$"] {
            ensure!(
                !String::from_utf8_lossy(content).contains(secret),
                "{path:?} has `{secret}`"
            );
        }
    }
    node.cluster.passed()
}

/// Release 0.1.0 deletes the state of such a folder, and renames its snapshots.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_data_folder_of_format_0_that_the_first_release_has_harmed_is_restored_elsewhere() -> Result<()> {
    let (mut node, source) = (SampleNode::new(FORMAT).await?, tempfile::tempdir()?);
    let path = |name| source.path().join(name);
    unpack(FORMAT, source.path())?;
    fs::remove_dir_all(path("state"))?;
    fs::rename(path("snapshots/15.snap"), path("snapshots/15.damaged"))?;
    fs::create_dir(path("identity"))?;
    fs::write(path("identity/node-id"), "1")?;
    let before = files_in(source.path())?;
    node.restore(source.path(), &[]).await?;
    ensure!(files_in(source.path())? == before, "the source has changed");
    node.start().await?;
    has_all_records(&node).await?;
    node.cluster.passed()
}

/// Its whole log is replayed, from the founding of the cluster on.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_data_folder_of_format_0_without_a_snapshot_is_recognised_by_its_log() -> Result<()> {
    let mut node = SampleNode::with_folder(FORMAT).await?;
    fs::remove_file(node.folder().join("snapshots/15.snap"))?;
    fs::create_dir(node.folder().join("identity"))?;
    node.is_refused_unchanged(&["format 0"]).await?;
    node.restore(&node.folder(), &[]).await?;
    node.start().await?;
    has_all_records(&node).await?;
    node.cluster.passed()
}
