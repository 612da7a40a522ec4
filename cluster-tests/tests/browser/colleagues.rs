//! A colleague joins by invitation, must set up a second factor, and leaves with the API keys that they have created.

use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::browser::{BrowserTest, PASSWORD, run_browser_test};
use cluster_tests::{Options, isolated_command, node_binary};
use portcullis::wire::pb::v1::{ListOperatorsRequest, Role};

/// Python's standard library computes the codes (RFC 6238), as an app would.
const APP: &str = "
import base64, hmac, sys
mac = hmac.digest(base64.b32decode(sys.argv[1]), int(sys.argv[2]).to_bytes(8, 'big'), 'sha1')
print(f\"{(int.from_bytes(mac[mac[-1] & 15:][:4], 'big') & 0x7FFFFFFF) % 10**6:06}\", end='')
";

/// A node accepts the code of the next 30 seconds too, so the test need not wait for it.
async fn code(key: &str, steps_ahead: u64) -> Result<String> {
    #[expect(
        clippy::disallowed_methods,
        reason = "an app has the clock of the machine, like the nodes"
    )]
    let step = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs() / 30 + steps_ahead;
    let output = isolated_command("python3")
        .args(["-c", APP, key, &step.to_string()])
        .output()
        .await?;
    ensure!(output.status.success(), "{output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_colleague_joins_uses_each_code_once_in_the_cluster_and_leaves() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 2), async |test| {
        test.browser.allow_in_console("status of 422");
        let link = invite_and_require_a_second_factor(test).await?;
        let key = join(test, &link).await?;
        a_code_works_on_one_node_only(test, &key).await?;
        leave(test).await
    })
    .await
}

async fn invite_and_require_a_second_factor(test: &BrowserTest) -> Result<String> {
    let browser = &test.browser;
    let ada = test.sign_in(Role::Admin).await?;
    let page = ada
        .post(
            "/operators/accounts",
            &[("name", "bob"), ("role", "admin"), ("confirmation", PASSWORD)],
        )
        .await?;
    let (_, link) = page.body.split_once("id=\"link\">").context("no link")?;
    let (link, _) = link.split_once('<').context("no link")?;

    test.open(1, "/operators").await?;
    browser.click_link("Sign-in settings").await?;
    browser.click("checkbox", "Require a second factor").await?;
    browser.submit("Save").await?;
    browser.wait_for_path("/account/second-factor").await?;
    browser.submit("Sign out").await?;
    Ok(link.to_owned())
}

/// Returns the key for the app.
async fn join(test: &BrowserTest, link: &str) -> Result<String> {
    let browser = &test.browser;
    browser.open(link).await?;
    browser.fill("Password", PASSWORD).await?;
    browser.fill("Repeat password", PASSWORD).await?;
    browser.submit("Set password").await?;
    test.open(2, "/operators").await?;
    browser.wait_for_path("/account/second-factor").await?;

    let fills =
        "return [...document.querySelectorAll('form svg[role=img] > *')].map(part => getComputedStyle(part).fill)";
    let fills = browser.run_script(fills, Vec::new()).await?;
    ensure!(
        fills == serde_json::json!(["rgb(255, 255, 255)", "rgb(0, 0, 0)"]),
        "the QR code has the colours {fills}"
    );

    let key = browser.text_of("#key").await?;
    browser.fill("Code", &code(&key, 0).await?).await?;
    browser.fill("Your password", PASSWORD).await?;
    browser.submit("Turn on").await?;
    ensure!(browser.text_of("#codes").await?.lines().count() == 10);

    test.open(1, "/connect/mosquitto").await?;
    browser.submit("Create key").await?;
    Ok(key)
}

async fn a_code_works_on_one_node_only(test: &BrowserTest, key: &str) -> Result<()> {
    let browser = &test.browser;
    let code = code(key, 1).await?;
    for (node, text) in [(1, "Accounts"), (2, "was used already")] {
        browser.clear_cookies().await?;
        test.open(node, "/operators").await?;
        browser.fill("Username", "bob").await?;
        browser.fill("Password", PASSWORD).await?;
        browser.submit("Sign in").await?;
        browser.fill("Code", &code).await?;
        browser.submit("Sign in").await?;
        browser.wait_for_text(text).await?;
    }
    Ok(())
}

async fn leave(test: &BrowserTest) -> Result<()> {
    let browser = &test.browser;
    crate::fixtures::run_command(test, "operator sign-in set --second-factor optional", "").await?;
    test.sign_in(Role::Admin).await?;
    test.open(1, "/operators/accounts/bob/delete").await?;
    browser.click_by_prefix("checkbox", "Delete ").await?;
    browser.fill("Your password", PASSWORD).await?;
    browser.submit("Delete").await?;
    browser.wait_for_path("/operators").await?;
    let mut operators = test.admin_client().await?.operators();
    let keys = operators
        .list(ListOperatorsRequest::default())
        .await?
        .into_inner()
        .operators;
    ensure!(keys.len() == 1 && keys[0].created_by != "bob", "{keys:?}");
    Ok(())
}
