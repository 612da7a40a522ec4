//! A site that a release has written decides from its copy, and goes on with the centre of the same release.

use anyhow::{Result, ensure};
use cluster_tests::wait_for;

use crate::sample::{SampleNode, data};
use crate::stored_data::Expected;

pub(crate) const CENTRE: &str = "format-4";
pub(crate) const SITE: &str = "format-4-site";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_site_of_a_release_decides_offline_and_then_follows_its_centre() -> Result<()> {
    let mut site = SampleNode::with_folder(SITE).await?;
    site.start().await?;
    Expected::load(SITE)?.check_reads(&site, true).await?;

    let mut centre = SampleNode::with_folder(CENTRE).await?;
    centre.start().await?;
    // Without its saved contacts, the centre would show the site as new.
    let listed = centre.succeed(&["site", "list"], "").await?;
    let is_silent = |line: &str| line.contains("plant ") && line.contains("silent");
    ensure!(listed.lines().any(is_silent), "{listed}");

    let endpoint = format!("http://{}", centre.cluster.node(1)?.api);
    let token = data(SITE).join("token").display().to_string();
    site.succeed(&["site", "follow", &endpoint, "--token-file", &token], "")
        .await?;
    centre
        .succeed(&["user", "create", "new", "--password-stdin"], "new")
        .await?;
    wait_for("the update", async || {
        site.succeed(&["user", "get", "new"], "").await.map(Some)
    })
    .await?;
    ensure!(site.is_allowed("new", "new").await?);
    ensure!(centre.is_allowed("digest", "digest").await?);
    ensure!(
        !site.is_allowed("digest", "digest").await?,
        "the site has lost its own ban"
    );
    site.cluster.passed()?;
    centre.cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_of_a_site_is_restored_with_its_copy() -> Result<()> {
    let mut site = SampleNode::from_backup(SITE).await?;
    site.start().await?;
    Expected::load(SITE)?.check_reads(&site, false).await?;
    site.cluster.passed()
}
