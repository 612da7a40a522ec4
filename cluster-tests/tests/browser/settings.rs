//! Enabling, changing and deleting authenticators.

use anyhow::{Result, ensure};
use cluster_tests::browser::{BrowserTest, run_browser_test};
use cluster_tests::calls::{
    BUILT_IN, create_authenticator, create_user, get_authenticator, is_allowed, update_authenticator,
};
use cluster_tests::conformance::merge;
use cluster_tests::{Options, node_binary};
use portcullis::wire::pb::v1::{self, Role};
use serde_json::{Value, json};

use super::fixtures::{BUILT_IN_NAME, DATABASE, HTTP, add_databases, add_http, add_postgresql, empty_server};
use crate::fixtures::open_advanced;

async fn is_enabled(test: &BrowserTest, id: &str) -> Result<bool> {
    Ok(get_authenticator(&test.admin_client().await?, id).await?.enabled == Some(true))
}

async fn settings_of(test: &BrowserTest, id: &str) -> Result<Value> {
    Ok(serde_json::to_value(
        get_authenticator(&test.admin_client().await?, id)
            .await?
            .settings
            .unwrap_or_default(),
    )?)
}

/// Changes settings over gRPC, as another editor.
async fn change_over_grpc(test: &BrowserTest, id: &str, change: Value) -> Result<()> {
    let mut settings = settings_of(test, id).await?;
    merge(&mut settings, change);
    update_authenticator(
        &test.admin_client().await?,
        json!({ "id": id, "settings": settings }),
        &["settings"],
    )
    .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_switch_changes_nothing_else_and_asks_before_every_login_is_allowed() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 1), async |test| {
        test.part(a_switch_on_an_old_page_changes_no_other_setting).await?;
        test.part(disabling_the_last_authenticator_needs_a_confirmation).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_are_tested_and_validated_before_they_are_stored() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 1), async |test| {
        add_postgresql(&test.admin_client().await?, "db", "127.0.0.1:1").await?;
        test.part(a_change_is_confirmed_and_undone_without_showing_secrets)
            .await?;
        test.part(a_concurrent_edit_is_shown_before_it_is_replaced).await?;
        test.part(a_changed_hash_or_user_name_setting_shows_the_affected_users)
            .await?;
        test.part(an_invalid_hash_parameter_is_shown_at_its_field).await?;
        test.part(saving_an_unchanged_form_changes_and_records_nothing).await
    })
    .await
}

async fn saving_an_unchanged_form_changes_and_records_nothing(test: &mut BrowserTest) -> Result<()> {
    let client = test.admin_client().await?;
    test.sign_in(Role::Editor).await?;
    let (server, url) = ("127.0.0.1:1", "http://127.0.0.1:1/");
    let http = json!({
        "method": "post", "url": url, "body": {"a: b": " ${username}\n", "q": "\"x\""},
        "headers": {"user-agent": "\"quoted\"", "authorization": "a secret"}, "ssl": {"versions": ["tlsv1.3"]},
    });
    let mongodb = json!({
        "server": server, "database": "d", "collection": "c", "filter": {"n": "${username}", "age": 3}, "is_superuser_field": "",
        "password_hash_algorithm": {"name": "pbkdf2", "mac_fun": "sha512", "iterations": 9},
    });
    let ldap =
        json!({"server": server, "username": "cn=a", "password": "p", "base_dn": "dc=a", "method": {"type": "bind"}});
    let jwt = json!({
        "use_jwks": true, "endpoint": url, "acl_claim_name": "", "issuer": [" a", "b"],
        "verify_claims": [{"name": "level", "value": 3}],
    });
    for (id, mechanism, backend, settings) in [
        ("web", "password_based", "http", http),
        ("documents", "password_based", "mongodb", mongodb),
        ("directory", "password_based", "ldap", ldap),
        ("tokens", "jwt", "", jwt),
    ] {
        let mut sent = json!({
            "id": id, "mechanism": mechanism, "backend": backend, "settings": settings, "enabled": false,
            "precondition": "username == 'a' ||\n username == 'b'",
        });
        let created = create_authenticator(&client, sent.clone()).await?;
        test.open(1, &format!("/authenticators/{id}/settings")).await?;
        test.browser.submit("Save settings").await?;
        test.browser.wait_for_text("Nothing has changed").await?;
        sent["settings"] = settings_of(test, id).await?;
        let updated = update_authenticator(&client, sent, &["settings"]).await?;
        ensure!(updated == created, "{created:?} has become {updated:?}");
    }
    Ok(())
}

async fn disabling_the_last_authenticator_needs_a_confirmation(test: &mut BrowserTest) -> Result<()> {
    let client = test.admin_client().await?;
    add_databases(&client, &["second"]).await?;
    test.sign_in(Role::Editor).await?;
    test.open(1, "/authenticators").await?;
    let browser = &test.browser;
    ensure!(
        browser.find("switch", "second").await?.is("checked"),
        "the authenticator is disabled too early"
    );
    browser.click("switch", "second").await?;
    browser.wait_for_text("second is disabled.").await?;
    ensure!(
        !browser.find("switch", "second").await?.is("checked"),
        "the switch is still on"
    );
    ensure!(!is_enabled(test, "second").await?, "the authenticator is still enabled");
    browser.click_button("Undo").await?;
    browser.wait_for_text("second is enabled.").await?;
    ensure!(
        is_enabled(test, "second").await?,
        "Undo did not enable the authenticator"
    );

    browser.click("switch", "second").await?;
    browser.wait_for_text("second is disabled.").await?;
    browser.click("switch", BUILT_IN_NAME).await?;
    browser.find("heading", "Disable Built-in database?").await?;
    browser.wait_for_text("Every client will be allowed.").await?;
    ensure!(
        is_enabled(test, BUILT_IN).await?,
        "the authenticator was disabled without a confirmation"
    );
    browser.click_link("Cancel").await?;
    browser.wait_for_path("/authenticators").await?;
    ensure!(
        !browser.text().await?.contains("allows every client"),
        "the page warns too early"
    );
    browser.click("switch", BUILT_IN_NAME).await?;
    browser.click_button("Disable and allow every login").await?;
    browser.wait_for_text("allows every client").await?;
    ensure!(
        is_allowed(&client, "any user", "any password").await?,
        "a login was denied"
    );
    Ok(())
}

async fn a_switch_on_an_old_page_changes_no_other_setting(test: &mut BrowserTest) -> Result<()> {
    let server = empty_server().await?;
    add_http(&test.admin_client().await?, HTTP, &server.url()).await?;
    test.sign_in(Role::Editor).await?;
    // With scripts, the page would reload when the settings change.
    test.browser.enable_javascript(false).await?;
    test.open(1, "/authenticators/password_based:http").await?;
    change_over_grpc(test, HTTP, json!({ "request_timeout": "750ms" })).await?;
    test.browser.click("switch", "HTTP server").await?;
    test.browser.wait_for_text("HTTP server is disabled.").await?;
    let timeout = &settings_of(test, HTTP).await?["request_timeout"];
    ensure!(
        !is_enabled(test, HTTP).await? && *timeout == json!("750ms"),
        "the newer settings are lost: {timeout}"
    );
    Ok(())
}

async fn a_change_is_confirmed_and_undone_without_showing_secrets(test: &mut BrowserTest) -> Result<()> {
    test.browser.allow_in_console("status of 422");
    test.sign_in(Role::Editor).await?;
    let browser = &test.browser;
    test.open(1, "/authenticators/db/settings").await?;
    browser.fill("Database", "accounts").await?;
    browser.fill("Password", "the new secret").await?;
    open_advanced(browser).await?;
    browser.select_option("While down", "Deny the client").await?;
    browser.submit("Save settings").await?;
    browser
        .wait_for_text("The test failed on n1. Until it works, clients that reach it are denied.")
        .await?;
    ensure!(
        !browser.driver().source().await?.contains("the new secret"),
        "the page contains the secret"
    );
    ensure!(
        settings_of(test, "db").await?["database"] == "users",
        "the change was stored without a confirmation"
    );
    browser.submit("Save anyway").await?;
    browser.wait_for_text("db is saved.").await?;
    let changed = get_authenticator(&test.admin_client().await?, "db").await?;
    ensure!(
        settings_of(test, "db").await?["database"] == json!("accounts"),
        "the change was not stored"
    );
    ensure!(
        changed.on_failure() == v1::authenticator::OnFailure::Deny,
        "{changed:?}"
    );
    browser.submit("Undo").await?;
    ensure!(
        settings_of(test, "db").await?["database"] == "users",
        "Undo did not restore the settings"
    );
    Ok(())
}

async fn a_concurrent_edit_is_shown_before_it_is_replaced(test: &mut BrowserTest) -> Result<()> {
    test.sign_in(Role::Editor).await?;
    test.browser.allow_in_console("status of 422");
    let browser = &test.browser;
    test.open(1, "/authenticators/db/settings").await?;
    let theirs = json!({ "username": "theirs", "server": "127.0.0.1:2", "password": "for theirs" });
    change_over_grpc(test, "db", theirs).await?;
    browser.fill("Database", "mine").await?;
    browser.fill("Server", "127.0.0.1:3").await?;
    browser.fill("Password", "for mine").await?;
    browser.click_button("Save settings").await?;
    browser
        .wait_for_text("This authenticator has changed since you opened it.")
        .await?;
    let theirs = browser.text_of("[data-focus] table").await?;
    ensure!(
        theirs.contains("127.0.0.1:2") && !theirs.contains("for theirs"),
        "{theirs}"
    );
    ensure!(
        settings_of(test, "db").await?["username"] == "theirs",
        "the other change was overwritten"
    );
    browser.fill("User", "theirs").await?;
    browser.fill("Password", "for mine").await?;
    browser.submit("Save settings").await?;
    browser.submit("Save anyway").await?;
    browser.wait_for_text("db is saved.").await?;
    let now = settings_of(test, "db").await?;
    ensure!(
        [&now["database"], &now["server"], &now["username"]] == ["mine", "127.0.0.1:3", "theirs"],
        "{now}"
    );
    Ok(())
}

async fn a_changed_hash_or_user_name_setting_shows_the_affected_users(test: &mut BrowserTest) -> Result<()> {
    test.browser.allow_in_console("status of 422");
    let client = test.admin_client().await?;
    for user in ["one", "two", "three"] {
        create_user(&client, user, "secret").await?;
    }
    test.sign_in(Role::Editor).await?;
    let browser = &test.browser;
    test.open(1, &format!("{DATABASE}/settings")).await?;
    browser.select_option("Password hash", "bcrypt").await?;
    browser.select_option("User ID type", "Client ID").await?;
    browser.click_button("Save settings").await?;

    browser.wait_for_text("3 users will keep their hash").await?;
    browser
        .wait_for_text("3 users will be looked up by another identifier")
        .await?;
    Ok(())
}

async fn an_invalid_hash_parameter_is_shown_at_its_field(test: &mut BrowserTest) -> Result<()> {
    test.sign_in(Role::Editor).await?;
    test.browser.allow_in_console("status of 422");
    let browser = &test.browser;
    test.open(1, &format!("{DATABASE}/settings")).await?;
    open_advanced(browser).await?;
    browser.fill("Login timeout", "3s").await?;
    browser.click_button("Save settings").await?;

    browser.wait_for_text("Built-in database is saved.").await?;

    test.open(1, &format!("{DATABASE}/settings")).await?;
    open_advanced(browser).await?;
    browser.fill("Login timeout", "").await?;
    browser.select_option("Password hash", "bcrypt").await?;
    browser.fill("Salt rounds", "99").await?;
    browser.click_button("Save settings").await?;
    browser.wait_for_text("There is a problem").await?;
    let link = "Password hash";
    browser.click_by_prefix("link", link).await?;
    ensure!(
        browser.focused_name().await?.starts_with("Salt rounds"),
        "the link leads to the field {}",
        browser.focused_name().await?
    );
    let field = browser.find("textbox", "Salt rounds").await?;
    ensure!(field.is("invalid") && field.description.contains('✕'), "{field:?}");
    browser.fill("Salt rounds", "10").await?;
    browser.click_button("Save settings").await?;
    browser.click_button("Save anyway").await?;
    browser.wait_for_text("Built-in database is saved.").await?;
    let timeout = get_authenticator(&test.admin_client().await?, BUILT_IN).await?.timeout;
    let seconds = timeout.map(|timeout| (timeout.seconds, timeout.nanos));
    ensure!(seconds == Some((5, 0)), "the timeout is {timeout:?}");
    Ok(())
}
