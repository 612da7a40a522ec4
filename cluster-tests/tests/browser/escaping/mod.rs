//! HTML injection: every name and message must appear as plain text.

mod backends; // errors and responses of backends
mod files; // names and contents of uploaded files
mod names; // names of users and authenticators
mod operators; // names of operators, and failed sign-ins

use anyhow::{Result, ensure};
use cluster_tests::browser::{Browser, BrowserTest, run_browser_test};
use cluster_tests::calls::create_built_in;
use cluster_tests::{Options, node_binary, wait_for_page};
use portcullis::wire::Client;
use portcullis::wire::pb::v1::Role;
use serde::Deserialize;
use serde_json::json;

/// Tags, closing tags, escaped text, characters beyond 16 bits, and bidirectional control characters. The first
/// of those ends an isolate too early.
pub(crate) const NAMES: &[&str] = &[
    "'\"></td><img src=x onerror=localStorage.ran=1>&lt;`b`%3C🦊",
    "</script><script>localStorage.ran=1</script> ${b} 𝒹𝑒𝓋",
    MARKS,
];
/// The same for authenticator names, which have no spaces and slashes.
const IDS: &[&str] = &["'\"><b>x<script>localStorage.ran=1<!--&lt;`b`${b}%3Cb%3E?#🦊𝒹𝒷", MARKS];
const MARKS: &str = "\u{2069}\u{202e}sdrawkcab";

/// Finds unexpected elements, executed scripts and reversed text.
const FIND_INJECTIONS: &str = "
    const isOwn = (element) => element.closest('#chart, svg.icon, .share, .meter') !== null || (element.getAttribute('src') ?? '').startsWith('/assets/');
    const injected = [...document.querySelectorAll('img, script, svg, iframe, b')].filter((element) => !isOwn(element));
    const reversed = [];
    const walker = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
    for (let node = walker.nextNode(); node; node = walker.nextNode()) {
      // Text for screen readers is invisible.
      if (node.parentElement.closest('.unseen')) continue;
      const box = (at) => {
        const letter = document.createRange();
        letter.setStart(node, at);
        letter.setEnd(node, at + 1);
        return letter.getClientRects()[0];
      };
      for (const word of node.data.matchAll(/[A-Za-z]{2,}/g)) {
        const [first, last] = [box(word.index), box(word.index + word[0].length - 1)];
        if (first && last && Math.abs(first.top - last.top) < 2 && first.left > last.left)
          reversed.push(`${word[0]} in ${node.parentElement.outerHTML}`);
      }
    }
    return { injected: injected.map((element) => element.outerHTML), reversed, script_ran: localStorage.ran === '1' };";

#[derive(Debug, Deserialize)]
struct Injections {
    injected: Vec<String>,
    reversed: Vec<String>,
    script_ran: bool,
}

/// Checks that the current page has no injected elements or reversed text.
pub(crate) async fn check_escaping(browser: &Browser) -> Result<()> {
    let found: Injections = serde_json::from_value(browser.run_script(FIND_INJECTIONS, vec![]).await?)?;
    let page = browser.path().await?;
    ensure!(
        found.injected.is_empty() && !found.script_ran,
        "{page} has injected elements: {found:?}"
    );
    ensure!(
        found.reversed.is_empty(),
        "{page} has reversed text: {:?}",
        found.reversed
    );
    Ok(())
}

async fn texts(browser: &Browser, selector: &str) -> Result<Vec<String>> {
    let script = "return [...document.querySelectorAll(arguments[0])].map((element) => element.textContent)";
    Ok(serde_json::from_value(
        browser.run_script(script, vec![selector.into()]).await?,
    )?)
}

/// Waits until an element has exactly this text, then checks the page.
async fn wait_for_exact_text(browser: &Browser, selector: &str, text: &str) -> Result<()> {
    wait_for_page(&format!("{selector} with the text {text:?}"), async || {
        let found = texts(browser, selector).await?;
        ensure!(found.iter().any(|found| found == text), "the texts are {found:?}");
        Ok(Some(()))
    })
    .await?;
    check_escaping(browser).await
}

/// Waits until an element contains this text, then checks the page. Messages show text in backticks as code.
async fn wait_for_text_in(browser: &Browser, selector: &str, text: &str) -> Result<()> {
    wait_for_page(&format!("{selector} to contain {text:?}"), async || {
        let found = texts(browser, selector).await?;
        ensure!(
            found
                .iter()
                .any(|found| found.replace('`', "").contains(&text.replace('`', ""))),
            "the texts are {found:?}"
        );
        Ok(Some(()))
    })
    .await?;
    check_escaping(browser).await
}

/// Waits for the message about the last action.
async fn wait_for_message(browser: &Browser, text: &str) -> Result<()> {
    wait_for_exact_text(browser, "[data-said] .banner > div:first-child", &format!("● {text}")).await
}

/// Clicks the element with exactly this text.
async fn click(browser: &Browser, selector: &str, text: &str) -> Result<()> {
    let script = "
        const found = [...document.querySelectorAll(arguments[0])].filter((element) => element.textContent === arguments[1]);
        if (found.length === 1) found[0].click();
        return found.length;";
    let found = browser.run_script(script, vec![selector.into(), text.into()]).await?;
    ensure!(found == 1, "{found} elements {selector} have the text {text:?}");
    Ok(())
}

/// Inserts text that has no keys.
async fn insert(browser: &Browser, field: &str, text: &str) -> Result<()> {
    let field = browser.find("textbox", field).await?;
    field.element().clear().await?;
    field.click().await?;
    browser.devtools("Input.insertText", json!({ "text": text })).await?;
    Ok(())
}

/// Checks the value of a field, then the page.
async fn check_field(browser: &Browser, field: &str, text: &str) -> Result<()> {
    let found = browser.find("textbox", field).await?;
    let value = found.element().prop("value").await?.unwrap_or_default();
    ensure!(value == text, "the field {field} contains {value:?}, not {text:?}");
    check_escaping(browser).await
}

/// Signs in, and switches off the Content-Security-Policy, so that only escaping protects the pages.
async fn sign_in_without_content_policy(test: &mut BrowserTest, role: Role) -> Result<()> {
    test.browser.allow_in_console("status of 422");
    test.browser.allow_in_console("status of 404");
    test.browser.bypass_content_policy(true).await?;
    test.sign_in(role).await?;
    Ok(())
}

/// Creates a database for each id.
async fn create_databases(client: &Client) -> Result<()> {
    for id in IDS {
        create_built_in(client, json!({ "id": id })).await?;
    }
    Ok(())
}

/// Clicks an element in the row of an authenticator, even if it is collapsed.
async fn click_in_row(browser: &Browser, id: &str, selector: &str) -> Result<()> {
    let script = "
        const row = [...document.querySelectorAll('#chain > li')].find((row) => row.dataset.id === arguments[0]);
        row?.querySelector(arguments[1]).click();
        return row !== undefined;";
    let clicked = browser.run_script(script, vec![id.into(), selector.into()]).await?;
    ensure!(clicked == true, "no row for {id:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn user_names_are_escaped() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 1), async |test| {
        test.part(names::user_pages_escape_names).await?;
        create_databases(&test.admin_client().await?).await?;
        test.part(names::search_results_escape_names).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn authenticator_names_are_escaped() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 1), async |test| {
        create_databases(&test.admin_client().await?).await?;
        test.part(names::authenticator_pages_escape_names).await?;
        test.part(names::confirmations_escape_names).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backend_responses_and_errors_are_escaped() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 1), async |test| {
        test.part(backends::login_tests_escape_responses).await?;
        test.part(backends::live_updates_escape_errors).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn uploaded_files_and_operator_names_are_escaped() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 1), async |test| {
        test.part(files::file_names_and_rejected_rows_are_escaped).await?;
        test.part(files::rejected_rows_contain_no_spreadsheet_formulas).await?;
        test.part(operators::operator_names_and_user_agents_are_escaped).await?;
        test.part(operators::sign_in_errors_are_escaped).await
    })
    .await
}
