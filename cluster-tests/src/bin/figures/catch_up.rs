//! The memory of a follower that catches up, and its disk space after all users are deleted.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::calls::{BUILT_IN, delete_authenticator, import, sha256_file, shorten_log, status};
use cluster_tests::{Cluster, Options, let_pass, wait_at_most};
use portcullis::wire::Client;
use portcullis::wire::pb::v1::import_users_header::{Format, OnConflict};

use crate::imports::{Peak, patient_client, restart, rows};
use crate::node_program;
use crate::process_figures::resident_mib;
use crate::table::Table;

const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(600);

struct Nodes {
    cluster: Cluster,
    leader: Client,
    follower: u64,
    imports: u32,
    /// The time in which an idle node frees its memory, and purges its log.
    rest: Duration,
}

pub(crate) async fn measure(table: &mut Table, span: Duration, users: u64) -> Result<()> {
    let options = Options::as_shipped(node_program::path()?, 3).set("raft", "keep_entries", 0);
    let cluster = options.start().await?;
    let mut nodes = Nodes {
        leader: patient_client(&cluster, cluster.leader().await?).await?,
        follower: cluster.follower().await?,
        cluster,
        imports: 0,
        rest: 5 * span,
    };
    nodes.set_passwords(users).await?;
    nodes.cluster.agree().await?;
    shorten_log(&nodes.leader, 0).await?;
    restart(&mut nodes.cluster, nodes.follower).await?;

    let usual = nodes.freeze().await?;
    nodes.set_passwords(users / 4).await?;
    let peak = nodes.resume().await?;
    table.compare(
        "memory while a follower catches up from the log",
        "MiB",
        peak,
        usual,
        "≤ 1.3",
    );

    let usual = nodes.freeze().await?;
    nodes.set_passwords(users).await?;
    shorten_log(&nodes.leader, 0).await?;
    let peak = nodes.resume().await?;
    table.compare("  while it installs a snapshot", "MiB", peak, usual, "≤ 1.3");

    let with_users = nodes.disk_mib()?;
    delete_authenticator(&nodes.leader, BUILT_IN).await?;
    wait_at_most("the deletion", CATCH_UP_TIMEOUT, async || {
        Ok((nodes.cluster.agree().await?.users == 0).then_some(()))
    })
    .await?;
    let_pass(nodes.rest).await;
    restart(&mut nodes.cluster, nodes.follower).await?;
    table.compare(
        "  its disk after a deletion of all and a restart",
        "MiB",
        nodes.disk_mib()?,
        with_users,
        "",
    );
    nodes.cluster.passed()
}

impl Nodes {
    /// Each call gives the users other salts.
    async fn set_passwords(&mut self, users: u64) -> Result<()> {
        self.imports += 1;
        let file = rows(users)?.replace(",false", &format!("{},false", self.imports));
        let mut header = sha256_file(Format::Csv);
        header.set_on_conflict(OnConflict::Replace);
        let done = import(&self.leader, header, file.into()).await?;
        ensure!(done.created + done.replaced == users, "{done:?}");
        Ok(())
    }

    /// Returns the usual memory of the follower.
    async fn freeze(&self) -> Result<f64> {
        let_pass(self.rest).await;
        self.cluster.node(self.follower)?.pause()?;
        resident_mib(self.cluster.pid(self.follower)?)
    }

    /// Returns the peak memory of the follower until it is idle again.
    async fn resume(&self) -> Result<f64> {
        let revision = status(&self.leader).await?.applied_index;
        let peak = Peak::watch(self.cluster.pid(self.follower)?);
        self.cluster.node(self.follower)?.resume()?;
        let client = self.cluster.client(self.follower).await?;
        wait_at_most("the follower", CATCH_UP_TIMEOUT, async || {
            Ok((status(&client).await?.applied_index >= revision).then_some(()))
        })
        .await?;
        let_pass(self.rest).await;
        peak.end()
    }

    fn disk_mib(&self) -> Result<f64> {
        Ok(self.cluster.node(self.follower)?.data_mib()?.into())
    }
}
