//! Users with unusual names and values, and the export.

use anyhow::{Result, ensure};
use cluster_tests::browser::{BrowserTest, PASSWORD};
use cluster_tests::calls::{create_user_of, get_user, message};
use portcullis::wire::pb::v1::{self, Role};
use serde_json::json;

use super::fixtures::{DATABASE, USERS, add_databases, choose_in_menu};

pub(crate) async fn every_name_has_its_own_page(test: &mut BrowserTest) -> Result<()> {
    let (client, browser) = (test.admin_client().await?, &test.browser);
    add_databases(&client, &["new"]).await?;
    test.sign_in(Role::Editor).await?;
    for name in ["import", ".."] {
        create_user_of(&client, "", "new", name, "secret").await?;
    }
    test.open(1, "/authenticators/_/users?authenticator_id=new").await?;
    for name in ["import", ".."] {
        browser.click_link(name).await?;
        browser.find("heading", name).await?;
        choose_in_menu(browser, name, "Delete").await?;
        browser.wait_for_text(&format!("{name} is deleted.")).await?;
    }
    browser.wait_for_text("No users yet").await
}

pub(crate) async fn saving_a_user_keeps_what_was_not_edited(test: &mut BrowserTest) -> Result<()> {
    let (client, browser) = (test.admin_client().await?, &test.browser);
    let attributes = json!({"remark": "first\nlevel: 9", "urn:zone": " a "});
    let user = json!({"userId": "olga", "attributes": attributes, "expiresAt": "2091-10-28T00:30:00.250Z"});
    let request = json!({"user": user, "password": {"password": "secret"}});
    let before = client
        .users()
        .create(message::<v1::CreateUserRequest>(request)?)
        .await?
        .into_inner();
    test.sign_in(Role::Editor).await?;
    test.open(1, &format!("{USERS}/olga/edit")).await?;
    browser.click("checkbox", "Disabled").await?;
    browser.submit("Save user").await?;
    let after = get_user(&client, "olga").await?;
    ensure!(
        after.disabled && (&after.attributes, after.expires_at) == (&before.attributes, before.expires_at),
        "{after:?}"
    );

    test.open(1, &format!("{USERS}/olga/edit")).await?;
    let lines = browser.find("textbox", "Attributes").await?.value;
    browser.fill("Attributes", &format!("{lines}\nfloor: 2")).await?;
    browser.fill("Expires at", "2091-01-31").await?;
    browser.submit("Save user").await?;
    let mut after = get_user(&client, "olga").await?;
    ensure!(
        after.attributes.remove("floor").is_some() && after.attributes == before.attributes,
        "{after:?}"
    );
    test.open(1, &format!("{USERS}/olga/edit")).await?;
    let expiry = browser.find("textbox", "Expires at").await?.value;
    ensure!(expiry == "2091-01-31 00:00:00", "{expiry}");
    Ok(())
}

pub(crate) async fn admins_export_users(test: &mut BrowserTest) -> Result<()> {
    let (url, fields) = (
        format!("{DATABASE}/export"),
        [("format", "csv"), ("password", PASSWORD)],
    );
    ensure!(
        test.web_client(Role::Editor).await?.post(&url, &fields).await?.status == 403,
        "an editor gets hashes"
    );
    let admin = test.web_client(Role::Admin).await?;
    ensure!(
        admin.post(&url, &fields[..1]).await?.status == 422,
        "the password is not needed"
    );
    let file = admin.post(&url, &fields).await?.body;
    ensure!(
        file.contains("password_hash") && file.contains("\ndevice-119,"),
        "{file}"
    );
    Ok(())
}
