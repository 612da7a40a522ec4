//! Status and metrics of authenticators.

use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Result, ensure};
use cluster_tests::auth_server::{AuthServer, Reply};
use cluster_tests::browser::{Browser, BrowserTest, run_browser_test};
use cluster_tests::calls::{BUILT_IN, create_user, credentials, delete_authenticator, explain, is_allowed, login};
use cluster_tests::conformance::Server as _;
use cluster_tests::servers::PostgreSql;
use cluster_tests::{Options, node_binary, wait_for, wait_for_page};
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
        test.sign_in(Role::Editor).await?;
        a_wrong_salt_position_is_explained_and_corrected(test, &database).await?;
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
        browser.wait_for_text("Down on all nodes").await?;
        let client = test.admin_client().await?;
        wait_for_page("the shares of an outage", async || {
            login(&client, "ann", "secret").await?;
            let script = "return [...document.querySelectorAll('.share[id] > span')].map((share) => [share.className, parseFloat(share.textContent)])";
            let shares: Vec<(String, f64)> = serde_json::from_value(browser.run_script(script, vec![]).await?)?;
            let sum: f64 = shares.iter().map(|(_, share)| share).sum();
            ensure!(shares.iter().any(|(class, _)| class == "errors") && (sum - 100.0).abs() < 0.01, "{shares:?}");
            Ok(Some(()))
        })
        .await?;
        browser.submit("Check again").await?;
        browser.wait_for_text("db still fails on n1, n2, n3. Connection refused.").await?;
        test.open(1, "/authenticators/db").await?;
        ensure!(browser.text_of("#about").await?.ends_with("Connection refused."), "the page does not show the cause");
        test.open(1, "/authenticators").await?;
        // A focused row is not replaced.
        browser.run_script("document.activeElement.blur()", vec![]).await?;
        database.start_again().await?;
        wait_for_health(browser, "db", &["●", "Ready"]).await?;
        browser.find("link", "Authenticators").await?;
        Ok(())
    })
    .await
}

async fn a_wrong_salt_position_is_explained_and_corrected(test: &BrowserTest, database: &PostgreSql) -> Result<()> {
    const ASSUMED: &str = "Assumed sha256 with the salt before the password (prefix)";
    let row = "INSERT INTO users (username, password_hash, salt) VALUES ('ann', encode(sha256('secretpepper'), 'hex'), 'pepper')";
    database.execute(row).await?;
    test.cluster.agree().await?;
    let (browser, client) = (&test.browser, test.admin_client().await?);
    wait_for("the explanation", async || {
        let steps = explain(&client, credentials("ann", "secret")).await?.steps;
        Ok(steps
            .iter()
            .any(|step| step.detail.contains(ASSUMED) && !step.detail.contains("pepper"))
            .then_some(()))
    })
    .await?;
    let denied = login(&client, "ann", "secret").await?;
    ensure!(
        !format!("{denied:?}").contains("sha256"),
        "a client learns the hash: {denied:?}"
    );
    test.open(1, "/try?username=ann").await?;
    browser.submit("Try login").await?;
    browser.wait_for_text("This test had no password.").await?;
    browser.fill("Password or token", "secret").await?;
    browser.submit("Try login").await?;
    browser.wait_for_text(ASSUMED).await?;

    test.open(1, "/authenticators/db/settings").await?;
    browser.wait_for_text("Columns").await?;
    browser
        .select_option("Salt position", "After the password (suffix)")
        .await?;
    let height = "document.querySelector('.editor > .folded').open = true; return document.body.scrollHeight";
    let height = browser.run_script(height, vec![]).await?;
    ensure!(
        height.as_u64().is_some_and(|pixels| pixels < 2000),
        "with Advanced, the page is {height} pixels high"
    );
    browser.submit("Save settings").await?;
    browser.wait_for_text("db is saved.").await?;
    wait_for("the login", async || {
        Ok(is_allowed(&client, "ann", "secret").await?.then_some(()))
    })
    .await
}

/// Counters of a node's row: allowed, denied, not found.
async fn counters(test: &BrowserTest, row: &str) -> Result<Vec<String>> {
    let script = "
        const row = [...document.querySelectorAll('#by-node tr')].find((row) => row.cells[0].firstChild.textContent.endsWith(arguments[0]));
        return [1, 2, 3].map((cell) => row.cells[cell].firstChild.data.trim())";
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
    // Reasons count only after the dashboard's first sample of a node. A rate shows that it has one.
    let (second, unknown) = (test.cluster.client(2).await?, AtomicU32::new(0));
    wait_for("a rate on n2", async || {
        login(&second, "early", "x").await?;
        unknown.fetch_add(1, Ordering::SeqCst);
        let script = "return document.querySelector('#on-2').cells[3].querySelector('small')?.textContent ?? '0/s'";
        Ok((test.browser.run_script(script, vec![]).await? != "0/s").then_some(()))
    })
    .await?;
    let [on_second, in_total] = [0, 2].map(|more| (unknown.load(Ordering::SeqCst) + more).to_string());
    for (node, name, password, times) in [(1, "ann", "secret", 4), (2, "ann", "wrong", 3), (3, "unknown", "x", 2)] {
        let client = test.cluster.client(node).await?;
        for _ in 0..times {
            login(&client, name, password).await?;
        }
    }
    for (row, expected) in [
        ("n1", ["4", "0", "0"]),
        ("n2", ["0", "3", &*on_second]),
        ("n3", ["0", "0", "2"]),
        ("Cluster", ["4", "3", &*in_total]),
    ] {
        wait_for_page(&format!("the counters of {row}"), async || {
            let shown = counters(test, row).await?;
            ensure!(shown == expected, "the counters are {shown:?}");
            Ok(Some(()))
        })
        .await?;
    }
    let browser = &test.browser;
    let totals = text_on_one_line(browser, "#figures").await?;
    ensure!(
        [
            "4 total Denied",
            "3 total Not found",
            &format!("{in_total} total Errors")
        ]
        .iter()
        .all(|text| totals.contains(text)),
        "{totals}"
    );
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
    wait_for_page("the stopped node in the status", async || {
        let script = "return document.querySelector('#chain .health').textContent";
        let shown = test.browser.run_script(script, vec![]).await?.to_string();
        ensure!(
            shown.contains("● ReadyReady on 2 of 3 nodes") && shown.contains("No answer"),
            "{shown}"
        );
        Ok(Some(()))
    })
    .await?;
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
