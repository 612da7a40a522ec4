//! The configurations of the manual for load balancers, in the real programs and in front of real nodes.

mod setup;

use std::collections::BTreeSet;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::calls::{authenticate, create_user, credentials, import, sha256_file};
use cluster_tests::manual::in_repository;
use cluster_tests::proxy::Fault;
use cluster_tests::{TIMEOUT, let_pass, wait_for};
use futures_util::future::try_join_all;
use portcullis::wire::pb::v1;
use portcullis::wire::pb::v1::import_users_header::Format;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio_stream::wrappers::ReceiverStream;

use self::setup::{CLIENT, OTHER_CLIENT, Program, Setup};

/// A node that is cut off leaves the pool within this time.
const REMOVAL: Duration = Duration::from_secs(10);
/// This is longer than the default timeouts of nginx, and than that of a route in Envoy.
const IDLE_STREAM: Duration = Duration::from_secs(65);
/// With this many calls, each node of the pool gets some.
const CALLS: usize = 12;
/// A node accepts 64 connections from an address that is no trusted proxy.
const BROWSERS: usize = 3 * 70;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn haproxy_works_as_the_manual_says() -> Result<()> {
    check(Program::HaProxy).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn envoy_works_as_the_manual_says() -> Result<()> {
    check(Program::Envoy).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nginx_works_as_the_manual_says() -> Result<()> {
    check(Program::Nginx).await
}

async fn check(program: Program) -> Result<()> {
    let mut setup = Setup::start(program).await?;
    create_user(&setup.cluster.client(1).await?, "ada", "lovelace").await?;
    setup.cluster.agree().await?;
    until_pool_is(&setup, &[1, 2, 3]).await?;

    let other_checks = async {
        a_large_import_passes(&setup).await.context("import")?;
        the_nodes_see_the_address_of_the_client(&setup)
            .await
            .context("address")?;
        many_browsers_stay_connected(&setup).await.context("connections")?;
        a_cut_off_node_leaves_the_pool(&setup).await.context("cut-off node")
    };
    tokio::try_join!(a_stream_outlasts_a_long_pause(&setup), other_checks)?;
    a_rolling_restart_fails_no_call(&mut setup).await.context("restart")?;
    logins_go_on_without_a_quorum(&mut setup).await.context("no quorum")?;
    setup.cluster.passed()
}

/// The nodes that answer logins on the ports for gRPC and for JSON.
async fn pool(setup: &Setup) -> Result<Vec<u64>> {
    let mut grpc = setup.grpc_from(CLIENT).await?;
    let http = setup.http_from(CLIENT)?;
    let key = setup.cluster.api_key();
    let mut nodes = BTreeSet::new();
    for _ in 0..CALLS {
        let response = grpc
            .authenticate(with_key(key, credentials("ada", "lovelace"))?)
            .await?;
        nodes.insert(response.into_inner().node.to_string().parse()?);
    }
    for _ in 0..CALLS {
        let response = json_login(setup, &http, key).await?.error_for_status()?;
        let body: Value = serde_json::from_slice(&response.bytes().await?)?;
        nodes.insert(body["node"].as_str().context("no node")?.parse()?);
    }
    Ok(nodes.into_iter().collect())
}

async fn until_pool_is(setup: &Setup, expected: &[u64]) -> Result<()> {
    wait_for("the pool", async || {
        let found = pool(setup).await?;
        ensure!(found == expected, "the pool has {found:?}");
        Ok(Some(()))
    })
    .await
}

fn with_key<T>(key: &str, message: T) -> Result<tonic::Request<T>> {
    let mut request = tonic::Request::new(message);
    request
        .metadata_mut()
        .insert("authorization", format!("Bearer {key}").parse()?);
    Ok(request)
}

/// The request claims to come from [`CLIENT`].
async fn json_login(setup: &Setup, http: &reqwest::Client, key: &str) -> Result<reqwest::Response> {
    let body = json!({"username": "ada", "passwordText": "lovelace"}).to_string();
    let request = http.post(setup.http_url("/portcullis.v1.Login/Authenticate"));
    let request = request.bearer_auth(key).header("x-forwarded-for", CLIENT.to_string());
    Ok(request.body(body).send().await?)
}

/// Whether a login is allowed that a broker at this address sends as EMQX would.
async fn is_allowed_by_adapter(setup: &Setup, http: &reqwest::Client, name: &str) -> Result<bool> {
    let body = json!({"username": name, "clientid": name, "password": "lovelace"}).to_string();
    let request = http.post(setup.adapters_url("/emqx/authenticate"));
    let response = request.bearer_auth(setup.cluster.api_key()).body(body).send().await?;
    let body: Value = serde_json::from_slice(&response.error_for_status()?.bytes().await?)?;
    Ok(body["result"] == "allow")
}

async fn a_stream_outlasts_a_long_pause(setup: &Setup) -> Result<()> {
    let (sender, requests) = tokio::sync::mpsc::channel(1);
    sender.send(credentials("ada", "lovelace")).await?;
    let requests = with_key(setup.cluster.api_key(), ReceiverStream::new(requests))?;
    let mut grpc = setup.grpc_from(CLIENT).await?;
    let mut responses = grpc.authenticate_stream(requests).await?.into_inner();
    responses.message().await?.context("the stream has ended at once")?;
    let_pass(IDLE_STREAM).await;
    sender.send(credentials("ada", "lovelace")).await?;
    let response = responses.message().await?.context("the pause has ended the stream")?;
    ensure!(response.decision() == v1::Decision::Allow, "{response:?}");
    Ok(())
}

/// The file is three times as large as the default limit of nginx.
async fn a_large_import_passes(setup: &Setup) -> Result<()> {
    let hash = "ab".repeat(32);
    let salt = "s".repeat(60);
    let rows: String = (0..24_000)
        .map(|number| format!("user-{number},{hash},{salt}\n"))
        .collect();
    let file = format!("user_id,password_hash,salt\n{rows}");
    let client = setup.client().await?;
    let imported = import(&client, sha256_file(Format::Csv), file.into()).await?;
    ensure!(imported.created == 24_000, "{imported:?}");
    setup.cluster.agree().await?;
    Ok(())
}

async fn the_nodes_see_the_address_of_the_client(setup: &Setup) -> Result<()> {
    let created = setup
        .command(&format!("operator create near --role client --from {CLIENT}"))
        .await?;
    let key = created.lines().last().context("no key")?.trim();
    setup.cluster.agree().await?;
    for (address, may_pass) in [(CLIENT, true), (OTHER_CLIENT, false)] {
        let mut login = with_key(key, credentials("ada", "lovelace"))?;
        login
            .metadata_mut()
            .insert("x-forwarded-for", CLIENT.to_string().parse()?);
        let grpc = setup.grpc_from(address).await?.authenticate(login).await;
        ensure!(grpc.is_ok() == may_pass, "gRPC from {address}: {grpc:?}");
        let json = json_login(setup, &setup.http_from(address)?, key).await?;
        ensure!(json.status().is_success() == may_pass, "JSON from {address}: {json:?}");
    }
    Ok(())
}

/// Each browser holds an open request, so that no two can share a connection with HTTP/1.1.
async fn many_browsers_stay_connected(setup: &Setup) -> Result<()> {
    let session = setup.session().await?;
    let mut streams = Vec::new();
    for _ in 0..BROWSERS / 10 {
        let browsers = (0..10).map(async |_| {
            let request = setup.http_from(CLIENT)?.get(setup.http_url("/ui/events?topic=cluster"));
            anyhow::Ok(request.header("cookie", &session).send().await?)
        });
        streams.extend(try_join_all(browsers).await?);
    }
    for id in setup.cluster.ids() {
        let metrics = setup.metrics_of(id).await?;
        let limited = metrics
            .lines()
            .filter(|line| line.starts_with("portcullis_connections_limited_total"));
        let limited: Vec<_> = limited.filter(|line| !line.ends_with(" 0")).collect();
        ensure!(limited.is_empty(), "node {id}: {limited:?}");
    }
    Ok(())
}

async fn a_cut_off_node_leaves_the_pool(setup: &Setup) -> Result<()> {
    let cluster = &setup.cluster;
    create_user(&cluster.client(1).await?, "grace", "lovelace").await?;
    cluster.agree().await?;
    let isolated = cluster.follower().await?;
    let others = cluster.others(isolated);
    cluster.isolate(isolated, Fault::Silence);
    let began = Instant::now();
    cluster_tests::calls::delete_user(&cluster.client(others[0]).await?, "grace").await?;
    let_pass(REMOVAL.saturating_sub(began.elapsed())).await;
    let old = authenticate(&cluster.client(isolated).await?, credentials("grace", "lovelace")).await?;
    ensure!(
        old.decision() == v1::Decision::Allow,
        "the node has learnt of the deletion"
    );

    // Brokers stay with their nodes, so this needs many of them.
    let mut admitted = 0;
    for broker in setup::brokers() {
        admitted += usize::from(is_allowed_by_adapter(setup, &setup.http_from(broker)?, "grace").await?);
    }
    let found = pool(setup).await?;
    if setup.program == Program::Nginx {
        ensure!(
            found == cluster.ids() && admitted > 0,
            "nginx can do more than the manual says"
        );
    } else {
        ensure!(
            found == others && admitted == 0,
            "the pool has {found:?}, and {admitted} brokers admit the user"
        );
    }
    cluster.heal();
    setup.command("status --wait 60s").await?;
    until_pool_is(setup, &cluster.ids()).await
}

async fn a_rolling_restart_fails_no_call(setup: &mut Setup) -> Result<()> {
    cluster_tests::needs::require_listed("python3-venv")?;
    let mut caller = tokio::process::Command::new(in_repository("target/tests-python/bin/python"))
        .arg("-B")
        .arg(in_repository("cluster-tests/tests/promises/balancers/caller.py"))
        .args([setup.grpc_url(), setup.http_url(""), setup.adapters_url("")])
        .env("PYTHONPATH", in_repository("proto"))
        .env("PORTCULLIS_CA_FILE", setup.cluster.ca_file())
        .env("PORTCULLIS_API_KEY", setup.cluster.api_key())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut lines = BufReader::new(caller.stdout.take().context("no output")?).lines();
    ensure!(lines.next_line().await?.as_deref() == Some("calling"));

    for id in setup.cluster.ids() {
        setup.take_out_by_hand(Some(id)).await?;
        let node = setup.cluster.node_mut(id)?;
        node.terminate()?;
        node.exited(TIMEOUT).await?;
        node.start()?;
        setup.command("status --wait 60s").await?;
    }
    setup.take_out_by_hand(None).await?;

    drop(caller.stdin.take());
    let summary: Value = serde_json::from_str(&lines.next_line().await?.context("the caller has failed")?)?;
    ensure!(
        summary["failures"] == json!([]) && summary["calls"].as_u64() > Some(40),
        "{summary}"
    );
    until_pool_is(setup, &setup.cluster.ids()).await
}

async fn logins_go_on_without_a_quorum(setup: &mut Setup) -> Result<()> {
    for id in [1, 2] {
        setup.cluster.isolate(id, Fault::Silence);
    }
    let_pass(REMOVAL).await;
    ensure!(pool(setup).await? == setup.cluster.ids());

    for id in [1, 2] {
        setup.cluster.node_mut(id)?.kill().await?;
    }
    let_pass(REMOVAL).await;
    ensure!(pool(setup).await? == [3]);
    for broker in setup::brokers() {
        ensure!(is_allowed_by_adapter(setup, &setup.http_from(broker)?, "ada").await?);
    }
    Ok(())
}
