//! Bans, groups and the rotation of a password.

use anyhow::{Result, ensure};
use cluster_tests::browser::{Browser, run_browser_test, violations};
use cluster_tests::calls::{create_scram_with_user, create_user, login};
use cluster_tests::{Options, node_binary};
use portcullis::wire::pb::v1::{self, Decision, Role};
use thirtyfour::Key;

async fn the_ban_panel_follows_the_text(browser: &Browser) -> Result<()> {
    let field = "Username, client ID, address or network";
    browser.click_link("Add ban").await?;
    browser.fill(field, "meter-*").await?;
    browser.wait_for_text("Bans have no wildcards").await?;
    browser.fill(field, "203.0.113.0/24").await?;
    browser.wait_for_text("256 addresses").await?;
    browser.find("button", "Ban network").await?;
    let found = violations(browser).await?;
    ensure!(found.is_empty(), "{found:?}");
    browser.type_keys(Key::Escape + "").await?;
    cluster_tests::wait_for("the focus on the link", async || {
        Ok((browser.focused_name().await? == "Add ban").then_some(()))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_denied_client_is_banned_and_a_password_is_rotated_with_a_receipt() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 1), async |test| {
        let (client, browser) = (test.admin_client().await?, &test.browser);
        let is_allowed =
            async |password| anyhow::Ok(login(&client, "a<b", password).await?.decision() == Decision::Allow);
        create_user(&client, "a<b", "first").await?;
        create_scram_with_user(&client, "a<b", "first").await?;
        ensure!(!is_allowed("wrong").await?);
        test.sign_in(Role::Editor).await?;

        test.open(1, "/denials").await?;
        the_ban_panel_follows_the_text(browser).await?;
        browser.click_link("Ban a<b").await?;
        browser.wait_for_text("every client with the username a<b").await?;
        ensure!(browser.text_of("[data-banned] th").await? == "a<b");
        browser.fill("Reason", "stolen").await?;
        browser.click_button("Ban username").await?;
        browser
            .wait_for_text("The user name a<b is banned. 1 of 1 node refuses the user name “a<b”.")
            .await?;
        ensure!(!is_allowed("first").await?);
        browser.wait_for_path("/denials").await?;
        test.open(1, "/bans").await?;
        browser.click_button("Lift the ban of a<b").await?;
        cluster_tests::wait_for("the end of the ban", async || {
            Ok(is_allowed("first").await?.then_some(()))
        })
        .await?;

        let user = "/authenticators/password_based:built_in_database/users/a%3Cb";
        test.open(1, &format!("{user}/rotate")).await?;
        browser.fill("New password", "second").await?;
        browser.click_button("Rotate password").await?;
        browser.wait_for_text("1 of 1 node has the change.").await?;
        ensure!(is_allowed("first").await? && is_allowed("second").await?);
        let twin = v1::GetUserRequest {
            authenticator: "scram:built_in_database".into(),
            user_id: "a<b".into(),
            ..Default::default()
        };
        ensure!(
            client.users().get(twin).await?.get_ref().old_password_until.is_some(),
            "the SCRAM user is not rotated"
        );
        super::fixtures::choose_in_menu(browser, "a<b", "Delete").await?;
        browser.wait_for_text("Delete everywhere").await?;
        browser.click_button("Delete only in Built-in database").await?;
        browser.wait_for_text("is unchanged, and can still log in.").await?;

        test.open(1, "/groups/rules").await?;
        browser.fill("Name", "sensors").await?;
        browser.fill("Topic of rule 1", "data/#").await?;
        browser.click_button("Save rules").await?;
        browser.wait_for_text("Rules saved.").await?;
        let group = v1::GetRuleSetRequest {
            name: "sensors".into(),
            ..Default::default()
        };
        ensure!(client.rule_sets().get(group).await?.get_ref().acl[0].topic == "data/#");
        Ok(())
    })
    .await
}
