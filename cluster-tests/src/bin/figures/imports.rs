//! A large import compared to three plain sled stores; then memory and start time with that many users.

use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use cluster_tests::calls::{import, sha256_file};
use cluster_tests::{Cluster, Options, wait_at_most};
use portcullis::wire::pb::v1::ImportUsersHeader;
use portcullis::wire::pb::v1::import_users_header::{Format, PasswordType};
use portcullis::wire::{Client, Connection};
use sha2::{Digest as _, Sha256};

use crate::argon::{MOST_HASHES, raw_hashes};
use crate::bare_stores;
use crate::node_program;
use crate::process_figures::{processor_time, resident_mib};
use crate::rate::per_second;
use crate::table::Table;

/// Timeout for a million rows on two slow cores.
const DEADLINE: Duration = Duration::from_secs(900);
const GRACE: Duration = Duration::from_secs(60);
/// Sampling interval of the memory.
const LOOK: Duration = Duration::from_millis(50);

pub(crate) async fn measure(table: &mut Table, users: u64) -> Result<()> {
    for _ in table.rounds() {
        measure_round(table, users).await?;
    }
    Ok(())
}

async fn measure_round(table: &mut Table, users: u64) -> Result<()> {
    let rows = rows(users)?;
    let mut cluster = Options::as_shipped(node_program::path()?, 3).start().await?;
    let leader = cluster.leader().await?;
    let client = patient_client(&cluster, leader).await?;
    plain(table, &client, users.min(MOST_HASHES)).await?;

    let (before, started) = (time_of_nodes(&cluster)?, Instant::now());
    let peak = Peak::watch(cluster.pid(leader)?);
    let done = import(&client, sha256_file(Format::Csv), Bytes::from(rows.clone())).await?;
    ensure!(done.created == users, "{done:?}");
    cluster.agree().await?;
    let measured = Load {
        took: started.elapsed(),
        processors: time_of_nodes(&cluster)?.saturating_sub(before),
    };
    let peak = peak.end()?;
    measured.report(table, users, &bare(&rows)?);
    drop(rows);
    let (took, needed) = restart(&mut cluster, leader).await?;
    table.state(&format!("start to serving with {users} users"), "s", took, "≤ 5");
    table.state(&format!("memory of a node with {users} users"), "MiB", needed, "≤ 408");
    table.state(
        "highest memory of the importing node above that",
        "MiB",
        peak - needed,
        "≤ 150",
    );
    cluster.passed()
}

/// Duration and processor time of an import.
struct Load {
    took: Duration,
    /// Processor time of all processes.
    processors: Duration,
}

impl Load {
    fn report(&self, table: &mut Table, users: u64, reference: &Self) {
        table.compare(
            &format!("import of {users} users, beside three bare sled stores"),
            "1/s",
            per_second(users, self.took),
            per_second(users, reference.took),
            "≥ 1.4",
        );
        let micros = |load: &Self| 1e6 / per_second(users, load.processors);
        table.compare(
            "  processor time for each, all nodes",
            "µs",
            micros(self),
            micros(reference),
            "",
        );
    }
}

/// Runs the reference program, with the same allocator.
fn bare(rows: &str) -> Result<Load> {
    let folder = tempfile::Builder::new().prefix("sled-").tempdir()?;
    let this = i32::try_from(std::process::id())?;
    let (before, started) = (processor_time(this)?, Instant::now());
    bare_stores::load(folder.path(), rows)?;
    Ok(Load {
        took: started.elapsed(),
        processors: processor_time(this)?.saturating_sub(before),
    })
}

/// The receiving node hashes plain passwords, so the reference uses as many threads.
async fn plain(table: &mut Table, client: &Client, users: u64) -> Result<()> {
    let mut rows = String::from("user_id,password\n");
    for number in 0..users {
        writeln!(rows, "plain-{number},secret-{number}")?;
    }
    let mut header = ImportUsersHeader {
        algorithm: "argon2id".into(),
        ..ImportUsersHeader::default()
    };
    header.set_format(Format::Csv);
    header.set_password_type(PasswordType::Plain);
    let started = Instant::now();
    let done = import(client, header, Bytes::from(rows)).await?;
    ensure!(done.created == users, "{done:?}");
    let measured = per_second(users, started.elapsed());
    let threads = thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let what = format!("import of plain passwords, beside the bare argon2id, {threads} threads");
    table.compare(&what, "1/s", measured, raw_hashes(threads, users)?, "≥ 0.9");
    Ok(())
}

/// Highest memory of a process.
pub(crate) struct Peak {
    ended: Arc<AtomicBool>,
    watching: JoinHandle<Result<f64>>,
}

impl Peak {
    pub(crate) fn watch(pid: i32) -> Self {
        let ended = Arc::new(AtomicBool::new(false));
        let seen = Arc::clone(&ended);
        let watching = thread::spawn(move || {
            let mut peak = 0.0_f64;
            while !seen.load(Ordering::Relaxed) {
                peak = peak.max(resident_mib(pid)?);
                thread::park_timeout(LOOK);
            }
            Ok(peak)
        });
        Self { ended, watching }
    }

    pub(crate) fn end(self) -> Result<f64> {
        self.ended.store(true, Ordering::Relaxed);
        self.watching.join().unwrap_or_else(|_| bail!("a thread panicked"))
    }
}

fn time_of_nodes(cluster: &Cluster) -> Result<Duration> {
    let mut sum = Duration::ZERO;
    for id in 1..=3 {
        sum += processor_time(cluster.pid(id)?)?;
    }
    Ok(sum)
}

/// A file in EMQX's format, with a different salt and hash in each row.
pub(crate) fn rows(users: u64) -> Result<String> {
    let mut rows = String::from("user_id,password_hash,salt,is_superuser\n");
    for number in 0..users {
        let salt = format!("{number:032x}");
        let hash = hex::encode(Sha256::digest(format!("{salt}secret")));
        writeln!(rows, "user-{number:09},{hash},{salt},false")?;
    }
    Ok(rows)
}

pub(crate) async fn patient_client(cluster: &Cluster, id: u64) -> Result<Client> {
    let connection = Connection {
        timeout: DEADLINE,
        ..cluster.connection(id)?
    };
    Ok(Client::connect(&connection).await?)
}

/// Returns the seconds from a node's start until it is ready, and its memory then in MiB.
pub(crate) async fn restart(cluster: &mut Cluster, id: u64) -> Result<(f64, f64)> {
    cluster.node(id)?.terminate()?;
    cluster.node_mut(id)?.exited(GRACE).await?;
    let started = Instant::now();
    cluster.node_mut(id)?.start()?;
    wait_at_most("the start", DEADLINE, async || cluster.node_ready(id).await.map(Some)).await?;
    Ok((started.elapsed().as_secs_f64(), resident_mib(cluster.pid(id)?)?))
}
