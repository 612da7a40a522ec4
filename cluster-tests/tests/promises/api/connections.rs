//! Bursts of requests and floods of connections.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use cluster_tests::browser::WebClient;
use cluster_tests::calls::{
    BUILT_IN, create_user, credentials, login, set_algorithm, take_snapshot, update_authenticator,
};
use cluster_tests::line::NetworkPath;
use cluster_tests::proxy::Proxy;
use cluster_tests::{Cluster, Options, TIMEOUT, let_pass, node_binary, wait_for};
use futures_util::{Stream, StreamExt as _, TryStreamExt as _};
use portcullis::wire::pb::v1;
use portcullis::wire::pb::v1::import_users_header::{Format, PasswordType};
use portcullis::wire::pb::v1::import_users_request::Part;
use rustix::process::{Resource, Rlimit, getrlimit, prlimit, setrlimit};
use serde_json::json;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

const BURST: u64 = 3000;

/// Sends each message in its own HTTP/2 frame, as other clients do. tonic would combine ready messages.
fn one_by_one<T: Send + 'static>(messages: impl Iterator<Item = T> + Send + 'static) -> impl Stream<Item = T> + Send {
    tokio_stream::iter(messages).then(async |message| {
        tokio::task::yield_now().await;
        message
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_request_of_a_burst_is_answered() -> Result<()> {
    // Other tests may use the processors at the same time.
    let cluster = Options::new(node_binary!(), 1)
        .set("api", "default_timeout_ms", 60_000)
        .set("hash", "cache_ttl_s", 0)
        .start()
        .await?;
    let client = cluster.patient_client(1).await?;
    update_authenticator(&client, json!({ "id": BUILT_IN, "timeout": "60s" }), &["timeout"]).await?;
    let algorithm = json!({ "name": "argon2id", "memory_kib": 1024, "iterations": 1 });
    set_algorithm(&client, algorithm).await?;
    create_user(&client, "ada", "lovelace").await?;

    let logins = (0..BURST).map(|id| v1::AuthenticateRequest {
        id,
        ..credentials("ada", "lovelace")
    });
    let responses = client.login().authenticate_stream(one_by_one(logins)).await?;
    let responses: Vec<_> = responses.into_inner().try_collect().await?;
    ensure!(responses.len() as u64 == BURST, "{} responses", responses.len());
    let refused = responses
        .iter()
        .find(|response| response.decision() != v1::Decision::Allow);
    ensure!(refused.is_none(), "{refused:?}");

    let mut header = v1::ImportUsersHeader::default();
    header.set_format(Format::Csv);
    header.set_password_type(PasswordType::Plain);
    let rows = (0..BURST).map(|id| Part::Data(Bytes::from(format!("user{id},password{id}\n"))));
    let file = [Part::Header(header), Part::Data(Bytes::from("user_id,password\n"))];
    let messages = file
        .into_iter()
        .chain(rows)
        .map(|part| v1::ImportUsersRequest { part: Some(part) });
    let progress = client.users().import(one_by_one(messages)).await?.into_inner();
    let progress: Vec<_> = progress.try_collect().await?;
    let done = progress.last().context("no progress")?;
    ensure!(done.done && done.created == BURST, "{done:?}");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_serves_clients_and_monitoring_during_a_connection_flood() -> Result<()> {
    // The test opens more files than the usual soft limit.
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    let current = maximum;
    setrlimit(Resource::Nofile, Rlimit { current, maximum })?;
    let mut cluster = Options::new(node_binary!(), 1).prepare().await?;
    cluster.node_mut(1)?.limit_files(400);
    cluster.start_all()?;
    cluster.initialize().await?;
    cluster.ready().await?;

    let (mut silent, mut slow) = (Vec::new(), Vec::new());
    for _ in 0..1100 {
        silent.push(TcpStream::connect(cluster.node(1)?.api).await?);
    }
    for _ in 0..600 {
        let mut stream = TcpStream::connect(cluster.node(1)?.http).await?;
        let request = "POST /sign-in HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100\r\n\r\nname=";
        // The node may already have closed it.
        let _sent = stream.write_all(request.as_bytes()).await;
        slow.push(stream);
    }

    let health = reqwest::Client::builder().timeout(TIMEOUT).build()?;
    for path in ["healthz", "readyz", "metrics"] {
        let url = format!("http://{}/{path}", cluster.node(1)?.http);
        // During the flood, a reserved connection can be replaced before its first request.
        let response = wait_for(path, async || Ok(Some(health.get(&url).send().await?))).await?;
        ensure!(response.status() == 200, "{response:?}");
    }
    wait_for("a login and a snapshot", async || {
        let client = cluster.try_client(1).await?;
        login(&client, "ada", "lovelace").await?;
        take_snapshot(&client).await?;
        Ok(Some(()))
    })
    .await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_client_of_the_tests_uses_no_connection_that_the_node_is_closing() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let proxy = Proxy::open(cluster.node(1)?.http).await?;
    let late = NetworkPath {
        delay: Duration::from_secs(1),
        lines: Vec::new(),
    };
    proxy.set_paths(late, NetworkPath::default());
    let client = WebClient::new(format!("http://{}", proxy.address()))?;
    client.get("/healthz").await?;
    // The node closes an idle connection after ten seconds, while the next request is on its way.
    let_pass(Duration::from_millis(9500)).await;
    ensure!(client.get("/healthz").await?.status == 200);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_at_its_file_limit_closes_idle_connections() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let pid = cluster.node(1)?.pid().context("the node does not run")?;
    // Only root may list the open files of a node.
    let metrics = reqwest::get(format!("http://{}/metrics", cluster.node(1)?.http))
        .await?
        .text()
        .await?;
    let open = metrics.lines().find_map(|line| line.strip_prefix("process_open_fds "));
    let open: u64 = open.context("the node does not count its files")?.parse()?;
    let limit = Some(open + 20);
    let limit = Rlimit {
        current: limit,
        maximum: limit,
    };
    prlimit(Some(pid), Resource::Nofile, limit)?;
    let mut idle = Vec::new();
    for _ in 0..40 {
        idle.push(TcpStream::connect(cluster.node(1)?.api).await?);
    }
    wait_for("a login", async || {
        let client = cluster.try_client(1).await?;
        Ok(Some(login(&client, "ada", "lovelace").await?))
    })
    .await?;
    ensure!(
        cluster.node(1)?.log().contains("connection limit reached"),
        "the limit was not reached"
    );
    cluster.passed()
}
