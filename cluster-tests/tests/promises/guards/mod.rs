//! The table of guards. It crosses each guard with each type of authenticator and rule source, and with each way to ask.
//!
//! The types come from the catalog, and the ways from [`Adapter::ALL`]. So a new type or adapter fails here until it has its cells.
//! A cell either runs, or a sentence says why it does not apply. `PORTCULLIS_TEST_CELLS=1` prints these sentences.
//!
//! The node and the databases are real. The brokers are not: `ways.rs` sends their requests. NATS calls no adapter, and has its
//! own tests.
//!
//! [`Adapter::ALL`]: portcullis_model::auth::Adapter::ALL

mod accounts;
mod backends;
mod cells;
mod logins;
mod readmissions;
mod sources;
mod ways;

use anyhow::Result;
use cluster_tests::calls::message;
use cluster_tests::clock::ShiftedClock;
use cluster_tests::{Options, TIMEOUT, node_binary};
use futures_util::future::try_join_all;
use jiff::{SignedDuration, Timestamp};
use portcullis::wire::pb::v1;
use serde_json::json;

use self::accounts::LoginKind;
use self::backends::Backends;
use self::cells::Table;
use self::sources::SourceKind;
use self::ways::TestedNode;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_guard_holds_on_each_path_with_real_servers() -> Result<()> {
    let options = Options::new(node_binary!(), 1)
        .with_steady_leader()
        .set("api", "logged_denials_per_second", 0);
    let ((mut cluster, _), backends) = tokio::try_join!(options.start_without_authenticators(), Backends::start())?;
    let node = TestedNode::of(&cluster).await?;
    let mut chains = Vec::new();
    for kind in LoginKind::all()? {
        chains.push((kind, kind.create(&node, &backends).await?));
    }
    // The files of `migrate` have closed the chains without an authenticator.
    let settings = json!({"noAuthenticator": "ALLOW", "guessLimit": {"unknown": logins::GUESSES, "address": 0}});
    let paths = ["no_authenticator", "guess_limit.unknown", "guess_limit.address"];
    let request: v1::UpdateSettingsRequest = message(json!({"settings": settings, "updateMask": paths}))?;
    node.admin.nodes().update_settings(request).await?;

    let table = Table::default();
    let mut expiring = Vec::new();
    // Three rows run at once, because they mostly wait for the node's disk.
    for some in chains.chunks(3) {
        let rows = some
            .iter()
            .map(|(kind, id)| logins::run(*kind, id.clone(), &node, &backends, &table));
        expiring.extend(try_join_all(rows).await?);
    }
    for kinds in SourceKind::all()?.chunks(3) {
        try_join_all(kinds.iter().map(|kind| sources::run(*kind, &node, &backends, &table))).await?;
    }
    logins::check_secrets(&expiring, &node, &cluster.node(1)?.log(), &table).await?;

    // The node starts again two hours later, so these cells also use its saved logins.
    let process = cluster.node_mut(1)?;
    process.terminate()?;
    process.exited(TIMEOUT).await?;
    let _clock = ShiftedClock::set(process, Timestamp::now() + SignedDuration::from_hours(2))?;
    process.start()?;
    cluster.ready().await?;
    for row in &expiring {
        row.check_expiry(&table).await;
    }

    table.finish()?;
    cluster.passed()
}
