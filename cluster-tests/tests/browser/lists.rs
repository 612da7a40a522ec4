//! The lists of denials, changes and API keys.

use anyhow::{Result, ensure};
use cluster_tests::browser::{BrowserTest, PASSWORD};
use cluster_tests::calls::{create_operator, get_user, login, set_rules};
use portcullis::wire::pb::v1::Role;
use serde_json::json;

use super::cluster_pages::text_on_one_line;
use super::fixtures::EXPAND_ALL;

pub(crate) async fn a_denial_shows_its_steps_in_the_zone_of_the_browser(test: &mut BrowserTest) -> Result<()> {
    let (client, browser) = (test.admin_client().await?, &test.browser);
    for name in ["device-007", "stranger"] {
        login(&client, name, "a wrong guess").await?;
    }
    let web_client = test.sign_in(Role::Viewer).await?;
    for (query, is_found) in [
        ("client=DEVICE-007&step=Built-in%20database&from=1h", true),
        ("reason=UNKNOWN_USER", false),
        ("to=1h", false),
    ] {
        let page = web_client.get(&format!("/denials?{query}")).await?.body;
        ensure!(page.contains(">device-007</a>") == is_found, "{query}: {page}");
    }
    ensure!(
        web_client.get("/denials?from=soon").await?.status == 422,
        "an invalid time is ignored"
    );
    ensure!(
        web_client.get("/?view=table").await?.body.contains("No data"),
        "the time before the start has rates"
    );

    browser
        .devtools("Emulation.setTimezoneOverride", json!({"timezoneId": "Asia/Tokyo"}))
        .await?;
    test.open(1, "/denials").await?;
    browser.wait_for_text("Time zone: Asia/Tokyo.").await?;
    browser.click_link("device-007").await?;
    browser.wait_for_text(" JST").await?;
    let steps = text_on_one_line(browser, ".trace").await?;
    ensure!(
        steps.contains("Built-in database") && steps.contains("Wrong password"),
        "{steps}"
    );
    ensure!(
        !browser.driver().source().await?.contains("wrong guess"),
        "the page has the password"
    );
    browser
        .devtools("Emulation.setTimezoneOverride", json!({"timezoneId": ""}))
        .await?;
    Ok(())
}

pub(crate) async fn changes_are_found_by_time_and_by_the_names_they_show(test: &mut BrowserTest) -> Result<()> {
    let client = test.admin_client().await?;
    create_operator(&client, "my-broker", Role::Client).await?;
    for _ in 0..2 {
        set_rules(&client, "", &["allow all a"]).await?;
    }
    let admin = test.web_client(Role::Admin).await?;
    for (page, text, is_shown) in [
        (
            "/changes?object=built-in%20database&from=1h",
            "imported 120 users",
            true,
        ),
        ("/changes?object=device-007", "imported 120 users", true),
        ("/changes?object=olga", "imported 120 users", false),
        ("/changes?to=1h", "imported 120 users", false),
        ("/changes?object=my-broker", "created API key my-broker", true),
        ("/changes", "My-broker", false),
        (
            "/changes/events?object=Built-in%20database",
            "created authenticator Built-in database",
            true,
        ),
        ("/changes/events", ">POST /", false),
    ] {
        let body = admin.get(page).await?.body;
        ensure!(body.contains(text) == is_shown, "{page}, `{text}`: {body}");
    }
    let changes = admin.get("/changes").await?.body;
    ensure!(
        changes.matches("changed permissions").count() == 1,
        "saving the same rules is listed: {changes}"
    );
    Ok(())
}

pub(crate) async fn a_key_is_limited_and_rotated(test: &mut BrowserTest) -> Result<()> {
    test.sign_in(Role::Admin).await?;
    let browser = &test.browser;
    let works = async |key: &String| {
        let client = test.cluster.client_with_key(1, Some(key.clone())).await?;
        anyhow::Ok(get_user(&client, "olga").await.is_ok())
    };
    test.open(1, "/operators").await?;
    browser.run_script(EXPAND_ALL, vec![]).await?;
    for (field, text) in [
        ("Purpose", "reports"),
        ("Expires", "2091-01-31"),
        ("Addresses", "127.0.0.0/8, ::1"),
    ] {
        browser.fill(field, text).await?;
    }
    browser.select_option("Authenticator", "Built-in database").await?;
    browser
        .run_script("document.querySelector('[name=key_role]').value = 'viewer'", vec![])
        .await?;
    browser.submit("Add key").await?;
    browser
        .wait_for_text("Chain global, authenticator Built-in database, from 127.0.0.0/8, from ::1/128")
        .await?;
    browser.wait_for_text("31 Jan 2091").await?;
    let old = browser.text_of("#key").await?;
    ensure!(works(&old).await?, "the new key does not work");

    browser.click_link("Done").await?;
    browser.click_link("reports").await?;
    browser.select_option("Old key works", "No longer").await?;
    browser.fill("Your password", PASSWORD).await?;
    browser.submit("Rotate key").await?;
    let new = browser.text_of("#key").await?;
    ensure!(works(&new).await? && !works(&old).await?, "the secret was not replaced");
    Ok(())
}
