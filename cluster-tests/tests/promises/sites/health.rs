//! The centre shows how a site is: its findings, its token and its clock.

use std::fs;

use anyhow::Result;
use cluster_tests::calls::{create_authenticator, login_linearizable, staleness};
use cluster_tests::clock::ShiftedClock;
use cluster_tests::proxy::Fault;
use cluster_tests::{Options, node_binary, wait_for};
use jiff::{SignedDuration, Timestamp};
use serde_json::json;

use super::{CentreAndSite, login, metrics, printed, restart, wait_for_login, wait_for_output, wait_for_state};
use crate::command_line::shell::Shell;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_fails_only_at_a_site_is_announced_and_then_shown_at_the_centre() -> Result<()> {
    let pair = CentreAndSite::start("").await?;
    let CentreAndSite { at_centre, at_site, .. } = &pair;
    wait_for_state(at_centre, "UP_TO_DATE").await?;
    let healthy = at_centre.text("site get plant-7").await?;
    assert!(!healthy.contains("only one node"), "{healthy}");
    at_site
        .text("operator create broker --role client --expires 1d")
        .await?;
    let secrets = pair.centre.node(1)?.data_dir().join("secrets");
    fs::create_dir_all(&secrets)?;
    fs::write(secrets.join("hmac"), "k".repeat(64))?;
    let tokens = json!({"mechanism": "jwt", "settings": {"algorithm": "hmac-based", "secret": "file:hmac"}});
    let warnings = create_authenticator(&pair.centre.client(1).await?, tokens)
        .await?
        .warnings
        .join("\n");
    assert!(
        warnings.contains("the site `plant-7`: `jwt` reads `file:hmac`"),
        "{warnings}"
    );

    wait_for_state(at_centre, "FAILING").await?;
    assert_eq!(
        wait_for_output(at_centre, "doctor", "cannot read the secret").await?,
        Some(1)
    );
    wait_for_output(at_centre, "site get plant-7", "API key broker: it expires").await?;
    wait_for_output(at_centre, "site list", "1 failure").await?;
    assert!(
        metrics(&pair.centre)
            .await?
            .contains(r#"portcullis_site_findings{site="plant-7",severity="failure"} 1"#)
    );
    at_centre.text("authenticator delete jwt --yes").await?;
    wait_for_state(at_centre, "UP_TO_DATE").await?;

    at_centre.text("site rotate plant-7").await?;
    wait_for_output(at_centre, "site get plant-7", "still uses its old token").await?;
    at_centre.text("site rotate plant-7 --overlap 0s").await?;
    wait_for_output(at_centre, "site get plant-7", "a token that is refused now").await?;
    pair.passed()
}

async fn start_with_clock(offset: SignedDuration) -> Result<(CentreAndSite, ShiftedClock)> {
    let mut pair = CentreAndSite::start("").await?;
    let clock = ShiftedClock::set(pair.site.node_mut(1)?, Timestamp::now() + offset)?;
    restart(&mut pair.site).await?;
    pair.at_centre.text("ban add --username bob").await?;
    wait_for_login(&pair.at_site, "bob", "BANNED").await?;
    Ok((pair, clock))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_site_whose_clock_has_ended_a_ban_does_not_confirm_it() -> Result<()> {
    let (pair, _clock) = start_with_clock(SignedDuration::from_mins(125)).await?;
    let receipt = printed(&pair.at_centre, "ban add --username ada --for 1h --wait").await?;
    assert!(
        receipt.contains("0 of 1 site") && receipt.contains("plant-7 can still accept"),
        "{receipt}"
    );
    assert_eq!(login(&pair.at_site, "ada").await?, "ALLOW");
    wait_for_output(
        &pair.at_centre,
        "ban add --username ada --wait",
        "1 of 1 site has the change. The clock of plant-7 is 2h ahead",
    )
    .await?;
    for shell in [&pair.at_centre, &pair.at_site] {
        assert_eq!(wait_for_output(shell, "doctor", "2h ahead").await?, Some(1));
    }
    pair.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn setting_the_clock_right_closes_no_site() -> Result<()> {
    let (pair, clock) = start_with_clock(SignedDuration::from_hours(-200 * 24)).await?;
    pair.line.set(Fault::Cut);
    clock.move_to(SignedDuration::ZERO)?;
    assert_eq!(login(&pair.at_site, "ada").await?, "ALLOW");
    wait_for_output(&pair.at_centre, "site get plant-7", "d behind").await?;

    // The time for which a machine was frozen still counts.
    clock.move_to(SignedDuration::from_hours(31 * 24))?;
    wait_for_login(&pair.at_site, "ada", "older than its limit").await?;
    pair.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clock_that_stays_slow_still_counts_the_time_without_power() -> Result<()> {
    let (pair, clock) = start_with_clock(SignedDuration::from_hours(-200 * 24)).await?;
    pair.line.set(Fault::Cut);
    wait_for_output(&pair.at_site, "status", "the centre does not answer").await?;
    clock.move_to(SignedDuration::from_hours(-169 * 24))?;
    wait_for_login(&pair.at_site, "ada", "older than its limit").await?;
    pair.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_offline_site_states_the_age_of_its_copy_and_gives_no_linearizable_answer() -> Result<()> {
    let (pair, clock) = start_with_clock(SignedDuration::ZERO).await?;
    let client = pair.site.client(1).await?;
    login_linearizable(&client, "ada", "pw").await?;
    pair.line.set(Fault::Cut);
    wait_for_output(&pair.at_site, "status", "the centre does not answer").await?;
    clock.move_to(SignedDuration::from_hours(2))?;
    let answer = cluster_tests::calls::login(&client, "ada", "pw").await?;
    assert!(staleness(&answer).as_secs() > 3600, "{answer:?}");
    let refusal = login_linearizable(&client, "ada", "pw").await.unwrap_err();
    assert!(
        refusal.message().contains("can lack changes of its centre"),
        "{refusal}"
    );
    pair.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_token_file_does_not_keep_a_site_with_a_copy_from_starting() -> Result<()> {
    let centre = Options::new(node_binary!(), 1).start().await?;
    let at_centre = Shell::new(&centre, 1)?;
    at_centre.script(super::USERS).await?;
    let file = tempfile::NamedTempFile::new()?;
    fs::write(&file, super::token_of(&at_centre, "site create plant-7").await?)?;
    let options = Options::new(node_binary!(), 1)
        .set("site", "centre", vec![format!("http://{}", centre.node(1)?.api)])
        .set("site", "token_file", file.path().display().to_string());
    let (mut site, _) = options.start_without_authenticators().await?;
    let at_site = Shell::new(&site, 1)?;
    wait_for_login(&at_site, "ada", "ALLOW").await?;
    at_site.text("cluster snapshot").await?;

    fs::write(&file, "")?;
    restart(&mut site).await?;
    wait_for_login(&at_site, "ada", "ALLOW").await?;
    wait_for_output(&at_centre, "site get plant-7", "`site.token_file`").await?;
    centre.passed()?;
    site.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_device_that_takes_its_new_password_at_once_is_reported_again() -> Result<()> {
    let pair = CentreAndSite::start("").await?;
    let CentreAndSite { at_centre, at_site, .. } = &pair;
    wait_for_login(at_site, "ada", "ALLOW").await?;
    wait_for_output(at_centre, "user get ada --output json", "lastLogin").await?;
    let client = pair.site.client(1).await?;
    // The site must not report the state between the rotation and the next login, so the device does not wait for the command.
    let first_login = async {
        wait_for("the new password", async || {
            let is_allowed = cluster_tests::calls::is_allowed(&client, "ada", "new").await?;
            Ok(is_allowed.then_some(()))
        })
        .await?;
        pair.line.set(Fault::Cut);
        anyhow::Ok(())
    };
    let rotation = at_centre.text("user rotate ada --overlap 1d --password-stdin <<< new");
    tokio::try_join!(first_login, rotation)?;
    wait_for("the login", async || {
        Ok(at_site.users("--old-password").await?.is_empty().then_some(()))
    })
    .await?;
    pair.line.set(Fault::None);
    wait_for("its report", async || {
        Ok(at_centre.users("--old-password").await?.is_empty().then_some(()))
    })
    .await?;
    pair.passed()
}
