//! What every proxy must do with Portcullis, and nginx.

use std::net::{IpAddr, SocketAddr};

use anyhow::{Context as _, Result};
use cluster_tests::auth_server::{AuthServer, Reply};
use cluster_tests::calls::update_authenticator;
use cluster_tests::guesses::set_limits;
use cluster_tests::manual::Page;
use cluster_tests::servers::Nginx;
use cluster_tests::token_fixtures::{hs256_authenticator, hs256_token};
use cluster_tests::{Options, TIMEOUT, node_binary, wait_for};
use reqwest::{Client, Method, RequestBuilder, Url};
use serde_json::{Value, json};

use super::manual::check_as_documented;
use super::setup::{ADA, AdapterTest, LOGINS};
use crate::command_line::shell::Shell;

/// The application behind the proxy, and its port. It responds with all `Remote-User` headers that it gets, or at `/groups`
/// and `/tenant` with all headers of that name.
pub(super) async fn application() -> Result<(AuthServer, u16)> {
    let server = AuthServer::start(|request| {
        let head = request.head.to_lowercase();
        let name = if request.line().contains("/groups") {
            "remote-groups:"
        } else if request.line().contains("/tenant") {
            "remote-tenant:"
        } else {
            "remote-user:"
        };
        let values = head.lines().filter_map(|line| line.strip_prefix(name));
        Reply::json(values.map(str::trim).collect::<String>())
    })
    .await?;
    let port = Url::parse(&server.url())?.port().unwrap();
    Ok((server, port))
}

/// A visitor that claims to be another user.
fn visit(proxy: SocketAddr) -> RequestBuilder {
    let request = Client::new()
        .post(format!("http://{proxy}/shop/cart?listener=other"))
        .timeout(TIMEOUT);
    let request = request.header("cookie", &b"city=Z\xfcrich"[..]);
    request.header("remote-user", "root").body("x")
}

/// `undecided` is the status that the proxy sends if there is no decision.
pub(super) async fn check_proxy(proxy: SocketAddr, undecided: u16) -> Result<()> {
    let anonymous = visit(proxy).send().await?;
    assert!(
        anonymous.status() == 401 && anonymous.headers().contains_key("www-authenticate"),
        "{anonymous:?}"
    );
    for ((name, password), status) in LOGINS.into_iter().zip([200, 401, 401, undecided]) {
        assert_eq!(
            visit(proxy).basic_auth(name, Some(password)).send().await?.status(),
            status,
            "{name}"
        );
    }
    // Proxies pass this header on, and gRPC reports a missed deadline with status 200.
    for (name, password) in LOGINS.into_iter().skip(1) {
        let hurried = visit(proxy)
            .header("grpc-timeout", "1n")
            .basic_auth(name, Some(password));
        assert_ne!(hurried.send().await?.status(), 200, "{name}");
    }
    let token = hs256_token(&json!({"sub": "joe "}));
    for (request, user) in [
        (visit(proxy).basic_auth(ADA.0, Some(ADA.1)), "ada"),
        (visit(proxy).bearer_auth(&token), "joe%20"),
        (visit(proxy).basic_auth("root", Some(&token)), "joe%20"),
        (visit(proxy).bearer_auth(hs256_token(&json!({}))), ""),
    ] {
        assert_eq!(request.send().await?.error_for_status()?.text().await?, user);
    }
    assert_eq!(visit_in_groups(proxy, &[]).await?, (200, ",".to_owned()));
    assert_eq!(
        visit_in_groups(proxy, &["a b", "c"]).await?,
        (200, "a%20b,c".to_owned())
    );
    for (attributes, tenant) in [(json!({"tns": "acme"}), "acme"), (json!({}), ",")] {
        let request = Client::new().get(format!("http://{proxy}/tenant")).timeout(TIMEOUT);
        let token = hs256_token(&json!({"sub": "billing", "client_attrs": attributes}));
        let response = request
            .header("remote-tenant", "zeta")
            .bearer_auth(token)
            .send()
            .await?;
        assert_eq!(response.error_for_status()?.text().await?, tenant);
    }
    Ok(())
}

/// Returns the status, and the groups that the application has seen. The visitor claims the group `staff` in its path and in a header.
async fn visit_in_groups(proxy: SocketAddr, groups: &[&str]) -> Result<(u16, String)> {
    let token = hs256_token(&json!({"sub": "joe", "client_attrs": {"groups": groups.join(",")}}));
    let request = Client::new().get(format!("http://{proxy}/groups/group/staff/forward-auth"));
    let request = request.timeout(TIMEOUT).header("remote-groups", "staff");
    let response = request.bearer_auth(token).send().await?;
    Ok((response.status().as_u16(), response.text().await?))
}

/// Changes the lines of a proxy as the manual says under "Demand a group".
pub(super) fn demanding_staff(lines: &str) -> String {
    lines.replace("/forward-auth", "/group//ops/admins,staff/forward-auth")
}

/// Checks a proxy that demands the group `/ops/admins` or `staff`.
pub(super) async fn check_demanded_group(proxy: SocketAddr) -> Result<()> {
    assert_eq!(visit(proxy).send().await?.status(), 401);
    assert_eq!(visit(proxy).basic_auth(ADA.0, Some(ADA.1)).send().await?.status(), 403);
    assert_eq!(visit_in_groups(proxy, &["ops/admins"]).await?.0, 403);
    assert_eq!(visit_in_groups(proxy, &["quarantine"]).await?.0, 403);
    assert_eq!(visit_in_groups(proxy, &["/ops/admins"]).await?.0, 200);
    assert_eq!(
        visit_in_groups(proxy, &["c", "staff"]).await?,
        (200, "staff,c".to_owned())
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nginx_can_demand_a_group() -> Result<()> {
    let mut test = AdapterTest::start().await?;
    let proxy = test.ports.take()?;
    let (_application, port) = application().await?;
    let lines = test.lines("nginx", 0).replace(":8080", &format!(":{port}"));
    let _nginx = Nginx::start(proxy, &demanding_staff(&lines)).await?;
    check_demanded_group(proxy).await?;

    let shell = Shell::new(&test.cluster, 1)?;
    let why = "the proxy demands the group `/ops/admins` or `staff`, and the user is in `quarantine`";
    wait_for("the denial is listed", async || {
        Ok(shell.text("denials --output json").await?.contains(why).then_some(()))
    })
    .await?;
    shell.text("user update ada --group staff").await?;
    assert_eq!(visit(proxy).basic_auth(ADA.0, Some(ADA.1)).send().await?.status(), 200);

    // Another adapter would ignore the group.
    let other = Client::new().post(test.url(&format!("/key/{}/group/staff/rabbitmq/user", test.key)));
    assert_eq!(other.send().await?.status(), 404);
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nginx_before_emqx_and_portcullis_lets_no_caller_name_its_address() -> Result<()> {
    let options = Options::new(node_binary!(), 1).set("http", "trusted_proxies", vec!["127.0.0.1"]);
    let mut test = AdapterTest::start_with(options).await?;
    let proxy = test.ports.take()?;
    let (_broker, port) = application().await?;
    let manual = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/emqx-api.md"))?;
    let lines = manual
        .split("```")
        .find_map(|block| block.strip_prefix("nginx"))
        .context("no nginx")?;
    let lines = lines.replace("127.0.0.1:7602", &test.cluster.node(1)?.http.to_string());
    let _nginx = Nginx::start(proxy, &lines.replace(":18083", &format!(":{port}"))).await?;

    let shell = Shell::new(&test.cluster, 1)?;
    let office = shell.with_new_key("office --role editor --from 127.0.7.1").await?;
    for (method, path) in [(Method::GET, "banned"), (Method::DELETE, "authorization/cache")] {
        for (last_byte, is_admitted) in [(1, true), (2, false)] {
            let caller = Client::builder()
                .local_address(IpAddr::from([127, 0, 7, last_byte]))
                .build()?;
            let request = caller.request(method.clone(), format!("http://{proxy}/api/v5/{path}"));
            let request = request.bearer_auth(office.key()).header("x-forwarded-for", "127.0.7.1");
            let status = request.timeout(TIMEOUT).send().await?.status();
            assert_eq!(status.is_success(), is_admitted, "{path}: {status}");
        }
    }
    test.passed()
}

/// Locks a name of its own with one guess. Returns the status of the next one, and whether that says when to retry.
pub(super) async fn visit_locked(test: &AdapterTest, proxy: SocketAddr) -> Result<(u16, bool)> {
    set_limits(&test.cluster.client(1).await?, [1, 10, 30]).await?;
    let guess = |password| visit(proxy).basic_auth(proxy.port(), Some(password)).send();
    assert_eq!(guess("first").await?.status(), 401);
    let locked = guess("second").await?;
    Ok((locked.status().as_u16(), locked.headers().contains_key("retry-after")))
}

/// A visitor that is cut off is refused its next request, on the same connection to the proxy or another.
pub(super) async fn check_cut_off(test: &AdapterTest, proxy: SocketAddr) -> Result<()> {
    let (shell, name) = (Shell::new(&test.cluster, 1)?, format!("cut{}", proxy.port()));
    for command in [
        "user disable NAME",
        "user rotate NAME --generate --overlap 0s",
        "ban add --username NAME",
    ] {
        let name = format!("{name}-{}", command.len());
        shell
            .text(&format!("user create {name} --password-stdin <<< pw"))
            .await?;
        let status = async || {
            anyhow::Ok(
                visit(proxy)
                    .basic_auth(&name, Some("pw"))
                    .send()
                    .await?
                    .status()
                    .as_u16(),
            )
        };
        assert_eq!(status().await?, 200);
        shell.text(&command.replace("NAME", &name)).await?;
        assert!([401, 403].contains(&status().await?), "{command}");
    }
    assert_eq!(
        visit(proxy)
            .bearer_auth(hs256_token(&json!({"exp": 1_700_000_000})))
            .send()
            .await?
            .status(),
        401
    );
    Ok(())
}

pub(super) async fn check_without_nodes(test: &mut AdapterTest, proxy: SocketAddr) -> Result<()> {
    test.stop_nodes().await?;
    assert!(
        visit(proxy)
            .basic_auth(ADA.0, Some(ADA.1))
            .send()
            .await?
            .status()
            .is_server_error()
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nginx_checks_its_visitors() -> Result<()> {
    let mut test = AdapterTest::start().await?;
    let (proxy, (_application, port)) = (test.ports.take()?, application().await?);
    let lines = test.lines("nginx", 0).replace(":8080", &format!(":{port}"));
    let _nginx = Nginx::start(proxy, &lines).await?;
    check_proxy(proxy, 500).await?;
    check_as_documented(&test, "nginx", proxy).await?;
    check_cut_off(&test, proxy).await?;
    // nginx keeps the other headers to itself.
    assert_eq!(visit_locked(&test, proxy).await?, (401, false));

    // The advised check of the user name must not refuse bearer tokens, which have none.
    let mut checked = hs256_authenticator();
    (checked["id"], checked["settings"]["verify_claims"]) = (json!("jwt"), json!({"sub": "${username}"}));
    update_authenticator(&test.cluster.client(1).await?, checked, &["settings"]).await?;
    let token = hs256_token(&json!({"sub": "joe"}));
    for (request, status) in [
        (visit(proxy).bearer_auth(&token), 200),
        (visit(proxy).bearer_auth(hs256_token(&json!({}))), 401),
        (visit(proxy).basic_auth("joe", Some(&token)), 200),
        (visit(proxy).basic_auth("root", Some(&token)), 401),
    ] {
        assert_eq!(request.send().await?.status(), status);
    }
    check_without_nodes(&mut test, proxy).await?;
    test.passed()
}

/// EMQX cannot run here, so a mock stands for it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nginx_splits_one_address_between_emqx_and_portcullis() -> Result<()> {
    let mut test = AdapterTest::start().await?;
    let shell = Shell::new(&test.cluster, 1)?;
    let proxy = test.ports.take()?;
    let broker = AuthServer::start(|_| Reply::json("{}")).await?;
    let broker_address = broker.url().split('/').nth(2).context("no address")?.to_owned();
    let lines = Page::read("docs/emqx-api.md")?
        .code("One address for EMQX and Portcullis", "nginx")
        .replace("127.0.0.1:18083", &broker_address)
        .replace("127.0.0.1:7602", &test.cluster.node(1)?.http.to_string())
        .replace("Bearer KEY", &format!("Bearer {}", shell.key()));
    let _nginx = Nginx::start(proxy, &lines).await?;
    let call = |method: Method, path: &str| Client::new().request(method, format!("http://{proxy}/api/v5/{path}"));

    let login = json!({"username": "admin", "password": shell.key()});
    let login: Value = call(Method::POST, "login").json(&login).send().await?.json().await?;
    let token = login["token"].as_str().context("no token")?;
    shell.script("user create a/b --generate").await?;
    let user = call(
        Method::GET,
        "authentication/password_based%3Abuilt_in_database/users/a%2Fb",
    );
    assert!(
        user.bearer_auth(token)
            .send()
            .await?
            .text()
            .await?
            .contains(r#""user_id":"a/b""#)
    );
    assert!(broker.requests().is_empty());

    for (method, path) in [
        (Method::GET, "clients"),
        (Method::DELETE, "authorization/cache"),
        (Method::POST, "authorization/node_cache/reset"),
        (Method::POST, "authentication/node_cache/reset"),
    ] {
        assert_eq!(
            call(method.clone(), path).bearer_auth(token).send().await?.status(),
            200,
            "{path}"
        );
        let request = broker.requests().pop().context("the broker got nothing")?;
        assert!(request.line() == format!("{method} /api/v5/{path}"), "{}", request.head);
        assert_eq!(request.header("authorization"), "Basic BROKER_KEY");
    }

    // nginx passes a wrong token on unchanged. The node refuses that token, so the reset never reaches the broker.
    call(Method::GET, "clients").bearer_auth("other").send().await?;
    assert_eq!(
        call(Method::DELETE, "authorization/cache")
            .bearer_auth("other")
            .send()
            .await?
            .status(),
        401
    );
    let request = broker.requests().pop().context("the broker got nothing")?;
    assert!(request.line().contains("/clients") && request.header("authorization") == "Bearer other");
    test.passed()
}
