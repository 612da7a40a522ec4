//! Live updates: pages show changes without a reload, and controls stay in place.

use anyhow::{Context as _, Result, ensure};
use cluster_tests::browser::{Browser, BrowserTest, Viewport, run_browser_test};
use cluster_tests::calls::{BUILT_IN, delete_authenticator, global_chain};
use cluster_tests::{Options, node_binary, wait_for_page};
use portcullis::wire::pb::v1::Role;
use serde_json::json;

use super::fixtures::{add_databases, add_probed_http, empty_server};
use crate::fixtures::choose_in_menu;

/// Counts event streams; runs before the page's scripts.
const COUNT_STREAMS: &str = "
    window.streams = [];
    const Stream = window.EventSource;
    window.EventSource = class extends Stream { constructor(url) { super(url); window.streams.push(this); } };";

async fn wait_for_streams(browser: &Browser, open: u64, total: u64) -> Result<()> {
    wait_for_page(&format!("{open} open streams of {total}"), async || {
        let script = "
            const count = (state) => streams.filter((stream) => stream.readyState === state).length;
            return [count(EventSource.OPEN), count(EventSource.CONNECTING), streams.length]";
        let found = browser.run_script(script, vec![]).await?;
        ensure!(found == json!([open, 0, total]), "open, connecting, total: {found}");
        Ok(Some(()))
    })
    .await
}

async fn set_hidden(browser: &Browser, is_hidden: bool) -> Result<()> {
    let script = "
        Object.defineProperty(document, 'hidden', { value: arguments[0], configurable: true });
        document.dispatchEvent(new Event('visibilitychange'));";
    browser.run_script(script, vec![is_hidden.into()]).await?;
    Ok(())
}

async fn wait_for_state(browser: &Browser, text: &str) -> Result<()> {
    wait_for_page(&format!("the state `{text}`"), async || {
        let shown = browser.text_of("#live").await?;
        ensure!(shown.contains(text), "the state is `{shown}`");
        Ok(Some(()))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn open_pages_report_changes_deletions_and_the_end_of_the_session() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 1), async |test| {
        test.part(a_page_reports_that_its_object_was_deleted).await?;
        test.part(a_form_response_is_never_reloaded_automatically).await?;
        test.part(an_outdated_page_reloads_once).await?;
        test.part(a_page_reports_that_its_session_has_ended).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn updates_move_no_control_and_take_no_focus() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 1), async |test| {
        test.part(a_second_click_on_the_same_spot_uses_the_same_switch).await?;
        test.part(focused_rows_are_updated_in_place).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_page_shows_the_age_of_its_data_and_reconnects_to_its_node() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 1), async |test| {
        test.browser.allow_in_console("net::ERR_");
        test.sign_in(Role::Viewer).await?;
        test.browser.run_in_new_pages(COUNT_STREAMS).await?;
        test.open(1, "/authenticators").await?;
        let browser = &test.browser;
        wait_for_state(browser, "Live").await?;
        wait_for_streams(browser, 1, 1).await?;
        set_hidden(browser, true).await?;
        wait_for_streams(browser, 0, 1).await?;
        set_hidden(browser, false).await?;
        wait_for_streams(browser, 1, 2).await?;

        test.open(1, "/account").await?;
        wait_for_state(browser, "Live").await?;
        test.cluster.node(1)?.pause()?;
        let first = wait_for_page("the age of the data", async || age(browser).await).await?;
        wait_for_page("the age to grow", async || {
            Ok(age(browser).await?.filter(|age| *age > first))
        })
        .await?;
        test.cluster.node(1)?.resume()?;
        wait_for_state(browser, "Live").await?;

        test.cluster.node_mut(1)?.kill().await?;
        wait_for_state(&test.browser, "Reconnecting… last update").await?;
        test.cluster.node_mut(1)?.start()?;
        wait_for_state(&test.browser, "Live").await
    })
    .await
}

async fn a_page_reports_that_its_session_has_ended(test: &mut BrowserTest) -> Result<()> {
    test.browser.allow_in_console("status of 401");
    let web_client = test.sign_in(Role::Admin).await?;
    test.browser.run_in_new_pages(COUNT_STREAMS).await?;
    // Nothing on this page changes, so only the end of the session can end its stream.
    test.open(1, "/settings").await?;
    wait_for_state(&test.browser, "Live").await?;
    test.browser.fill("Maximum staleness", "7m").await?;
    let load_time = test.browser.run_script("return performance.timeOrigin", vec![]).await?;
    let response = web_client.post("/logout", &[]).await?;
    ensure!(response.status == 303, "{response:?}");
    wait_for_state(&test.browser, "Signed out").await?;
    // The page does not retry a refused stream.
    let script = "return streams.filter((stream) => stream.readyState !== EventSource.CLOSED).length";
    let open = test.browser.run_script(script, vec![]).await?;
    ensure!(open == 0, "{open} streams are still open");
    ensure!(
        test.browser.run_script("return performance.timeOrigin", vec![]).await? == load_time,
        "the page was reloaded"
    );
    ensure!(
        test.browser.find("textbox", "Maximum staleness").await?.value == "7m",
        "the typed text is lost"
    );
    Ok(())
}

/// Notice of a page that must not reload itself.
const CHANGED: &str = "This page is out of date.";

async fn a_form_response_is_never_reloaded_automatically(test: &mut BrowserTest) -> Result<()> {
    test.browser.allow_in_console("status of 412");
    let client = test.admin_client().await?;
    add_databases(&client, &["second", "third"]).await?;
    let web_client = test.sign_in(Role::Editor).await?;
    test.open(1, "/authenticators").await?;
    let browser = &test.browser;
    // This move is refused because its order does not exist yet. Sent later, it would be accepted.
    let (before, theirs) = (format!("{BUILT_IN} second third"), format!("third {BUILT_IN} second"));
    let change_order = "document.getElementById('order').elements.was.value = arguments[0]";
    browser.run_script(change_order, vec![theirs.clone().into()]).await?;
    choose_in_menu(browser, "second", "Move up").await?;
    let conflict = "Another editor changed the chain first.";
    browser.wait_for_text(conflict).await?;
    ensure!(
        !browser.text().await?.contains(CHANGED),
        "the page reports a change too early"
    );

    let fields = [("chain", "global"), ("was", &*before), ("order", &*theirs)];
    let response = web_client.post("/authenticators/order", &fields).await?;
    ensure!(response.status == 303, "{response:?}");
    browser.wait_for_text(CHANGED).await?;
    browser.wait_for_text(conflict).await?;
    ensure!(
        global_chain(&client).await?.join(" ") == theirs,
        "the form was submitted again"
    );
    browser.click_link("Reload").await?;
    browser.wait_for_path("/authenticators").await?;
    let shown = browser.text().await?;
    ensure!(
        !shown.contains(conflict) && !shown.contains(CHANGED),
        "the page shows {shown}"
    );
    Ok(())
}

/// Simulates an event stream that always contradicts the page, and counts reloads.
const CONTRADICTING_STREAM: &str = "
    sessionStorage.pages = Number(sessionStorage.pages ?? 0) + 1;
    window.EventSource = class extends EventTarget {
        constructor() {
            super();
            setTimeout(() => this.dispatchEvent(new MessageEvent('writable', { data: 'false' })));
        }
        close() {}
    };";

async fn an_outdated_page_reloads_once(test: &mut BrowserTest) -> Result<()> {
    test.sign_in(Role::Viewer).await?;
    test.browser.run_in_new_pages(CONTRADICTING_STREAM).await?;
    test.open(1, "/cluster").await?;
    test.browser.wait_for_text(CHANGED).await?;
    let pages = test.browser.run_script("return sessionStorage.pages", vec![]).await?;
    ensure!(pages == "2", "the page was loaded {pages} times");
    Ok(())
}

/// Shown age of the data in seconds.
async fn age(browser: &Browser) -> Result<Option<u64>> {
    let shown = browser.text_of("#live").await?;
    let age = shown.strip_prefix("Reconnecting… last update ");
    Ok(age.and_then(|age| age.strip_suffix(" s ago")?.parse().ok()))
}

async fn a_page_reports_that_its_object_was_deleted(test: &mut BrowserTest) -> Result<()> {
    let client = test.admin_client().await?;
    add_databases(&client, &["second"]).await?;
    test.sign_in(Role::Viewer).await?;
    test.open(1, "/authenticators/second").await?;
    wait_for_state(&test.browser, "Live").await?;
    delete_authenticator(&client, "second").await?;
    test.browser
        .wait_for_text("This authenticator has been deleted.")
        .await?;
    wait_for_state(&test.browser, "Deleted").await
}

async fn focused_rows_are_updated_in_place(test: &mut BrowserTest) -> Result<()> {
    let server = empty_server().await?;
    add_probed_http(&test.admin_client().await?, "http", &server.url()).await?;
    let web_client = test.sign_in(Role::Viewer).await?;
    let other = test.second_browser(&web_client).await?;
    other.open(&test.url(1, "/authenticators/http/settings")?).await?;
    test.open(1, "/authenticators").await?;
    let browser = &test.browser;
    let row = "#chain > li[data-id=http] .health summary";
    for (browser, selector) in [(browser, row), (&other, ".lead summary")] {
        wait_for_word(browser, selector, "Ready").await?;
    }
    let is_focused_and_open = "
        const at = document.activeElement;
        return at === document.querySelector(arguments[0]) && at.parentElement.open";
    browser
        .run_script("document.querySelector(arguments[0]).focus()", vec![row.into()])
        .await?;
    browser.type_keys(thirtyfour::Key::Enter + "").await?;
    ensure!(
        browser.run_script(is_focused_and_open, vec![row.into()]).await? == true,
        "the row has no focus or is closed"
    );

    drop(server);
    for (browser, selector) in [(browser, row), (&other, ".lead summary")] {
        wait_for_word(browser, selector, "Down").await?;
    }
    ensure!(
        browser.run_script(is_focused_and_open, vec![row.into()]).await? == true,
        "the update took the focus or closed the row"
    );
    other.close().await
}

/// Waits until an element contains this word.
async fn wait_for_word(browser: &Browser, selector: &str, word: &str) -> Result<()> {
    wait_for_page(&format!("`{word}` in {selector}"), async || {
        let shown = browser.text_of(selector).await?;
        ensure!(
            shown.split_whitespace().any(|shown| shown == word),
            "the text is `{shown}`"
        );
        Ok(Some(()))
    })
    .await
}

/// Position in the window: left, top, right, bottom.
type Rect = [f64; 4];

/// Positions of all elements that match a selector.
pub(crate) async fn positions(browser: &Browser, selector: &str) -> Result<Vec<Rect>> {
    let script = "
        const rect = (element) => { const box = element.getBoundingClientRect(); return [box.left, box.top, box.right, box.bottom]; };
        return [...document.querySelectorAll(arguments[0])].map(rect)";
    Ok(serde_json::from_value(
        browser.run_script(script, vec![selector.into()]).await?,
    )?)
}

/// Vertical positions of the switches.
async fn switch_tops(browser: &Browser) -> Result<Vec<f64>> {
    let switches = positions(browser, "#chain .switch").await?;
    Ok(switches.iter().map(|[_, top, ..]| *top).collect())
}

fn overlap([left, top, right, bottom]: &Rect, other: &Rect) -> bool {
    let [other_left, other_top, other_right, other_bottom] = other;
    left < other_right && other_left < right && top < other_bottom && other_top < bottom
}

/// Clicks at a position of the window.
async fn click_at(browser: &Browser, x: f64, y: f64) -> Result<()> {
    // Chromium ignores clicks until it has drawn the page. A screenshot waits for that.
    browser
        .devtools("Page.captureScreenshot", json!({ "format": "jpeg", "quality": 1 }))
        .await?;
    for kind in ["mouseMoved", "mousePressed", "mouseReleased"] {
        let event = json!({ "type": kind, "x": x, "y": y, "button": "left", "clickCount": 1 });
        browser.devtools("Input.dispatchMouseEvent", event).await?;
    }
    Ok(())
}

/// Clicks on the switch of a row, and then at the same position again.
async fn click_twice(browser: &Browser, row: usize, id: &str) -> Result<()> {
    let switch = browser.find("switch", id).await?;
    switch.element().scroll_into_view().await?;
    let before = switch_tops(browser).await?;
    let switches = positions(browser, "#chain .switch").await?;
    let [left, top, right, bottom] = *switches.get(row).context("the row is missing")?;
    for message in ["is disabled.", "is enabled."] {
        click_at(browser, (left + right) / 2.0, (top + bottom) / 2.0).await?;
        browser.wait_for_text(&format!("{id} {message}")).await?;
        let after = switch_tops(browser).await?;
        ensure!(after == before, "the switches moved from {before:?} to {after:?}");
        for message in positions(browser, "[data-said]").await? {
            // The switch and its neighbours.
            let mut near = switches.iter().skip(row - 1).take(3);
            ensure!(
                !near.any(|switch| overlap(switch, &message)),
                "the message at {message:?} covers one of {switches:?}"
            );
        }
    }
    Ok(())
}

async fn a_second_click_on_the_same_spot_uses_the_same_switch(test: &mut BrowserTest) -> Result<()> {
    let server = empty_server().await?;
    let client = test.admin_client().await?;
    add_databases(&client, &["second", "third"]).await?;
    add_probed_http(&client, "remote", &server.url()).await?;
    add_databases(&client, &["last"]).await?;
    test.sign_in(Role::Editor).await?;
    let browser = &test.browser;
    for width in [320, 768, 1360] {
        browser.set_viewport(Viewport { theme: "light", width }).await?;
        test.open(1, "/authenticators").await?;
        click_twice(browser, 2, "third").await?;
    }
    browser.enable_javascript(false).await?;
    test.open(1, "/authenticators").await?;
    click_twice(browser, 2, "third").await?;
    browser.enable_javascript(true).await?;

    // An outage moves nothing.
    test.open(1, "/authenticators").await?;
    let before = switch_tops(browser).await?;
    drop(server);
    browser.wait_for_announcement("remote: Down").await?;
    let after = switch_tops(browser).await?;
    ensure!(after == before, "the switches moved from {before:?} to {after:?}");
    click_twice(browser, 3, "remote").await
}
