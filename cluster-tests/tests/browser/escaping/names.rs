//! Names of users and authenticators.

use anyhow::{Result, ensure};
use cluster_tests::browser::{BrowserTest, PASSWORD};
use cluster_tests::calls::{create_user, get_user};
use portcullis::wire::pb::v1::Role;
use serde_json::json;
use thirtyfour::{By, Key};

use super::{
    IDS, MARKS, NAMES, check_escaping, check_field, click, click_in_row, insert, sign_in_without_content_policy, texts,
    wait_for_exact_text, wait_for_message, wait_for_text_in,
};
use crate::fixtures::USERS;

pub(super) async fn user_pages_escape_names(test: &mut BrowserTest) -> Result<()> {
    sign_in_without_content_policy(test, Role::Editor).await?;
    let client = test.admin_client().await?;
    for name in NAMES {
        create_user(&client, name, "secret").await?;
    }
    let browser = &test.browser;
    test.open(1, USERS).await?;
    let mut listed = texts(browser, "tbody th").await?;
    listed.sort_unstable();
    let mut expected = NAMES.to_vec();
    expected.sort_unstable();
    ensure!(listed == expected, "{listed:?}");
    check_escaping(browser).await?;
    for name in NAMES {
        click(browser, "tbody th a", name).await?;
        wait_for_exact_text(browser, "h1", name).await?;

        click(browser, "main a", "Edit").await?;
        browser.click_button("Save user").await?;
        wait_for_message(browser, &format!("{name} is saved.")).await?;
        wait_for_exact_text(browser, "h1", name).await?;
        browser.click_by_prefix("DisclosureTriangle", "More about").await?;
        browser.click_button("Delete").await?;
        wait_for_message(
            browser,
            &format!(
                "{name} is deleted. 1 of 1 node refuses {} in Built-in database.",
                name.replace("`b`", "“b”")
            ),
        )
        .await?;
        ensure!(get_user(&client, name).await.is_err(), "{name:?} was not deleted");
        browser.click_button("Undo").await?;
        wait_for_message(browser, &format!("{name} is restored.")).await?;
        ensure!(get_user(&client, name).await.is_ok(), "{name:?} was not restored");
        click(browser, "tbody th a", name).await?;
        click(browser, "main a", "Try a login").await?;
        browser.wait_for_path("/try").await?;
        check_field(browser, "Username", name).await?;
        browser.submit("Try login").await?;
        browser.wait_for_text("Denied").await?;
        check_field(browser, "Username", name).await?;

        test.open(1, &format!("{USERS}/new")).await?;
        insert(browser, "Username", name).await?;
        browser.fill("Password", "secret").await?;
        browser.click_button("Add user").await?;
        browser.wait_for_text("already exists").await?;
        check_field(browser, "Username", name).await?;
        let other = format!("{name}!");
        insert(browser, "Username", &other).await?;
        browser.fill("Password", "secret").await?;
        browser.click_button("Add user").await?;
        if *name == MARKS {
            let warning = format!("{other} is added. “{other}”: the name");
            wait_for_text_in(browser, "[data-said] .banner", &warning).await?;
        } else {
            wait_for_message(browser, &format!("{other} is added.")).await?;
        }
    }
    for name in NAMES {
        cluster_tests::calls::login(&client, name, "wrong").await?;
        crate::fixtures::deny_topic(&client, name, &name.replace(['+', '#'], "")).await?;
    }
    test.open(1, "/denials?kind=topics").await?;
    wait_for_exact_text(browser, "tbody th a", NAMES[1]).await?;
    browser.click_link("Add ban").await?;
    insert(browser, "Username, client ID, address or network", NAMES[1]).await?;
    wait_for_text_in(browser, ".ban .effect", NAMES[1]).await?;
    check_escaping(browser).await?;
    test.open(1, "/").await?;
    wait_for_exact_text(browser, "#denials strong", NAMES[1]).await?;
    for page in ["/changes", "/denials"] {
        test.open(1, page).await?;
        check_escaping(browser).await?;
    }
    click(browser, "tbody th a", NAMES[1]).await?;
    wait_for_exact_text(browser, "h1", NAMES[1]).await?;
    check_escaping(browser).await?;
    Ok(())
}

pub(super) async fn search_results_escape_names(test: &mut BrowserTest) -> Result<()> {
    sign_in_without_content_policy(test, Role::Viewer).await?;
    let browser = &test.browser;
    let users = NAMES.iter().map(|name| (*name, "user"));
    for (name, kind) in users.chain(IDS.iter().map(|id| (*id, "authenticator"))) {
        test.open(1, "/help").await?;
        let page = browser.driver().find(By::Tag("body")).await?;
        page.send_keys(Key::Control + "k").await?;
        browser.find("dialog", "Search").await?;
        browser.devtools("Input.insertText", json!({ "text": name })).await?;
        wait_for_exact_text(browser, "[role=option]", &format!("{name} {kind}")).await?;
        click(browser, "[role=option]", &format!("{name} {kind}")).await?;
        wait_for_exact_text(browser, "h1", name).await?;
    }
    Ok(())
}

pub(super) async fn authenticator_pages_escape_names(test: &mut BrowserTest) -> Result<()> {
    sign_in_without_content_policy(test, Role::Editor).await?;
    let browser = &test.browser;
    for id in IDS {
        test.open(1, "/authenticators").await?;
        wait_for_text_in(browser, "#chain .name", id).await?;
        click_in_row(browser, id, ".switch").await?;
        wait_for_message(browser, &format!("{id} is disabled.")).await?;
        browser.click_button("Undo").await?;
        wait_for_message(browser, &format!("{id} is enabled.")).await?;
        click_in_row(browser, id, "button[value^='up ']").await?;
        wait_for_text_in(browser, "[data-said]", &format!("{id} is now ")).await?;

        click_in_row(browser, id, "a.name").await?;
        wait_for_exact_text(browser, "h1", id).await?;
        for (tab, selector) in [("Settings", ".head:has(~ .editor) h1"), ("Users", ".picker summary")] {
            click(browser, "nav.tabs a", tab).await?;
            wait_for_exact_text(browser, selector, id).await?;
        }
        click(browser, "main a", "Import").await?;
        wait_for_exact_text(browser, "h1", &format!("Import users into {id}")).await?;
        browser.click_link("Cancel").await?;
        click(browser, ".actions a", "More options").await?;
        wait_for_exact_text(browser, "h1", &format!("Add a user to {id}")).await?;
    }
    test.open(1, "/try").await?;
    browser.fill("Username", "ann").await?;
    browser.fill("Password or token", "secret").await?;
    browser.submit("Try login").await?;
    for id in IDS {
        wait_for_exact_text(browser, "#result .trace .name", id).await?;
    }
    Ok(())
}

pub(super) async fn confirmations_escape_names(test: &mut BrowserTest) -> Result<()> {
    sign_in_without_content_policy(test, Role::Editor).await?;
    let browser = &test.browser;
    for id in IDS {
        test.open(1, "/authenticators").await?;
        click_in_row(browser, id, ".menu a[href*=delete]").await?;
        wait_for_exact_text(browser, "h1", &format!("Delete {id}?")).await?;
        wait_for_text_in(
            browser,
            ".banner",
            &format!("The settings of {id} and its counters will be deleted"),
        )
        .await?;
        let page = browser.path().await?;
        for (name, password, response) in [
            ("another", PASSWORD, "is not the name of this authenticator"),
            (*id, PASSWORD, " is deleted."),
        ] {
            insert(browser, "Type its name", name).await?;
            // The password is not requested again within a few minutes.
            if browser.has("textbox", "Your password").await? {
                browser.fill("Your password", password).await?;
            }
            browser.click_button("Delete").await?;
            browser.wait_for_text(response).await?;
        }
        wait_for_message(browser, &format!("{id} is deleted.")).await?;
        test.open(1, &page).await?;
        wait_for_text_in(
            browser,
            "main p",
            &format!("Authenticator {} does not exist.", id.replace('`', "")),
        )
        .await?;
    }
    Ok(())
}
