//! The start page during an outage: from the first line to the repair.

use anyhow::{Result, ensure};
use cluster_tests::browser::run_browser_test;
use cluster_tests::calls::{create_user_of, is_allowed, update_authenticator};
use cluster_tests::{Options, node_binary, wait_for_page};
use portcullis::wire::pb::v1::Role;
use serde_json::json;
use thirtyfour::By;

use crate::cluster_pages::text_on_one_line;
use crate::fixtures::{add_databases, add_probed_http, empty_server};
use crate::live_updates::positions;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_overview_leads_from_an_outage_to_a_denied_client_and_to_the_repair() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 3), async |test| {
        let (server, client, browser) = (empty_server().await?, test.cluster.client(2).await?, &test.browser);
        add_probed_http(&client, "remote", &server.url()).await?;
        update_authenticator(&client, json!({ "id": "remote", "onFailure": "DENY" }), &["on_failure"]).await?;
        add_databases(&client, &["last"]).await?;
        create_user_of(&client, "", "last", "ann", "secret").await?;
        test.sign_in(Role::Editor).await?;
        test.open(1, "/").await?;
        browser
            .wait_for_text("All backends are ready. No client is logging in.")
            .await?;
        let links = ".section-head a, .backends a, .ranges a";
        let before = positions(browser, links).await?;

        drop(server);
        browser.wait_for_announcement("remote is down.").await?;
        wait_for_page("the failed logins in the chart", async || {
            ensure!(!is_allowed(&client, "ann", "secret").await?, "the step was skipped");
            Ok(Some(browser.driver().find(By::Css("#chart .errors[d^=M]")).await?))
        })
        .await?;
        browser.wait_for_text("remote is down. 100% of logins fail.").await?;
        let denials = text_on_one_line(browser, "#denials").await?;
        ensure!(denials.contains("remote is down n2"), "{denials}");
        ensure!(positions(browser, links).await? == before, "the outage moved a link");
        let chart = browser.driver().find(By::Id("chart")).await?;
        // Only the last columns have data.
        let right = chart.rect().await?.width as i64 / 2 - 3;
        browser
            .driver()
            .action_chain()
            .move_to_element_with_offset(&chart, right, 0)
            .perform()
            .await?;
        ensure!(
            browser.text_of(".column").await?.contains("Errors"),
            "the column shows no values"
        );

        test.open(1, "/authenticators").await?;
        browser.wait_for_text("Not reached: remote is down").await?;
        browser.click_link("Overview").await?;
        browser.click_link("Show steps").await?;
        browser.wait_for_text("Not reached").await?;
        browser.click_link("Try with a password").await?;
        browser.fill("Password or token", "secret").await?;
        browser.submit("Try login").await?;
        browser.click_link("Skip while down").await?;
        browser.submit("Skip while down").await?;
        wait_for_page("ann to log in", async || {
            Ok(is_allowed(&client, "ann", "secret").await?.then_some(()))
        })
        .await?;
        test.open(1, "/").await?;
        let change = text_on_one_line(browser, "#changes li").await?;
        ensure!(
            change.starts_with("edgar changed authenticator remote") && change.contains("While down"),
            "{change}"
        );

        test.cluster.node_mut(3)?.kill().await?;
        test.browser.find("link", "Cluster 1 to check").await?;
        test.browser.wait_for_text("Quorum 2 of 3").await
    })
    .await
}
