//! Writes, failovers and repairs in a cluster that spans three regions, has learners on thin lines, and lacks one of them.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use cluster_tests::calls::{self, create_user, is_allowed, sha256_file};
use cluster_tests::line::MEGABIT;
use cluster_tests::regions::{DISTANCE, Place, place_nodes};
use cluster_tests::{Cluster, Options, let_pass, wait_at_most, wait_for};
use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use tokio::time::Instant;

use crate::node_program;
use crate::scale::term;
use crate::table::Table;
use crate::writes::creates;

const VOTERS: u64 = 5;
const WRITES: u32 = 10;
/// The learners refuse logins at this staleness. The import needs longer on their lines.
const MAX_STALENESS_S: u32 = 20;
const JOB_TIMEOUT: Duration = Duration::from_secs(600);

/// The times of one round, in milliseconds.
struct Times {
    write_at_leader: f64,
    write_at_learner: f64,
    failover: f64,
}

struct Regions {
    cluster: Cluster,
    /// The last learner, which is down.
    absent: u64,
    written: u64,
}

/// With few `users`, it only shows that the section works.
pub(crate) async fn measure(table: &mut Table, span: Duration, users: u64) -> Result<()> {
    measure_many_writes(table, span).await?;
    let mut regions = Regions::start(if users < 1000 { 2 } else { 10 }).await?;
    for _ in table.rounds() {
        regions.place(|_| Place::in_region(1))?;
        let near = regions.times().await?;
        regions.place(distant_place)?;
        let far = regions.times().await?;
        table.compare(
            "a write at the leader, across regions",
            "ms",
            far.write_at_leader,
            near.write_at_leader,
            "",
        );
        table.compare(
            "a write through a learner",
            "ms",
            far.write_at_learner,
            near.write_at_learner,
            "",
        );
        table.compare(
            "from the death of the leader to the next write",
            "ms",
            far.failover,
            near.failover,
            "",
        );
    }

    calls::set_max_staleness(&regions.cluster.client(1).await?, MAX_STALENESS_S).await?;
    let mut learners = Vec::new();
    for id in VOTERS + 1..regions.absent {
        learners.push(regions.cluster.client(id).await?);
    }
    let first_term = term(&regions.cluster.client(1).await?).await?;
    tokio::select! {
        done = regions.run_jobs(table, (users / 50).max(1)) => done?,
        failed = keep_logging_in(&learners) => failed?,
    }

    // The absent learner has missed the users, the root key, a node's key and a new voter.
    let began = Instant::now();
    regions.cluster.start_all()?;
    wait_at_most("the absent learner", JOB_TIMEOUT, async || {
        let client = regions.cluster.try_client(regions.absent).await?;
        Ok(is_allowed(&client, "ada", "lovelace").await?.then_some(()))
    })
    .await?;
    table.state("the absent learner catches up", "s", began.elapsed().as_secs_f64(), "");
    let elections = term(&regions.cluster.client(1).await?).await? - first_term;
    table.state("elections since the import began", "", elections as f64, "0");
    regions.cluster.agree().await?;
    regions.cluster.passed()
}

/// The thin lines of learners could not carry so many writes, so this cluster has only voters.
async fn measure_many_writes(table: &mut Table, span: Duration) -> Result<()> {
    let cluster = Options::as_shipped(node_program::path()?, VOTERS)
        .with_proxies()
        .start()
        .await?;
    place_nodes(&cluster, &(1..=VOTERS).map(|id| (id, distant_place(id))).collect())?;
    let client = cluster.client(cluster.leader().await?).await?;
    for round in table.rounds() {
        let median = creates(&client, round, 64, 2 * span).await?.quantile_ms(0.5);
        table.compare(
            "one of 64 writes across regions, beside a round trip",
            "ms",
            median,
            DISTANCE.as_secs_f64() * 1000.0,
            "≤ 1.2",
        );
    }
    cluster.passed()
}

fn distant_place(id: u64) -> Place {
    if id <= VOTERS {
        Place::in_region(id % 3)
    } else {
        Place::behind_line(id, MEGABIT)
    }
}

/// Returns only with an error.
async fn keep_logging_in(learners: &[Client]) -> Result<()> {
    loop {
        for learner in learners {
            if !is_allowed(learner, "ada", "lovelace").await? {
                bail!("a learner has denied the login");
            }
        }
        let_pass(Duration::from_millis(500)).await;
    }
}

fn millis_since(began: Instant) -> f64 {
    began.elapsed().as_secs_f64() * 1000.0
}

impl Regions {
    async fn start(learners: u64) -> Result<Self> {
        let options = Options::as_shipped(node_program::path()?, VOTERS);
        let mut regions = Self {
            cluster: options.with_proxies().with_spare_nodes(learners).start().await?,
            absent: VOTERS + learners,
            written: 0,
        };
        create_user(&regions.cluster.client(1).await?, "ada", "lovelace").await?;
        regions.place(distant_place)?;
        for id in VOTERS + 1..=regions.absent {
            regions.cluster.add_learner(id).await?;
        }
        regions.cluster.node_mut(regions.absent)?.kill().await?;
        Ok(regions)
    }

    fn place(&self, place_of: impl Fn(u64) -> Place) -> Result<()> {
        let places: BTreeMap<_, _> = (1..=self.absent).map(|id| (id, place_of(id))).collect();
        place_nodes(&self.cluster, &places)
    }

    /// Adds a ban, which needs no hash. Returns its revision.
    async fn write(&mut self, client: &Client) -> Result<u64> {
        self.written += 1;
        let ban = serde_json::json!({"bans": [{"kind": "USERNAME", "value": format!("banned-{}", self.written)}]});
        let request: v1::AddBansRequest = calls::message(ban)?;
        Ok(client.bans().add(request).await?.into_inner().revision)
    }

    async fn mean_write_time(&mut self, node: u64) -> Result<f64> {
        let client = self.cluster.client(node).await?;
        let began = Instant::now();
        for _ in 0..WRITES {
            self.write(&client).await?;
        }
        Ok(millis_since(began) / f64::from(WRITES))
    }

    async fn times(&mut self) -> Result<Times> {
        // The nodes need some reports to measure their new distance.
        let_pass(Duration::from_secs(11)).await;
        let leader = self.cluster.leader().await?;
        let write_at_leader = self.mean_write_time(leader).await?;
        let write_at_learner = self.mean_write_time(VOTERS + 1).await?;

        let survivor = self.cluster.client(leader % VOTERS + 1).await?;
        self.cluster.node_mut(leader)?.kill().await?;
        let began = Instant::now();
        wait_for("a write", async || self.write(&survivor).await.map(Some)).await?;
        let failover = millis_since(began);
        self.cluster.node_mut(leader)?.start()?;
        self.cluster.ready().await?;
        Ok(Times {
            write_at_leader,
            write_at_learner,
            failover,
        })
    }

    async fn run_jobs(&mut self, table: &mut Table, users: u64) -> Result<()> {
        let client = self.cluster.patient_client(1).await?;
        let mut file = String::from("user_id,password_hash,salt\n");
        for number in 0..users {
            writeln!(file, "user-{number},{number:064x},{number:032x}")?;
        }
        let began = Instant::now();
        let import = calls::import(&client, sha256_file(v1::import_users_header::Format::Csv), file.into());
        tokio::select! {
            imported = import => ensure!(imported?.created == users, "the import has not created all users"),
            failed = self.keep_revoking(&client, table) => failed?,
        }
        table.state(
            &format!("an import of {users} users"),
            "s",
            began.elapsed().as_secs_f64(),
            "",
        );

        let began = Instant::now();
        let mut nodes = client.nodes();
        nodes
            .rotate_root_key(v1::RotateRootKeyRequest { compromised: false })
            .await?;
        nodes.finalise(v1::FinaliseRequest {}).await?;
        wait_at_most("the re-encryption", JOB_TIMEOUT, async || {
            let findings = nodes.diagnose(v1::DiagnoseRequest {}).await?.into_inner().findings;
            Ok(findings
                .iter()
                .all(|finding| !finding.found.contains("being encrypted"))
                .then_some(()))
        })
        .await?;
        table.state(
            "a new root key, and the re-encryption",
            "s",
            began.elapsed().as_secs_f64(),
            "",
        );

        let began = Instant::now();
        nodes
            .rotate_identity(v1::RotateIdentityRequest {
                id: self.cluster.leader().await?,
            })
            .await?;
        nodes.promote_node(v1::PromoteNodeRequest { id: VOTERS + 1 }).await?;
        table.state(
            "a new key for the leader, and a promotion",
            "s",
            began.elapsed().as_secs_f64(),
            "",
        );
        Ok(())
    }

    /// Measures how long a ban takes to the last learner, again and again. Returns only with an error.
    async fn keep_revoking(&mut self, client: &Client, table: &mut Table) -> Result<()> {
        let learner = self.cluster.client(self.absent - 1).await?;
        loop {
            let_pass(Duration::from_secs(3)).await;
            let began = Instant::now();
            let revision = self.write(client).await?;
            wait_for("the ban at the learner", async || {
                Ok((calls::status(&learner).await?.applied_index >= revision).then_some(()))
            })
            .await?;
            table.state(
                "a ban reaches a learner during the import",
                "ms",
                millis_since(began),
                "",
            );
        }
    }
}
