//! Bans, groups and the rotation of a password.

use anyhow::{Result, ensure};
use cluster_tests::browser::run_browser_test;
use cluster_tests::calls::{create_scram_with_user, create_user, login};
use cluster_tests::{Options, node_binary};
use portcullis::wire::pb::v1::{self, Decision, Role};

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
        browser.click_link("Ban a<b").await?;
        browser.fill("Reason", "stolen").await?;
        browser.click_button("Ban").await?;
        browser
            .wait_for_text("The user name a<b is banned. 1 of 1 node refuses it.")
            .await?;
        ensure!(!is_allowed("first").await?);
        browser.click_button("Lift the ban of a<b").await?;
        cluster_tests::wait_for("the end of the ban", async || {
            Ok(is_allowed("first").await?.then_some(()))
        })
        .await?;

        let user = "/authenticators/password_based:built_in_database/users/a%3Cb";
        test.open(1, &format!("{user}/rotate")).await?;
        browser.fill("New password", "second").await?;
        browser.click_button("Rotate").await?;
        browser.wait_for_text("1 of 1 node accepts the new one.").await?;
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
        browser.click_button("Delete").await?;
        browser.wait_for_text("is unchanged, and can still log in.").await?;

        test.open(1, "/groups/rules").await?;
        browser.fill("Name", "sensors").await?;
        browser.fill("Permission rules", "allow publish data/#").await?;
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
