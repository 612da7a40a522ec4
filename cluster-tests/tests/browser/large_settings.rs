//! Forms with the most rules, and with many certificates.

use anyhow::{Result, ensure};
use cluster_tests::authority::rsa_authorities;
use cluster_tests::browser::{BrowserTest, run_browser_test};
use cluster_tests::calls::get_authenticator;
use cluster_tests::{Options, node_binary};
use portcullis::wire::pb::v1::{self, Role};

use crate::fixtures::{EXPAND_ALL, add_http, empty_server};

/// Sets the text of the control with this name.
async fn paste(test: &BrowserTest, name: &str, text: &str) -> Result<()> {
    let script = "document.getElementsByName(arguments[0])[0].value = arguments[1]";
    test.browser.run_script(script, vec![name.into(), text.into()]).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forms_store_a_thousand_rules_and_fifty_certificates() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 1), async |test| {
        test.sign_in(Role::Editor).await?;
        test.browser.allow_in_console("status of 422");
        rules_are_stored_and_their_change_is_shown(test).await?;
        certificates_are_tested_and_stored(test).await
    })
    .await
}

async fn rules_are_stored_and_their_change_is_shown(test: &BrowserTest) -> Result<()> {
    let rule = |at| format!("allow subscribe {}{at}/${{username}}/# qos=0,1\n", "a/".repeat(100));
    let rules = |count| (0..count).map(rule).collect::<String>();

    for (count, result) in [
        (999, "Permissions saved."),
        (1001, "has 1001 rules, but the limit is 1000"),
        (1000, "Permissions saved."),
    ] {
        test.open(1, "/permissions/rules").await?;
        paste(test, "rules", &rules(count)).await?;
        test.browser.submit("Save permissions").await?;
        test.browser.wait_for_text(result).await?;
    }
    let mut client = test.admin_client().await?.authenticators();
    let stored = client.get_rules(v1::GetRulesRequest::default()).await?.into_inner();
    ensure!(stored.acl.len() == 1000, "{} rules are stored", stored.acl.len());
    test.open(1, &format!("/changes/{}", stored.revision)).await?;
    test.browser.wait_for_text("(999 unchanged); allow subscribe").await
}

async fn certificates_are_tested_and_stored(test: &BrowserTest) -> Result<()> {
    let (client, server, browser) = (test.admin_client().await?, empty_server().await?, &test.browser);
    let certificates = rsa_authorities(50)?;
    add_http(&client, "web", &server.url()).await?;
    test.open(1, "/authenticators/web/settings").await?;
    browser.run_script(EXPAND_ALL, Vec::new()).await?;
    paste(test, "settings.ssl.cacertfile", &certificates).await?;
    // The next request also has the draft, which is as large as the settings.
    browser.submit("Test on all nodes").await?;
    browser.submit("Save settings").await?;
    browser.wait_for_text("web is saved.").await?;
    let stored = get_authenticator(&client, "web").await?;
    let settings = serde_json::to_value(stored.settings)?;
    ensure!(
        settings["ssl"]["cacertfile"] == certificates.trim_end(),
        "other certificates are stored"
    );
    test.open(1, &format!("/changes/{}", stored.revision)).await?;
    browser.wait_for_text(" more bytes)").await
}
