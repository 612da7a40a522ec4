//! The examples as busy services that run for long: beside a frozen node, and with names that fail or move.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::calls::create_user;
use cluster_tests::proxy::{Fault, Proxy};
use cluster_tests::small_disk::ran_with_own_mounts;
use cluster_tests::{Cluster, Options, node_binary, wait_at_most};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

use super::examples::build_go_example;
use crate::failover::callers::python_with_example;

const CALLS: u32 = 2000;

/// A program of `cluster-tests/data/example_load`.
struct Service {
    process: Child,
    results: Lines<BufReader<ChildStdout>>,
}

impl Service {
    fn start(program: &mut Command, cluster: &Cluster, endpoints: &str) -> Result<Self> {
        program
            .env("PORTCULLIS_ENDPOINT", endpoints)
            .env("PORTCULLIS_API_KEY", cluster.api_key());
        let mut process = program
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let results = BufReader::new(process.stdout.take().context("no output")?).lines();
        Ok(Self { process, results })
    }

    async fn failures_of(&mut self, calls: u32) -> Result<u32> {
        let input = self.process.stdin.as_mut().context("no input")?;
        input.write_all(format!("{calls}\n").as_bytes()).await?;
        Ok(self
            .results
            .next_line()
            .await?
            .context("the program has ended")?
            .parse()?)
    }
}

async fn check_frozen_nodes(program: &mut Command, cluster: &Cluster) -> Result<()> {
    let endpoints = cluster.connection_to_all(1)?.endpoints.join(",");
    for frozen in cluster.ids() {
        let mut service = Service::start(program, cluster, &endpoints)?;
        assert_eq!(service.failures_of(20).await?, 0);
        cluster.node(frozen)?.pause()?;
        assert_eq!(service.failures_of(CALLS).await?, 0, "beside node {frozen}");
        cluster.node(frozen)?.resume()?;
        cluster.agree().await?;
    }
    Ok(())
}

/// Puts a file in the place of another one, for the processes of this test.
async fn mount(file: &Path, text: &str, place: &str) -> Result<()> {
    std::fs::write(file, text)?;
    ensure!(
        Command::new("mount")
            .arg("--bind")
            .arg(file)
            .arg(place)
            .status()
            .await?
            .success()
    );
    Ok(())
}

/// The first name never resolves. The second one moves, and its old address drops everything, like a machine that is gone.
async fn check_names(program: &mut Command, cluster: &Cluster, folder: &Path) -> Result<()> {
    let api = cluster.node(1)?.api;
    let old = Proxy::open_at(SocketAddr::from((Ipv4Addr::new(127, 0, 0, 2), 0)), api).await?;
    let port = old.address().port();
    let _new = Proxy::open_at(SocketAddr::from((Ipv4Addr::new(127, 0, 0, 3), port)), api).await?;
    let hosts = folder.join("hosts");
    mount(&hosts, "127.0.0.2 node.test\n", "/etc/hosts").await?;
    mount(
        &folder.join("resolv.conf"),
        "nameserver 127.0.0.4\n",
        "/etc/resolv.conf",
    )
    .await?;

    let endpoints = format!("http://gone.test:{port},http://node.test:{port}");
    let mut service = Service::start(program, cluster, &endpoints)?;
    assert_eq!(service.failures_of(100).await?, 0);
    std::fs::write(&hosts, "127.0.0.3 node.test moved\n")?;
    old.set(Fault::Silence);
    wait_at_most("calls at the new address", Duration::from_secs(60), async || {
        Ok((service.failures_of(100).await? == 0).then_some(()))
    })
    .await
}

async fn check(mut program: Command, folder: &Path) -> Result<()> {
    let cluster = Options::as_shipped(node_binary!(), 3).start().await?;
    create_user(&cluster.client(1).await?, "meter-001", "secret-001").await?;
    cluster.agree().await?;
    check_frozen_nodes(&mut program, &cluster).await?;
    check_names(&mut program, &cluster, folder).await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_example_in_python_loses_no_call() -> Result<()> {
    if ran_with_own_mounts("api::example_load::the_example_in_python_loses_no_call")? {
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    let program = python_with_example("cluster-tests/data/example_load/load.py", folder.path()).await?;
    check(program, folder.path()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_example_in_go_loses_no_call() -> Result<()> {
    if ran_with_own_mounts("api::example_load::the_example_in_go_loses_no_call")? {
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    let program = Command::new(build_go_example(folder.path(), "cluster-tests/data/example_load/load.go").await?);
    check(program, folder.path()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_example_in_rust_loses_no_call() -> Result<()> {
    if ran_with_own_mounts("api::example_load::the_example_in_rust_loses_no_call")? {
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    let program = Command::new(env!("CARGO_BIN_EXE_example-load"));
    check(program, folder.path()).await
}
