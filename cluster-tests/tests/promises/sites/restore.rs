//! A site keeps its copy when its centre goes back to an older state.

use anyhow::Result;
use cluster_tests::command_line::restore;
use cluster_tests::proxy::Fault;
use cluster_tests::{Options, node_binary};

use super::{CentreAndSite, DISABLED, copy_folder, login, wait_for_login, wait_for_output, wait_for_state};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_centre_brings_no_user_back_until_an_admin_accepts_that() -> Result<()> {
    let mut pair = CentreAndSite::start("").await?;
    let folder = tempfile::tempdir()?;
    let backup = folder.path().join("backup").display().to_string();
    pair.at_centre.text(&format!("cluster backup {backup}")).await?;
    let root_key = pair.at_centre.text("cluster export-root-key").await?;
    pair.at_centre.text("user disable ada").await?;
    wait_for_login(&pair.at_site, "ada", DISABLED).await?;

    let mut restored = Options::new(node_binary!(), 1).prepare().await?;
    restore(&restored, 1, &backup, root_key.trim()).await?;
    restored.start_all()?;
    let at_restored = pair.at_centre.at(&restored, 1)?;
    at_restored.text("status --wait 25s").await?;
    pair.line.lead_to(&restored)?;
    pair.centre.node_mut(1)?.kill().await?;

    wait_for_output(&pair.at_site, "status", "restored from a backup").await?;
    wait_for_state(&at_restored, "HELD").await?;
    assert_eq!(login(&pair.at_site, "ada").await?, DISABLED);
    assert_eq!(login(&pair.at_site, "bob").await?, "ALLOW");

    at_restored.text("site accept-restore --all").await?;
    wait_for_login(&pair.at_site, "ada", "ALLOW").await?;
    wait_for_state(&at_restored, "UP_TO_DATE").await?;
    restored.passed()?;
    pair.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_centre_on_an_older_disk_holds_its_site_also_after_many_changes() -> Result<()> {
    let mut pair = CentreAndSite::start("").await?;
    let data = pair.centre.node(1)?.data_dir();
    let image = tempfile::tempdir()?;
    pair.centre.node_mut(1)?.kill().await?;
    copy_folder(&data, image.path())?;
    pair.centre.start_all()?;
    pair.centre.ready().await?;
    pair.at_centre.text("user disable ada").await?;
    wait_for_login(&pair.at_site, "ada", DISABLED).await?;
    wait_for_state(&pair.at_centre, "UP_TO_DATE").await?;

    pair.line.set(Fault::Cut);
    pair.centre.node_mut(1)?.kill().await?;
    copy_folder(image.path(), &data)?;
    pair.centre.start_all()?;
    pair.centre.ready().await?;
    for number in 0..10 {
        pair.at_centre
            .text(&format!("ban add --username thief-{number}"))
            .await?;
    }
    pair.line.set(Fault::None);
    wait_for_state(&pair.at_centre, "HELD").await?;
    assert_eq!(login(&pair.at_site, "ada").await?, DISABLED);
    pair.at_centre.text("site accept-restore plant-7").await?;
    wait_for_login(&pair.at_site, "ada", "ALLOW").await?;
    pair.passed()
}
