//! Status of authenticators on all nodes.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::auth_server::{AuthServer, Reply, Request};
use cluster_tests::calls::{
    BUILT_IN, authenticator_status, create_authenticator, create_user, credentials, delete_authenticator, list_nodes,
    login, message,
};
use cluster_tests::command_line::ask;
use cluster_tests::{Cluster, node_binary, wait_for};
use futures_util::StreamExt as _;
use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use portcullis::wire::pb::v1::authenticator_status::Status;
use serde_json::{Value, json};

const HTTP: &str = "password_based:http";
/// Longest delay because of a node that does not respond.
const MAX_DELAY: Duration = Duration::from_secs(2);

async fn wait_for_status(
    client: &Client,
    id: &str,
    what: &str,
    holds: impl Fn(&v1::AuthenticatorStatus) -> bool,
) -> Result<v1::AuthenticatorStatus> {
    wait_for(what, async || {
        let found = authenticator_status(client, id).await?;
        Ok(holds(&found).then_some(found))
    })
    .await
}

fn node_status(status: &v1::AuthenticatorStatus, node: u64) -> Result<&v1::NodeAuthenticatorStatus> {
    let found = status.nodes.iter().find(|found| found.node == node.to_string());
    found.with_context(|| format!("no status of node {node}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frozen_node_is_listed_with_its_last_metrics_and_delays_no_call() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 3).await?;
    let (leader, frozen) = (cluster.leader().await?, cluster.follower().await?);
    let client = cluster.client(leader).await?;
    wait_for_status(&client, BUILT_IN, "reports of three nodes", |found| {
        found.nodes.len() == 3
            && found
                .nodes
                .iter()
                .all(|node| node.answered && node.status() == Status::Connected)
    })
    .await?;
    cluster.node(frozen)?.pause()?;
    let found = wait_for_status(&client, BUILT_IN, "the missing report of the frozen node", |found| {
        found.nodes.iter().any(|node| !node.answered)
    })
    .await?;
    let silent = node_status(&found, frozen)?;
    ensure!(!silent.answered && silent.error.contains("no report for"), "{silent:?}");
    ensure!(silent.age.as_ref().is_some_and(|age| age.seconds >= 3), "{silent:?}");
    assert_eq!(found.status(), Status::Connected);

    let started = Instant::now();
    authenticator_status(&client, BUILT_IN).await?;
    let listed = list_nodes(&client).await?;
    client
        .nodes()
        .get_node_status(v1::GetNodeStatusRequest { id: frozen })
        .await?;
    ensure!(started.elapsed() < MAX_DELAY, "the calls took {:?}", started.elapsed());
    let node = listed.nodes.iter().find(|node| node.id == frozen);
    ensure!(
        node.is_some_and(|node| !node.answered && node.applied_index > 0),
        "{node:?}"
    );

    cluster.node(frozen)?.resume()?;
    wait_for_status(&client, BUILT_IN, "a new report of the node", |found| {
        found.nodes.iter().all(|node| node.answered)
    })
    .await?;
    cluster.passed()
}

/// An OAuth 2.0 server that issues tokens for the right secret, and accepts logins with them.
fn by_token(request: &Request) -> Reply {
    if request.line() == "POST /token" {
        return if request.text().contains("client_secret=right") {
            Reply::json(json!({"access_token": "t", "expires_in": 3600}))
        } else {
            Reply::status("401 Unauthorized")
        };
    }
    match request.header("authorization") {
        "Bearer t" => Reply::json(json!({"result": "allow", "is_superuser": true})),
        _ => Reply::status("401 Unauthorized"),
    }
}

/// Only two of the nodes have the secret file.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backend_that_fails_on_one_node_is_reported_as_inconsistent() -> Result<()> {
    let server = AuthServer::start(by_token).await?;
    let cluster = Cluster::start(node_binary!(), 3).await?;
    for id in [1, 2] {
        let secrets = cluster.node(id)?.data_dir().join("secrets");
        std::fs::create_dir_all(&secrets)?;
        std::fs::write(secrets.join("idp"), "right\n")?;
    }
    let client = cluster.client(3).await?;
    let authenticator = json!({
        "mechanism": "password_based",
        "backend": "http",
        "settings": {
            "method": "post",
            "url": format!("{}/auth", server.url()),
            "body": {"username": "${username}"},
            "oauth2": {
                "enable": true,
                "token_endpoint": format!("{}/token", server.url()),
                "client_id": "portcullis",
                "client_secret": "file:idp",
            },
        },
    });
    let created = create_authenticator(&client, authenticator).await?;
    let shown = serde_json::to_value(created.settings.unwrap_or_default())?;
    assert_eq!(shown["oauth2"]["client_secret"], "file:idp");
    let found = wait_for_status(&client, HTTP, "an inconsistent status", |found| {
        let count = |status| found.nodes.iter().filter(|node| node.status() == status).count();
        found.status() == Status::Inconsistent && count(Status::Connected) == 2 && count(Status::Connecting) == 0
    })
    .await?;
    let third = node_status(&found, 3)?;
    assert_eq!(third.status(), Status::Disconnected);
    ensure!(third.error.contains("secrets/idp"), "{third:?}");
    for id in [1, 2] {
        let node = node_status(&found, id)?;
        ensure!(node.last_success.is_some() && node.probed_at.is_some(), "{node:?}");
        let response = login(&cluster.client(id).await?, "ada", "pw").await?;
        ensure!(
            response.decision() == v1::Decision::Allow && response.is_superuser,
            "{response:?}"
        );
    }
    let response = login(&client, "ada", "pw").await?;
    assert_eq!(response.reason(), v1::Reason::BackendUnavailable);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metrics_settings_tests_and_caches_cover_every_node() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 3).await?;
    metrics_of_all_nodes_are_summed_and_can_be_reset(&cluster).await?;
    a_settings_test_runs_on_every_node_and_stores_nothing(&cluster).await?;
    caches_are_purged_on_every_node(&cluster).await?;
    failures_of_many_clients_are_shown_on_every_node(&cluster).await?;
    cluster.passed()
}

fn http_authenticator(id: &str, url: &str) -> Value {
    json!({
        "id": id, "mechanism": "password_based", "backend": "http",
        "settings": {"method": "post", "url": url, "body": {"username": "${username}"}},
    })
}

async fn test_on_first_node(client: &Client, authenticator: &Value) -> Result<v1::NodeTest> {
    let request: v1::TestAuthenticatorRequest = message(json!({ "authenticator": authenticator }))?;
    let nodes = client.authenticators().test(request).await?.into_inner().nodes;
    nodes.into_iter().next().context("no node")
}

async fn failures_of_many_clients_are_shown_on_every_node(cluster: &Cluster) -> Result<()> {
    let server = AuthServer::start(|_| Reply::status("503 Service Unavailable")).await?;
    let (observer, client) = (cluster.client(1).await?, cluster.client(2).await?);
    let authenticator = http_authenticator("balancer", &server.url());
    let tested = test_on_first_node(&client, &authenticator).await?;
    ensure!(
        tested.status() == Status::Failing && tested.error.contains("status 503"),
        "{tested:?}"
    );
    delete_authenticator(&client, HTTP).await?;
    create_authenticator(&client, authenticator).await?;
    cluster.agree().await?;
    let is_connected = |found: &v1::AuthenticatorStatus| found.status() == Status::Connected;
    wait_for_status(&client, "balancer", "the first probes", is_connected).await?;
    for _ in 0..10 {
        login(&client, "one client", "pw").await?;
    }
    ensure!(is_connected(&authenticator_status(&client, "balancer").await?));

    for number in 0..10 {
        login(&client, &format!("client {number}"), "pw").await?;
    }
    wait_for_status(&observer, "balancer", "the report of the failures", |found| {
        node_status(found, 2)
            .is_ok_and(|node| node.status() == Status::Failing && node.error == "the server returned status 503")
    })
    .await?;
    for command in ["status", "doctor"] {
        let output = ask(cluster, 1, &["--output", "json", command], "").await?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(
            !output.status.success() && text.contains("failing: the server returned status 503"),
            "{text}"
        );
    }
    let metrics = reqwest::get(format!("http://{}/metrics", cluster.node(2)?.http)).await?;
    let metrics = metrics.text().await?;
    let is_failing = |line: &str| line.starts_with("portcullis_backend_failing{") && line.ends_with(" 1");
    ensure!(
        metrics.lines().filter(|line| is_failing(line)).count() == 1,
        "{metrics}"
    );

    server.decide(|_| Reply::status("401 Unauthorized"));
    assert_eq!(
        login(&client, "client 1", "pw").await?.reason(),
        v1::Reason::BadUsernameOrPassword
    );
    wait_for_status(&observer, "balancer", "the end of the failures", is_connected).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timeouts_nest_and_proxies_reach_no_forbidden_address() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let client = cluster.client(1).await?;
    a_hanging_backend_leaves_time_for_the_next_authenticator(&client).await?;
    a_proxy_gets_no_forbidden_request_and_no_stored_secret(&client, cluster.node(1)?.http.port()).await?;
    cluster.passed()
}

async fn a_hanging_backend_leaves_time_for_the_next_authenticator(client: &Client) -> Result<()> {
    let server = AuthServer::start(|_| Reply::Silence).await?;
    create_user(client, "ada", "lovelace").await?;
    let mut authenticator = http_authenticator("hanging", &server.url());
    (authenticator["timeout"], authenticator["settings"]["request_timeout"]) = ("30s".into(), "40s".into());
    let warnings = create_authenticator(client, authenticator).await?.warnings;
    let to_the_front: v1::MoveAuthenticatorRequest = message(json!({"id": "hanging", "front": true}))?;
    client.authenticators().r#move(to_the_front).await?;
    let mut request = tonic::Request::new(credentials("ada", "lovelace"));
    request.set_timeout(Duration::from_secs(6));
    let response = client.login().authenticate(request).await?.into_inner();
    assert_eq!(
        (response.decision(), &*response.authenticator),
        (v1::Decision::Allow, BUILT_IN)
    );
    ensure!(warnings.concat().contains("`request_timeout` is 40s"), "{warnings:?}");
    ensure!(warnings.concat().contains("`adapters.timeout_ms`"), "{warnings:?}");
    Ok(())
}

async fn a_proxy_gets_no_forbidden_request_and_no_stored_secret(client: &Client, own_port: u16) -> Result<()> {
    let allow = || AuthServer::start(|_| Reply::status("204 No Content"));
    let (server, proxy) = (allow().await?, allow().await?);
    let (by_address, by_name) = (
        format!("http://127.0.0.1:{own_port}"),
        format!("http://localhost:{own_port}"),
    );
    for (url, via) in [
        (&by_address, &proxy.url()),
        (&by_name, &proxy.url()),
        (&server.url(), &by_address),
    ] {
        let mut authenticator = http_authenticator("proxied", url);
        authenticator["settings"]["proxy"] = via.as_str().into();
        let tested = test_on_first_node(client, &authenticator).await?;
        ensure!(
            tested.error.contains("a port of this node"),
            "{url} via {via}: {tested:?}"
        );
    }
    let mut authenticator = http_authenticator("proxied", &server.url());
    authenticator["settings"]["headers"] = json!({"x-key": "a secret"});
    create_authenticator(client, authenticator.clone()).await?;
    authenticator["settings"]["headers"] = json!({"x-key": "******"});
    authenticator["settings"]["proxy"] = proxy.url().into();
    let refused = test_on_first_node(client, &authenticator).await.unwrap_err();
    ensure!(
        refused.to_string().contains("because the proxy has changed"),
        "{refused}"
    );
    ensure!(proxy.requests().is_empty(), "{:?}", proxy.requests());
    Ok(())
}

async fn a_settings_test_runs_on_every_node_and_stores_nothing(cluster: &Cluster) -> Result<()> {
    let server = AuthServer::start(|_| Reply::status("204 No Content")).await?;
    let client = cluster.client(2).await?;
    let try_out = async |url: String| -> Result<Vec<v1::NodeTest>> {
        let request: v1::TestAuthenticatorRequest = message(json!({
            "authenticator": {
                "mechanism": "password_based",
                "backend": "http",
                "settings": {"method": "post", "url": url, "connect_timeout": "500ms", "request_timeout": "500ms"},
            },
        }))?;
        Ok(client.authenticators().test(request).await?.into_inner().nodes)
    };
    let nodes = try_out(server.url()).await?;
    ensure!(
        nodes.len() == 3
            && nodes
                .iter()
                .all(|node| node.answered && node.status() == Status::Connected),
        "{nodes:?}"
    );
    let stopped_url = server.url();
    drop(server);
    let nodes = try_out(stopped_url).await?;
    ensure!(
        nodes.len() == 3
            && nodes
                .iter()
                .all(|node| node.status() == Status::Disconnected && !node.error.is_empty()),
        "{nodes:?}"
    );
    let request = v1::ListAuthenticatorsRequest::default();
    let stored = client.authenticators().list(request).await?.into_inner();
    ensure!(stored.authenticators.iter().all(|one| one.id != HTTP), "{stored:?}");
    Ok(())
}

/// Sends logins on one stream; half of the passwords are right.
async fn mixed_logins(client: &Client, count: u64) -> Result<()> {
    let requests = (0..count).map(|id| v1::AuthenticateRequest {
        id,
        ..match id % 4 {
            0 | 1 => credentials("ada", "lovelace"),
            2 => credentials("ada", "wrong"),
            _ => credentials("unknown", "x"),
        }
    });
    let requests = futures_util::stream::iter(requests.collect::<Vec<_>>());
    let mut responses = client.login().authenticate_stream(requests).await?.into_inner();
    let mut answered = 0;
    while let Some(response) = responses.next().await {
        let response = response?;
        ensure!(response.error.is_none(), "{response:?}");
        answered += 1;
    }
    assert_eq!(answered, count);
    Ok(())
}

async fn metrics_of_all_nodes_are_summed_and_can_be_reset(cluster: &Cluster) -> Result<()> {
    const EACH: [u64; 3] = [4000, 4000, 2000];
    let client = cluster.client(1).await?;
    create_user(&client, "ada", "lovelace").await?;
    cluster.agree().await?;
    for (id, count) in (1..).zip(EACH) {
        mixed_logins(&cluster.client(id).await?, count).await?;
    }
    let all: u64 = EACH.iter().sum();
    let found = wait_for_status(&client, BUILT_IN, "all logins to be counted", |found| {
        found.total.as_ref().is_some_and(|total| total.total == all)
    })
    .await?;
    let total = found.total.clone().unwrap_or_default();
    assert_eq!(
        (total.success, total.failed, total.nomatch, total.failures),
        (all / 2, all / 4, all / 4, 0)
    );
    assert_eq!(total.reasons.get("BAD_USERNAME_OR_PASSWORD"), Some(&(all / 4)));
    for (id, count) in (1..).zip(EACH) {
        assert_eq!(
            node_status(&found, id)?.metrics.as_ref().map(|metrics| metrics.total),
            Some(count)
        );
    }
    let request = v1::ResetMetricsRequest {
        id: BUILT_IN.into(),
        ..v1::ResetMetricsRequest::default()
    };
    let reset = client.authenticators().reset_metrics(request).await?.into_inner();
    ensure!(
        reset.nodes.len() == 3 && reset.nodes.iter().all(|node| node.done),
        "{reset:?}"
    );
    wait_for_status(&client, BUILT_IN, "the reset counters", |found| {
        found
            .total
            .as_ref()
            .is_some_and(|total| total.total == 0 && total.reasons.is_empty())
    })
    .await?;
    mixed_logins(&client, 4).await?;
    wait_for_status(&client, BUILT_IN, "new logins to be counted", |found| {
        found.total.as_ref().is_some_and(|total| total.total == 4)
    })
    .await?;
    Ok(())
}

async fn caches_are_purged_on_every_node(cluster: &Cluster) -> Result<()> {
    let server = AuthServer::start(|_| Reply::json(json!({"result": "allow"}))).await?;
    let client = cluster.client(1).await?;
    let authenticator = json!({
        "mechanism": "password_based",
        "backend": "http",
        "settings": {
            "method": "post",
            "url": server.url(),
            "body": {"username": "${username}"},
            "cache": {"enable": true, "ttl": "1h"},
        },
    });
    create_authenticator(&client, authenticator).await?;
    cluster.agree().await?;
    let request_count = || {
        server
            .requests()
            .iter()
            .filter(|request| request.text().contains("grace"))
            .count()
    };
    let log_in_everywhere = async || -> Result<()> {
        for id in cluster.ids() {
            let response = login(&cluster.client(id).await?, "grace", "pw").await?;
            ensure!(response.decision() == v1::Decision::Allow, "{response:?}");
        }
        Ok(())
    };
    log_in_everywhere().await?;
    log_in_everywhere().await?;
    assert_eq!(request_count(), 3);
    purge(&client).await?;
    log_in_everywhere().await?;
    assert_eq!(request_count(), 6);
    wait_for_status(&client, HTTP, "the cache hits and misses", |found| {
        let caches = found.nodes.iter().filter_map(|node| node.cache.as_ref());
        caches.map(|cache| (cache.hits, cache.misses)).eq([(1, 2); 3])
    })
    .await?;
    Ok(())
}

async fn purge(client: &Client) -> Result<()> {
    let request = v1::PurgeCacheRequest {
        id: HTTP.into(),
        ..v1::PurgeCacheRequest::default()
    };
    let purged = client.authenticators().purge_cache(request).await?.into_inner();
    ensure!(
        purged.nodes.len() == 3 && purged.nodes.iter().all(|node| node.done),
        "{purged:?}"
    );
    Ok(())
}
