//! Follows the manual through a restore and the replacement of a node, with secrets in files and variables.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use cluster_tests::authority::Authority;
use cluster_tests::calls::{authenticate, create_authenticator, credentials, join_token};
use cluster_tests::command_line::output_of;
use cluster_tests::manual::Page;
use cluster_tests::token_fixtures::hs256_authenticator;
use cluster_tests::{Cluster, Options, isolated_command, node_binary, wait_for};
use portcullis::wire::pb::v1;
use serde_json::json;

use super::fixture::limited_token;
use super::secret_files::{add_database, write_secret};
use crate::command_line::shell::Shell;

const VARIABLE: &str = "PORTCULLIS_SECRET_TOKENS";
const NEEDED: [&str; 4] = [
    "env:PORTCULLIS_SECRET_TOKENS",
    "file:database",
    "file:database-ca.pem",
    "file:devices.pem",
];

fn names_all(text: &str) -> bool {
    NEEDED
        .iter()
        .all(|name| text.split([' ', '\n', '`']).any(|word| word == *name))
}

fn set_variable(cluster: &mut Cluster, id: u64) -> Result<()> {
    let tokens = hs256_authenticator();
    cluster
        .node_mut(id)?
        .set_environment(VARIABLE, Path::new(tokens["settings"]["secret"].as_str().unwrap()));
    Ok(())
}

/// Runs commands of the manual beside the configuration of a node, and returns their notes.
async fn run_at(cluster: &Cluster, id: u64, commands: &str) -> Result<String> {
    let node = cluster.node(id)?;
    let commands = commands
        .replace("/var/lib/portcullis", &node.data_dir().display().to_string())
        .replace("node1.toml", &node.config_file().display().to_string());
    let mut shell = isolated_command("sh");
    shell
        .args(["-ec", &format!("portcullis() {{ \"$PROGRAM\" \"$@\"; }}\n{commands}")])
        .current_dir(node.config_file().parent().unwrap())
        .env("PROGRAM", node_binary!())
        .env("PORTCULLIS_ENDPOINT", format!("http://{}", node.api))
        .env("PORTCULLIS_API_KEY", cluster.api_key());
    let output = output_of(&mut shell, "").await?;
    ensure!(output.status.success(), "{commands}: {output:?}");
    Ok(String::from_utf8(output.stderr)?)
}

/// Returns a login for the database, one with a token and one with a certificate.
async fn add_tokens_and_certificates(cluster: &Cluster) -> Result<[v1::AuthenticateRequest; 3]> {
    let client = cluster.client(1).await?;
    let mut tokens = hs256_authenticator();
    tokens["settings"]["secret"] = json!(format!("env:{VARIABLE}"));
    create_authenticator(&client, tokens).await?;
    let devices = Authority::new("devices")?;
    write_secret(cluster, "devices.pem", &devices.certificate)?;
    let settings = json!({"cacertfile": "file:devices.pem", "require_user": false});
    create_authenticator(&client, json!({"mechanism": "certificate", "settings": settings})).await?;
    let with_certificate = v1::AuthenticateRequest {
        cert_pem: devices.client("meter")?.certificate.into(),
        ..Default::default()
    };
    Ok([
        credentials("ada", "lovelace"),
        credentials("app", &limited_token("app")),
        with_certificate,
    ])
}

async fn wait_for_logins(cluster: &Cluster, id: u64, logins: &[v1::AuthenticateRequest]) -> Result<()> {
    for login in logins {
        wait_for("an allowed login", async || {
            let response = authenticate(&cluster.try_client(id).await?, login.clone()).await?;
            ensure!(response.decision() == v1::Decision::Allow, "{response:?}");
            Ok(Some(()))
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_manual_restores_and_replaces_nodes_with_their_secrets() -> Result<()> {
    let page = Page::read("docs/backup.md")?;
    let empty_folder = page.code("Empty a data folder", "sh");
    let mut cluster = Options::new(node_binary!(), 1).prepare().await?;
    set_variable(&mut cluster, 1)?;
    cluster.start_all()?;
    cluster.initialize().await?;
    cluster.ready().await?;
    let _database = add_database(&cluster).await?;
    let logins = add_tokens_and_certificates(&cluster).await?;

    run_at(
        &cluster,
        1,
        page.code("Save the root key", "console").trim_start_matches("$ "),
    )
    .await?;
    assert!(names_all(
        &run_at(&cluster, 1, "portcullis cluster backup backup.snap").await?
    ));
    cluster.node_mut(1)?.kill().await?;
    run_at(&cluster, 1, &empty_folder).await?;
    for command in page.code("Restore a backup", "sh").lines() {
        assert!(names_all(&run_at(&cluster, 1, command).await?), "{command}");
    }
    cluster.node_mut(1)?.start()?;
    wait_for_logins(&cluster, 1, &logins).await?;

    let shell = Shell::new(&cluster, 1)?;
    cluster.add_learner(2).await?;
    wait_for("`doctor` to name the secrets", async || {
        Ok(names_all(&shell.json("doctor").await?.to_string()).then_some(()))
    })
    .await?;
    assert!(NEEDED.iter().all(|name| cluster.node(2).unwrap().log().contains(name)));
    let saved = cluster.node(1)?.data_dir().join("secrets");
    run_at(&cluster, 2, &format!("cp -r {} /var/lib/portcullis", saved.display())).await?;
    set_variable(&mut cluster, 2)?;

    cluster.node_mut(2)?.kill().await?;
    shell.text("cluster remove 2 --yes").await?;
    run_at(&cluster, 2, &empty_folder).await?;
    let token = join_token(&cluster.client(1).await?).await?;
    fs::write(cluster.node(2)?.config_file().with_file_name("token"), token.token)?;
    cluster.node_mut(2)?.start()?;
    wait_for_logins(&cluster, 2, &logins).await?;
    cluster.passed()
}
