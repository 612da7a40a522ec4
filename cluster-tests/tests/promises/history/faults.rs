//! A cluster on simulated disks, its faults, and the checks of what a power cut leaves.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use cluster_tests::other_version::{peer_node, peers_as};
use cluster_tests::power_cut::SimulatedDisk;
use cluster_tests::{Cluster, Options, TIMEOUT, calls, proxy, wait_at_most, wait_for};
use fastrand::Rng;
use portcullis::wire::Transport as _;
use portcullis::wire::pb::v1;
use portcullis::wire::pb::v1::ListUsersRequest;
use portcullis_cluster::raft::{decode, encode};
use portcullis_store::journal::{Journal, JournalContents};

use super::clients::Clients;
use super::operation::{Call, Operation, Outcome, Violation};
use crate::availability::{Demand, Observer};

/// For what must happen once all faults have ended.
pub(super) const RECOVERY_TIMEOUT: Duration = Duration::from_secs(90);
/// A fault ends after this time even if the clients have not noticed it.
const LONGEST_FAULT: Duration = Duration::from_secs(20);
/// Acknowledged writes before each fault, and during it.
const WRITES: u64 = 12;
/// The delay of a slow link in each direction.
const SLOW_DELAY: Duration = Duration::from_millis(260);
/// The type of a vote request between nodes.
const VOTE_MESSAGE: u32 = 2;

/// openraft's vote: the term, the candidate, and whether a quorum has granted it.
type Vote = (u64, u64, bool);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    Kill,
    Freeze,
    Isolate,
    /// The node hears the others, but they do not hear it.
    DropSent,
    DropReceived,
    PowerCut,
    /// All nodes lose power at once.
    Blackout,
    /// Only the link between a follower and the leader is cut.
    CutLink,
    /// The node is further from the others than a heartbeat may take.
    SlowLinks,
    /// A new node joins and gets a vote, and then the node is removed.
    Replace,
}

impl Fault {
    /// What a long run draws from. A third of it are power cuts.
    pub(super) const MIX: [Self; 15] = [
        Self::CutLink,
        Self::SlowLinks,
        Self::Replace,
        Self::Replace,
        Self::Replace,
        Self::Kill,
        Self::Freeze,
        Self::Isolate,
        Self::DropSent,
        Self::DropReceived,
        Self::PowerCut,
        Self::PowerCut,
        Self::Blackout,
        Self::Blackout,
        Self::Blackout,
    ];
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    pub fault: Fault,
    pub hits_leader: bool,
    /// With a seed, a power cut leaves a random half of the unsynced blocks.
    pub surviving_blocks: Option<u64>,
    /// The leader loses power this long after each change of the members has begun.
    pub interrupts_after: Option<Duration>,
}

pub(super) struct FaultyCluster {
    pub cluster: Cluster,
    disks: BTreeMap<u64, SimulatedDisk>,
    /// Users that were created just before a fault. No later write can hide their loss.
    witnesses: Vec<String>,
    planted_fault: String,
    /// The node that joins next.
    pub spare_id: u64,
    /// Whether all nodes have started since the spare node was reserved, and so reach it through proxies.
    pub knows_spare: bool,
}

impl FaultyCluster {
    pub(super) async fn start(program: &Path, planted_fault: Option<&str>) -> Result<Self> {
        // Without a reserve file, which the simulated disk would copy.
        let options = Options::new(program, 3).set("node", "min_free_bytes", 0);
        let mut nodes = Self {
            cluster: options.with_small_snapshots().with_spare_nodes(1).prepare().await?,
            disks: BTreeMap::new(),
            witnesses: Vec::new(),
            planted_fault: planted_fault.unwrap_or_default().to_owned(),
            spare_id: 4,
            knows_spare: true,
        };
        for id in nodes.cluster.ids() {
            nodes.give_disk(id)?;
        }
        let cluster = &mut nodes.cluster;
        cluster.start_all()?;
        cluster.initialize().await?;
        cluster.ready().await?;
        cluster.create_built_in().await?;
        // Logins try old passwords to find out which write they see.
        cluster_tests::guesses::turn_limits_off(&cluster.client(1).await?).await?;
        calls::set_rules(&cluster.client(1).await?, "", &["allow publish devices/${username}"]).await?;
        cluster.agree().await?;
        Ok(nodes)
    }

    /// Puts a node that has not started yet on a simulated disk.
    pub(super) fn give_disk(&mut self, id: u64) -> Result<()> {
        let node = self.cluster.node_mut(id)?;
        let disk = SimulatedDisk::build(node.data_dir())?;
        for (name, value) in disk.environment() {
            node.set_environment(name, &value);
        }
        node.set_environment("PLANTED_FAULT", Path::new(&self.planted_fault));
        self.disks.insert(id, disk);
        Ok(())
    }

    /// Stops a node that was removed.
    pub(super) async fn forget(&mut self, id: u64) -> Result<()> {
        self.stop_node(id).await?;
        self.disks.remove(&id);
        self.cluster.forget_node(id).await
    }

    /// Begins a fault, and ends it when the other nodes have made progress. Returns whether the clients have noticed it.
    /// A majority must serve again within `limit`.
    pub(super) async fn inject(&mut self, mut step: Step, limit: Duration, clients: &mut Clients) -> Result<bool> {
        if step.fault == Fault::Replace && !self.knows_spare {
            step.fault = Fault::Blackout;
        }
        wait_for_writes(clients, WRITES).await?;
        let node = if step.hits_leader && step.fault != Fault::CutLink {
            self.cluster.leader().await?
        } else {
            self.cluster.follower().await?
        };
        self.add_witness(node).await;
        // The moment after an acknowledgement is the worst one for a fault.
        wait_for_writes(clients, 1).await?;
        let failures = clients.look(|recording| recording.failures.get(&node).copied());
        eprintln!("{:.4} s: node {node}, {step:?}", clients.now().as_secs_f64());
        self.begin(step, node, clients).await?;
        if step.fault == Fault::Replace {
            self.recover().await?;
            return Ok(true);
        }
        let began = clients.now();
        if step.fault != Fault::Blackout {
            self.require_serving_majority(limit).await?;
        }

        let writes = match step.fault {
            Fault::Blackout => 0,
            _ => clients.look(|recording| recording.acknowledged_writes) + WRITES,
        };
        let progress = clients.wait("progress during the fault", LONGEST_FAULT, |recording| {
            let is_felt = step.fault == Fault::SlowLinks || recording.failures.get(&node).copied() > failures;
            recording.acknowledged_writes >= writes && is_felt
        });
        if let Err(error) = progress.await {
            eprintln!("{error}");
        }
        let is_noticed = clients.look(|recording| recording.failures.get(&node).copied()) > failures;
        if step.fault == Fault::Isolate {
            clients.look(|recording| check_acknowledges_nothing(node, began, &recording.history))?;
        }

        self.cluster.heal();
        self.cluster.start_all()?;
        self.cluster.node(node)?.resume()?;
        if step.fault == Fault::Blackout {
            self.require_serving_majority(limit).await?;
        }
        self.recover().await?;
        Ok(is_noticed)
    }

    /// Each fault but a blackout leaves two of the three voters connected.
    async fn require_serving_majority(&self, limit: Duration) -> Result<()> {
        // The other checks must find a planted fault, which can also stop the nodes.
        if !self.planted_fault.is_empty() {
            return Ok(());
        }
        let demand = Demand {
            nodes: 2,
            limit,
            steady_for: Duration::ZERO,
        };
        let observer = Observer::start(&self.cluster, &self.cluster.running(), Duration::MAX)?;
        let recovery = observer.judge(&demand).await?;
        eprintln!("a majority serves after {recovery:.1?}");
        Ok(())
    }

    async fn add_witness(&mut self, node: u64) {
        let name = format!("witness-{}", uuid::Uuid::new_v4());
        let create = async {
            let client = self.cluster.try_client(node).await?;
            anyhow::Ok(calls::create_user(&client, &name, "witness").await?)
        };
        // A write without a response may be lost.
        if create.await.is_ok() {
            self.witnesses.push(name);
        }
    }

    pub(super) async fn check_witnesses(&self) -> Result<()> {
        ensure!(!self.witnesses.is_empty(), "no witness was created");
        for id in self.cluster.ids() {
            let users = wait_for("the witnesses", async || {
                let request = ListUsersRequest {
                    prefix: "witness-".into(),
                    page_size: 1000,
                    ..ListUsersRequest::default()
                };
                let client = self.cluster.try_client(id).await?;
                Ok(Some(calls::list_users(&client, request).await?))
            })
            .await?;
            let is_lost = |name: &&String| users.iter().all(|user| user.user_id != **name);
            if let Some(lost) = self.witnesses.iter().find(is_lost) {
                bail!(Violation(format!("node {id} has lost the acknowledged user {lost}")));
            }
        }
        Ok(())
    }

    async fn begin(&mut self, step: Step, node: u64, clients: &mut Clients) -> Result<()> {
        let others = self.cluster.others(node);
        match step.fault {
            Fault::Kill => {
                self.cluster.node_mut(node)?.kill().await?;
                self.disks[&node].keep_all()?;
            }
            Fault::Freeze => self.cluster.node(node)?.pause()?,
            Fault::Isolate => self.cluster.isolate(node, proxy::Fault::Silence),
            Fault::DropSent => others.iter().try_for_each(|to| self.cluster.cut_one_way(node, *to))?,
            Fault::DropReceived => others
                .iter()
                .try_for_each(|from| self.cluster.cut_one_way(*from, node))?,
            Fault::PowerCut => self.cut_power(&[node], step.surviving_blocks).await?,
            Fault::Blackout => {
                self.cut_power(&self.cluster.ids(), step.surviving_blocks).await?;
                self.check_majority_has(clients.look(|recording| recording.revision))?;
                self.knows_spare = true;
            }
            Fault::CutLink => {
                let leader = self.cluster.leader().await?;
                let other = if leader == node { others[0] } else { leader };
                self.cluster.proxy(node, other)?.set(proxy::Fault::Silence);
                self.cluster.proxy(other, node)?.set(proxy::Fault::Silence);
            }
            Fault::SlowLinks => self.cluster.isolate(node, proxy::Fault::Delay(SLOW_DELAY)),
            Fault::Replace => self.replace(node, step, clients).await?,
        }
        Ok(())
    }

    pub(super) async fn cut_power(&mut self, nodes: &[u64], surviving_blocks: Option<u64>) -> Result<()> {
        // Killing takes a moment, in which the other nodes must not go on.
        nodes.iter().try_for_each(|id| self.cluster.node(*id)?.pause())?;
        let mut rng = surviving_blocks.map(Rng::with_seed);
        for id in nodes {
            self.cluster.node_mut(*id)?.kill().await?;
            self.disks[id].cut_power(&mut || rng.as_mut().is_some_and(Rng::bool))?;
        }
        Ok(())
    }

    /// The history alone can miss a lost write, because the next write to its user hides it.
    fn check_majority_has(&self, acknowledged: u64) -> Result<()> {
        let mut ends = Vec::new();
        for id in self.cluster.ids() {
            let (contents, first_index) = self.read_journal(id)?;
            ends.push(contents.last.map_or(first_index, |(index, _)| index + 1));
        }
        if ends.iter().filter(|end| **end >= acknowledged).count() * 2 <= ends.len() {
            bail!(Violation(format!(
                "revision {acknowledged} was acknowledged, but after a power cut the journals end at {ends:?}"
            )));
        }
        Ok(())
    }

    /// The contents of the journal of a stopped node, and its first index.
    fn read_journal(&self, id: u64) -> Result<(JournalContents, u64)> {
        let journal = Journal::open_copy(&self.cluster.node(id)?.journal_dir());
        let journal = journal.map_err(|error| Violation(format!("node {id} has lost its journal: {error}")))?;
        let read = (journal.contents()?, journal.first_index());
        journal.close();
        Ok(read)
    }

    /// Waits until all nodes are ready. A node that has lost entries learns that from the others.
    pub(super) async fn recover(&self) -> Result<()> {
        for id in self.cluster.ids() {
            let status = wait_at_most(&format!("node {id} to recover"), RECOVERY_TIMEOUT, async || {
                let status = calls::status(&self.cluster.try_client(id).await?).await?;
                ensure!(status.ready || has_lost_entries(&status), "{}", status.error);
                Ok(Some(status))
            })
            .await?;
            if has_lost_entries(&status) {
                bail!(Violation(format!("node {id} has lost entries: {}", status.error)));
            }
        }
        Ok(())
    }

    /// Asks a node for its vote, and cuts its power as soon as it has granted it. In an election, the first entry of the new leader
    /// would sync the vote too. Stops all nodes.
    pub(super) async fn check_vote_survives(&mut self) -> Result<()> {
        let voter = self.cluster.leader().await?;
        let others = self.cluster.others(voter);
        let (candidate, to) = (others[0], peer_node(&self.cluster, voter)?);
        let identity = self.cluster.node(candidate)?.data_dir().join("identity");
        let peers = wait_for("the id of the cluster", async || {
            Ok(Some(peers_as(&self.cluster, candidate, &identity).await?))
        })
        .await?;
        for id in others {
            self.cluster.node_mut(id)?.kill().await?;
        }
        let term = u64::from(u32::MAX);
        let (vote, last_entry, is_transfer): (Vote, _, _) =
            ((term, candidate, false), (term - 1, candidate, term), true);
        let request = encode(&(vote, Some(last_entry), is_transfer))?;
        wait_for("a vote", async || {
            let response = peers.send(&to, VOTE_MESSAGE, request.clone(), TIMEOUT).await?;
            let (_, is_granted): (Vote, bool) = decode(&response)?;
            Ok(is_granted.then_some(()))
        })
        .await?;
        self.cut_power(&[voter], None).await?;
        let stored: Vote = decode(&self.read_journal(voter)?.0.vote.context("the journal has no vote")?)?;
        if stored != vote {
            bail!(Violation(format!(
                "node {voter} has granted the vote {vote:?}, but after a power cut it has {stored:?}"
            )));
        }
        Ok(())
    }

    /// Stops the nodes without printing their logs.
    pub(super) async fn stop(mut self) -> Result<()> {
        for id in self.cluster.ids() {
            self.stop_node(id).await?;
        }
        self.cluster.passed()
    }

    /// Fails if the node has panicked, except in sled: a node rebuilds a damaged state.
    async fn stop_node(&mut self, id: u64) -> Result<()> {
        self.cluster.node_mut(id)?.kill().await?;
        let log = self.cluster.node(id)?.log();
        let mut panics = log.lines().filter(|line| line.contains("panicked at"));
        if let Some(line) = panics.find(|line| !line.contains("/sled-")) {
            bail!("node {id}: {line}");
        }
        Ok(())
    }
}

/// One of three voters is no majority. The history alone would show that only if another node had written meanwhile.
fn check_acknowledges_nothing(isolated: u64, since: Duration, history: &[Operation]) -> Result<(), Violation> {
    let mut meanwhile = history
        .iter()
        .filter(|operation| operation.node == isolated && operation.began > since);
    match meanwhile.find(|operation| matches!(operation.call, Call::Write(.., Outcome::Done(_)))) {
        Some(write) => Err(Violation::shown_by(
            "a node has acknowledged a write without the others",
            [write],
        )),
        None => Ok(()),
    }
}

fn has_lost_entries(status: &v1::Node) -> bool {
    let signs = ["this node had acknowledged", "has lost acknowledged writes"];
    signs.iter().any(|sign| status.error.contains(sign))
}

pub(super) async fn wait_for_writes(clients: &Clients, count: u64) -> Result<()> {
    let wanted = clients.look(|recording| recording.acknowledged_writes) + count;
    let written = clients.wait("acknowledged writes", RECOVERY_TIMEOUT, |recording| {
        recording.acknowledged_writes >= wanted
    });
    written.await
}
