//! The example programs in Go and Rust, against real nodes.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use cluster_tests::calls::{create_operator, create_user, set_rules, status};
use cluster_tests::manual::in_repository;
use cluster_tests::proxy::Fault;
use cluster_tests::servers::find;
use cluster_tests::{Cluster, Options, node_binary, wait_for};
use portcullis::wire::pb::v1::Role;
use tokio::process::Command;

use crate::command_line::cli::output_of;

async fn check_example(program: &Path) -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let client = cluster.client(1).await?;
    create_user(&client, "meter-001", "secret-001").await?;
    set_rules(&client, "", &["allow publish data/${username}"]).await?;
    let key = create_operator(&client, "my-service", Role::Client).await?.api_key;
    let endpoint = format!("http://{}", cluster.node(1)?.api);
    let run = async |key: &str, password: &str, topic: &str| {
        let mut example = Command::new(program);
        example
            .env("PORTCULLIS_ENDPOINT", &endpoint)
            .env("PORTCULLIS_API_KEY", key);
        output_of(example.args(["meter-001", topic]), &format!("{password}\n")).await
    };

    for (password, topic, expected) in [
        (
            "secret-001",
            "data/meter-001",
            "login: ALLOW\npublish to data/meter-001: ALLOW\n",
        ),
        (
            "secret-001",
            "data/other",
            "login: ALLOW\npublish to data/other: DENY\n",
        ),
        ("wrong", "data/meter-001", "login: DENY (BAD_USERNAME_OR_PASSWORD)\n"),
    ] {
        let output = run(&key, password, topic).await?;
        assert_eq!(String::from_utf8_lossy(&output.stdout), expected, "{output:?}");
    }
    let refused = run("pck_wrong", "secret-001", "data/meter-001").await?;
    assert!(!refused.status.success() && refused.stdout.is_empty(), "{refused:?}");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_example_in_rust_asks_about_a_login_and_a_topic() -> Result<()> {
    check_example(Path::new(env!("CARGO_BIN_EXE_login-example"))).await
}

/// The bad node comes first among the endpoints, and lacks the user.
async fn check_failover(program: &Path) -> Result<()> {
    let mut cluster = Options::new(node_binary!(), 3).with_api_tls().start().await?;
    let leader = cluster.leader().await?;
    let bad = cluster.follower().await?;
    cluster.isolate(bad, Fault::Silence);
    create_user(&cluster.client(leader).await?, "meter-001", "secret-001").await?;
    let loses_quorum = async |cluster: &Cluster, id| {
        let has_lost = async || Ok((!status(&cluster.client(id).await?).await?.has_quorum()).then_some(()));
        wait_for("the loss of the quorum", has_lost).await
    };
    let mut example = Command::new(program);
    example
        .env(
            "PORTCULLIS_ENDPOINT",
            cluster.connection_to_all(bad)?.endpoints.join(","),
        )
        .env("PORTCULLIS_CA_FILE", cluster.ca_file())
        .env("PORTCULLIS_API_KEY", cluster.api_key())
        .args(["meter-001", "data"]);
    let mut logs_in = async |fault: &str| {
        for _ in 0..5 {
            let output = output_of(&mut example, "secret-001\n").await?;
            ensure!(
                output.status.success() && output.stdout.starts_with(b"login: ALLOW"),
                "{fault}: {output:?}"
            );
        }
        Ok(())
    };
    loses_quorum(&cluster, bad).await?;
    logs_in("isolated").await?;
    cluster.node(bad)?.pause()?;
    logs_in("frozen").await?;
    for id in cluster.others(leader) {
        cluster.node_mut(id)?.kill().await?;
    }
    loses_quorum(&cluster, leader).await?;
    logs_in("two killed").await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_example_in_rust_fails_over() -> Result<()> {
    check_failover(Path::new(env!("CARGO_BIN_EXE_login-example"))).await
}

/// Generates, checks and builds the example with Debian's Go libraries, so that nothing is downloaded. `main` is the file with its function `main`.
pub(crate) async fn build_go_example(workspace: &Path, main: &str) -> Result<PathBuf> {
    let folder = workspace.join("src/example.com/login");
    fs::create_dir_all(&folder)?;
    for file in ["cluster.go", "main.go"] {
        fs::copy(in_repository("examples/go").join(file), folder.join(file))?;
    }
    fs::copy(in_repository(main), folder.join("program.go"))?;
    symlink(in_repository("proto"), workspace.join("src/proto"))?;
    for line in [
        "generate main.go",
        "vet cluster.go program.go",
        "build -o login cluster.go program.go",
    ] {
        let mut go = Command::new(find("go", "golang-go")?);
        go.env("GO111MODULE", "off").env("CGO_ENABLED", "0");
        go.env("GOPATH", format!("{}:/usr/share/gocode", workspace.display()));
        go.env("GOCACHE", Path::new(env!("CARGO_TARGET_TMPDIR")).join("go"));
        let output = go.args(line.split(' ')).current_dir(&folder).output().await?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(folder.join("login"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_example_in_go_asks_about_a_login_and_a_topic_and_fails_over() -> Result<()> {
    let workspace = tempfile::tempdir()?;
    let program = build_go_example(workspace.path(), "examples/go/main.go").await?;
    check_example(&program).await?;
    check_failover(&program).await
}
