//! The dashboard behind real nginx with the lines of the manual: below a path, and with the addresses of visitors.

use std::net::{IpAddr, SocketAddr};

use anyhow::{Result, ensure};
use cluster_tests::browser::{BrowserTest, PASSWORD, run_browser_test};
use cluster_tests::calls::{create_user, ensure_account, message};
use cluster_tests::manual::Page;
use cluster_tests::ports::PortBlock;
use cluster_tests::servers::Nginx;
use cluster_tests::{Options, TIMEOUT, node_binary, wait_for};
use portcullis::wire::pb::v1::Role;
use reqwest::Client;
use reqwest::redirect::Policy;
use serde_json::json;
use thirtyfour::{By, Key};

/// Lists the URLs of a page that leave the path.
const OUTSIDE_URLS: &str = r#"
    const names = ["href", "action", "formaction", "src", "data-to"];
    const urls = names.flatMap((name) => [...document.querySelectorAll(`[${name}]`)].map((one) => one.getAttribute(name)));
    return urls.filter((url) => url.startsWith("/") && !url.startsWith("/portcullis/"));
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nginx_serves_the_dashboard_below_a_path_and_names_its_visitors() -> Result<()> {
    let mut ports = PortBlock::reserve()?;
    let proxy = ports.take()?;
    let options = Options::new(node_binary!(), 1)
        .set("dashboard", "url", format!("http://{proxy}/portcullis/"))
        .set("http", "trusted_proxies", vec!["127.0.0.1"]);
    run_browser_test(options, async |test| {
        let lines = Page::read("docs/dashboard.md")?.code("Behind a reverse proxy", "nginx");
        let lines = lines.replace("127.0.0.1:7602", &test.cluster.node(1)?.http.to_string());
        // Behind `/removed/`, nginx removes the path.
        let removing = lines.replace("/portcullis/", "/removed/").replacen(';', "/;", 1);
        let _nginx = Nginx::start(proxy, &format!("{lines}{removing}")).await?;
        ensure_account(&test.admin_client().await?, "ada", Role::Admin, PASSWORD).await?;
        test.part(async |test: &mut BrowserTest| pages_stay_below_the_path(test, proxy).await)
            .await?;
        one_visitor_locks_no_other_out(test, proxy).await?;
        a_key_works_only_from_its_network(test, proxy).await
    })
    .await
}

async fn pages_stay_below_the_path(test: &mut BrowserTest, proxy: SocketAddr) -> Result<()> {
    let browser = &test.browser;
    browser.open(&format!("http://{proxy}/portcullis/cluster")).await?;
    browser.fill("Username", "ada").await?;
    browser.fill("Password", PASSWORD).await?;
    browser.submit("Sign in").await?;
    browser.wait_for_path("/portcullis/cluster").await?;
    let cookie = browser.driver().get_named_cookie("__Secure-session").await?;
    ensure!(cookie.path.as_deref() == Some("/portcullis"), "{cookie:?}");

    create_user(&test.admin_client().await?, "meter", "secret").await?;
    for page in [
        "",
        "authenticators",
        "users",
        "permissions",
        "denials",
        "bans",
        "changes",
        "operators",
        "settings",
    ] {
        browser.open(&format!("http://{proxy}/portcullis/{page}")).await?;
        let outside = browser.run_script(OUTSIDE_URLS, Vec::new()).await?;
        ensure!(outside == json!([]), "{page}: {outside}");
    }

    browser.open(&format!("http://{proxy}/portcullis/cluster")).await?;
    ensure!(!browser.driver().source().await?.contains("/portcullis/metrics"));

    // A form returns to its page with a message, and the scripts find their URLs. A wrong one would be an error in the console.
    browser.open(&format!("http://{proxy}/portcullis/account")).await?;
    browser.submit("End all others").await?;
    browser.wait_for_text("Ended.").await?;
    browser.type_keys("gc").await?;
    browser.wait_for_path("/portcullis/cluster").await?;
    browser.open(&format!("http://{proxy}/portcullis/help")).await?;
    let page = browser.driver().find(By::Tag("body")).await?;
    page.send_keys(Key::Control + "k").await?;
    browser
        .find_by_prefix("combobox", "Search")
        .await?
        .type_keys("mete")
        .await?;
    browser.click_by_prefix("option", "meter").await?;
    browser.find("heading", "meter").await?;
    Ok(())
}

/// A client whose connections come from another loopback address.
fn visitor(last_byte: u8) -> Result<Client> {
    let builder = Client::builder().tls_certs_only([]).redirect(Policy::none());
    let address = IpAddr::from([127, 0, 7, last_byte]);
    Ok(builder.timeout(TIMEOUT).local_address(address).build()?)
}

async fn sign_in(visitor: &Client, url: &str, name: &str, password: &str) -> Result<u16> {
    let request = visitor.post(url).header("sec-fetch-site", "same-origin");
    // The visitor claims the address of another one.
    let request = request.header("x-forwarded-for", "127.0.7.2");
    let response = request
        .body(format!("username={name}&password={password}"))
        .send()
        .await?;
    Ok(response.status().as_u16())
}

async fn one_visitor_locks_no_other_out(test: &BrowserTest, proxy: SocketAddr) -> Result<()> {
    let client = test.admin_client().await?;
    cluster_tests::guesses::set_limits(&client, [10, 10, 3]).await?;
    let url = format!("http://{proxy}/portcullis/login");
    let attacker = visitor(66)?;
    let mut statuses = Vec::new();
    for number in 0..5 {
        statuses.push(sign_in(&attacker, &url, &format!("name{number}"), &format!("wrong{number}")).await?);
    }
    ensure!(statuses.last() == Some(&429), "{statuses:?}");
    let direct = test.url(1, "/login")?;
    ensure!(sign_in(&attacker, &direct, "ada", PASSWORD).await? == 429);
    let without_path = format!("http://{proxy}/removed/login");
    ensure!(sign_in(&visitor(2)?, &without_path, "ada", PASSWORD).await? == 303);

    let admin = visitor(1)?.post(test.url(1, "/portcullis.v1.Audit/List")?);
    let admin = admin.bearer_auth(test.cluster.api_key()).json(&json!({}));
    wait_for("the audit log to name both visitors", async || {
        let request = admin.try_clone().expect("the body is text");
        let events = request.send().await?.error_for_status()?.text().await?;
        Ok((events.contains("\"127.0.7.66\"") && events.contains("\"127.0.7.2\"")).then_some(()))
    })
    .await
}

async fn a_key_works_only_from_its_network(test: &BrowserTest, proxy: SocketAddr) -> Result<()> {
    let mut operators = test.admin_client().await?.operators();
    let scope = json!({"from": ["127.0.7.3", "127.0.0.1"]});
    let request: portcullis::wire::pb::v1::CreateOperatorRequest =
        message(json!({"name": "office", "role": "VIEWER", "scope": scope}))?;
    let key = operators.create(request).await?.into_inner().api_key;
    for (last_byte, status) in [(3, 200), (4, 401)] {
        let request = visitor(last_byte)?.post(format!("http://{proxy}/removed/portcullis.v1.Nodes/GetSettings"));
        let request = request.bearer_auth(&key).header("x-forwarded-for", "127.0.7.3");
        let response = request.json(&json!({})).send().await?;
        ensure!(response.status() == status, "{last_byte}: {response:?}");
    }
    Ok(())
}
