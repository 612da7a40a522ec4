//! A node never deletes data that it cannot use, and says how to get it out.

use std::fs;

use anyhow::{Result, ensure};

use crate::sample::{SampleNode, files_in};
use crate::stored_data::Expected;

const FORMAT: &str = "format-1";

fn snapshots(node: &SampleNode) -> Result<Vec<std::path::PathBuf>> {
    Ok(files_in(&node.folder().join("snapshots"))?.into_keys().collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_folder_of_a_newer_or_unknown_format_is_refused_untouched() -> Result<()> {
    let mut node = SampleNode::with_folder(FORMAT).await?;
    let (marker, elsewhere) = (node.folder().join("FORMAT"), SampleNode::new(FORMAT).await?);
    for (content, why) in [
        ("6\n", "format 6, from a newer release"),
        ("zwei", "unknown format"),
        ("", "Delete that damaged file"),
    ] {
        fs::write(&marker, content)?;
        node.is_refused_unchanged(&[why]).await?;
        let before = files_in(&node.folder())?;
        for restoring in [&node, &elsewhere] {
            let error = restoring.restore(&node.folder(), &[]).await.unwrap_err();
            ensure!(error.to_string().contains(why), "{error}");
        }
        ensure!(files_in(&node.folder())? == before);
    }
    fs::remove_file(&marker)?;

    let snapshot = snapshots(&node)?.remove(0);
    let intact = fs::read(&snapshot)?;
    fs::write(&snapshot, [b"PCLSNAP\x03", &intact[8..]].concat())?;
    node.is_refused_unchanged(&["unknown snapshot format 3"]).await?;
    fs::write(&snapshot, intact)?;

    node.start().await?;
    assert_eq!(fs::read_to_string(marker)?, "1\n");
    elsewhere.cluster.passed().and(node.cluster.passed())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_state_whose_journal_is_lost_is_kept_and_restored_with_the_changes_after_its_snapshot() -> Result<()> {
    let mut node = SampleNode::with_folder(FORMAT).await?;
    let (folder, way_out) = (node.folder(), "`portcullis restore ");
    let state = files_in(&folder.join("state"))?;

    fs::remove_dir_all(folder.join("journal"))?;
    node.is_refused_unchanged(&["no journal", way_out]).await?;
    portcullis_store::journal::Journal::open(&folder.join("journal"), 1, &Default::default())?.close();
    node.is_refused(&["belongs to another journal", way_out]).await?;
    fs::write(folder.join("journal/journal.redb"), [0x5a; 100_000])?;
    node.is_refused(&["journal is damaged", way_out]).await?;
    ensure!(files_in(&folder.join("state"))? == state, "the state has changed");

    node.restore(&folder, &[]).await?;
    node.start().await?;
    Expected::load(FORMAT)?.check(&node, false).await?;
    node.cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_node_survives_a_damaged_id_and_key_and_a_root_key_from_an_editor() -> Result<()> {
    let mut node = SampleNode::with_folder(FORMAT).await?;
    let folder = node.folder();
    let root_key = format!("\u{feff}{}\r\n", fs::read_to_string(folder.join("root.key"))?.trim());
    fs::write(
        folder.join("root.key"),
        Vec::from_iter(root_key.encode_utf16().flat_map(u16::to_le_bytes)),
    )?;
    fs::write(folder.join("identity/node-id"), [0, 0xff])?;
    fs::write(folder.join("identity/current.pem"), [0x9f; 100])?;
    node.is_refused(&["current.pem", "`portcullis restore "]).await?;
    assert_eq!(fs::read_to_string(folder.join("identity/node-id"))?, "1\n");

    fs::write(folder.join("identity/node-id"), "")?;
    node.restore(&folder, &[]).await?;
    node.start().await?;
    node.cluster.passed()
}
