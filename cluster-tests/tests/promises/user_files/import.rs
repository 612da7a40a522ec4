//! Import of user files.

mod existing_users;
mod own_columns;
mod stopping;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use cluster_tests::calls::{create_operator, import, is_allowed, sha256_file};
use cluster_tests::{Cluster, node_binary};
use futures_util::TryStreamExt as _;
use portcullis::wire::pb::v1;
use portcullis::wire::pb::v1::import_users_header::Format;
use portcullis::wire::pb::v1::import_users_request::Part;
use tokio_stream::wrappers::ReceiverStream;

const CSV: &[u8] = include_bytes!("../../../data/hashed-users.csv");
const JSON: &[u8] = include_bytes!("../../../data/hashed-users.json");
const USERS: [(&str, &str, bool); 4] = [
    ("gateway-north", "open the north gate", true),
    ("meter-17", "seventeen kilowatts", false),
    ("gateway-south", "open the south gate", true),
    ("valve-4", "four turns left", false),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn users_imported_from_emqx_log_in_on_every_node() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 3).await?;
    for (node, format, file) in [(1, Format::Csv, CSV), (2, Format::Json, JSON)] {
        let client = cluster.client(node).await?;
        let done = import(&client, sha256_file(format), Bytes::from_static(file)).await?;
        assert_eq!((done.total, done.created, done.failed), (2, 2, 0), "{done:?}");
        let again = import(&client, sha256_file(format), Bytes::from_static(file)).await?;
        assert_eq!((again.total, again.unchanged, again.created), (2, 2, 0), "{again:?}");
    }
    cluster.agree().await?;
    for id in cluster.ids() {
        let client = cluster.client(id).await?;
        for (name, password, is_superuser) in USERS {
            let response = cluster_tests::calls::login(&client, name, password).await?;
            assert_eq!(response.decision(), v1::Decision::Allow, "{name} on node {id}");
            assert_eq!(response.is_superuser, is_superuser, "{name} on node {id}");
            assert!(!is_allowed(&client, name, "wrong").await?, "{name} on node {id}");
        }
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rejected_row_is_reported_with_its_line_and_cancels_an_all_or_nothing_import() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let client = cluster.client(1).await?;
    let file = Bytes::from([CSV, b"valve-5,abc\n"].concat());
    let strict = v1::ImportUsersHeader {
        all_or_nothing: true,
        ..sha256_file(Format::Csv)
    };
    let refused = import(&client, strict, file.clone()).await?;
    assert_eq!((refused.created, refused.failed), (0, 1), "{refused:?}");
    let lenient = import(&client, sha256_file(Format::Csv), file).await?;
    assert_eq!((lenient.created, lenient.failed), (2, 1), "{lenient:?}");
    assert_eq!(lenient.bad_rows.first().map(|row| row.line), Some(4), "{lenient:?}");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dry_run_warns_if_a_bad_row_would_cancel_the_import() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let client = cluster.client(1).await?;
    let warns = async |all_or_nothing: bool, rows: &str| {
        let header = v1::ImportUsersHeader {
            dry_run: true,
            all_or_nothing,
            ..v1::ImportUsersHeader::default()
        };
        let done = import(&client, header, format!("user_id,password\n{rows}").into()).await?;
        anyhow::Ok(done.warnings.concat().contains("would not store the valid rows"))
    };
    assert!(warns(true, "ann,a long password\n,no name\n").await?);
    assert!(!warns(false, "ann,a long password\n,no name\n").await?);
    assert!(!warns(true, "ann,a long password\n").await?);
    assert!(!warns(true, ",no name\n").await?);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_counts_its_weak_hashes() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let client = cluster.client(1).await?;
    for (users, expected) in [(1, "1 weak hash ("), (2, "2 weak hashes (")] {
        let row = |number| format!("user-{users}-{number},{{SHA}}W6ph5Mm5Pz8GgiULbPgzG37mj9g=\n");
        let rows: String = (0..users).map(row).collect();
        let file = format!("user_id,password_hash\n{rows}");
        let done = import(&client, v1::ImportUsersHeader::default(), file.into()).await?;
        let is_expected = |warning: &String| warning.starts_with(expected);
        assert!(done.warnings.iter().any(is_expected), "{done:?}");
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_open_import_ends_when_its_key_is_rotated() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let admin = cluster.client(1).await?;
    let stolen = create_operator(&admin, "stolen", v1::Role::Editor).await?;
    let (parts, upload) = tokio::sync::mpsc::channel(2);
    let send = async |part| parts.send(v1::ImportUsersRequest { part: Some(part) }).await;
    send(Part::Header(sha256_file(Format::Csv))).await?;
    let thief = cluster.client_with_key(1, Some(stolen.api_key)).await?;
    let progress = thief.users().import(ReceiverStream::new(upload)).await?.into_inner();
    let rotation = v1::RotateOperatorRequest {
        id: stolen.operator.context("no operator")?.id,
        ..v1::RotateOperatorRequest::default()
    };
    admin.operators().rotate(rotation).await?;
    send(Part::Data(CSV.into())).await?;
    drop(parts);
    let result = progress.try_collect::<Vec<_>>().await;
    assert!(format!("{result:?}").contains("deleted or rotated"), "{result:?}");
    assert!(!is_allowed(&admin, "valve-4", "four turns left").await?);
    cluster.passed()
}
