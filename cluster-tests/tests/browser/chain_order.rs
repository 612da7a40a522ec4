//! Reordering a chain.

use anyhow::{Result, ensure};
use cluster_tests::browser::{Browser, BrowserTest, WebClient, run_browser_test};
use cluster_tests::calls::{BUILT_IN, global_chain};
use cluster_tests::{Options, node_binary, wait_for_page};
use portcullis::wire::pb::v1::{self, Role};
use thirtyfour::Key;

use super::fixtures::add_databases;
use crate::fixtures::{BUILT_IN_NAME, choose_in_menu};

const INITIAL: [&str; 3] = [BUILT_IN, "second", "third"];
const THIRD_FIRST: [&str; 3] = ["third", BUILT_IN, "second"];

/// Ids of the rows in order.
async fn rows(browser: &Browser) -> Result<Vec<String>> {
    let script = "return [...document.querySelectorAll('#chain > li')].map((row) => row.dataset.id)";
    Ok(serde_json::from_value(browser.run_script(script, vec![]).await?)?)
}

async fn wait_for_order(browser: &Browser, order: [&str; 3]) -> Result<()> {
    wait_for_page(&format!("the order {order:?}"), async || {
        let rows = rows(browser).await?;
        ensure!(rows == order, "the order is {rows:?}");
        Ok(Some(()))
    })
    .await
}

/// Stored order.
async fn stored_order(test: &BrowserTest) -> Result<Vec<String>> {
    global_chain(&test.admin_client().await?).await
}

/// Restores the initial order and opens the chain as editor.
async fn open_initial_chain(test: &BrowserTest) -> Result<WebClient> {
    let request = v1::ReorderAuthenticatorsRequest {
        ids: INITIAL.map(str::to_owned).to_vec(),
        ..v1::ReorderAuthenticatorsRequest::default()
    };
    let client = test.admin_client().await?;
    client.authenticators().reorder(request).await?;
    let web_client = test.sign_in(Role::Editor).await?;
    test.open(1, "/authenticators").await?;
    wait_for_order(&test.browser, INITIAL).await?;
    Ok(web_client)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_chain_is_reordered_by_mouse_keyboard_and_buttons_and_no_change_is_overwritten() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 1), async |test| {
        add_databases(&test.admin_client().await?, &INITIAL[1..]).await?;
        test.part(an_authenticator_is_moved_by_dragging).await?;
        test.part(an_authenticator_is_moved_with_the_keyboard).await?;
        test.part(an_authenticator_is_moved_with_buttons).await?;
        test.part(concurrent_reordering_shows_the_current_order).await
    })
    .await
}

async fn an_authenticator_is_moved_by_dragging(test: &mut BrowserTest) -> Result<()> {
    let web_client = open_initial_chain(test).await?;
    let other = test.second_browser(&web_client).await?;
    other.open(&test.url(1, "/authenticators")?).await?;
    wait_for_order(&other, INITIAL).await?;

    let browser = &test.browser;
    let grip = browser.find("button", "Move third").await?;
    let top = browser
        .find("button", &format!("Move {BUILT_IN_NAME}"))
        .await?
        .element()
        .rect()
        .await?;
    let from = grip.element().rect().await?;
    let up = (top.y - from.y) as i64;
    let drag = browser
        .driver()
        .action_chain()
        .move_to_element_center(grip.element())
        .click_and_hold();
    let drag = (0..4).fold(drag, |drag, _| drag.move_by_offset(0, up / 4 - 3));
    drag.perform().await?;
    wait_for_order(browser, THIRD_FIRST).await?;
    ensure!(
        stored_order(test).await? == INITIAL,
        "the order was stored before the drop"
    );
    browser.driver().action_chain().release().perform().await?;
    browser.wait_for_announcement("third is now step 1.").await?;
    ensure!(stored_order(test).await? == THIRD_FIRST, "the new order was not stored");
    wait_for_order(&other, THIRD_FIRST).await?;
    wait_for_order(browser, THIRD_FIRST).await?;
    browser.submit("Undo").await?;
    wait_for_order(browser, INITIAL).await?;
    ensure!(stored_order(test).await? == INITIAL, "the drag was not undone");
    other.close().await
}

async fn an_authenticator_is_moved_with_the_keyboard(test: &mut BrowserTest) -> Result<()> {
    open_initial_chain(test).await?;
    let browser = &test.browser;
    let grip = browser.find("button", "Move third").await?;
    ensure!(grip.description.contains("Press space to lift"), "{grip:?}");
    grip.element().focus().await?;
    let steps = |keys: Vec<(Key, &'static str)>| async move {
        for (key, announcement) in keys {
            browser.type_keys(key + "").await?;
            browser.wait_for_announcement(announcement).await?;
        }
        anyhow::Ok(())
    };
    steps(vec![
        (Key::Space, "third is lifted. Position 3 of 3."),
        (Key::Up, "Position 2 of 3."),
        (Key::Home, "Position 1 of 3."),
        (Key::Escape, "third is back at its position."),
    ])
    .await?;
    wait_for_order(browser, INITIAL).await?;
    ensure!(stored_order(test).await? == INITIAL, "a cancelled move was stored");
    ensure!(browser.focused_name().await? == "Move third", "the focus is lost");
    steps(vec![
        (Key::Enter, "third is lifted. Position 3 of 3."),
        (Key::Up, "Position 2 of 3."),
        (Key::Up, "Position 1 of 3."),
    ])
    .await?;
    // chromedriver repeats a command during which a page loads, and a second space would lift the row again.
    let drop_once = "const grip = document.activeElement; \
        if (grip.getAttribute('aria-pressed') === 'true') grip.dispatchEvent(new KeyboardEvent('keydown', { key: ' ' }))";
    browser.run_script(drop_once, vec![]).await?;
    browser.wait_for_announcement("third is now step 1.").await?;
    ensure!(browser.focused_name().await? == "Move third", "the focus is lost");
    ensure!(
        !browser.find("button", "Move third").await?.is("pressed"),
        "the button is still pressed"
    );
    ensure!(stored_order(test).await? == THIRD_FIRST, "the new order was not stored");
    Ok(())
}

async fn an_authenticator_is_moved_with_buttons(test: &mut BrowserTest) -> Result<()> {
    open_initial_chain(test).await?;
    let browser = &test.browser;
    for (name, button, reason) in [
        ("third", "Move down", "It is already the last."),
        (BUILT_IN_NAME, "Move up", "It is already the first."),
    ] {
        browser
            .click("DisclosureTriangle", &format!("More about {name}"))
            .await?;
        let button = browser.find("button", button).await?;
        ensure!(button.is("disabled") && button.description == reason, "{button:?}");
        browser.type_keys(Key::Escape + "").await?;
    }
    for (name, button, step) in [("second", "Move up", 1), (BUILT_IN_NAME, "Move down", 2)] {
        choose_in_menu(browser, name, button).await?;
        browser.wait_for_text(&format!("{name} is now step {step}.")).await?;
        wait_for_order(browser, ["second", BUILT_IN, "third"]).await?;
        browser.submit("Undo").await?;
        wait_for_order(browser, INITIAL).await?;
    }
    choose_in_menu(browser, "third", "Move to top").await?;
    wait_for_order(browser, THIRD_FIRST).await?;
    choose_in_menu(browser, "third", "Move to bottom").await?;
    wait_for_order(browser, INITIAL).await?;
    browser.find("button", "Undo").await?;
    browser.run_script("expireMessage()", vec![]).await?;
    ensure!(
        !browser.has("button", "Undo").await?,
        "the message does not close itself"
    );
    ensure!(stored_order(test).await? == INITIAL, "the new order was not stored");
    Ok(())
}

async fn concurrent_reordering_shows_the_current_order(test: &mut BrowserTest) -> Result<()> {
    const THEIRS: [&str; 3] = ["second", BUILT_IN, "third"];
    let web_client = open_initial_chain(test).await?;
    test.browser.allow_in_console("status of 412");
    let browser = &test.browser;
    ensure!(
        !browser.text().await?.contains("Another editor"),
        "the page shows a conflict too early"
    );
    browser.find("button", "Move third").await?.element().focus().await?;
    browser.type_keys(Key::Space + "").await?;
    browser.wait_for_announcement("third is lifted").await?;
    // The page does not reload while a row is being moved.
    let (before, after) = (INITIAL.join(" "), THEIRS.join(" "));
    let fields = [("chain", "global"), ("was", &*before), ("order", &*after)];
    ensure!(
        web_client.post("/authenticators/order", &fields).await?.status == 303,
        "the other change was refused"
    );
    browser.type_keys(Key::Home + "").await?;
    browser.wait_for_announcement("Position 1 of 3.").await?;
    wait_for_order(browser, THIRD_FIRST).await?;
    browser.type_keys(Key::Space + "").await?;
    browser.wait_for_text("Another editor changed the chain first.").await?;
    wait_for_order(browser, THEIRS).await?;
    ensure!(stored_order(test).await? == THEIRS, "the other change was overwritten");
    browser.click_button("Apply mine").await?;
    wait_for_order(browser, THIRD_FIRST).await?;
    ensure!(
        stored_order(test).await? == THIRD_FIRST,
        "the own change was not stored"
    );
    Ok(())
}
