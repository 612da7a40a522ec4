//! A fleet returns to two nodes after the third was killed, while attackers guess passwords. Then it returns after all have restarted.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use argon2::{Algorithm, Argon2, Params, Version};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use cluster_tests::calls::{credentials, set_algorithm, status};
use cluster_tests::guesses::metric;
use cluster_tests::{Cluster, Options, TIMEOUT, wait_for};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use portcullis::wire::pb::v1;
use portcullis::wire::pb::v1::login_client::LoginClient;
use serde_json::json;
use tokio::task::JoinSet;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;

use crate::fleet::{Fleet, PASSWORD, name, salt};
use crate::node_program;
use crate::process_figures::resident_mib;
use crate::table::Table;

const MAX_DEVICES: u64 = 20_000;
/// So many devices share a stored hash, because 20,000 first logins would take minutes. A returning device costs the same.
const DEVICES_OF_HASH: u64 = 100;
const DEVICES_IN_FLIGHT: usize = 512;
/// One for this many devices: 400.
const DEVICES_OF_ATTACKER: u64 = 50;
const DEADLINE: Duration = Duration::from_secs(5);
/// Too short to wait for a hash, so that a node takes many names a second.
const FLOOD_DEADLINE: Duration = Duration::from_millis(100);
const KNOWN_CLIENTS: &str = r#"portcullis_remembered{kind="clients"}"#;

/// Connections to some nodes, without the retries of the usual client.
#[derive(Clone)]
struct Broker {
    nodes: Vec<LoginClient<Channel>>,
    key: AsciiMetadataValue,
}

impl Broker {
    async fn connect(cluster: &Cluster, ids: &[u64]) -> Result<Self> {
        let mut nodes = Vec::new();
        for id in ids {
            nodes.push(LoginClient::connect(format!("http://{}", cluster.node(*id)?.api)).await?);
        }
        let key = format!("Bearer {}", cluster.api_key()).parse()?;
        Ok(Self { nodes, key })
    }

    /// `None` if the node has not decided within the deadline.
    async fn log_in(
        &self,
        turn: u64,
        login: v1::AuthenticateRequest,
        deadline: Duration,
    ) -> Option<v1::AuthenticateResponse> {
        let mut request = tonic::Request::new(login);
        request.set_timeout(deadline);
        request.metadata_mut().insert("authorization", self.key.clone());
        let mut node = self.nodes.get(turn as usize % self.nodes.len())?.clone();
        Some(node.authenticate(request).await.ok()?.into_inner())
    }

    /// Logs each device in, and repeats that until it is allowed. Returns how many were allowed at their first attempt.
    async fn admit(&self, fleet: Fleet, in_flight: usize) -> Result<u64> {
        let device = async |device: u64| {
            let (started, mut attempt) = (Instant::now(), 0);
            loop {
                let response = self.log_in(device + attempt, fleet.login(device), DEADLINE).await;
                if response
                    .as_ref()
                    .is_some_and(|response| response.decision() == v1::Decision::Allow)
                {
                    return Ok(u64::from(attempt == 0));
                }
                ensure!(
                    started.elapsed() < TIMEOUT,
                    "device {device} is not let in: {response:?}"
                );
                attempt += 1;
                cluster_tests::wait::pause().await;
            }
        };
        let logins = stream::iter(0..fleet.size()).map(device).buffer_unordered(in_flight);
        logins.try_fold(0, async |sum, first| Ok(sum + first)).await
    }
}

/// A new password from a new network, so that the limit for addresses does not help.
fn guess(name: &str, number: u64) -> v1::AuthenticateRequest {
    v1::AuthenticateRequest {
        client_id: format!("attacker-{number}"),
        peer_host: format!("2001:db8:{:x}:{:x}::1", (number >> 16) & 0xffff, number & 0xffff),
        ..credentials(name, &format!("guess-{number}"))
    }
}

#[derive(Default)]
struct Attack {
    sent: AtomicU64,
    /// Guesses at the first device that were not refused as locked.
    checked: AtomicU64,
}

impl Attack {
    /// A quarter of the attackers hammer the first device. The others guess at any device and at unknown names.
    async fn run(self: Arc<Self>, attacker: u64, broker: Broker, fleet: Fleet) {
        loop {
            let number = self.sent.fetch_add(1, Ordering::Relaxed);
            let target = match attacker % 4 {
                0 => name(0),
                1 => name(fleet.user(number)),
                _ => format!("unknown-{}", number % fleet.size()),
            };
            let response = broker.log_in(number, guess(&target, number), DEADLINE).await;
            if target == name(0) && response.is_none_or(|response| response.reason() != v1::Reason::Locked) {
                self.checked.fetch_add(1, Ordering::Relaxed);
            }
        }
    }
}

pub(crate) async fn measure(table: &mut Table, users: u64) -> Result<()> {
    let fleet = Fleet::of_at_most(users.min(MAX_DEVICES));
    let options = Options::as_shipped(node_program::path()?, 3).set("hash", "cache_saved", true);
    let mut cluster = options.start().await?;
    let lost = cluster.follower().await?;
    let others = cluster.others(lost);
    prepare(&cluster, fleet, lost).await?;
    let (term, _) = state(&cluster, &others).await?;

    let (attack, attackers) = (Arc::<Attack>::default(), Broker::connect(&cluster, &others).await?);
    let (count, mut running) = (fleet.size().div_ceil(DEVICES_OF_ATTACKER), JoinSet::new());
    for attacker in 0..count {
        running.spawn(Arc::clone(&attack).run(attacker, attackers.clone(), fleet));
    }
    let is_locked =
        async || Ok((metric(&cluster, cluster.leader().await?, "portcullis_locked_names").await? > 0.0).then_some(()));
    wait_for("the attack locks a name", is_locked).await?;
    cluster.node_mut(lost)?.kill().await?;
    let (started, sent) = (Instant::now(), attack.sent.load(Ordering::Relaxed));
    let in_time = Broker::connect(&cluster, &others)
        .await?
        .admit(fleet, DEVICES_IN_FLIGHT)
        .await?;
    let (took, sent) = (started.elapsed(), attack.sent.load(Ordering::Relaxed) - sent);
    running.shutdown().await;
    let (later_term, memory) = state(&cluster, &others).await?;

    let what = format!("storm: until {} devices are back, {count} attackers", fleet.size());
    table.state(&what, "s", took.as_secs_f64(), "< 5");
    let share = 100.0 * in_time as f64 / fleet.size() as f64;
    table.state("  allowed at the first attempt, within 5 s", "%", share, "≥ 99.9");
    table.state("  elections", "count", (later_term - term) as f64, "0");
    table.state("  guesses meanwhile", "count", sent as f64, "");
    let checked = attack.checked.load(Ordering::Relaxed) as f64;
    table.state("  guesses that were checked for one name", "count", checked, "≤ 100");
    table.state("  memory of the larger node", "MiB", memory, "");
    flood(table, &cluster, &attackers, fleet, memory).await?;
    restart_all(table, &mut cluster, fleet).await?;
    cluster.passed()
}

/// Kills all nodes, and times the return of the fleet from their start on. Its passwords come from the saved files.
async fn restart_all(table: &mut Table, cluster: &mut Cluster, fleet: Fleet) -> Result<()> {
    for id in cluster.running() {
        cluster.node_mut(id)?.kill().await?;
    }
    let started = Instant::now();
    cluster.start_all()?;
    cluster.ready().await?;
    let ready = started.elapsed();
    let broker = Broker::connect(cluster, &cluster.ids()).await?;
    broker.admit(fleet, DEVICES_IN_FLIGHT).await?;
    let what = format!(
        "restart of all nodes with `cache_saved`: until {} devices are back",
        fleet.size()
    );
    table.state(&what, "s", started.elapsed().as_secs_f64(), "≤ 10");
    table.state("  of which until the nodes are ready", "s", ready.as_secs_f64(), "");

    let mut hashes = 0;
    for id in cluster.ids() {
        hashes += status(&cluster.client(id).await?)
            .await?
            .hashing
            .unwrap_or_default()
            .done;
    }
    // Devices share their stored hash here, so only this number shows that the time also holds for 20,000 different ones.
    table.state("  slow hashes", "count", hashes as f64, "0");
    Ok(())
}

/// Logs all devices in at one node, and waits until the others know them.
async fn prepare(cluster: &Cluster, fleet: Fleet, node: u64) -> Result<()> {
    let client = cluster.patient_client(node).await?;
    set_algorithm(&client, json!({"name": "argon2id"})).await?;
    let hashes = (0..fleet.size().div_ceil(DEVICES_OF_HASH))
        .map(argon2id_hash)
        .collect::<Result<Vec<_>>>()?;
    let hash = |user: u64| {
        hashes
            .get((user / DEVICES_OF_HASH) as usize)
            .cloned()
            .context("no hash")
    };
    fleet.import(&client, v1::ImportUsersHeader::default(), hash).await?;
    cluster.agree().await?;
    Broker::connect(cluster, &[node]).await?.admit(fleet, 16).await?;
    // A device has one entry for its ID and one for its network.
    let entries = metric(cluster, node, KNOWN_CLIENTS).await?;
    for id in cluster.others(node) {
        let is_copied = async || {
            let clients = metric(cluster, id, KNOWN_CLIENTS).await?;
            let passwords = metric(cluster, id, r#"portcullis_remembered{kind="passwords"}"#).await?;
            Ok((clients >= entries && passwords >= hashes.len() as f64).then_some(()))
        };
        wait_for("the other nodes know the devices", is_copied).await?;
    }
    Ok(())
}

/// Guesses once at ten times as many names as the storm has: those of the devices, and as many unknown ones.
async fn flood(table: &mut Table, cluster: &Cluster, broker: &Broker, fleet: Fleet, before: f64) -> Result<()> {
    let nodes = cluster.running();
    let guesses = async || {
        let counts = stream::iter(&nodes).then(|id| metric(cluster, *id, "portcullis_guesses_total"));
        counts.try_fold(0.0, async |sum, count| Ok(sum + count)).await
    };
    let earlier = guesses().await?;
    let send = async |number| {
        drop(
            broker
                .log_in(number, guess(&format!("flood-{number}"), number), FLOOD_DEADLINE)
                .await,
        )
    };
    stream::iter(0..20 * fleet.size()).for_each_concurrent(256, send).await;
    table.state(
        "  further names that were counted",
        "count",
        guesses().await? - earlier,
        "",
    );
    let (_, memory) = state(cluster, &nodes).await?;
    table.state("  further memory of the larger node", "MiB", memory - before, "≤ 64");
    Ok(())
}

/// The highest term and the most memory.
async fn state(cluster: &Cluster, nodes: &[u64]) -> Result<(u64, f64)> {
    let (mut term, mut memory) = (0, 0.0_f64);
    for id in nodes {
        term = term.max(status(&cluster.client(*id).await?).await?.term);
        memory = memory.max(resident_mib(cluster.pid(*id)?)?);
    }
    Ok((term, memory))
}

/// With the default parameters.
fn argon2id_hash(number: u64) -> Result<String> {
    let (salt, mut hash) = (salt(number), [0; 32]);
    let params = Params::new(19 * 1024, 2, 1, Some(hash.len())).map_err(|error| anyhow!("{error}"))?;
    Argon2::new(Algorithm::Argon2id, Version::V0x13, params)
        .hash_password_into(PASSWORD.as_bytes(), salt.as_bytes(), &mut hash)
        .map_err(|error| anyhow!("{error}"))?;
    let (salt, hash) = (STANDARD_NO_PAD.encode(salt), STANDARD_NO_PAD.encode(hash));
    Ok(format!("$argon2id$v=19$m=19456,t=2,p=1${salt}${hash}"))
}
