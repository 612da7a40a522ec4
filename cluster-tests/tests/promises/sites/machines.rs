//! Receipts count each machine of a site that can still admit a device.

use anyhow::{Context as _, Result};
use cluster_tests::proxy::Fault;
use cluster_tests::site_line::SiteLine;
use cluster_tests::{Options, node_binary};

use super::{
    CentreAndSite, copy_folder, follow, login, printed, restart, token_of, wait_for_login, wait_for_output,
    wait_for_state,
};
use crate::command_line::shell::Shell;

/// Bans a name, and expects that the receipt names one machine. Forgets that, and expects a complete receipt.
async fn ban_and_forget(centre: &Shell, name: &str) -> Result<()> {
    let ban = format!("ban add --username {name} --wait");
    let receipt = printed(centre, &ban).await?;
    assert!(receipt.contains("0 of 1 site"), "{receipt}");
    let site = centre.json("site get plant-7").await?;
    let machine = site["machines"][1]["id"].as_str().with_context(|| site.to_string())?;
    let forget = format!("site forget plant-7 {machine}");
    assert!(receipt.contains(&forget), "{receipt}");
    wait_for_output(centre, &forget, "Forgot the machine").await?;
    assert_eq!(wait_for_output(centre, &ban, "1 of 1 site").await?, Some(0));
    wait_for_state(centre, "UP_TO_DATE").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replaced_machine_counts_until_it_is_forgotten() -> Result<()> {
    let mut pair = CentreAndSite::start("").await?;
    let token = token_of(&pair.at_centre, "site rotate plant-7").await?;
    let (new, _) = Options::new(node_binary!(), 1).start_without_authenticators().await?;
    let at_new = Shell::new(&new, 1)?;
    let new_line = SiteLine::open(&pair.centre).await?;
    follow(&at_new, &new_line.endpoints(), &token).await?;
    wait_for_login(&at_new, "ada", "ALLOW").await?;
    wait_for_output(&pair.at_centre, "ban add --username bob --wait", "1 of 1 site").await?;
    wait_for_state(&pair.at_centre, "UP_TO_DATE").await?;

    pair.line.set(Fault::Cut);
    pair.at_centre
        .refused("site forget plant-7 00000000", "machine")
        .await?;
    ban_and_forget(&pair.at_centre, "ada").await?;
    assert_eq!(login(&pair.at_site, "ada").await?, "ALLOW");
    restart(&mut pair.centre).await?;
    wait_for_output(&pair.at_centre, "ban add --username eve --wait", "1 of 1 site").await?;

    pair.line.set(Fault::None);
    wait_for_output(&pair.at_centre, "site get plant-7", "this earlier machine").await?;
    new.passed()?;
    pair.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restart_is_the_same_machine_and_a_copy_of_its_folder_is_another() -> Result<()> {
    let mut pair = CentreAndSite::start("").await?;
    let data = pair.site.node(1)?.data_dir();
    let image = tempfile::tempdir()?;
    pair.site.node_mut(1)?.kill().await?;
    copy_folder(&data, image.path())?;
    pair.site.start_all()?;
    wait_for_output(&pair.at_centre, "ban add --username bob --wait", "1 of 1 site").await?;

    pair.site.node_mut(1)?.kill().await?;
    copy_folder(image.path(), &data)?;
    pair.site.start_all()?;
    wait_for_login(&pair.at_site, "bob", "BANNED").await?;
    ban_and_forget(&pair.at_centre, "ada").await?;
    pair.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_site_that_has_stopped_following_counts_until_it_follows_again() -> Result<()> {
    let pair = CentreAndSite::start("--max-offline 1h").await?;
    let CentreAndSite { at_centre, at_site, .. } = &pair;
    let told = printed(at_site, "site unfollow").await?;
    assert!(!told.contains("has not learned"), "{told}");
    let ban = "ban add --username ada --wait";
    assert_eq!(wait_for_output(at_centre, ban, "can accept for good").await?, Some(3));

    let mut arguments = pair.line.endpoints();
    arguments.push("--replace".to_owned());
    follow(at_site, &arguments, &pair.token).await?;
    wait_for_output(at_centre, ban, "1 of 1 site").await?;
    pair.line.set(Fault::Cut);
    let untold = printed(at_site, "site unfollow").await?;
    assert!(untold.contains("has not learned"), "{untold}");
    pair.passed()
}
