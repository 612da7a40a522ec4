//! Status and metrics of authenticators.

use anyhow::{Result, ensure};
use cluster_tests::auth_server::{AuthServer, Reply};
use cluster_tests::browser::{Browser, BrowserTest, run_browser_test};
use cluster_tests::calls::{BUILT_IN, create_user, delete_authenticator, login};
use cluster_tests::conformance::Server as _;
use cluster_tests::servers::PostgreSql;
use cluster_tests::{Options, node_binary, wait_for_page};
use portcullis::wire::pb::v1::{self, Role};
use serde_json::json;

use super::cluster_pages::text_on_one_line;
use super::fixtures::{add_http, empty_server, unreachable_server};

/// Waits until the row of an authenticator contains these words.
async fn wait_for_health(browser: &Browser, id: &str, texts: &[&str]) -> Result<()> {
    let row = format!("#chain > li[data-id='{id}'] .health summary");
    wait_for_page(&format!("the health {texts:?} of `{id}`"), async || {
        let shown = browser.text_of(&row).await?;
        ensure!(texts.iter().all(|text| shown.contains(text)), "the row shows `{shown}`");
        Ok(Some(()))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outage_of_a_backend_and_its_end_are_shown_without_reloading() -> Result<()> {
    let mut database = PostgreSql::start().await?;
    run_browser_test(Options::new(node_binary!(), 3), async |test| {
        let mut settings = database.settings_at(database.address());
        settings["probe_interval"] = json!("1s");
        let request: v1::CreateAuthenticatorRequest = cluster_tests::calls::message(json!({ "authenticator": {
            "id": "db", "mechanism": "password_based", "backend": "postgresql", "settings": settings,
        } }))?;
        test.admin_client().await?.authenticators().create(request).await?;
        test.sign_in(Role::Viewer).await?;
        test.open(1, "/authenticators").await?;
        let browser = &test.browser;
        wait_for_health(browser, "db", &["●", "Ready"]).await?;

        database.kill()?;
        wait_for_health(browser, "db", &["✕", "Down"]).await?;
        browser.wait_for_announcement("db: Down").await?;
        browser.find("link", "Authenticators 1 down").await?;
        let nodes = browser
            .driver()
            .find(thirtyfour::By::Css("#chain > li[data-id=db] details.nodes"))
            .await?;
        nodes.click().await?;
        wait_for_page("the list of nodes", async || {
            let listed = browser.text_of("#chain > li[data-id=db] details.nodes ul").await?;
            ensure!(["n1", "n2", "n3"].iter().all(|node| listed.contains(node)), "{listed}");
            ensure!(listed.matches("Connection refused").count() == 3, "{listed}");
            Ok(Some(()))
        })
        .await?;
        // A focused row is not replaced.
        browser.run_script("document.activeElement.blur()", vec![]).await?;
        database.start_again().await?;
        wait_for_health(browser, "db", &["●", "Ready"]).await?;
        browser.find("link", "Authenticators").await?;
        Ok(())
    })
    .await
}

/// Counters of a node's row: allowed, denied, not found.
async fn counters(test: &BrowserTest, row: &str) -> Result<Vec<String>> {
    let script = "
        const row = [...document.querySelectorAll('#by-node tr')].find((row) => row.cells[0].textContent.endsWith(arguments[0]));
        return [1, 2, 3].map((cell) => row.cells[cell].title.split(' ')[0])";
    Ok(serde_json::from_value(
        test.browser.run_script(script, vec![row.into()]).await?,
    )?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn logins_stopped_nodes_and_backends_are_shown_for_the_whole_cluster() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 3), async |test| {
        test.part(logins_are_shown_for_each_node_and_in_total).await?;
        test.part(a_stopped_node_is_listed_and_its_rate_expires).await?;
        test.part(a_backend_that_fails_many_clients_is_shown_with_its_error)
            .await?;
        test.part(a_backend_that_no_node_reaches_is_named).await
    })
    .await
}

async fn logins_are_shown_for_each_node_and_in_total(test: &mut BrowserTest) -> Result<()> {
    create_user(&test.admin_client().await?, "ann", "secret").await?;
    test.cluster.agree().await?;
    test.sign_in(Role::Viewer).await?;
    test.open(1, &format!("/authenticators/{BUILT_IN}")).await?;
    ensure!(
        counters(test, "Cluster").await? == ["0", "0", "0"],
        "the counters do not start at 0"
    );
    for (node, name, password, times) in [(1, "ann", "secret", 4), (2, "ann", "wrong", 3), (3, "unknown", "x", 2)] {
        let client = test.cluster.client(node).await?;
        for _ in 0..times {
            login(&client, name, password).await?;
        }
    }
    for (row, expected) in [
        ("n1", ["4", "0", "0"]),
        ("n2", ["0", "3", "0"]),
        ("n3", ["0", "0", "2"]),
        ("Cluster", ["4", "3", "2"]),
    ] {
        wait_for_page(&format!("the counters of {row}"), async || {
            let shown = counters(test, row).await?;
            ensure!(shown == expected, "the counters are {shown:?}");
            Ok(Some(()))
        })
        .await?;
    }
    let browser = &test.browser;
    browser
        .find("image", "Logins per second; the table has the same data")
        .await?;
    browser.click_link("Wrong password").await?;
    browser.wait_for_path("/denials").await?;
    let denials = text_on_one_line(browser, "#denials").await?;
    ensure!(
        denials.contains("ann ×3 Wrong password Built-in database")
            && denials.ends_with("n2")
            && !denials.contains("unknown"),
        "{denials}"
    );
    Ok(())
}

async fn a_stopped_node_is_listed_and_its_rate_expires(test: &mut BrowserTest) -> Result<()> {
    test.sign_in(Role::Viewer).await?;
    let stopped = test.cluster.follower().await?;
    let shown_by = test.cluster.others(stopped)[0];
    test.open(shown_by, "/authenticators").await?;
    wait_for_health(&test.browser, BUILT_IN, &["●", "Ready"]).await?;
    let client = test.cluster.client(stopped).await?;
    for _ in 0..20 {
        login(&client, "unknown", "x").await?;
    }
    test.cluster.node_mut(stopped)?.kill().await?;
    wait_for_health(&test.browser, BUILT_IN, &["▲", "2 of 3 nodes"]).await?;
    wait_for_page("the rate of two nodes", async || {
        let shown = test.browser.text_of("#rate").await?;
        ensure!(shown == "0 logins/s", "the rate is {shown}");
        Ok(Some(()))
    })
    .await?;
    test.open(shown_by, &format!("/authenticators/{BUILT_IN}")).await?;
    let row = test.browser.text_of(&format!("#on-{stopped}")).await?;
    ensure!(row.contains("No answer"), "{row}");
    test.cluster.node_mut(stopped)?.start()?;
    test.open(shown_by, "/authenticators").await?;
    wait_for_health(&test.browser, BUILT_IN, &["●", "Ready"]).await?;
    test.cluster.ready().await
}

async fn a_backend_that_fails_many_clients_is_shown_with_its_error(test: &mut BrowserTest) -> Result<()> {
    let client = test.admin_client().await?;
    let server = AuthServer::start(|_| Reply::status("503 Service Unavailable")).await?;
    let settings = json!({"method": "post", "url": server.url(), "body": {"username": "${username}"}});
    let authenticator = json!({"id": "web", "mechanism": "password_based", "backend": "http", "settings": settings});
    cluster_tests::calls::create_authenticator(&client, authenticator).await?;
    test.cluster.agree().await?;
    test.sign_in(Role::Viewer).await?;
    test.open(1, "/").await?;
    test.browser.wait_for_text("All backends are ready.").await?;
    for node in test.cluster.ids() {
        let client = test.cluster.client(node).await?;
        for number in 0..5 {
            login(&client, &format!("client {number}"), "pw").await?;
        }
    }
    test.browser.wait_for_text("web is failing.").await?;
    test.browser.wait_for_text("The server returned status 503.").await?;
    test.open(1, "/authenticators").await?;
    wait_for_health(&test.browser, "web", &["✕", "Failing"]).await?;
    delete_authenticator(&client, "web").await?;
    Ok(())
}

async fn a_backend_that_no_node_reaches_is_named(test: &mut BrowserTest) -> Result<()> {
    let client = test.admin_client().await?;
    let server = empty_server().await?;
    add_http(&client, "reachable", &server.url()).await?;
    test.sign_in(Role::Viewer).await?;
    test.open(1, "/cluster").await?;
    test.browser
        .wait_for_text("All responding nodes reach all backends.")
        .await?;
    add_http(&client, "unreachable", &unreachable_server().await?).await?;
    test.browser
        .wait_for_text("No node reaches the backend of unreachable.")
        .await?;
    for (row, word) in [(2, "Ready"), (3, "Down")] {
        wait_for_page(&format!("{word} on every node"), async || {
            let shown = text_on_one_line(&test.browser, &format!("#matrix tbody tr:nth-child({row})")).await?;
            ensure!(shown.matches(word).count() == 3, "the row is `{shown}`");
            Ok(Some(()))
        })
        .await?;
    }
    Ok(())
}
