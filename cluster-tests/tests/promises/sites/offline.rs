//! A site without its line: before its first copy, during it, and after its limit.

use std::fs;
use std::time::Duration;

use anyhow::Result;
use cluster_tests::calls::{import, sha256_file};
use cluster_tests::clock::ShiftedClock;
use cluster_tests::line::MEGABIT;
use cluster_tests::proxy::Fault;
use cluster_tests::site_line::SiteLine;
use cluster_tests::{Options, node_binary, wait_for};
use jiff::{SignedDuration, Timestamp};
use portcullis::wire::pb::v1::import_users_header::Format;
use portcullis::wire::pb::v1::{GetCopyRequest, SiteCopy};

use super::{CentreAndSite, DISABLED, login, token_of, wait_for_login, wait_for_output, wait_for_state};
use crate::command_line::shell::Shell;

const TOO_OLD: &str = "older than its limit of 10s";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_site_stops_at_its_limit_also_after_a_restart_with_an_earlier_clock() -> Result<()> {
    let mut pair = CentreAndSite::start("--max-offline 10s").await?;
    wait_for_login(&pair.at_site, "ada", "ALLOW").await?;
    pair.line.set(Fault::Cut);
    wait_for_login(&pair.at_site, "ada", TOO_OLD).await?;
    let readiness = reqwest::get(format!("http://{}/readyz", pair.site.node(1)?.http)).await?;
    assert!(readiness.status() == 503 && readiness.text().await?.contains(TOO_OLD));
    for (name, expected) in [
        ("", false),
        ("portcullis.v1.Login", false),
        ("portcullis.v1.Sites", true),
    ] {
        assert_eq!(
            crate::faults::partition::is_serving(&pair.site, 1, name).await?,
            expected,
            "`{name}`"
        );
    }
    wait_for_state(&pair.at_centre, "EXPIRED").await?;
    wait_for_output(
        &pair.at_centre,
        "user list --unused-for 1d",
        "1 site has reported no logins",
    )
    .await?;
    let receipt = pair.at_centre.text("user disable bob --wait").await;
    assert!(
        receipt.is_err(),
        "a call that a crash has lost can have confirmed the site"
    );

    let node = pair.site.node_mut(1)?;
    node.kill().await?;
    let _clock = ShiftedClock::set(node, Timestamp::now() - SignedDuration::from_mins(30))?;
    node.start()?;
    let code = wait_for_output(&pair.at_site, "status", "so it decides no login").await?;
    assert_eq!(code, Some(1));
    // `status` works before the node is ready. Until then, logins fail with another error.
    wait_for("the refusal of the site", async || {
        let outcome = login(&pair.at_site, "ada").await?;
        assert_ne!(outcome, "ALLOW");
        Ok(outcome.contains(TOO_OLD).then_some(()))
    })
    .await?;

    pair.line.set(Fault::None);
    wait_for_login(&pair.at_site, "bob", DISABLED).await?;
    pair.line.set(Fault::Cut);
    pair.at_site.text("site unfollow").await?;
    pair.at_site.text("user enable bob").await?;
    assert_eq!(login(&pair.at_site, "bob").await?, "ALLOW");
    pair.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_configured_site_decides_nothing_until_its_first_copy_which_goes_on_after_a_crash() -> Result<()> {
    const USERS: u64 = 4000;
    let centre = Options::new(node_binary!(), 1).start().await?;
    let at_centre = Shell::new(&centre, 1)?;
    at_centre.script(super::USERS).await?;
    let row = |number| format!("meter-{number},{number:064x},salt\n");
    let rows: String = (0..USERS).map(row).collect();
    let file = format!("user_id,password_hash,salt\n{rows}");
    import(&centre.client(1).await?, sha256_file(Format::Csv), file.into()).await?;

    let token_file = tempfile::NamedTempFile::new()?;
    fs::write(&token_file, token_of(&at_centre, "site create plant-7").await?)?;
    let line = SiteLine::open_slow(&centre, Duration::from_millis(150), MEGABIT).await?;
    line.set(Fault::Cut);
    let options = Options::new(node_binary!(), 1)
        .set("site", "centre", line.endpoints())
        .set("site", "token_file", token_file.path().display().to_string());
    let (mut site, _) = options.start_without_authenticators().await?;
    let at_site = Shell::new(&site, 1)?;
    assert!(login(&at_site, "ada").await?.contains("no complete copy"));
    let config = site.node(1)?.config_file();
    let broken = tempfile::NamedTempFile::new()?;
    fs::write(
        &broken,
        fs::read_to_string(config)?.replace("http://127.0.0.1", "127.0.0.1"),
    )?;
    let check = format!("config check {}", broken.path().display());
    at_site.refused(&check, "`site.centre` must be").await?;
    at_site.refused("site unfollow", "section `site`").await?;

    line.set(Fault::None);
    let client = site.client(1).await?;
    let copy = async || -> Result<SiteCopy> { Ok(client.sites().get_copy(GetCopyRequest {}).await?.into_inner()) };
    let received = wait_for("a part of the copy", async || {
        Ok(Some(copy().await?.received_records).filter(|received| *received > 0))
    })
    .await?;
    line.set(Fault::Cut);
    site.node_mut(1)?.kill().await?;
    site.node_mut(1)?.start()?;
    wait_for_output(&at_site, "status", &format!(" of {} records", USERS + 4)).await?;
    assert!(copy().await?.received_records >= received);
    assert!(login(&at_site, "ada").await?.contains("no complete copy"));

    line.set(Fault::None);
    wait_for_login(&at_site, "ada", "ALLOW").await?;
    assert_eq!(copy().await?.records, USERS + 4);
    centre.passed()?;
    site.passed()
}
