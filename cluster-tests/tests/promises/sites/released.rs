//! A site and a centre of a release are upgraded one after the other, in both orders.

use std::fs;

use anyhow::Result;
use cluster_tests::authority::Authority;
use cluster_tests::calls::create_authenticator;
use cluster_tests::{Cluster, node_binary, wait_for};
use serde_json::json;

use super::{CentreAndSite, follow, restart, wait_for_login, wait_for_output, wait_for_state};
use crate::command_line::shell::Shell;

const RELEASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/releases");

type Side = fn(&mut CentreAndSite) -> &mut Cluster;
const CENTRE: Side = |pair| &mut pair.centre;
const SITE: Side = |pair| &mut pair.site;

/// A new user reaches the site, its login reaches the centre, and its ban gets a receipt.
async fn check_both_ways(pair: &CentreAndSite, name: &str) -> Result<()> {
    let CentreAndSite { at_centre, at_site, .. } = pair;
    wait_for_state(at_centre, "UP_TO_DATE").await?;
    at_centre
        .text(&format!("user create {name} --group plant-7 --password-stdin <<< pw"))
        .await?;
    wait_for_login(at_site, name, "ALLOW").await?;
    wait_for_output(at_centre, &format!("user get {name} --output json"), "lastLogin").await?;
    wait_for_output(at_centre, &format!("ban add --username {name} --wait"), "1 of 1 site").await?;
    wait_for_login(at_site, name, "BANNED").await
}

async fn upgrade(version: &str, order: [Side; 2]) -> Result<()> {
    let release = &*format!("{RELEASES}/portcullis-{version}");
    let mut pair = CentreAndSite::prepare_programs(release, release, "--group plant-7").await?;
    let authority = Authority::new("fleet")?;
    for side in order {
        let secrets = side(&mut pair).node(1)?.data_dir().join("secrets");
        fs::create_dir_all(&secrets)?;
        fs::write(secrets.join("ca.pem"), &authority.certificate)?;
    }
    let certificates = json!({"mechanism": "certificate", "settings": {"cacertfile": "file:ca.pem"}});
    create_authenticator(&pair.centre.client(1).await?, certificates).await?;
    let users = "user create outsider --authenticator certificate\nauthenticator move certificate front";
    pair.at_centre.script(users).await?;
    follow(&pair.at_site, &pair.line.endpoints(), &pair.token).await?;
    check_both_ways(&pair, "before").await?;

    for (number, side) in order.into_iter().enumerate() {
        for (step, program) in [node_binary!(), release, node_binary!()].into_iter().enumerate() {
            side(&mut pair).node_mut(1)?.binary = program.into();
            restart(side(&mut pair)).await?;
            check_both_ways(&pair, &format!("mixed-{number}-{step}")).await?;
        }
        let shell = Shell::new(side(&mut pair), 1)?;
        wait_for("the new version", async || {
            shell.text("cluster finalise").await.map(Some)
        })
        .await?;
        check_both_ways(&pair, &format!("finalised-{number}")).await?;
    }

    // Without its CA, the first authenticator would deny each password.
    fs::remove_file(pair.site.node(1)?.data_dir().join("secrets/ca.pem"))?;
    restart(&mut pair.site).await?;
    check_both_ways(&pair, "after").await?;
    let site = pair.at_centre.json("site get plant-7").await?;
    assert_eq!(site["machines"].as_array().map(Vec::len), Some(1), "{site}");
    pair.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the build of the release: run cluster-tests/upgrade"]
async fn a_site_of_0_4_0_follows_a_newer_centre() -> Result<()> {
    upgrade("0.4.0", [CENTRE, SITE]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the build of the release: run cluster-tests/upgrade"]
async fn a_newer_site_follows_a_centre_of_0_4_0() -> Result<()> {
    upgrade("0.4.0", [SITE, CENTRE]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the build of the release: run cluster-tests/upgrade"]
async fn a_site_of_0_5_0_follows_a_newer_centre() -> Result<()> {
    upgrade("0.5.0", [CENTRE, SITE]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the build of the release: run cluster-tests/upgrade"]
async fn a_newer_site_follows_a_centre_of_0_5_0() -> Result<()> {
    upgrade("0.5.0", [SITE, CENTRE]).await
}
