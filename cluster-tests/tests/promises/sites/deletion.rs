//! What remains of a deleted site, and what its deletion says.

use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::wait_for;
use portcullis_store::Store;

use super::{CentreAndSite, printed, wait_for_output};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deletion_names_former_members() -> Result<()> {
    let pair = CentreAndSite::start("--group plant-7").await?;
    pair.at_centre.text("user update ada --group plant-8").await?;
    let deleted = printed(&pair.at_centre, "site delete plant-7").await?;
    assert!(
        deleted.contains(" ada ") && deleted.contains("cannot say who has left") && !deleted.contains("bob"),
        "{deleted}"
    );
    pair.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_snapshot_and_no_log_keeps_an_erased_copy() -> Result<()> {
    let pair = CentreAndSite::start("").await?;
    pair.at_site.text("cluster snapshot").await?;
    let users_in_snapshots = || -> Result<Vec<u64>> {
        let mut counts = Vec::new();
        for file in fs::read_dir(pair.site.node(1)?.data_dir().join("snapshots"))? {
            let folder = tempfile::tempdir()?;
            counts.push(
                Store::open(folder.path(), 1, Some(&file?.path()), &Default::default())?
                    .0
                    .user_count(),
            );
        }
        Ok(counts)
    };
    assert_eq!(users_in_snapshots()?, [2]);
    let client = pair.site.client(1).await?;
    let with_copy = cluster_tests::calls::status(&client).await?.applied_index;

    pair.at_centre.text("site delete plant-7").await?;
    wait_for("the purge", async || {
        ensure!(users_in_snapshots()? == [0]);
        Ok((cluster_tests::calls::status(&client).await?.purged_index >= with_copy).then_some(()))
    })
    .await?;
    pair.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_site_of_a_deleted_tenant_is_deleted_too() -> Result<()> {
    let pair = CentreAndSite::start("--namespace acme").await?;
    pair.at_centre
        .text("user create ada --namespace acme --password-stdin <<< pw")
        .await?;
    let deleted = printed(&pair.at_centre, "namespace delete acme").await?;
    assert!(deleted.contains("also deleted the site `plant-7`"), "{deleted}");
    wait_for_output(&pair.at_site, "status", "its copy is erased").await?;
    pair.passed()
}
