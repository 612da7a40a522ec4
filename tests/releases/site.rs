//! A site that a release has written decides from its copy, and goes on with the centre of the same release.

use anyhow::{Result, ensure};
use cluster_tests::wait_for;

use crate::sample::{SampleNode, data};
use crate::stored_data::Expected;

/// The samples of a centre and of a site that follows it.
pub(crate) struct SamplePair {
    pub centre: &'static str,
    pub site: &'static str,
}

pub(crate) const FORMAT_4: SamplePair = SamplePair {
    centre: "format-4",
    site: "format-4-site",
};
pub(crate) const FORMAT_5: SamplePair = SamplePair {
    centre: "format-5",
    site: "format-5-site",
};
/// This cluster has stopped following, and has kept the limits of its scope.
pub(crate) const FORMER_SITE: &str = "format-5-former-site";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_site_of_format_4_decides_offline_and_then_follows_its_centre() -> Result<()> {
    decide_offline_and_follow(FORMAT_4).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_site_of_format_5_decides_offline_and_then_follows_its_centre() -> Result<()> {
    decide_offline_and_follow(FORMAT_5).await
}

async fn decide_offline_and_follow(pair: SamplePair) -> Result<()> {
    let mut site = SampleNode::with_folder(pair.site).await?;
    site.start().await?;
    Expected::load(pair.site)?.check_reads(&site, true).await?;

    let mut centre = SampleNode::with_folder(pair.centre).await?;
    centre.start().await?;
    // Without its saved contacts, the centre would show the site as new.
    let listed = centre.succeed(&["site", "list"], "").await?;
    let is_silent = |line: &str| line.contains("plant ") && line.contains("silent");
    ensure!(listed.lines().any(is_silent), "{listed}");

    let endpoint = format!("http://{}", centre.cluster.node(1)?.api);
    let token = data(pair.site).join("token").display().to_string();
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
    for sample in [FORMAT_4.site, FORMAT_5.site, FORMER_SITE] {
        let mut site = SampleNode::from_backup(sample).await?;
        site.start().await?;
        Expected::load(sample)?.check_reads(&site, false).await?;
        site.cluster.passed()?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_former_site_keeps_its_limits_until_they_are_lifted() -> Result<()> {
    let mut site = SampleNode::with_folder(FORMER_SITE).await?;
    site.start().await?;
    Expected::load(FORMER_SITE)?.check(&site, true).await?;

    // A site of this cluster would allow more than the cluster does.
    let create = ["site", "create", "annex"];
    ensure!(!site.run(&create, "").await?.status.success());
    site.succeed(&["site", "unfollow", "--lift-limits", "--yes"], "")
        .await?;
    site.succeed(&create, "").await?;
    site.cluster.passed()
}
