//! What ten times the users cost: import, memory and start, and whether snapshots cause an election.

use std::time::Instant;

use anyhow::{Result, ensure};
use bytes::Bytes;
use cluster_tests::calls::{import, list_nodes, sha256_file};
use cluster_tests::{Cluster, Options};
use futures_util::future::try_join_all;
use portcullis::wire::Client;
use portcullis::wire::pb::v1::TakeSnapshotRequest;
use portcullis::wire::pb::v1::import_users_header::Format;

use crate::imports::{patient_client, restart, rows};
use crate::node_program;
use crate::table::Table;

const FACTOR: u64 = 10;

struct Costs {
    import_seconds: f64,
    start_seconds: f64,
    mib: f64,
    elections: u64,
}

pub(crate) async fn measure(table: &mut Table, users: u64) -> Result<()> {
    let (few, many) = (costs(users).await?, costs(FACTOR * users).await?);
    let what = format!("import of {} users, beside that of {users}", FACTOR * users);
    table.compare(&what, "s", many.import_seconds, few.import_seconds, "≤ 11");
    table.compare("  memory of a node", "MiB", many.mib, few.mib, "≤ 11");
    table.compare("  start to serving", "s", many.start_seconds, few.start_seconds, "≤ 11");
    table.state(
        "  elections during import and snapshots",
        "",
        many.elections as f64,
        "0",
    );
    Ok(())
}

async fn costs(users: u64) -> Result<Costs> {
    let rows = Bytes::from(rows(users)?);
    let mut cluster = Options::as_shipped(node_program::path()?, 3).start().await?;
    let leader = cluster.leader().await?;
    let client = patient_client(&cluster, leader).await?;
    let (first_term, started) = (term(&client).await?, Instant::now());
    let done = import(&client, sha256_file(Format::Csv), rows).await?;
    ensure!(done.created == users, "{done:?}");
    cluster.agree().await?;
    let import_seconds = started.elapsed().as_secs_f64();
    try_join_all(cluster.ids().into_iter().map(|id| take_snapshot(&cluster, id))).await?;
    let elections = term(&client).await? - first_term;
    let (start_seconds, mib) = restart(&mut cluster, leader).await?;
    cluster.passed()?;
    Ok(Costs {
        import_seconds,
        start_seconds,
        mib,
        elections,
    })
}

async fn take_snapshot(cluster: &Cluster, id: u64) -> Result<()> {
    let client = patient_client(cluster, id).await?;
    client.nodes().take_snapshot(TakeSnapshotRequest::default()).await?;
    Ok(())
}

pub(crate) async fn term(client: &Client) -> Result<u64> {
    let nodes = list_nodes(client).await?.nodes;
    Ok(nodes.iter().map(|node| node.term).max().unwrap_or(0))
}
