//! Errors and responses of backends.

use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Result, ensure};
use cluster_tests::auth_server::{AuthServer, Reply};
use cluster_tests::browser::{Browser, BrowserTest};
use cluster_tests::calls::delete_authenticator;
use portcullis::wire::pb::v1::Role;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use super::{IDS, MARKS, NAMES, sign_in_without_content_policy, texts, wait_for_exact_text, wait_for_text_in};
use crate::fixtures::{add_http, add_postgresql};

/// The error message of the database.
#[derive(Clone, Default)]
struct ErrorMessage(Arc<Mutex<String>>);

impl ErrorMessage {
    fn get(&self) -> String {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn set(&self, text: &str) {
        text.clone_into(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner));
    }
}

/// Starts a PostgreSQL server that refuses every connection with this message. Returns its address.
async fn refusing_database(message: ErrorMessage) -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?.to_string();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let message = message.get();
            // Always sends PostgreSQL's `ErrorResponse`.
            let fields = format!("SFATAL\0VFATAL\0C28000\0M{message}\0\0");
            let length = u32::try_from(fields.len() + 4).unwrap_or(u32::MAX).to_be_bytes();
            let response = [b"E", &length[..], fields.as_bytes()].concat();
            let _startup_message = stream.read(&mut [0; 1024]).await;
            let _closed = stream.write_all(&response).await;
            let _closed = stream.shutdown().await;
        }
    });
    Ok(address)
}

pub(super) async fn live_updates_escape_errors(test: &mut BrowserTest) -> Result<()> {
    let message = ErrorMessage::default();
    let address = refusing_database(message.clone()).await?;
    let server = AuthServer::start(|_| Reply::json(json!({ "result": "ignore" }))).await?;
    sign_in_without_content_policy(test, Role::Editor).await?;
    let client = test.admin_client().await?;
    add_http(&client, "http", &server.url()).await?;
    for id in IDS {
        add_postgresql(&client, id, &address).await?;
    }
    let browser = &test.browser;
    message.set("we are closed");
    test.open(1, "/authenticators").await?;
    check_error_messages(browser, &message, NAMES, &["#chain .health"]).await?;
    let open_row = "
        const row = [...document.querySelectorAll('#chain > li')].find((row) => row.dataset.id === arguments[0]);
        location.assign(row.querySelector('a.name').href);";
    browser.run_script(open_row, vec![MARKS.into()]).await?;
    wait_for_exact_text(browser, "h1", MARKS).await?;
    check_error_messages(browser, &message, &[MARKS], &[".lead .nodes"]).await?;
    test.open(1, "/").await?;
    check_error_messages(browser, &message, &[MARKS], &[".backends"]).await?;
    test.open(1, "/cluster").await?;
    for id in IDS {
        let line = format!("No node reaches the backend of {id}.");
        wait_for_text_in(browser, "main .banner", &line).await?;
        wait_for_exact_text(browser, "#matrix th", id).await?;
    }
    Ok(())
}

/// Waits until the live update shows the new message, with all details expanded.
async fn check_error_messages(
    browser: &Browser,
    message: &ErrorMessage,
    names: &[&str],
    selectors: &[&str],
) -> Result<()> {
    let expand = "
        window.isFirstPage = true;
        for (const details of document.querySelectorAll('main details.nodes')) details.open = true;";
    browser.run_script(expand, vec![]).await?;
    for name in names {
        message.set(name);
        for selector in selectors {
            wait_for_text_in(browser, selector, name).await?;
        }
        let is_first = browser.run_script("return window.isFirstPage === true", vec![]).await?;
        ensure!(is_first == true, "the page was reloaded");
    }
    Ok(())
}

pub(super) async fn login_tests_escape_responses(test: &mut BrowserTest) -> Result<()> {
    let server = AuthServer::start(|_| Reply::json(json!({ "result": "ignore" }))).await?;
    sign_in_without_content_policy(test, Role::Editor).await?;
    let client = test.admin_client().await?;
    add_http(&client, IDS[0], &server.url()).await?;
    let browser = &test.browser;
    for name in NAMES {
        let response = json!({
            "result": "allow",
            "client_attrs": { "tenant": name },
            "acl": [{ "permission": "allow", "action": "publish", "topic": name }],
            "clientid_override": name,
            (*name): "unknown",
        });
        server.decide(move |_| Reply::json(response.clone()));
        test.open(1, "/try").await?;
        browser.fill("Username", "ann").await?;
        browser.fill("Password or token", "secret").await?;
        browser.submit("Try login").await?;
        wait_for_text_in(browser, "#result .verdict", &format!("By {}", IDS[0])).await?;
        wait_for_text_in(browser, "#result .why", name).await?;
        let shown = texts(browser, "#result dl.pairs dd").await?;
        let count = shown.iter().filter(|text| text == name).count();
        ensure!(count == 3, "{name:?} is shown {count} times: {shown:?}");
    }
    delete_authenticator(&client, IDS[0]).await?;
    Ok(())
}
