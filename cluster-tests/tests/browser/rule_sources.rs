//! Rule sources in the dashboard.

use anyhow::Result;
use cluster_tests::browser::run_browser_test;
use cluster_tests::calls::{BUILT_IN, create_authenticator, global_chain};
use cluster_tests::{Options, node_binary, wait_for};
use portcullis::wire::pb::v1::Role;
use serde_json::json;

use super::fixtures::{choose_in_menu, empty_server};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_is_created_in_its_form_and_moved_among_the_sources() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 1), async |test| {
        let server = empty_server().await?;
        let client = test.admin_client().await?;
        let list = json!({"id": "first", "mechanism": "rules", "backend": "list", "settings": {"blocks": [{"rules": ["deny all x"]}]}});
        create_authenticator(&client, list).await?;
        test.sign_in(Role::Editor).await?;
        let browser = &test.browser;
        test.open(1, "/authenticators").await?;
        browser.click_link("Add source").await?;
        browser.click_by_prefix("link", "HTTP rules").await?;
        browser.fill("URL", &server.url()).await?;
        browser.submit("Create source").await?;
        browser.wait_for_text("is added.").await?;

        choose_in_menu(browser, "first", "Move down").await?;
        wait_for("the new order", async || {
            Ok((global_chain(&client).await? == [BUILT_IN, "rules:http", "first"]).then_some(()))
        }).await
    }).await
}
