//! Creating and deleting authenticators.

use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Result, ensure};
use cluster_tests::auth_server::{AuthServer, Reply};
use cluster_tests::browser::{BrowserTest, PASSWORD, run_browser_test};
use cluster_tests::calls::{BUILT_IN, authenticate, create_user, credentials, get_authenticator, global_chain};
use cluster_tests::{Options, node_binary, wait_for};
use portcullis::wire::pb::v1::Role;
use serde_json::{Value, json};

use super::fixtures::{DATABASE, add_databases, empty_server};
use crate::fixtures::open_advanced;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_form_reports_errors_and_keeps_all_input() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 1), async |test| {
        test.part(a_second_authenticator_of_a_type_needs_a_name).await?;
        test.part(a_chain_is_created_with_a_body_in_json).await?;
        test.part(a_creation_shows_the_warnings_of_the_server).await?;
        test.part(form_errors_are_listed_and_keep_all_input).await?;
        test.part(an_expired_draft_is_reported_before_anything_is_stored).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn secrets_entered_in_the_form_are_never_shown_again() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 1), async |test| {
        test.part(a_jwt_secret_is_never_shown_again).await?;
        test.part(a_secret_header_is_hidden_and_a_draft_can_be_tested).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn authenticators_are_tested_created_and_deleted_on_every_node() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 3), async |test| {
        test.part(new_settings_are_tested_on_every_node_first).await?;
        test.part(a_new_authenticator_appears_on_every_node).await?;
        test.part(deleting_an_authenticator_needs_its_name_and_the_password)
            .await
    })
    .await
}

async fn a_second_authenticator_of_a_type_needs_a_name(test: &mut BrowserTest) -> Result<()> {
    test.sign_in(Role::Editor).await?;
    test.browser.allow_in_console("status of 422");
    let browser = &test.browser;
    test.open(1, "/authenticators/new").await?;
    browser.find("link", "PostgreSQL Finds users with a query").await?;
    browser.click_by_prefix("link", "Built-in database In use").await?;
    ensure!(
        browser.find("textbox", "Name").await?.value.is_empty(),
        "a name is proposed"
    );
    browser.click_button("Create authenticator").await?;
    browser
        .wait_for_text("Name is required, because this chain already has one")
        .await?;
    browser.fill("Name", "second").await?;
    browser.click_button("Create authenticator").await?;
    browser.wait_for_path("/authenticators").await?;
    browser.wait_for_text("second is added.").await?;
    Ok(())
}

async fn a_chain_is_created_with_a_body_in_json(test: &mut BrowserTest) -> Result<()> {
    let server = empty_server().await?;
    test.sign_in(Role::Editor).await?;
    test.browser.allow_in_console("status of 422");
    let browser = &test.browser;
    test.open(1, "/authenticators").await?;
    browser.click("DisclosureTriangle", "Chain global").await?;
    browser.click_link("New chain…").await?;
    for (name, text) in [
        ("global", "Listener already has a chain"),
        ("a b", "Listener must not contain spaces"),
        ("tcp:cars", "The first authenticator creates the chain tcp:cars"),
    ] {
        browser.fill("Listener", name).await?;
        browser.submit("Choose the first authenticator").await?;
        browser.wait_for_text(text).await?;
    }
    browser.click_by_prefix("link", "HTTP server").await?;
    browser.wait_for_text("Response: JSON, status 200").await?;
    browser.fill("URL", &server.url()).await?;
    browser
        .fill("Headers", r#"{"x-client": "${clientid}/${username}"}"#)
        .await?;
    for (body, text) in [
        (r#""user": "${username}""#, "Body line 1 has quotes"),
        (r#"{"user": {"name": "${username}"}}"#, "nested objects cannot be sent"),
        (
            r#"{"user": "${username}", "pass": "${password}"}"#,
            "HTTP server is added.",
        ),
    ] {
        browser.fill("Body", body).await?;
        browser.submit("Create authenticator").await?;
        browser.wait_for_text(text).await?;
    }
    browser.find("DisclosureTriangle", "Chain tcp:cars").await?;
    let (client, mut login) = (test.admin_client().await?, credentials("ann", "secret"));
    login.listener = "tcp:cars".to_owned();
    let request = wait_for("the login at the server", async || {
        authenticate(&client, login.clone()).await?;
        Ok(server
            .requests()
            .into_iter()
            .find(|request| request.header("x-client").ends_with("/ann")))
    })
    .await?;
    let body: Value = serde_json::from_str(&request.text())?;
    ensure!(
        body == json!({"user": "ann", "pass": "secret"}),
        "the server got {body}"
    );

    test.open(1, "/try?chain=tcp:cars&username=ann").await?;
    browser.submit("Try login").await?;
    browser.wait_for_text("Unknown user. The server answered ignore.").await
}

async fn a_creation_shows_the_warnings_of_the_server(test: &mut BrowserTest) -> Result<()> {
    test.sign_in(Role::Editor).await?;
    let browser = &test.browser;
    test.open(1, "/authenticators/new/jwt/none").await?;
    browser.fill("Secret", "short").await?;
    browser.click_button("Create authenticator").await?;
    browser
        .wait_for_text("JWT is added. “Secret” has fewer than 32 bytes")
        .await
}

async fn a_jwt_secret_is_never_shown_again(test: &mut BrowserTest) -> Result<()> {
    const SECRET: &str = "thirty-two bytes of a good secret";
    let web_client = test.sign_in(Role::Editor).await?;
    let browser = &test.browser;
    test.open(1, "/authenticators/new").await?;
    browser.click_by_prefix("link", "JWT").await?;
    browser.wait_for_path("/authenticators/new/jwt/none").await?;

    browser.select_option("Algorithm", "Secret (HMAC)").await?;
    browser.fill("Secret", SECRET).await?;
    browser.fill("Claims", "sub: ${username}").await?;
    ensure!(
        browser.find("textbox", "Username claim").await?.value == "sub",
        "a client could send any name"
    );
    browser.click_button("Create authenticator").await?;
    browser.wait_for_path("/authenticators").await?;
    browser.wait_for_text("JWT is added.").await?;
    let settings = serde_json::to_value(get_authenticator(&test.admin_client().await?, "jwt").await?.settings)?;
    ensure!(settings["verify_claims"] == json!({"sub": "${username}"}), "{settings}");
    for page in ["/authenticators/jwt/settings", "/authenticators/jwt", "/authenticators"] {
        let response = web_client.get(page).await?;
        ensure!(
            response.status == 200 && !response.body.contains(SECRET),
            "{page} contains the secret"
        );
    }
    ensure!(
        !test.cluster.node(1)?.log().contains(SECRET),
        "the log contains the secret"
    );
    Ok(())
}

async fn form_errors_are_listed_and_keep_all_input(test: &mut BrowserTest) -> Result<()> {
    test.sign_in(Role::Editor).await?;
    test.browser.allow_in_console("status of 422");
    let browser = &test.browser;
    test.open(1, "/authenticators/new/password_based/postgresql").await?;
    open_advanced(browser).await?;
    browser.fill("Name", "db").await?;
    browser.fill("User", "portcullis").await?;
    browser.fill("Server", "").await?;
    browser.fill("Password", "not to be shown").await?;
    browser.fill("Login timeout", "soon").await?;
    browser.click_button("Create authenticator").await?;
    browser.wait_for_text("There is a problem").await?;
    let title = browser.driver().title().await?;
    ensure!(title.starts_with("Error: Add PostgreSQL"), "the title is {title}");
    ensure!(
        browser.focused_name().await?.starts_with("There is a problem"),
        "the summary is not focused"
    );
    for (field, text) in [
        ("Name", "db"),
        ("User", "portcullis"),
        ("Password", ""),
        ("Login timeout", "soon"),
    ] {
        let value = browser.find("textbox", field).await?.value;
        ensure!(value == text, "the value of {field} is {value:?}");
    }
    ensure!(
        !browser.driver().source().await?.contains("not to be shown"),
        "the page contains the secret"
    );
    let field = browser.find("textbox", "Login timeout").await?;
    ensure!(field.is("invalid") && field.description.contains('✕'), "{field:?}");
    browser.click_by_prefix("link", "Login timeout ").await?;
    ensure!(
        browser.focused_name().await? == "Login timeout",
        "the link leads to {}",
        browser.focused_name().await?
    );

    browser.fill("Login timeout", "5s").await?;
    browser.click_button("Create authenticator").await?;
    browser.click_by_prefix("link", "Server ").await?;
    ensure!(
        browser.focused_name().await?.starts_with("Server"),
        "the link leads to {}",
        browser.focused_name().await?
    );
    Ok(())
}

async fn new_settings_are_tested_on_every_node_first(test: &mut BrowserTest) -> Result<()> {
    // Every third health check fails, so one of three nodes reports an error.
    let requests = AtomicU32::new(0);
    let server = AuthServer::start(move |request| {
        if request.line() == "GET /health" && requests.fetch_add(1, Ordering::SeqCst) % 3 == 2 {
            Reply::status("503 Service Unavailable")
        } else {
            Reply::json(json!({"result": "ignore"}))
        }
    })
    .await?;
    test.sign_in(Role::Editor).await?;
    let browser = &test.browser;
    test.open(2, "/authenticators/new/password_based/http").await?;
    browser.fill("URL", &server.url()).await?;
    open_advanced(browser).await?;
    browser.fill("Health check", "/health").await?;
    browser.submit("Test on all nodes").await?;
    let result = browser.find("region", "Test").await?;
    let mut nodes = Vec::new();
    for line in browser.all_within(&result, "listitem").await? {
        nodes.push(line.text().await?.replace('\n', " "));
    }
    ensure!(
        nodes.len() == 3 && nodes.iter().all(|line| line.ends_with(" ms") || line.ends_with(" s")),
        "{nodes:?}"
    );
    let failed = nodes
        .iter()
        .filter(|line| line.contains("The health check returned status 503"));
    ensure!(failed.count() == 1, "{nodes:?}");
    // Logins do not depend on the health check.
    ensure!(nodes.iter().all(|line| line.starts_with('●')), "{nodes:?}");
    let url = browser.find("textbox", "URL").await?.value;
    ensure!(url == server.url(), "the form lost the URL: {url}");
    let chain = global_chain(&test.admin_client().await?).await?;
    ensure!(chain == [BUILT_IN], "the tested authenticator was stored: {chain:?}");
    Ok(())
}

async fn a_new_authenticator_appears_on_every_node(test: &mut BrowserTest) -> Result<()> {
    let server = empty_server().await?;
    let web_client = test.sign_in(Role::Editor).await?;
    let third = test.second_browser(&web_client).await?;
    test.cluster.agree().await?;
    third.open(&test.url(3, "/authenticators")?).await?;
    test.open(2, "/authenticators").await?;
    for browser in [&test.browser, &third] {
        browser.find("link", "Built-in database").await?;
        ensure!(
            !browser.has("link", "HTTP server").await?,
            "the authenticator is shown too early"
        );
    }
    let fields = [
        ("settings.url", &*server.url()),
        ("settings.method", "post"),
        ("on_failure", "next"),
        ("timeout", "5s"),
    ];
    let response = web_client
        .post("/authenticators/new/password_based/http", &fields)
        .await?;
    ensure!(response.status == 303, "{response:?}");
    for browser in [&test.browser, &third] {
        browser.find("link", "HTTP server").await?;
    }
    third.close().await
}

async fn an_expired_draft_is_reported_before_anything_is_stored(test: &mut BrowserTest) -> Result<()> {
    test.sign_in(Role::Editor).await?;
    test.browser.allow_in_console("status of 422");
    let browser = &test.browser;
    test.open(1, "/authenticators/new/password_based/redis").await?;
    open_advanced(browser).await?;
    browser.fill("Name", "cache").await?;
    browser.fill("Server", "127.0.0.1:1").await?;
    browser.fill("Command", "HMGET user:${username} password_hash").await?;
    browser.fill("Password", "typed once").await?;
    browser.submit("Test on all nodes").await?;
    browser.find("region", "Test").await?;
    // As after 30 minutes.
    let expire = "document.querySelector('input[name=draft]').value = 'expired'";
    browser.run_script(expire, vec![]).await?;
    browser.click_button("Create authenticator").await?;
    browser
        .wait_for_text("must be entered again, because the draft has expired")
        .await?;
    let server = browser.find("textbox", "Server").await?.value;
    ensure!(server == "127.0.0.1:1", "the typed server is lost: {server:?}");
    let client = test.admin_client().await?;
    let is_stored = async || anyhow::Ok(global_chain(&client).await?.iter().any(|id| id == "cache"));
    ensure!(!is_stored().await?, "the authenticator was stored without its password");
    browser.fill("Password", "typed twice").await?;
    browser.click_button("Create authenticator").await?;
    browser.wait_for_text("The test failed on n1.").await?;
    ensure!(
        !is_stored().await?,
        "the authenticator was stored though its test failed"
    );
    browser.click_button("Create switched off").await?;
    browser.wait_for_text("cache is added and switched off.").await?;
    let created = get_authenticator(&test.admin_client().await?, "cache").await?;
    let settings = serde_json::to_value(created.settings.unwrap_or_default())?;
    ensure!(settings["password"] == "******", "the password is missing: {settings}");
    Ok(())
}

async fn a_secret_header_is_hidden_and_a_draft_can_be_tested(test: &mut BrowserTest) -> Result<()> {
    const SECRET: &str = "Bearer of a good secret";
    let server = empty_server().await?;
    test.sign_in(Role::Editor).await?;
    test.browser.allow_in_console("status of 422");
    let browser = &test.browser;
    test.open(1, "/authenticators/new/password_based/http").await?;
    open_advanced(browser).await?;
    browser.fill("Name", "http").await?;
    browser.fill("URL", &server.url()).await?;
    browser.fill("Headers", &format!("authorization: {SECRET}")).await?;
    browser.fill("Login timeout", "soon").await?;
    browser.submit("Test on all nodes").await?;
    browser.wait_for_text("There is a problem").await?;
    let check_hidden = async || {
        let source = browser.driver().source().await?;
        ensure!(!source.contains(SECRET), "the page contains the header");
        let value = browser.find("textbox", "Headers").await?.value;
        ensure!(value == "authorization: ******", "the value of the field is {value:?}");
        Ok(())
    };
    check_hidden().await?;
    browser.fill("Login timeout", "5s").await?;
    browser.click_button("Try a login").await?;
    browser.wait_for_path("/try").await?;
    browser
        .wait_for_text("This test uses the unsaved draft of http.")
        .await?;
    browser.click_link("Back to the draft").await?;
    browser.wait_for_path("/authenticators/new/password_based/http").await?;
    check_hidden().await?;
    browser.click_button("Create authenticator").await?;
    browser.wait_for_text("http is added.").await?;
    test.open(1, "/authenticators/http/settings").await?;
    let value = browser.find("textbox", "Headers").await?.value;
    ensure!(
        value.contains("authorization: ******"),
        "the value of the field is {value:?}"
    );
    ensure!(
        !browser.driver().source().await?.contains(SECRET),
        "the settings page contains the header"
    );
    Ok(())
}

async fn deleting_an_authenticator_needs_its_name_and_the_password(test: &mut BrowserTest) -> Result<()> {
    let client = test.admin_client().await?;
    add_databases(&client, &["second"]).await?;
    for user in ["one", "two"] {
        create_user(&client, user, "secret").await?;
    }
    let web_client = test.sign_in(Role::Editor).await?;
    test.browser.allow_in_console("status of 422");
    let browser = &test.browser;
    test.cluster.agree().await?;
    test.open(2, &format!("{DATABASE}/delete")).await?;
    browser.wait_for_text("This cannot be undone.").await?;
    browser.wait_for_text("2 users").await?;
    browser.fill("Type its name", "second").await?;
    browser.fill("Your password", PASSWORD).await?;
    browser.click_button("Delete").await?;
    browser.wait_for_text("is not the name of this authenticator").await?;
    browser.fill("Type its name", BUILT_IN).await?;
    browser.fill("Your password", "another password").await?;
    browser.click_button("Delete").await?;
    browser.wait_for_text("is wrong").await?;
    ensure!(
        get_authenticator(&test.admin_client().await?, BUILT_IN).await.is_ok(),
        "the authenticator was deleted without the password"
    );
    browser.fill("Type its name", BUILT_IN).await?;
    browser.fill("Your password", PASSWORD).await?;
    browser.click_button("Delete").await?;
    browser
        .wait_for_text("Built-in database is deleted, with 2 users.")
        .await?;
    for node in [1, 2, 3] {
        let web_client = web_client.at_node(test.url(node, "")?);
        wait_for(&format!("the deletion on n{node}"), async || {
            let is_deleted = web_client.get(DATABASE).await?.status == 404;
            let list = web_client.get("/authenticators").await?.body;
            Ok((is_deleted && !list.contains(BUILT_IN) && list.contains("second")).then_some(()))
        })
        .await?;
    }
    Ok(())
}
