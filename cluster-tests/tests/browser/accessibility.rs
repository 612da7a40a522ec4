//! Accessibility: both themes, all widths, keyboard, screen readers and the display settings of the browser.

use anyhow::{Result, ensure};
use cluster_tests::browser::{
    Browser, BrowserTest, Viewport, run_browser_test, run_browser_test_on, structure_errors, tab_through, violations,
};
use cluster_tests::calls::create_user;
use cluster_tests::{Options, node_binary, wait_for, wait_for_page};
use portcullis::wire::pb::v1::Role;
use serde_json::{Value, json};
use thirtyfour::{By, Key};

use super::fixtures::{EXPAND_ALL, add_http, unreachable_server};

const NARROW: u32 = 320;
const WIDE: u32 = 1360;

/// Pages in the first of two tests, which run at the same time.
const FIRST_HALF: usize = 14;
/// Pages, each with a button that shows another state of it.
const PAGES: &[(&str, &str)] = &[
    ("/authenticators", ""),
    ("/authenticators/new", ""),
    ("/authenticators/new/rules", ""),
    ("/", ""),
    ("/?view=table", ""),
    ("/authenticators/new/password_based/postgresql", "Create authenticator"),
    ("/authenticators/new/password_based/redis", ""),
    ("/authenticators/new/password_based/http", "Test on all nodes"),
    ("/authenticators/new/jwt/none", ""),
    ("/authenticators/new/scram/built_in_database", ""),
    ("/authenticators/new/cinfo/none", ""),
    ("/chains/new", ""),
    ("/authenticators/password_based:built_in_database", ""),
    (
        "/authenticators/password_based:built_in_database/settings",
        "Save settings",
    ),
    ("/authenticators/password_based:built_in_database/delete", "Delete"),
    ("/authenticators/password_based:built_in_database/users", ""),
    (
        "/authenticators/password_based:built_in_database/users?prefix=missing",
        "",
    ),
    ("/authenticators/password_based:built_in_database/users/new", "Add user"),
    ("/authenticators/password_based:built_in_database/users/device-1", ""),
    ("/authenticators/password_based:built_in_database/users/import", ""),
    ("/authenticators/password_based:built_in_database/bulk", "Count users"),
    (
        "/authenticators/password_based:built_in_database/tenant?namespace=new",
        "",
    ),
    ("/authenticators/remote/settings", "Save settings"),
    ("/try?username=device-1", "Try login"),
    ("/permissions?username=member&topic=data/member", ""),
    ("/permissions/rules", ""),
    ("/groups/rules?name=meters", ""),
    (
        "/authenticators/password_based:built_in_database/users/member?topic=data/member",
        "",
    ),
    ("/authenticators/password_based:built_in_database/users/member/edit", ""),
    ("/denials", ""),
    ("/denials?kind=topics", ""),
    ("/bans", ""),
    ("/bans/new?name=203.0.113.0/24", ""),
    ("/bans/new", ""),
    ("/groups", ""),
    ("/namespaces", ""),
    ("/sites", ""),
    ("/sites/new", ""),
    ("/connect", ""),
    ("/connect/mosquitto", "Create key"),
    ("/authenticators/password_based:built_in_database/export", ""),
    ("/changes", ""),
    ("/changes/events", ""),
    ("/authenticators/remote/skip", ""),
    ("/authenticators/remote/changes", ""),
    ("/cluster", "Add node"),
    ("/operators", ""),
    ("/operators/accounts/ada", ""),
    ("/operators/sign-in", ""),
    ("/operators/sign-in/provider", "Test"),
    ("/settings", ""),
    ("/account", ""),
    ("/account/second-factor", ""),
    ("/help", ""),
    ("/help/password_based:mysql", ""),
    ("/nowhere", ""),
];

/// Creates a user and an authenticator with a disconnected backend.
async fn create_example_data(test: &BrowserTest) -> Result<()> {
    let client = test.admin_client().await?;
    add_http(&client, "remote", &unreachable_server().await?).await?;
    create_user(&client, "device-1", "secret").await?;
    crate::groups::add_group_with_member(&client, "meters", "member").await?;
    cluster_tests::calls::login(&client, "device-1", "wrong").await?;
    crate::fixtures::deny_topic(&client, "device-1", "config/1").await?;
    Ok(())
}

async fn sign_in_as_admin(test: &mut BrowserTest) -> Result<()> {
    test.browser.allow_in_console("status of 404");
    test.browser.allow_in_console("status of 422");
    test.sign_in(Role::Admin).await?;
    Ok(())
}

/// Opens a page, clicks the button if there is one, and expands all details.
async fn open_expanded(test: &BrowserTest, page: &str, button: Option<&str>) -> Result<()> {
    test.open(1, page).await?;
    if let Some(button) = button {
        // Disables the browser's validation, so that the node validates.
        let disable_validation = "for (const form of document.forms) form.noValidate = true";
        test.browser.run_script(disable_validation, vec![]).await?;
        test.browser.submit(button).await?;
    }
    test.browser.run_script(EXPAND_ALL, vec![]).await?;
    Ok(())
}

/// Checks both themes at both widths without reloading.
async fn check_all_viewports(test: &BrowserTest, has_navigation: bool) -> Result<Vec<String>> {
    let mut errors = Vec::new();
    for width in [WIDE, NARROW] {
        for theme in ["light", "dark"] {
            let viewport = Viewport { theme, width };
            test.browser.set_viewport(viewport).await?;
            let found = violations(&test.browser).await?;
            errors.extend(found.into_iter().map(|error| format!("{viewport:?}: {error}")));
        }
        let found = structure_errors(&test.browser, has_navigation).await?;
        errors.extend(found.into_iter().map(|error| format!("{width} pixels: {error}")));
    }
    test.browser
        .set_viewport(Viewport {
            theme: "light",
            width: WIDE,
        })
        .await?;
    test.browser.set_media_features(&[("forced-colors", "active")]).await?;
    errors.extend(
        violations(&test.browser)
            .await?
            .into_iter()
            .map(|error| format!("forced colours: {error}")),
    );
    Ok(errors)
}

async fn check_pages(pages: &[(&str, &str)]) -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 1), async |test| {
        create_example_data(test).await?;
        sign_in_as_admin(test).await?;
        let mut errors = Vec::new();
        for (page, button) in pages {
            let with_button = (!button.is_empty()).then_some(Some(*button));
            for button in [None].into_iter().chain(with_button) {
                open_expanded(test, page, button).await?;
                let found = check_all_viewports(test, *page != "/nowhere").await?;
                errors.extend(found.into_iter().map(|error| format!("{page} {button:?}: {error}")));
            }
        }
        test.browser.clear_cookies().await?;
        test.open(1, "/login").await?;
        errors.extend(check_all_viewports(test, false).await?);
        ensure!(errors.is_empty(), "{} errors:\n{}", errors.len(), errors.join("\n"));
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn authenticator_pages_are_accessible() -> Result<()> {
    check_pages(&PAGES[..FIRST_HALF]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_pages_are_accessible() -> Result<()> {
    check_pages(&PAGES[FIRST_HALF..]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_follow_the_display_settings_of_browser_and_account() -> Result<()> {
    let options = Options::new(node_binary!(), 1);
    let (cluster, browser) = tokio::try_join!(options.start(), Browser::with_font_size(32))?;
    run_browser_test_on(cluster, browser, async |test| {
        create_example_data(test).await?;
        test.part(large_text_and_reduced_motion_are_supported).await?;
        test.part(forced_colours_mark_the_current_page).await?;
        test.part(the_theme_follows_the_system_or_the_saved_choice).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_dashboard_works_with_keyboard_and_screen_reader() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 1), async |test| {
        // Before the example data: a disconnected backend is announced.
        test.part(unchanged_data_is_not_announced).await?;
        create_example_data(test).await?;
        test.part(the_keyboard_opens_search).await?;
        test.part(keyboard_shortcuts_are_off_while_typing).await?;
        test.part(keyboard_focus_is_visible).await
    })
    .await
}

async fn large_text_and_reduced_motion_are_supported(test: &mut BrowserTest) -> Result<()> {
    sign_in_as_admin(test).await?;
    test.browser
        .set_media_features(&[("prefers-reduced-motion", "reduce")])
        .await?;
    let mut errors = Vec::new();
    for (page, _) in PAGES.iter().filter(|(page, _)| *page != "/nowhere") {
        open_expanded(test, page, None).await?;
        let script = "
            const page = document.scrollingElement;
            const running = document.getAnimations().filter((animation) => animation.playState === 'running').length;
            return [getComputedStyle(document.documentElement).fontSize, page.scrollWidth - page.clientWidth, running]";
        let measured = test.browser.run_script(script, vec![]).await?;
        if measured != json!(["32px", 0, 0]) {
            errors.push(format!("{page}: font size, overflow, running animations: {measured}"));
        }
    }
    ensure!(errors.is_empty(), "{}", errors.join("\n"));
    Ok(())
}

async fn keyboard_focus_is_visible(test: &mut BrowserTest) -> Result<()> {
    sign_in_as_admin(test).await?;
    let mut hidden = Vec::new();
    for page in [
        "/authenticators",
        "/",
        "/authenticators/new",
        "/authenticators/new/password_based/http",
        "/authenticators/password_based:built_in_database",
        "/authenticators/password_based:built_in_database/users",
        "/try",
        "/cluster",
        "/operators",
        "/settings",
        "/account",
    ] {
        open_expanded(test, page, None).await?;
        let stops = tab_through(&test.browser).await?;
        ensure!(stops.len() > 10, "{page} has only {} focus stops", stops.len());
        for stop in stops {
            if stop.outline <= 0.0 || stop.visible_height < stop.height.min(24.0) - 1.0 {
                hidden.push(format!("{page}: {stop:?}"));
            }
        }
    }
    ensure!(hidden.is_empty(), "the focus is not visible at\n{}", hidden.join("\n"));
    Ok(())
}

async fn forced_colours_mark_the_current_page(test: &mut BrowserTest) -> Result<()> {
    sign_in_as_admin(test).await?;
    test.browser.set_media_features(&[("forced-colors", "active")]).await?;
    test.open(1, "/cluster").await?;
    let current = test.browser.driver().find(By::Css("nav.main [aria-current]")).await?;
    let outline = current.css_value("outline-style").await?;
    ensure!(
        outline == "solid" && current.prop("textContent").await?.as_deref() == Some("Cluster"),
        "the outline of the current page is {outline}"
    );
    let other = test
        .browser
        .driver()
        .find(By::Css("nav.main a:not([aria-current])"))
        .await?;
    ensure!(
        other.css_value("outline-style").await? == "none",
        "another page has an outline"
    );
    Ok(())
}

async fn unchanged_data_is_not_announced(test: &mut BrowserTest) -> Result<()> {
    test.sign_in(Role::Viewer).await?;
    test.open(1, "/cluster").await?;
    let observe = "
        window.updates = 0; window.announcements = [];
        const liveRegion = document.getElementById('spoken');
        const observe = (element, callback) =>
            new MutationObserver(callback).observe(element, { childList: true, subtree: true, characterData: true });
        observe(document.querySelector('main'), () => { window.updates += 1; });
        observe(liveRegion, () => { window.announcements.push(liveRegion.textContent); });";
    test.browser.run_script(observe, vec![]).await?;
    // Ages are updated once a second: ten updates are ten seconds.
    wait_for_page("ten updates of the page", async || {
        let updates = test.browser.run_script("return window.updates", vec![]).await?;
        Ok(updates.as_u64().filter(|updates| *updates >= 10))
    })
    .await?;
    let announcements = test.browser.run_script("return window.announcements", vec![]).await?;
    ensure!(announcements == json!([]), "unexpected announcements: {announcements}");
    Ok(())
}

async fn the_keyboard_opens_search(test: &mut BrowserTest) -> Result<()> {
    create_user(&test.admin_client().await?, "device-77", "secret").await?;
    test.sign_in(Role::Viewer).await?;
    let user = "/authenticators/password_based:built_in_database/users/device-77";
    for (typed, option, path) in [
        ("clust", "Cluster page", "/cluster"),
        ("device-7", "device-77 user", user),
    ] {
        test.open(1, "/authenticators").await?;
        let page = test.browser.driver().find(By::Tag("body")).await?;
        page.send_keys(Key::Control + "k").await?;
        test.browser.find("dialog", "Search").await?;
        test.browser.type_keys(typed).await?;
        wait_for_page(&format!("`{option}` as the only search result"), async || {
            let found = test.browser.all_with_role("option").await?;
            let names: Vec<_> = found.iter().map(|option| option.name.as_str()).collect();
            ensure!(names == [option], "{names:?}");
            Ok(Some(()))
        })
        .await?;
        test.browser.type_keys(Key::Enter + "").await?;
        test.browser.wait_for_path(path).await?;
    }
    Ok(())
}

async fn keyboard_shortcuts_are_off_while_typing(test: &mut BrowserTest) -> Result<()> {
    test.sign_in(Role::Viewer).await?;
    test.open(1, "/try").await?;
    let field = test.browser.find("textbox", "Username").await?;
    field.type_keys("gc?/g").await?;
    test.browser.wait_for_path("/try").await?;
    ensure!(
        test.browser.find("textbox", "Username").await?.value == "gc?/g",
        "the field does not contain the typed keys"
    );
    test.browser.run_script("document.activeElement.blur()", vec![]).await?;
    test.browser.type_keys("gc").await?;
    test.browser.wait_for_path("/cluster").await?;
    test.browser.type_keys("?").await?;
    test.browser.wait_for_path("/help").await?;
    let url = test.browser.driver().current_url().await?;
    ensure!(url.fragment() == Some("keys"), "the key `?` opens {url}");
    Ok(())
}

const BACKGROUND: &str = "return getComputedStyle(document.documentElement).backgroundColor";

async fn the_theme_follows_the_system_or_the_saved_choice(test: &mut BrowserTest) -> Result<()> {
    test.sign_in(Role::Viewer).await?;
    test.open(1, "/account").await?;
    let mut backgrounds = Vec::new();
    for theme in ["light", "dark"] {
        test.browser
            .set_media_features(&[("prefers-color-scheme", theme)])
            .await?;
        backgrounds.push(test.browser.run_script(BACKGROUND, vec![]).await?);
    }
    ensure!(
        backgrounds[0] != backgrounds[1],
        "both themes have the background {}",
        backgrounds[0]
    );

    test.browser
        .set_media_features(&[("prefers-color-scheme", "light")])
        .await?;
    test.browser.click("radio", "Dark").await?;
    test.browser.click_button("Save").await?;
    let theme = async || -> Result<Value> {
        test.browser
            .run_script("return document.documentElement.dataset.theme", vec![])
            .await
    };
    wait_for("the dark theme", async || Ok((theme().await? == "dark").then_some(()))).await?;
    // The node renders the theme, so that the page never flashes in the other one.
    test.open(1, "/cluster").await?;
    ensure!(theme().await? == "dark", "the theme is {}", theme().await?);
    ensure!(
        test.browser.run_script(BACKGROUND, vec![]).await? == backgrounds[1],
        "the background is not dark"
    );

    test.browser
        .run_script(
            "document.querySelector('form[action=\"/logout\"]').requestSubmit()",
            vec![],
        )
        .await?;
    test.browser.wait_for_path("/login").await?;
    ensure!(
        theme().await? == "dark",
        "the sign-in page does not use the saved theme"
    );
    test.sign_in(Role::Viewer).await?;
    test.open(1, "/authenticators").await?;
    ensure!(
        test.browser.run_script(BACKGROUND, vec![]).await? == backgrounds[1],
        "the background is not dark after signing in"
    );
    Ok(())
}
