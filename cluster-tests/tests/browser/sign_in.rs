//! Setup, sign-in and sessions.

use anyhow::{Result, ensure};
use cluster_tests::auth_server::{AuthServer, Reply};
use cluster_tests::browser::{Browser, BrowserTest, PASSWORD, WebClient, run_browser_test, run_browser_test_on};
use cluster_tests::{Options, node_binary};
use portcullis::wire::pb::v1::Role;
use thirtyfour::By;

use super::fixtures::EXPAND_ALL;
use crate::fixtures::open_advanced;

/// Banner of a chain that allows every login.
const OPEN: &str = "allows every client";

async fn fill_all(browser: &Browser, fields: &[(&str, &str)]) -> Result<()> {
    for (field, text) in fields {
        browser.fill(field, text).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_gets_its_first_account_and_authenticator_in_the_dashboard() -> Result<()> {
    let (cluster, token) = Options::new(node_binary!(), 1).start_without_authenticators().await?;
    run_browser_test_on(cluster, Browser::start().await?, async |test| {
        test.part(async |test: &mut BrowserTest| the_setup_token_creates_the_first_account_once(test, &token).await)
            .await?;
        test.part(the_form_creates_the_first_authenticator).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sign_in_returns_to_the_requested_page_but_never_to_another_site() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 1), async |test| {
        test.part(sign_in_returns_to_the_requested_page_and_hides_the_reason_of_a_failure)
            .await?;
        test.part(sign_in_never_redirects_to_another_site).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forms_are_accepted_only_from_this_site_and_with_a_session() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 1), async |test| {
        test.part(cross_site_forms_are_refused).await?;
        test.part(a_form_sent_after_the_session_ended_returns_to_its_page).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_ends_on_every_node_without_loss_of_form_input() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 3), async |test| {
        test.part(a_session_is_valid_and_ends_on_every_node).await?;
        test.part(form_input_survives_a_new_sign_in_without_secrets).await
    })
    .await
}

async fn sign_in_by_hand(test: &BrowserTest, name: &str, password: &str) -> Result<()> {
    fill_all(&test.browser, &[("Username", name), ("Password", password)]).await?;
    test.browser.submit("Sign in").await
}

async fn sign_in_returns_to_the_requested_page_and_hides_the_reason_of_a_failure(test: &mut BrowserTest) -> Result<()> {
    test.web_client(Role::Viewer).await?;
    test.browser.allow_in_console("status of 422");
    test.open(1, "/cluster").await?;
    test.browser.find("heading", "Sign in to Portcullis").await?;
    let mut errors = Vec::new();
    for (name, password) in [("vera", "not the password"), ("unknown", PASSWORD)] {
        sign_in_by_hand(test, name, password).await?;
        test.browser.wait_for_text("Wrong username").await?;
        errors.push(test.browser.text().await?);
    }
    ensure!(
        errors[0].contains("Wrong username or password.") && errors[0] == errors[1],
        "{errors:?}"
    );
    sign_in_by_hand(test, "vera", PASSWORD).await?;
    test.browser.wait_for_path("/cluster").await?;

    test.open(1, "/").await?;
    test.browser.find("heading", "Overview").await?;
    Ok(())
}

async fn sign_in_never_redirects_to_another_site(test: &mut BrowserTest) -> Result<()> {
    test.web_client(Role::Viewer).await?;
    let other_site = AuthServer::start(|_| Reply::status("204 No Content")).await?;
    test.open(1, &format!("/login?next={}", other_site.url())).await?;
    sign_in_by_hand(test, "vera", PASSWORD).await?;
    test.browser.wait_for_path("/").await?;
    let web_client = WebClient::new(test.url(1, "")?)?;
    for next in [
        "//evil.example/",
        "/\\evil.example",
        "https:evil.example",
        "javascript:alert(1)",
    ] {
        let fields = [("username", "vera"), ("password", PASSWORD), ("next", next)];
        let response = web_client.post("/login", &fields).await?;
        ensure!(
            response.location == "/",
            "`next={next}` redirects to {}",
            response.location
        );
    }
    ensure!(
        other_site.requests().is_empty(),
        "the browser was redirected to another site"
    );
    Ok(())
}

async fn a_session_is_valid_and_ends_on_every_node(test: &mut BrowserTest) -> Result<()> {
    test.web_client(Role::Viewer).await?;
    test.open(1, "/login").await?;
    sign_in_by_hand(test, "vera", PASSWORD).await?;
    for node in [1, 2, 3] {
        test.open(node, "/cluster").await?;
        test.browser.find("heading", "Cluster").await?;
        let bar = test.browser.text_of(".bar").await?;
        ensure!(bar.contains(&format!("n{node}")), "the bar of n{node} shows {bar}");
    }
    let browser = &test.browser;
    let cookie = browser.driver().get_named_cookie("__Host-session").await?;
    test.open(2, "/cluster").await?;
    browser.click("DisclosureTriangle", "vera Viewer").await?;
    browser.click_button("Sign out").await?;
    browser.wait_for_path("/login").await?;
    test.cluster.agree().await?;
    for node in [1, 2, 3] {
        // The session is invalid, even for a copy of the cookie.
        let copy = WebClient::new(test.url(node, "")?)?.with_session(&format!("__Host-session={}", cookie.value));
        let response = copy.get("/cluster").await?;
        ensure!(
            response.status == 303 && response.location.starts_with("/login"),
            "n{node}: {response:?}"
        );
    }
    Ok(())
}

const SESSION_STORAGE: &str = "return JSON.stringify({ ...sessionStorage })";

async fn form_input_survives_a_new_sign_in_without_secrets(test: &mut BrowserTest) -> Result<()> {
    const PAGE: &str = "/authenticators/new/password_based/http?chain=tcp:default";
    const TEXTS: &[(&str, &str)] = &[
        ("id", "http"),
        ("settings.url", "https://127.0.0.1:1/a?b=c"),
        ("precondition", "username == 'é'"),
    ];
    const SECRETS: &[(&str, &str)] = &[
        ("settings.headers", "authorization: Bearer not-to-be-stored"),
        ("settings.ssl.keyfile", "not-to-be-stored, in several lines"),
        ("settings.oauth2.client_secret", "not-to-be-stored, in one line"),
    ];
    test.browser.allow_in_console("status of 401");
    test.browser.allow_in_console("status of 422");
    let web_client = test.sign_in(Role::Editor).await?;
    let browser = &test.browser;
    let field = async |name: &str| Ok::<_, anyhow::Error>(browser.driver().find(By::Name(name)).await?);
    // The chain of a listener: input for one chain must not appear for another.
    test.open(1, PAGE).await?;
    browser.run_script(EXPAND_ALL, vec![]).await?;
    browser.select_option("Method", "GET").await?;
    let deny = "Deny the client";
    browser.select_option("While down", deny).await?;
    let encrypted = field("settings.ssl.enable").await?;
    encrypted.scroll_into_view().await?;
    encrypted.click().await?;
    for (name, text) in TEXTS.iter().chain(SECRETS) {
        field(name).await?.clear().await?;
        field(name).await?.send_keys(*text).await?;
    }
    test.cluster.agree().await?;
    let response = web_client.at_node(test.url(2, "")?).post("/logout", &[]).await?;
    ensure!(response.status == 303, "{response:?}");
    test.cluster.agree().await?;

    browser.click_button("Create authenticator").await?;
    browser.wait_for_path("/login").await?;
    let stored = browser.run_script(SESSION_STORAGE, vec![]).await?.to_string();
    ensure!(
        stored.contains("https://127.0.0.1:1/") && !stored.contains("not-to-be-stored"),
        "the browser stores {stored}"
    );
    sign_in_by_hand(test, "edgar", PASSWORD).await?;
    browser.find("heading", "Add HTTP server").await?;
    ensure!(browser.path().await? == PAGE, "the page is {}", browser.path().await?);
    for (name, text) in TEXTS.iter().copied().chain(SECRETS.iter().map(|(name, _)| (*name, ""))) {
        let value = field(name).await?.prop("value").await?.unwrap_or_default();
        ensure!(value == text, "the value of {name} is {value:?}");
    }
    open_advanced(browser).await?;
    ensure!(
        browser.find("combobox", "Method").await?.value == "GET"
            && browser.find("combobox", "While down").await?.value == deny
            && field("settings.ssl.enable").await?.is_selected().await?,
        "the selected options are lost"
    );
    let stored = browser.run_script(SESSION_STORAGE, vec![]).await?;
    ensure!(stored == "{}", "the browser still stores {stored}");
    browser.click_button("Create authenticator").await?;
    // Nothing listens there.
    browser.click_button("Create anyway").await?;
    browser.wait_for_text("http is added.").await?;
    ensure!(
        browser.path().await? == "/authenticators?chain=tcp:default",
        "the authenticator was added to another chain: {}",
        browser.path().await?
    );
    Ok(())
}

async fn cross_site_forms_are_refused(test: &mut BrowserTest) -> Result<()> {
    let admin = test.sign_in(Role::Admin).await?;
    let target = test.url(1, "/operators/keys")?;
    let page = format!(
        "<!DOCTYPE html><title>Another site</title><form method=post action='{target}'>\
         <input name=key_name value=stolen><input name=key_role value=admin><button>Win a prize</button></form>"
    );
    let other_site = AuthServer::start(move |_| {
        Reply::Raw(
            "HTTP/1.1 200 OK\r\nContent-Type: text/html".into(),
            page.clone().into_bytes(),
        )
    })
    .await?;
    test.browser.allow_in_console("status of 403");
    test.browser.allow_in_console("favicon");
    test.browser.open(&other_site.url()).await?;
    test.browser.click_button("Win a prize").await?;
    test.browser.wait_for_path("/operators/keys").await?;
    test.browser.wait_for_text("came from another site").await?;

    let fields = [("key_name", "stolen"), ("key_role", "admin")];
    let host = test.cluster.node(1)?.http;
    let (other, own) = (other_site.url(), format!("http://{host}"));
    for headers in [
        &[][..],
        &[("origin", "null")],
        &[("origin", &*other)],
        &[("sec-fetch-site", "cross-site"), ("origin", &*own)],
    ] {
        let response = admin.post_with_headers("/operators/keys", &fields, headers).await?;
        ensure!(response.status == 403, "{headers:?}: {response:?}");
    }
    let keys = admin.get("/operators").await?.body;
    ensure!(!keys.contains("stolen"), "the other site created a key");
    let response = admin
        .post_with_headers(
            "/operators/keys",
            &[("key_name", "wanted"), ("key_role", "viewer")],
            &[("origin", &*own)],
        )
        .await?;
    ensure!(response.status < 400, "{response:?}");
    ensure!(
        admin.get("/operators").await?.body.contains("wanted"),
        "a form of this site created no key"
    );
    Ok(())
}

async fn a_form_sent_after_the_session_ended_returns_to_its_page(test: &mut BrowserTest) -> Result<()> {
    let signed_out = WebClient::new(test.url(1, "")?)?;
    let same_origin = ("sec-fetch-site", "same-origin");
    let page = "http://n1:7602/authenticators/jwt/settings?chain=tcp:x&draft=7";
    for (headers, next) in [
        (
            &[same_origin, ("referer", page)][..],
            "%2Fauthenticators%2Fjwt%2Fsettings%3Fchain%3Dtcp:x%26draft%3D7",
        ),
        (&[same_origin], "%2Fauthenticators%2Fjwt%2Fsettings%3Fchain%3Dtcp:x"),
    ] {
        let path = "/authenticators/jwt/settings?chain=tcp:x";
        let response = signed_out.post_with_headers(path, &[("draft", "7")], headers).await?;
        ensure!(response.location == format!("/login?next={next}"), "{response:?}");
    }
    for (form, page) in [
        ("/authenticators/order", "/authenticators"),
        (
            "/authenticators/jwt/enabled?chain=tcp:x",
            "/authenticators/jwt?chain=tcp:x",
        ),
        ("/authenticators/db/users/ann/delete", "/authenticators/db/users/ann"),
        ("/operators/keys", "/operators"),
        ("/operators/accounts", "/operators"),
        ("/account/password", "/account"),
        ("/logout", "/"),
    ] {
        let response = signed_out.get(form).await?;
        ensure!(
            response.status == 303 && response.location == page,
            "{form}: {response:?}"
        );
    }
    ensure!(
        signed_out.post("/cluster", &[]).await?.status == 404,
        "a page without forms accepted one"
    );
    Ok(())
}

async fn the_setup_token_creates_the_first_account_once(test: &mut BrowserTest, token: &str) -> Result<()> {
    let signed_out = WebClient::new(test.url(1, "")?)?;
    for (name, password) in [("admin", "public"), ("admin", "admin"), ("ada", PASSWORD)] {
        let response = signed_out
            .post("/login", &[("username", name), ("password", password)])
            .await?;
        ensure!(
            response.session.is_empty() && response.status != 303,
            "{name} is signed in: {response:?}"
        );
    }
    test.open(1, "/").await?;
    let browser = &mut test.browser;
    browser.allow_in_console("status of 422");
    browser.wait_for_path("/setup").await?;
    let fields = [
        ("Setup token", "pcs_wrong"),
        ("Username", "ada"),
        ("Password", PASSWORD),
        ("Repeat password", PASSWORD),
    ];
    fill_all(browser, &fields).await?;
    browser.click_button("Create account").await?;
    browser.wait_for_text("There is a problem").await?;
    let link = format!("{}#token={token}", browser.driver().current_url().await?);
    browser.open("about:blank").await?;
    browser.open(&link).await?;
    fill_all(browser, &fields[1..]).await?;
    ensure!(
        !browser.has("textbox", "Setup token").await?,
        "the page asks for the token of its link"
    );
    ensure!(
        browser.driver().current_url().await?.fragment().is_none(),
        "the token stays in the history"
    );
    browser.click_button("Create account").await?;
    browser.wait_for_path("/").await?;
    browser.wait_for_text(OPEN).await?;
    browser.click_link("Connect a broker").await?;
    browser.click_by_prefix("link", "Mosquitto").await?;
    browser.wait_for_text("No authenticator is on.").await?;
    browser.wait_for_text("listens only on loopback").await?;
    browser.submit("Create key").await?;
    browser.wait_for_text("Topics are checked by 1 rule.").await?;
    browser.wait_for_text("Waiting for the first login.").await?;

    let fields = [
        ("token", token),
        ("username", "eve"),
        ("password", PASSWORD),
        ("again", PASSWORD),
    ];
    let second = signed_out.post("/setup", &fields).await?;
    ensure!(
        second.status == 303 && second.location == "/login" && second.session.is_empty(),
        "the token works twice: {second:?}"
    );
    signed_out.sign_in("ada", PASSWORD).await?;
    Ok(())
}

async fn the_form_creates_the_first_authenticator(test: &mut BrowserTest) -> Result<()> {
    test.sign_in(Role::Editor).await?;
    test.open(1, "/help").await?;
    let browser = &test.browser;
    browser.wait_for_text(OPEN).await?;
    test.open(1, "/authenticators").await?;
    browser.wait_for_text(OPEN).await?;
    browser.click_link("Add the first authenticator").await?;
    browser.wait_for_path("/authenticators/new").await?;
    browser.click_by_prefix("link", "Built-in database").await?;
    browser.click_button("Create authenticator").await?;
    browser.wait_for_path("/authenticators").await?;
    browser.find("link", "Built-in database").await?;
    browser.wait_for_text("Built-in database is added.").await?;
    ensure!(!browser.text().await?.contains(OPEN), "the banner is still shown");
    Ok(())
}
