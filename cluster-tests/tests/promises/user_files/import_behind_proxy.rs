//! Imports whose file is larger than the limit that a proxy has for a request.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use cluster_tests::calls::{create_operator, is_allowed, sha256_file};
use cluster_tests::command_line::run;
use cluster_tests::ports::PortBlock;
use cluster_tests::servers::Nginx;
use cluster_tests::{Cluster, Options, node_binary};
use portcullis::wire::Client;
use portcullis::wire::pb::v1::import_users_header::Format;
use portcullis::wire::pb::v1::import_users_request::Part;
use portcullis::wire::pb::v1::{AddToImportRequest, ImportUsersRequest, Role};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

const ROWS: usize = 2500;
const HEADER: &str = "user_id,password_hash,salt,attributes.note\n";

fn hash() -> String {
    hex::encode(Sha256::digest("saltsecret"))
}

/// The file has more than 2 MiB.
fn csv(prefix: &str) -> String {
    let rest = format!("{},salt,{}", hash(), "x".repeat(900));
    let rows: String = (0..ROWS).map(|number| format!("{prefix}-{number},{rest}\n")).collect();
    [HEADER, &rows].concat()
}

/// Returns the number of created users.
async fn import(cluster: &Cluster, endpoint: SocketAddr, options: &[&str], input: &str) -> Result<usize> {
    let endpoint = format!("http://{endpoint}");
    let variables = [
        ("PORTCULLIS_ENDPOINT", endpoint.as_str()),
        ("PORTCULLIS_API_KEY", cluster.api_key()),
    ];
    let command = [
        "--output",
        "json",
        "user",
        "import",
        "--algorithm",
        "sha256",
        "--retry-for",
        "1s",
    ];
    let output = run(cluster, &[&command, options].concat(), &variables, input).await?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success() && !errors.contains("retrying"),
        "{options:?}: {errors}"
    );
    let summary: Value = serde_json::from_slice(&output.stdout)?;
    Ok(summary["created"].as_str().unwrap_or("0").parse()?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nginx_with_its_default_limit_passes_each_kind_of_import() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 3).await?;
    let mut ports = PortBlock::reserve()?;
    let address = ports.take()?;
    let mut nodes = Vec::new();
    for id in cluster.ids() {
        nodes.push(cluster.node(id)?.api);
    }
    let _nginx = Nginx::balance_grpc(address, &nodes).await?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("users").display().to_string();

    std::fs::write(&file, csv("file"))?;
    assert_eq!(import(&cluster, address, &[&file, "--dry-run"], "").await?, ROWS);
    assert_eq!(import(&cluster, address, &[&file], "").await?, ROWS);
    assert_eq!(import(&cluster, address, &["-"], &csv("pipe")).await?, ROWS);
    let user = |number| json!({"user_id": format!("json-{number}"), "password_hash": hash(), "salt": "salt", "attributes": {"note": "x".repeat(900)}});
    std::fs::write(&file, Value::from_iter((0..ROWS).map(user)).to_string())?;
    assert_eq!(import(&cluster, address, &[&file, "--all-or-nothing"], "").await?, ROWS);

    assert_eq!(cluster.agree().await?.users, 3 * ROWS as u64);
    assert!(is_allowed(&cluster.client(1).await?, "pipe-2499", "secret").await?);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_stream_takes_the_file_if_a_node_refuses_its_pieces() -> Result<()> {
    let options = Options::new(node_binary!(), 1).set("api", "max_message_bytes", 200_000);
    let cluster = options.start().await?;
    assert_eq!(
        import(&cluster, cluster.node(1)?.api, &["-"], &csv("pipe")).await?,
        ROWS
    );
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, csv("file"))?;
    let path = file.path().display().to_string();
    assert_eq!(import(&cluster, cluster.node(1)?.api, &[&path], "").await?, ROWS);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_takes_each_piece_once_and_only_from_its_own_key() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 3).await?;
    let client = cluster.client(1).await?;
    let (parts, received) = mpsc::channel(4);
    let send = async |part| parts.send(ImportUsersRequest { part: Some(part) }).await;
    send(Part::Header(sha256_file(Format::Csv))).await?;
    let mut progress = client.users().import(ReceiverStream::new(received)).await?.into_inner();
    let upload = progress.message().await?.context("no progress")?.upload;

    let file = Bytes::from(format!("{HEADER}ann,{0},salt,a\nbob,{0},salt,b\n", hash()));
    let piece = |from: usize, to: usize| AddToImportRequest {
        upload: upload.clone(),
        offset: from as u64,
        data: file.slice(from..to),
    };
    let add =
        async |client: &Client, piece| Ok::<_, Status>(client.users().add_to_import(piece).await?.get_ref().is_taken);
    assert!(!add(&client, piece(60, 100)).await?);
    for id in [2, 2, 3, 1] {
        assert!(add(&cluster.client(id).await?, piece(0, 60)).await?);
    }
    let other_key = create_operator(&client, "other", Role::Editor).await?.api_key;
    let other = cluster.client_with_key(1, Some(other_key)).await?;
    assert_eq!(add(&other, piece(60, 100)).await.unwrap_err().code(), Code::NotFound);
    assert!(add(&client, piece(60, 100)).await?);
    send(Part::Piece(piece(60, file.len()))).await?;
    drop(parts);

    let mut last = None;
    while let Some(message) = progress.message().await? {
        last = Some((message.done, message.total, message.created));
    }
    assert_eq!(last, Some((true, 2, 2)));
    assert!(is_allowed(&client, "ann", "secret").await?);
    assert_eq!(add(&client, piece(0, 60)).await.unwrap_err().code(), Code::NotFound);
    cluster.passed()
}
