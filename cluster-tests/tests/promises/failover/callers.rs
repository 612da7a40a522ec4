//! The three callers: our Rust client, the command line, and the manual's Python program.

use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::calls::{create_user, login, message};
use cluster_tests::command_line::output_of;
use cluster_tests::manual::in_repository;
use cluster_tests::scram::Exchange;
use cluster_tests::{isolated_command, node_binary};
use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use serde_json::{Value, json, to_value};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

use crate::status::cluster_status::cluster_status;

pub(super) const PASSWORD: &str = "pw";

/// The endpoints, the CA and the API key, as environment variables.
pub(super) type Variables = [(&'static str, String); 3];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    LogIn,
    Scram,
    Create,
    /// Gives a user the attribute `marked`.
    Mark,
    Status,
}

pub(super) enum Caller {
    Rust(Client),
    CommandLine(Variables),
    Python { port: u16, _process: Child },
}

impl Caller {
    /// The generated code is written to `folder`.
    pub(super) async fn python(variables: Variables, folder: &Path) -> Result<Self> {
        let mut process = python_with_example("cluster-tests/data/python_caller.py", folder)
            .await?
            .envs(variables)
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let mut lines = BufReader::new(process.stdout.take().unwrap()).lines();
        Ok(Self::Python {
            port: lines.next_line().await?.context("the program has ended")?.parse()?,
            _process: process,
        })
    }

    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Rust(_) => "rust",
            Self::CommandLine(_) => "cli",
            Self::Python { .. } => "python",
        }
    }

    /// Returns the response as JSON.
    pub(super) async fn call(&self, operation: Operation, user: &str) -> Result<Value> {
        match self {
            Self::Rust(client) => call_in_rust(client, operation, user).await,
            Self::CommandLine(variables) => run_command(variables, operation, user).await,
            Self::Python { port, .. } => {
                let mut connection = TcpStream::connect(("127.0.0.1", *port)).await?;
                connection
                    .write_all(format!("{operation:?} {user}\n").as_bytes())
                    .await?;
                let mut text = String::new();
                connection.read_to_string(&mut text).await?;
                serde_json::from_str(&text).context(text)
            }
        }
    }
}

/// The command for a script that imports the Python example. The generated code is written to `folder`.
pub(crate) async fn python_with_example(script: &str, folder: &Path) -> Result<Command> {
    let python = in_repository("target/tests-python/bin/python");
    let generate = r#""$0" -m grpc_tools.protoc -I . --python_out="$1" --grpc_python_out="$1" portcullis/v1/*.proto"#;
    let mut shell = Command::new("sh");
    shell.args(["-c", generate]).arg(&python).arg(folder);
    ensure!(shell.current_dir(in_repository("proto")).status().await?.success());
    let modules = std::env::join_paths([folder, &in_repository("examples/python")])?;
    let mut command = Command::new(python);
    command
        .arg("-B")
        .arg(in_repository(script))
        .env_clear()
        .env("PYTHONPATH", modules);
    Ok(command)
}

/// No request has a request ID or a revision, because the client must add them.
async fn call_in_rust(client: &Client, operation: Operation, user: &str) -> Result<Value> {
    Ok(match operation {
        Operation::LogIn => to_value(login(client, user, PASSWORD).await?)?,
        Operation::Scram => {
            let exchange = Exchange::begin(client, "SCRAM-SHA-256", user, PASSWORD).await?;
            to_value(exchange.finish(client).await?)?
        }
        Operation::Create => to_value(create_user(client, user, PASSWORD).await?)?,
        Operation::Mark => {
            let request: v1::UpdateUserRequest =
                message(json!({"user": {"userId": user, "attributes": {"marked": "yes"}}}))?;
            to_value(client.users().update(request).await?.into_inner())?
        }
        Operation::Status => to_value(cluster_status(client).await?.members)?,
    })
}

async fn run_command(variables: &Variables, operation: Operation, user: &str) -> Result<Value> {
    let line = match operation {
        Operation::LogIn => format!("login --username {user} --password-stdin"),
        Operation::Scram => format!("login --username {user} --password-stdin --scram sha256"),
        Operation::Create => format!("user create {user} --password-stdin"),
        Operation::Mark => format!("user update {user} --attribute marked=yes"),
        Operation::Status => "status".to_owned(),
    };
    let mut command = isolated_command(node_binary!());
    command.envs(variables.clone()).args(["--output", "json"]);
    let output = output_of(command.args(line.split(' ')), PASSWORD).await?;
    let printed = format!("{output:?}");
    // `status` exits with 1 because it has found the bad node.
    ensure!(output.status.success() || operation == Operation::Status, "{printed}");
    serde_json::from_slice(&output.stdout).context(printed)
}
