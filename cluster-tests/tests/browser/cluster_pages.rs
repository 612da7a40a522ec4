//! Cluster pages during node failures and partitions.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::browser::{Browser, run_browser_test};
use cluster_tests::proxy::Fault;
use cluster_tests::{Options, node_binary, wait_at_most, wait_for_page};
use portcullis::wire::pb::v1::Role;

use super::fixtures::BUILT_IN_NAME;
use super::live_updates::positions;

/// Banner of a node without a quorum.
const LOST: &str = "cannot reach a majority";
/// Longest time until the page shows a new leader.
const ELECTION: Duration = Duration::from_secs(5);

/// Text of an element on one line.
pub(crate) async fn text_on_one_line(browser: &Browser, selector: &str) -> Result<String> {
    let shown = browser.text_of(selector).await?;
    Ok(shown.split_whitespace().collect::<Vec<_>>().join(" "))
}

/// Waits until the row of a node contains these words.
async fn wait_for_row(browser: &Browser, node: u64, text: &str) -> Result<()> {
    wait_for_page(&format!("`{text}` in the row of n{node}"), async || {
        let row = text_on_one_line(browser, &format!("#nodes tbody tr:nth-child({node})")).await?;
        ensure!(
            row.starts_with(&format!("n{node} ")) && row.contains(text),
            "the row is `{row}`"
        );
        Ok(Some(()))
    })
    .await
}

async fn wait_for_summary(browser: &Browser, text: &str) -> Result<()> {
    wait_for_page(&format!("`{text}` in the summary"), async || {
        let shown = text_on_one_line(browser, "#summary").await?.to_lowercase();
        ensure!(shown.contains(text), "the summary is `{shown}`");
        Ok(Some(()))
    })
    .await
}

async fn wait_until_reconnected(browser: &Browser) -> Result<()> {
    wait_for_page("the banner to disappear", async || {
        let shown = browser.text().await?;
        Ok((!shown.contains(LOST)).then_some(()))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cluster_page_shows_lost_nodes_and_the_leader() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 3), async |test| {
        test.sign_in(Role::Viewer).await?;
        let leader = test.cluster.leader().await?;
        let followers = test.cluster.others(leader);
        let (shown_by, other) = (followers[0], followers[1]);
        test.cluster.agree().await?;
        test.open(shown_by, "/cluster").await?;
        wait_for_row(&test.browser, leader, "leader ● Healthy").await?;
        for follower in [shown_by, other] {
            wait_for_row(&test.browser, follower, "follower ● Healthy").await?;
        }
        wait_for_summary(&test.browser, "can lose 1 node").await?;

        test.cluster.node_mut(other)?.kill().await?;
        wait_for_summary(&test.browser, "can lose no node").await?;
        wait_for_row(&test.browser, other, "No answer").await?;
        test.cluster.node_mut(other)?.start()?;
        wait_for_summary(&test.browser, "can lose 1 node").await?;
        wait_for_row(&test.browser, other, "Healthy").await?;

        test.cluster.node_mut(leader)?.kill().await?;
        wait_at_most("a new leader on the page", ELECTION, async || {
            for node in [shown_by, other] {
                let row = text_on_one_line(&test.browser, &format!("#nodes tbody tr:nth-child({node})")).await?;
                if row.contains(" leader ") {
                    return Ok(Some(()));
                }
            }
            Ok(None)
        })
        .await?;
        let new = test.cluster.leader().await?;
        wait_for_row(&test.browser, new, "leader ● Healthy").await?;

        test.cluster.node_mut(other)?.kill().await?;
        test.browser.wait_for_text(LOST).await?;
        test.cluster.start_all()?;
        wait_until_reconnected(&test.browser).await?;
        wait_for_summary(&test.browser, "can lose 1 node").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_quorum_shows_pages_and_refuses_changes() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 3), async |test| {
        let admin = test.sign_in(Role::Admin).await?;
        test.cluster.agree().await?;
        let isolated = test.cluster.follower().await?;
        let switch = BUILT_IN_NAME;
        test.open(isolated, "/authenticators").await?;
        ensure!(
            !test.browser.find("switch", switch).await?.is("disabled"),
            "the switch is disabled too early"
        );
        let before = positions(&test.browser, ".switch").await?;

        test.cluster.isolate(isolated, Fault::Silence);
        test.browser.wait_for_text(LOST).await?;
        let after = positions(&test.browser, ".switch").await?;
        ensure!(
            after == before,
            "the banner moved the switch from {before:?} to {after:?}"
        );
        let reason = "This node has no leader, so it cannot make changes.";
        wait_for_page("the switch to be disabled with the reason", async || {
            let switch = test.browser.find("switch", switch).await?;
            ensure!(
                switch.is("disabled") && switch.description == reason,
                "the description is {:?}",
                switch.description
            );
            Ok(Some(()))
        })
        .await?;
        for page in ["/users", "/cluster", "/settings", "/account", "/try"] {
            test.open(isolated, page).await?;
            test.browser.wait_for_text(LOST).await?;
        }
        let admin = admin.at_node(test.url(isolated, "")?);
        let path = "/authenticators/password_based:built_in_database/enabled";
        let response = admin.post(path, &[("enabled", "false"), ("sure", "true")]).await?;
        ensure!(response.status >= 400, "the change was accepted: {response:?}");

        test.open(isolated, "/authenticators").await?;
        test.cluster.heal();
        wait_until_reconnected(&test.browser).await?;
        wait_for_page("the switch to be enabled", async || {
            let switch = test.browser.find("switch", switch).await?;
            Ok((!switch.is("disabled")).then_some(()))
        })
        .await?;
        ensure!(
            test.browser.find("switch", switch).await?.is("checked"),
            "the refused change was applied"
        );
        Ok(())
    })
    .await
}
