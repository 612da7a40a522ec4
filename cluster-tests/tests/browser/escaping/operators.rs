//! Names of operators, keys and browsers.

use anyhow::Result;
use cluster_tests::browser::{BrowserTest, PASSWORD};
use cluster_tests::calls::{BUILT_IN, create_operator, set_enabled};
use portcullis::wire::pb::v1::Role;

use super::{
    NAMES, check_escaping, check_field, insert, sign_in_without_content_policy, wait_for_exact_text, wait_for_text_in,
};

pub(super) async fn operator_names_and_user_agents_are_escaped(test: &mut BrowserTest) -> Result<()> {
    sign_in_without_content_policy(test, Role::Admin).await?;
    let client = test.admin_client().await?;
    let browser = &test.browser;
    for name in NAMES {
        let created = create_operator(&client, name, Role::Admin).await?;
        test.open(1, "/operators").await?;
        wait_for_exact_text(browser, "tbody th", name).await?;
        // Pages show who changed an object.
        let other = test.cluster.client_with_key(1, Some(created.api_key)).await?;
        for enabled in [false, true] {
            set_enabled(&other, BUILT_IN, enabled).await?;
        }
        test.open(1, "/authenticators/password_based:built_in_database").await?;
        wait_for_text_in(browser, ".lead", &format!(" · changed by {name} ")).await?;

        test.open(1, "/operators").await?;
        browser
            .run_script("document.querySelector('details:has([name=name])').open = true", vec![])
            .await?;
        insert(browser, "Name", name).await?;
        browser.fill("Password", PASSWORD).await?;
        browser.click_button("Add account").await?;
        browser.wait_for_text("There is a problem").await?;
        check_escaping(browser).await?;
    }
    // HTTP headers allow only these characters.
    let agent = "'\"><img src=x onerror=localStorage.ran=1>";
    let http = reqwest::Client::builder().user_agent(agent).build()?;
    let form = format!("username=ada&password={}", PASSWORD.replace(' ', "+"));
    let request = http
        .post(test.url(1, "/login")?)
        .header("sec-fetch-site", "same-origin")
        .header("content-type", "application/x-www-form-urlencoded");
    request.body(form).send().await?;
    test.open(1, "/account").await?;
    wait_for_exact_text(browser, "tbody th", agent).await
}

pub(super) async fn sign_in_errors_are_escaped(test: &mut BrowserTest) -> Result<()> {
    sign_in_without_content_policy(test, Role::Viewer).await?;
    // Rate limiting returns the same response.
    test.browser.allow_in_console("status of 429");
    let browser = &test.browser;
    browser.clear_cookies().await?;
    for name in NAMES {
        test.open(1, "/login?next=/%22%3E%3Cimg%20src=x%20onerror=localStorage.ran=1%3E")
            .await?;
        check_escaping(browser).await?;
        insert(browser, "Username", name).await?;
        browser.fill("Password", "not a password").await?;
        browser.submit("Sign in").await?;
        check_field(browser, "Username", name).await?;
    }
    Ok(())
}
