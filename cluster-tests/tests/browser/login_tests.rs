//! The page *Try a login*.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cluster_tests::auth_server::{AuthServer, Reply};
use cluster_tests::browser::{Browser, BrowserTest, PASSWORD, PageResponse, WebClient, run_browser_test};
use cluster_tests::calls::{
    self, BUILT_IN, SCRAM, authenticator_status, create_authenticator, create_built_in, create_scram_with_user,
    create_user, create_user_of, delete_authenticator, get_authenticator, is_allowed,
};
use cluster_tests::token_fixtures::TokenFixtures;
use cluster_tests::{Options, node_binary, wait_for, wait_for_page};
use portcullis::wire::Client;
use portcullis::wire::pb::v1::{self, Role};
use serde_json::{Value, json};

use super::fixtures::{add_http, empty_server, unreachable_server};
use crate::fixtures::{BUILT_IN_NAME, EXPAND_ALL};

const JWT: &str = "jwt";
const BY_PASSWORD: &str = "Password or token";
const BY_SCRAM: &str = "SCRAM-SHA-256";
/// Login tests per account and minute.
const MAX_PER_MINUTE: usize = 30;

async fn add_jwt(client: &Client, settings: Value) -> Result<v1::Authenticator> {
    create_authenticator(client, json!({ "id": JWT, "mechanism": "jwt", "settings": settings })).await
}

/// Submits the form and waits for the result.
async fn submit_login(browser: &Browser, name: &str, secret: &str, method: &str) -> Result<()> {
    browser.fill("Username", name).await?;
    browser.fill("Password or token", secret).await?;
    browser.run_script(EXPAND_ALL, vec![]).await?;
    browser.select_option("Method", method).await?;
    browser.submit("Try login").await
}

async fn test_login(test: &BrowserTest, node: &str, name: &str, secret: &str, method: &str) -> Result<()> {
    test.open(1, "/try").await?;
    test.browser.select_option("Nodes", node).await?;
    submit_login(&test.browser, name, secret, method).await
}

/// One step of a result.
#[derive(Debug)]
struct Step {
    authenticator: String,
    verdict: String,
    reason: String,
    time: String,
}

/// Steps of the result, without decorative icons.
async fn steps(browser: &Browser) -> Result<Vec<Step>> {
    let script = "return [...document.querySelectorAll('.tab:has(:checked) + .panel .trace > li')].map((row) =>
        [...row.children].slice(1).map((cell) => cell.textContent.replace(/^[●◆▲✕○] /, '')))";
    let lines: Vec<[String; 4]> = serde_json::from_value(browser.run_script(script, vec![]).await?)?;
    let step = |[authenticator, verdict, reason, time]: [String; 4]| Step {
        authenticator,
        verdict,
        reason,
        time,
    };
    Ok(lines.into_iter().map(step).collect())
}

/// Checks the decision and each step with the start of its reason.
async fn check_result(browser: &Browser, decision: &str, expected: &[(&str, &str, &str)]) -> Result<()> {
    let shown = on_one_line(&browser.text_of(".tab:has(:checked) + .panel .verdict").await?);
    ensure!(shown == decision, "the decision is `{shown}`, not `{decision}`");
    let steps = steps(browser).await?;
    ensure!(steps.len() == expected.len(), "{steps:?}");
    for (step, (authenticator, verdict, reason)) in steps.iter().zip(expected) {
        ensure!(
            step.authenticator == *authenticator && step.verdict == *verdict && step.reason.starts_with(reason),
            "{step:?} is not {authenticator} {verdict} {reason}"
        );
        // A very quick step shows `< 0.01 ms`.
        let time = step.time.trim_start_matches("< ");
        let has_time = time.starts_with(|first: char| first.is_ascii_digit()) && time.ends_with('s');
        // Evaluating a precondition takes time; disabled steps and other methods do not.
        let is_time_valid = match *verdict {
            "Skipped" => has_time || step.time.is_empty(),
            "Not reached" => step.time.is_empty(),
            _ => has_time,
        };
        ensure!(is_time_valid, "the time of {step:?} is invalid");
    }
    Ok(())
}

fn on_one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn login_tests_explain_each_step_and_are_rate_limited() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 1), async |test| {
        test.part(a_login_test_shows_each_result_with_reason_and_time).await?;
        test.part(login_tests_support_scram_and_tokens).await?;
        test.part(login_tests_are_rate_limited).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn login_tests_run_on_every_node_and_leave_no_trace() -> Result<()> {
    let options = Options::new(node_binary!(), 3).set("telemetry", "log", "debug");
    run_browser_test(options, async |test| {
        test.part(login_tests_leave_no_password_and_no_metrics).await?;
        test.part(a_draft_is_tested_without_changing_the_chain).await?;
        test.part(a_login_test_highlights_differing_nodes).await
    })
    .await
}

async fn a_login_test_shows_each_result_with_reason_and_time(test: &mut BrowserTest) -> Result<()> {
    let client = test.admin_client().await?;
    create_built_in(&client, json!({ "id": "off", "enabled": false })).await?;
    let authenticator = json!({ "id": "other-listener", "precondition": "str_eq(listener,'tcp:other')" });
    create_built_in(&client, authenticator).await?;
    add_http(&client, "unreachable", &unreachable_server().await?).await?;
    for id in ["deciding", "last"] {
        create_built_in(&client, json!({ "id": id })).await?;
    }
    create_user_of(&client, "", "deciding", "ann", "the right one").await?;
    test.sign_in(Role::Editor).await?;
    let before = [
        (BUILT_IN_NAME, "Not found", "Unknown user"),
        ("off", "Skipped", "Switched off"),
        ("other-listener", "Skipped", "Precondition not met"),
        ("unreachable", "Error", "Backend is down"),
    ];
    for (name, password, decision, deciding, last) in [
        (
            "ann",
            "the right one",
            "● Allowed By deciding.",
            ("deciding", "Allowed", ""),
            ("last", "Not reached", ""),
        ),
        (
            "ann",
            "a wrong one",
            "✕ Denied Wrong password.",
            ("deciding", "Denied", "Wrong password"),
            ("last", "Not reached", ""),
        ),
        (
            "bob",
            "the right one",
            "✕ Denied unreachable is down.",
            ("deciding", "Not found", "Unknown user"),
            ("last", "Not found", "Unknown user"),
        ),
    ] {
        test_login(test, "n1 (this one)", name, password, BY_PASSWORD).await?;
        let expected = [&before[..], &[deciding, last]].concat();
        check_result(&test.browser, decision, &expected).await?;
        let duration = on_one_line(&test.browser.text_of("#result .head .muted").await?);
        ensure!(duration.ends_with('s'), "the duration is shown as {duration}");
        test.browser.wait_for_announcement(decision).await?;
        ensure!(
            test.browser.find("textbox", "Username").await?.value == name,
            "the user name is lost"
        );
    }
    for id in ["off", "other-listener", "unreachable"] {
        delete_authenticator(&client, id).await?;
    }

    let ignoring = empty_server().await?;
    add_http(&client, "http", &ignoring.url()).await?;
    let without_password = [
        (BUILT_IN_NAME, "Skipped", "Missing credential. No such user."),
        ("deciding", "Skipped", "Missing credential. The user exists."),
        ("last", "Skipped", "Missing credential. No such user."),
        ("http", "Not found", "Unknown user"),
    ];
    test.cluster.agree().await?;
    test_login(test, "n1 (this one)", "ann", "", BY_PASSWORD).await?;
    check_result(&test.browser, "✕ Denied Missing credential.", &without_password).await?;
    for id in ["deciding", "last", "http"] {
        delete_authenticator(&client, id).await?;
    }
    Ok(())
}

async fn login_tests_support_scram_and_tokens(test: &mut BrowserTest) -> Result<()> {
    let fixtures = TokenFixtures::stored()?;
    let token = fixtures.token("HS256")?;
    let (signed, signature) = token.rsplit_once('.').context("not a token")?;
    let forged = format!("{signed}.{}", signature.chars().rev().collect::<String>());
    let client = test.admin_client().await?;
    create_scram_with_user(&client, "ann", "the right one").await?;
    add_jwt(&client, fixtures.by_secret()?).await?;
    test.sign_in(Role::Editor).await?;
    let by_method = (BUILT_IN_NAME, "Skipped", "Other login method");
    for (name, secret, method, decision, expected) in [
        (
            "ann",
            "the right one",
            BY_SCRAM,
            "● Allowed By SCRAM, built-in database.",
            [
                by_method,
                ("SCRAM, built-in database", "Allowed", ""),
                ("JWT", "Not reached", ""),
            ],
        ),
        (
            "ann",
            "a wrong one",
            BY_SCRAM,
            "✕ Denied Wrong password.",
            [
                by_method,
                ("SCRAM, built-in database", "Denied", "Wrong password"),
                ("JWT", "Not reached", ""),
            ],
        ),
        (
            "myuser",
            token,
            BY_PASSWORD,
            "● Allowed By JWT.",
            [
                (BUILT_IN_NAME, "Not found", "Unknown user"),
                ("SCRAM, built-in database", "Skipped", "Other login method"),
                ("JWT", "Allowed", ""),
            ],
        ),
        (
            "myuser",
            &forged,
            BY_PASSWORD,
            "✕ Denied Wrong signature.",
            [
                (BUILT_IN_NAME, "Not found", "Unknown user"),
                ("SCRAM, built-in database", "Skipped", "Other login method"),
                ("JWT", "Not found", "Wrong signature"),
            ],
        ),
    ] {
        test_login(test, "n1 (this one)", name, secret, method).await?;
        check_result(&test.browser, decision, &expected)
            .await
            .with_context(|| format!("{name}, {method}"))?;
        ensure!(
            !test.browser.driver().source().await?.contains(secret),
            "the page contains the secret of {name}"
        );
    }
    Ok(())
}

/// The secret as text, and as accidentally printed bytes.
fn encodings_of(secret: &str) -> [String; 3] {
    let bytes = format!("{:?}", secret.as_bytes());
    let bytes = bytes.trim_matches(['[', ']']).to_owned();
    [secret.to_owned(), bytes, STANDARD.encode(secret)]
}

/// Page, cookies, form fields, requested URLs and storage. The password field keeps its input for the next test.
const BROWSER_STATE: &str = "
    const fields = [...document.querySelectorAll('input:not([type=password]), textarea')].map((field) => field.value);
    const urls = performance.getEntries().map((entry) => entry.name);
    return JSON.stringify([document.documentElement.outerHTML, location.href, document.referrer, document.cookie, fields, urls,
        { ...sessionStorage }, { ...localStorage }]);";

async fn login_tests_leave_no_password_and_no_metrics(test: &mut BrowserTest) -> Result<()> {
    const RIGHT: &str = "correct-Right-Password-5c1d";
    const WRONG: &str = "incorrect-Wrong-Password-9e7a";
    let client = test.admin_client().await?;
    create_user(&client, "ann", RIGHT).await?;
    create_scram_with_user(&client, "ann", RIGHT).await?;
    test.cluster.agree().await?;
    test.sign_in(Role::Editor).await?;
    for (secret, method, verdict) in [
        (RIGHT, BY_PASSWORD, "Allowed"),
        (WRONG, BY_PASSWORD, "Denied"),
        (RIGHT, BY_SCRAM, "Allowed"),
        (WRONG, BY_SCRAM, "Denied"),
    ] {
        test_login(test, "All nodes", "ann", secret, method).await?;
        let result = on_one_line(&test.browser.text_of("#result").await?);
        ensure!(
            result.contains(verdict) && result.contains("All nodes agree."),
            "{method}: {result}"
        );
        let state = test.browser.run_script(BROWSER_STATE, vec![]).await?;
        let state = format!("{state}{}", test.browser.driver().source().await?);
        ensure!(
            encodings_of(secret).iter().all(|encoded| !state.contains(encoded)),
            "{method}: the browser still has the password: {state}"
        );
    }
    for node in test.cluster.ids() {
        let log = test.cluster.node(node)?.log();
        ensure!(node > 1 || log.contains("DEBUG"), "the log level is not `debug`");
        for encoded in [RIGHT, WRONG].iter().flat_map(|secret| encodings_of(secret)) {
            ensure!(!log.contains(&encoded), "the log of n{node} contains {encoded}");
        }
    }
    // One real login, so that the counters are not empty.
    ensure!(is_allowed(&client, "ann", RIGHT).await?, "ann cannot log in");
    let counted = wait_for("the login to be counted", async || {
        let total = authenticator_status(&client, BUILT_IN).await?.total.unwrap_or_default();
        Ok((total.total > 0).then_some(total))
    })
    .await?;
    ensure!(
        [
            counted.total,
            counted.success,
            counted.failed,
            counted.nomatch,
            counted.failures
        ] == [1, 1, 0, 0, 0],
        "login tests are counted: {counted:?}"
    );
    let scram = authenticator_status(&client, SCRAM).await?.total.unwrap_or_default();
    ensure!(scram.total == 0, "login tests are counted: {scram:?}");
    delete_authenticator(&client, SCRAM).await?;
    calls::delete_user(&client, "ann").await?;
    Ok(())
}

async fn login_tests_are_rate_limited(test: &mut BrowserTest) -> Result<()> {
    let client = test.admin_client().await?;
    create_user(&client, "ann", "the right one").await?;
    // New accounts, because earlier parts count for the others.
    let mut web_clients = Vec::new();
    for name in ["limited", "other"] {
        calls::ensure_account(&client, name, Role::Editor, PASSWORD).await?;
        web_clients.push(WebClient::new(test.url(1, "")?)?.sign_in(name, PASSWORD).await?);
    }
    let fields = [
        ("username", "ann"),
        ("password", "the right one"),
        ("way", ""),
        ("node", "1"),
    ];
    let is_allowed_by_test = |response: &PageResponse| response.status == 200 && response.body.contains("Allowed");
    for number in 1..=MAX_PER_MINUTE {
        let response = web_clients[0].post("/try", &fields).await?;
        ensure!(is_allowed_by_test(&response), "login test {number}: {response:?}");
    }
    let refused = web_clients[0].post("/try", &fields).await?;
    ensure!(
        refused.status == 429 && !refused.body.contains("Allowed"),
        "the next login test is not refused: {refused:?}"
    );
    let wait = refused
        .body
        .split("Try again in ")
        .nth(1)
        .context("the page does not say when to try again")?;
    let seconds: u64 = wait.split(' ').next().unwrap_or_default().parse()?;
    ensure!(
        (1..=60).contains(&seconds),
        "the page says to wait for {seconds} seconds"
    );
    ensure!(
        !refused.body.contains("the right one"),
        "the page contains the password"
    );
    let other = web_clients[1].post("/try", &fields).await?;
    ensure!(is_allowed_by_test(&other), "another account is refused: {other:?}");
    ensure!(
        is_allowed(&client, "ann", "the right one").await?,
        "a login of a client is refused"
    );
    Ok(())
}

async fn a_login_test_highlights_differing_nodes(test: &mut BrowserTest) -> Result<()> {
    let fixtures = TokenFixtures::stored()?;
    // Each node reads the key from its own file. The file of node 3 has another key.
    for node in [1, 2, 3] {
        let folder = test.cluster.node(node)?.data_dir().join("secrets");
        fs::create_dir_all(&folder)?;
        let key = if node == 3 {
            STANDARD.encode("thirty-two bytes of an older key")
        } else {
            fixtures.secret()?
        };
        fs::write(folder.join("jwt"), key)?;
    }
    let client = test.admin_client().await?;
    create_user(&client, "ann", "the right one").await?;
    let by_file = json!({ "algorithm": "hmac-based", "secret": "file:jwt", "secret_base64_encoded": true });
    add_jwt(&client, by_file).await?;
    test.cluster.agree().await?;
    test.sign_in(Role::Editor).await?;
    let browser = &test.browser;

    test_login(test, "All nodes", "ann", "the right one", BY_PASSWORD).await?;
    let same = on_one_line(&browser.text_of("#result").await?);
    ensure!(
        same.matches("Allowed By").count() == 1 && same.contains("All nodes agree."),
        "equal results are not combined: {same}"
    );

    test_login(test, "All nodes", "myuser", fixtures.token("HS256")?, BY_PASSWORD).await?;
    browser.wait_for_text("Different on n3.").await?;
    let unknown = (BUILT_IN_NAME, "Not found", "Unknown user");
    check_result(browser, "● Allowed By JWT.", &[unknown, ("JWT", "Allowed", "")]).await?;
    browser
        .find("radio", "n1")
        .await?
        .type_keys(thirtyfour::Key::Left + "")
        .await?;
    check_result(
        browser,
        "✕ Denied Wrong signature.",
        &[unknown, ("JWT", "Not found", "Wrong signature")],
    )
    .await?;
    Ok(())
}

async fn a_draft_is_tested_without_changing_the_chain(test: &mut BrowserTest) -> Result<()> {
    let denying = AuthServer::start(|_| Reply::json(json!({ "result": "deny" }))).await?;
    let allowing = AuthServer::start(|_| Reply::json(json!({ "result": "allow", "is_superuser": true }))).await?;
    let client = test.admin_client().await?;
    add_http(&client, "http", &denying.url()).await?;
    test.cluster.agree().await?;
    let stored = get_authenticator(&test.admin_client().await?, "http").await?;
    test.sign_in(Role::Editor).await?;
    let browser = &test.browser;
    test.open(1, "/authenticators/http/settings").await?;
    browser.fill("URL", &allowing.url()).await?;
    browser.click_button("Try a login").await?;
    browser.wait_for_path("/try").await?;
    browser
        .wait_for_text("This test uses the unsaved draft of http.")
        .await?;
    let unknown = (BUILT_IN_NAME, "Not found", "Unknown user");
    submit_login(browser, "ann", "a password", BY_PASSWORD).await?;
    check_result(browser, "● Allowed By http.", &[unknown, ("http", "Allowed", "")]).await?;
    let result = on_one_line(&browser.text_of("#result").await?);
    ensure!(
        result.contains("All nodes agree.") && result.contains("Superuser Yes"),
        "{result}"
    );
    browser
        .wait_for_text("This test uses the unsaved draft of http.")
        .await?;
    ensure!(
        !is_allowed(&client, "ann", "a password").await?,
        "the draft is used for logins"
    );

    browser.click_link("Without it").await?;
    wait_for_page("the form without the draft", async || {
        Ok((browser.path().await? == "/try").then_some(()))
    })
    .await?;
    submit_login(browser, "ann", "a password", BY_PASSWORD).await?;
    let denied = ("http", "Denied", "Not authorized");
    check_result(browser, "✕ Denied Not authorized.", &[unknown, denied]).await?;
    let current = get_authenticator(&test.admin_client().await?, "http").await?;
    ensure!(current == stored, "the draft was stored: {stored:?} {current:?}");
    ensure!(
        !is_allowed(&client, "ann", "a password").await?,
        "the draft is used for logins"
    );
    delete_authenticator(&client, "http").await?;
    Ok(())
}
