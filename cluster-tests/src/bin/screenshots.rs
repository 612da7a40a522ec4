//! Takes the screenshots of the dashboard for the documentation: both themes, and three widths.

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use cluster_tests::auth_server::{AuthServer, Reply};
use cluster_tests::browser::{BrowserTest, Viewport, run_browser_test};
use cluster_tests::calls::{create_authenticator, create_built_in, credentials, message, set_algorithm};
use cluster_tests::{Options, wait_at_most};
use portcullis::wire::Client;
use portcullis::wire::pb::v1::{self, Role};
use serde_json::json;

const FOLDER: &str = "target/screenshots";
const DATABASE: &str = "/authenticators/password_based:built_in_database";

fn main() -> ExitCode {
    // This program also runs as the nodes, so that one `cargo run` builds everything.
    if std::env::args().nth(1).as_deref() == Some("serve") {
        return portcullis::cli::main();
    }
    match take() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("screenshots: {error:#}");
            ExitCode::FAILURE
        }
    }
}

#[tokio::main]
async fn take() -> Result<()> {
    // The argument is the number of minutes of logins before the first picture.
    let minutes = std::env::args().nth(1).map_or(Ok(1), |text| text.parse())?;
    std::fs::create_dir_all(FOLDER)?;
    let options = Options::as_shipped(std::env::current_exe()?, 3).set("dashboard", "cluster_name", "example");
    run_browser_test(options, async |test| {
        test.browser.allow_in_console("status of 422");
        test.web_client(Role::Admin).await?;
        pictures(test, "sign-in", "/login", "").await?;
        test.sign_in(Role::Admin).await?;
        pictures(test, "overview-new", "/", "").await?;
        let mut server = create_example_data(test).await?;
        tokio::select! {
        result = log_in_forever(test) => result?,
        result = visit_pages(test, &mut server, Duration::from_mins(minutes)) => result?,
        }
        test.cluster.node_mut(3)?.kill().await?;
        test.open(1, "/").await?;
        test.browser.wait_for_text("Quorum 2 of 3").await?;
        for (name, page) in [
            ("overview", "/"),
            ("authenticators", "/authenticators"),
            ("cluster", "/cluster"),
        ] {
            pictures(test, &format!("{name}-node-down"), page, "").await?;
        }
        println!("The pictures are in {FOLDER}");
        Ok(())
    })
    .await
}

async fn visit_pages(test: &BrowserTest, server: &mut AuthServer, span: Duration) -> Result<()> {
    let started = std::time::Instant::now();
    let wait = async |time| {
        wait_at_most("logins for the chart", span, async || {
            Ok((started.elapsed() >= time).then_some(()))
        })
        .await
    };
    wait(span * 3 / 4).await?;
    pictures(test, "overview-healthy", "/", "").await?;
    pictures(test, "status-by-node", "/authenticators", "").await?;
    server.stop().await;
    wait(span).await?;
    let postgresql = "/authenticators/new/password_based/postgresql";
    for (name, page, button) in [
        ("choose-type", "/authenticators/new", ""),
        ("add-authenticator", postgresql, ""),
        ("form-errors", postgresql, "Create authenticator"),
        (
            "edit-authenticator",
            "/authenticators/password_based:http/settings",
            "Test on all nodes",
        ),
        ("users", "/users", ""),
        (
            "user",
            &format!("{DATABASE}/users/meter-001?topic=data/east/meter-001/kwh"),
            "",
        ),
        ("import", &format!("{DATABASE}/users/import"), ""),
        (
            "permissions",
            "/permissions?username=meter-004&topic=data/east/meter-004/kwh",
            "",
        ),
        ("group", "/groups/rules?name=meters", ""),
        ("denied-topics", "/denials?kind=topics", ""),
        ("cluster", "/cluster", ""),
        ("changes", "/changes", ""),
        ("events", "/changes/events", ""),
        ("operators", "/operators", ""),
        ("settings", "/settings", ""),
        ("account", "/account", ""),
        ("connect", "/connect", ""),
        ("help", "/help", ""),
        ("denials", "/denials", ""),
        ("bans", "/bans", ""),
        ("new-ban", "/bans/new", ""),
        ("groups", "/groups", ""),
        ("namespaces", "/namespaces", ""),
        ("sites", "/sites", ""),
        ("try", "/try?username=gateway-003", "Try login"),
        ("authenticator", DATABASE, ""),
        ("authenticators", "/authenticators", ""),
        ("overview", "/", ""),
    ] {
        pictures(test, name, page, button).await?;
    }
    Ok(())
}

/// Opens a page, submits it if there is a button, and saves its pictures.
async fn pictures(test: &BrowserTest, name: &str, page: &str, button: &str) -> Result<()> {
    test.open(1, page).await?;
    if name == "try" {
        test.browser.fill("Password or token", "its password").await?;
    }
    if name == "status-by-node" {
        let open_second_status = "document.querySelectorAll('details.nodes')[1].open = true";
        test.browser.run_script(open_second_status, vec![]).await?;
    }
    if !button.is_empty() {
        test.browser.submit(button).await?;
    }
    for (suffix, theme, width) in [
        ("-phone", "light", 390),
        ("-tablet", "light", 900),
        ("", "light", 1360),
        ("-dark", "dark", 1360),
    ] {
        test.browser.set_viewport(Viewport { theme, width }).await?;
        test.browser
            .run_script(
                "scrollTo(0, 0); document.getAnimations().forEach((one) => one.finish())",
                vec![],
            )
            .await?;
        test.browser
            .save_screenshot(&Path::new(FOLDER).join(format!("{name}{suffix}.png")))
            .await?;
    }
    Ok(())
}

/// Meters are built-in users. The returned server knows the gateways.
async fn create_example_data(test: &BrowserTest) -> Result<AuthServer> {
    let client = test.admin_client().await?;
    let server = AuthServer::start(|request| {
        Reply::json(json!({ "result": if request.text().contains("gateway") { "allow" } else { "ignore" } }))
    })
    .await?;
    let settings = json!({ "method": "post", "url": server.url(), "body": { "username": "${username}", "password": "${password}" } });
    create_authenticator(
        &client,
        json!({ "mechanism": "password_based", "backend": "http", "onFailure": "DENY", "settings": settings }),
    )
    .await?;
    let settings = json!({ "algorithm": "hmac-based", "secret": "0123456789abcdef0123456789abcdef" });
    create_authenticator(&client, json!({ "mechanism": "jwt", "settings": settings })).await?;
    create_built_in(&client, json!({ "id": "old-devices", "enabled": false })).await?;
    set_algorithm(&client, json!({ "name": "argon2id" })).await?;
    create_fleet(&client).await?;
    Ok(server)
}

/// The fleet of the manual, with more meters and some denied topics.
async fn create_fleet(client: &Client) -> Result<()> {
    let rule = |permission, action, topic| json!({"permission": permission, "action": action, "topic": topic});
    let meters = [
        rule("allow", "publish", "data/${client_attrs.region}/${username}/#"),
        rule("allow", "subscribe", "tariffs/${client_attrs.region}/#"),
    ];
    let sets: v1::SetRuleSetsRequest = message(json!({"sets": [
        {"name": "meters", "acl": meters},
        {"name": "readers", "acl": [rule("allow", "subscribe", "data/#")]},
        {"name": "quarantine", "acl": [rule("deny", "all", "$everything")]},
    ]}))?;
    client.rule_sets().set(sets).await?;

    let mut users = vec![json!({"userId": "billing", "groups": ["readers"]})];
    for number in 1..=60 {
        let groups: &[&str] = if number == 4 {
            &["quarantine", "meters"]
        } else {
            &["meters"]
        };
        users.push(json!({"userId": format!("meter-{number:03}"), "groups": groups, "attributes": {"region": "east"}}));
    }
    for user in users {
        let request: v1::CreateUserRequest = message(json!({"user": user, "password": {"password": "its password"}}))?;
        client.users().create(request).await?;
    }

    for (name, address, action, topic, times) in [
        ("billing", "10.1.0.30", "PUBLISH", "tariffs/east/now", 1),
        ("meter-002", "10.4.2.11", "SUBSCRIBE", "tariffs/west/#", 4),
        ("meter-004", "10.4.2.13", "PUBLISH", "data/east/meter-004/kwh", 37),
        ("meter-001", "10.4.2.10", "PUBLISH", "data/west/meter-001/kwh", 12),
    ] {
        let accesses = vec![json!({"action": action, "topic": topic}); times];
        let request: v1::AuthorizeRequest =
            message(json!({"username": name, "peerHost": address, "accesses": accesses}))?;
        client.login().authorize(request).await?;
    }
    Ok(())
}

async fn log_in_forever(test: &BrowserTest) -> Result<()> {
    let clients = futures_util::future::try_join_all([1, 2, 3].map(|node| test.cluster.client(node))).await?;
    let mut ticks = tokio::time::interval(Duration::from_millis(60));
    for (turn, client) in clients.iter().cycle().enumerate() {
        ticks.tick().await;
        let (kind, password) = match turn % 23 {
            0 => ("meter", "wrong"),
            1 => ("pump", "unknown"),
            2..8 => ("gateway", "its password"),
            _ => ("meter", "its password"),
        };
        let mut request = credentials(&format!("{kind}-{:03}", turn % 60 + 1), password);
        request.peer_host = format!("10.4.2.{}", turn % 60 + 10);
        client.login().authenticate(request).await?;
    }
    Ok(())
}
