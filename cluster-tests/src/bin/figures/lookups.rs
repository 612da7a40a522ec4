//! Logins with a database backend, compared to a loop that looks up the user with the same driver and
//! verifies the hash.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::conformance::{Server, TestNode};
use portcullis::wire::pb::v1;
use portcullis::wire::pb::v1::authenticator_status::Status;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::fleet::{Fleet, PASSWORD, name};
use crate::logins::{Measured, streamed_each};
use crate::node_program;
use crate::process_figures::processor_time;
use crate::rate;
use crate::table::Table;

/// Concurrent lookups.
pub(crate) const POOL: u64 = 8;

/// One task of the reference loop.
pub(crate) trait Lookup: Send + Sync + 'static {
    /// Reads the stored hash and salt.
    fn look_up(&self, name: String) -> impl Future<Output = Result<(String, String)>> + Send;
}

/// Measures logins through a node, then the reference loop. The server has the users of the fleet.
pub(crate) async fn compare<L: Lookup>(
    table: &mut Table,
    span: Duration,
    (server, fleet): (&impl Server, Fleet),
    overrides: Value,
    connections: impl AsyncFnOnce() -> Result<Vec<L>>,
) -> Result<()> {
    let node = TestNode::start(node_program::path()?).await?;
    let authenticator = node.create_for(server, overrides, json!({})).await?;
    node.wait_for_status(&authenticator, Status::Connected).await?;
    let login = |number| v1::AuthenticateRequest {
        listener: authenticator.chain.clone(),
        ..fleet.login(number)
    };
    let connections = Arc::new(connections().await?);
    for _ in table.rounds() {
        let measured = streamed_each(&node.client, login, node.pid()?, span).await?;
        let reference = bare(Arc::clone(&connections), fleet, span).await?;
        let backend = server.backend();
        let what = format!("decisions through {backend}, beside a bare lookup");
        table.compare(&what, "1/s", measured.per_second, reference.per_second, "≥ 0.55");
        let what = format!("{backend}: processor time of the node and of the loop");
        table.compare(&what, "µs", measured.micros_each, reference.micros_each, "");
    }
    node.passed()
}

pub(crate) fn hash(salt: &str) -> String {
    hex::encode(Sha256::digest([salt, PASSWORD].concat()))
}

async fn bare<L: Lookup>(connections: Arc<Vec<L>>, fleet: Fleet, span: Duration) -> Result<Measured> {
    let own = i32::try_from(std::process::id())?;
    let before = processor_time(own)?;
    let rate = rate::measure(POOL, span, move |connection, turn| {
        let name = name(fleet.user(turn * POOL + connection));
        let connections = Arc::clone(&connections);
        async move {
            let connection = connections.get(usize::try_from(connection)?).context("no such lane")?;
            let (stored, salt) = connection.look_up(name).await?;
            ensure!(hash(&salt) == stored, "the wrong password");
            Ok(())
        }
    })
    .await?;
    let spent = processor_time(own)? - before;
    Ok(Measured::new(rate.count, rate.per_second, spent))
}
