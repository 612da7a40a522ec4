//! The editor for the rules of a group, and the groups on the page of a user.

use anyhow::{Result, ensure};
use cluster_tests::browser::{BrowserTest, run_browser_test};
use cluster_tests::calls::{get_user, message};
use cluster_tests::{Options, node_binary};
use portcullis::wire::Client;
use portcullis::wire::pb::v1::{self, Role};
use serde_json::json;
use thirtyfour::Key;

use super::fixtures::USERS;

const GROUP: &str = "<b>meters";
const PAGE: &str = "/groups/rules?name=%3Cb%3Emeters";

pub(crate) async fn add_group_with_member(client: &Client, group: &str, member: &str) -> Result<()> {
    let acl = json!([
        {"permission": "deny", "action": "publish", "topic": "eq a \"b\"", "qos": [0, 2], "retain": true},
        {"permission": "allow", "action": "all", "topic": "data/${username}"},
    ]);
    let sets: v1::SetRuleSetsRequest = message(json!({"sets": [{"name": group, "acl": acl}]}))?;
    client.rule_sets().set(sets).await?;
    let user = json!({"userId": member, "groups": [group], "attributes": {"site": "<i>east"}});
    let user: v1::CreateUserRequest = message(json!({"user": user, "password": {"generate": true}}))?;
    client.users().create(user).await?;
    Ok(())
}

async fn stored_rules(test: &BrowserTest) -> Result<Vec<v1::AclRule>> {
    let request = v1::GetRuleSetRequest {
        name: GROUP.into(),
        ..Default::default()
    };
    Ok(test
        .admin_client()
        .await?
        .rule_sets()
        .get(request)
        .await?
        .into_inner()
        .acl)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rules_and_members_of_a_group_are_edited_with_and_without_scripts() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 1), async |test| {
        add_group_with_member(&test.admin_client().await?, GROUP, "ada").await?;
        test.browser.allow_in_console("status of 422");
        test.sign_in(Role::Editor).await?;
        rows_are_saved_together(test).await?;
        test.browser.enable_javascript(false).await?;
        text_and_chips_need_no_script(test).await
    })
    .await
}

async fn rows_are_saved_together(test: &BrowserTest) -> Result<()> {
    let browser = &test.browser;
    let before = stored_rules(test).await?;
    test.open(1, PAGE).await?;
    browser.click_button("Remove rule 1").await?;
    browser.click_button("Discard").await?;
    browser.click_button("Edit as text").await?;
    let text = browser.find("textbox", "Permission rules").await?.value;
    browser
        .fill("Permission rules", &text.replace(" retain", "  retain"))
        .await?;
    browser.click_button("Edit as rows").await?;
    browser.click_button("Add rule").await?;
    browser.fill("Topic of rule 3", "alarms/*").await?;
    browser.wait_for_text("Rule 3 is not saved yet.").await?;
    browser.submit("Save for 1 member").await?;
    let why = browser.find("textbox", "Topic of rule 3").await?.description;
    ensure!(why.contains("The only wildcards"), "{why}");
    ensure!(stored_rules(test).await? == before, "a part of the rules was saved");

    browser.fill("Topic of rule 3", "alarms/${client_attrs.site}").await?;
    browser.wait_for_text("alarms/<i>east").await?;
    browser.find("button", "Move rule 3").await?.type_keys(Key::Up).await?;
    browser.submit("Save for 1 member").await?;
    browser.wait_for_text("Rules saved.").await?;
    let mut after = stored_rules(test).await?;
    ensure!(
        after.remove(1).topic == "alarms/${client_attrs.site}" && after == before,
        "{after:?}"
    );
    Ok(())
}

async fn text_and_chips_need_no_script(test: &BrowserTest) -> Result<()> {
    let browser = &test.browser;
    test.open(1, PAGE).await?;
    browser.fill("Permission rules", "deny all #").await?;
    browser.submit("Save for 1 member").await?;
    browser.wait_for_text("Rules saved.").await?;

    test.open(1, &format!("{USERS}/ada")).await?;
    browser.fill("Check a topic", "data/ada").await?;
    browser.submit("Check").await?;
    browser.wait_for_text("Denied by Group <b>meters, rule 1").await?;
    browser.submit("Remove from <b>meters").await?;
    browser.wait_for_text("ada is no longer in <b>meters.").await?;
    ensure!(get_user(&test.admin_client().await?, "ada").await?.groups.is_empty());
    Ok(())
}
