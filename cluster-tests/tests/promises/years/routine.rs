//! Three nodes and a site repeat an operator's routine with small tables, while their clocks move on. The routine must change nothing.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::calls::{get_user, join_token, set_algorithm, wait_for_voters};
use cluster_tests::guesses::set_limits;
use cluster_tests::{Cluster, Options, node_binary, wait_for};
use jiff::SignedDuration;
use serde_json::json;
use tempfile::TempDir;

use super::announcements::Renewables;
use super::fixture::{AgeingCluster, DAY, GUESSES_OF_ADDRESS, OLDEST_NODE, PASSWORD, meters};
use super::login_table::{connect_limited_clients, connect_newcomers};
use super::site::AgeingSite;
use super::{tables, timers};

/// A step is shorter than the 30 days after which an idle login ends.
const STEP_DAYS: i32 = 25;
const DATA_KEY_DAYS: i32 = 90;
const USERS: u64 = 300;

struct Routine {
    test: AgeingCluster,
    site: AgeingSite,
    renewables: Renewables,
    renewals: u32,
    full_tables: TempDir,
    data_key_age: SignedDuration,
    files: TempDir,
    /// The revision at which a login has given `meter-1` its stronger hash.
    upgraded_at: u64,
}

#[derive(Debug)]
struct Usage {
    memory_kib: u64,
    disk_kib: u64,
    snapshots_kib: u64,
}

impl Routine {
    async fn start() -> Result<Self> {
        let options = Options::new(node_binary!(), 3)
            .set("admin", "last_login_interval_s", 1)
            // The reserve and the caches would hide the growth of everything else.
            .set("node", "min_free_bytes", 1 << 20)
            .set("store", "cache_bytes", 1 << 20)
            .set("journal", "tail_bytes", 1 << 20)
            .with_small_snapshots();
        let mut cluster = options.prepare().await?;
        let mut renewables = Renewables::new().await?;
        let full_tables = tempfile::tempdir()?;
        for id in cluster.ids() {
            prepare_node(&mut cluster, id, &renewables, &full_tables)?;
        }
        let test = AgeingCluster::start_prepared(cluster).await?;
        let client = test.cluster.client(1).await?;
        connect_limited_clients(&test).await?;
        test.import(1, &meters(USERS)).await?;
        let shell = test.shell(1)?;
        let files = tempfile::tempdir()?;
        fs::write(
            files.path().join("meters.csv"),
            shell.text("user export --format csv").await?,
        )?;

        set_algorithm(&client, json!({"name": "bcrypt", "salt_rounds": 4})).await?;
        let upgraded_at = wait_for("a stronger hash", async || {
            ensure!(test.connect(1, "meter-1", "meter-1", PASSWORD).await?);
            let user = get_user(&client, "meter-1").await?;
            Ok((user.hash == "bcrypt").then_some(user.revision))
        })
        .await?;
        shell.text("ban add --username meter-2").await?;
        shell.text("settings set --session-lifetime 1h").await?;
        set_limits(&client, [90, 10, GUESSES_OF_ADDRESS]).await?;
        let site = AgeingSite::start(&test).await?;
        shell.text(&format!("dump {}", files.path().display())).await?;
        name_user_file(&files.path().join("global.yaml"))?;
        renewables.create(&test).await?;
        Ok(Self {
            test,
            site,
            renewables,
            renewals: 0,
            full_tables,
            data_key_age: SignedDuration::ZERO,
            files,
            upgraded_at,
        })
    }

    async fn step(&mut self, number: u64) -> Result<()> {
        let until_announcement = self.renewables.announced_at().duration_since(self.test.now());
        let time = SignedDuration::from_secs(until_announcement.as_secs()).min(DAY * STEP_DAYS);
        self.advance(time).await?;
        if time < DAY * STEP_DAYS {
            self.renewables.renew(&mut self.test).await?;
            self.renewals += 1;
        }
        tables::fill(&self.test, number).await?;

        let id = self.test.cluster.ids()[number as usize % 3];
        if number.is_multiple_of(2) {
            self.test.clock(id).move_to(DAY * 5000)?;
        }
        self.repeat_changes(id).await?;
        self.check_clients(id, number).await?;
        self.test.advance(SignedDuration::ZERO).await?;
        self.site.step(&self.test, id, number).await?;
        self.test.shell(id)?.text("audit verify").await?;
        if number > 1 {
            self.expect_full_login_table(true).await?;
        }

        let younger = self.test.cluster.others(OLDEST_NODE)[number as usize % 2];
        if number.is_multiple_of(10) {
            self.replace_node(younger).await
        } else {
            self.test.restart(&[younger]).await
        }
    }

    /// Lets time pass, and expects a new data key exactly if that is due.
    async fn advance(&mut self, time: SignedDuration) -> Result<()> {
        let rotations = |test: &AgeingCluster| test.count_in_logs("all records use the newest data key");
        let mut expected = rotations(&self.test);
        self.test.advance(time).await?;
        self.data_key_age += time;
        if self.data_key_age >= DAY * DATA_KEY_DAYS {
            self.data_key_age = SignedDuration::ZERO;
            expected += 1;
        }
        wait_for("the data key", async || {
            Ok((rotations(&self.test) == expected).then_some(()))
        })
        .await
    }

    async fn expect_full_login_table(&self, is_full: bool) -> Result<()> {
        wait_for("the report about the table of logins", async || {
            let findings = self.test.findings(OLDEST_NODE).await?;
            Ok((findings.contains("the table of login records is full") == is_full).then_some(()))
        })
        .await
    }

    async fn fire_timers(&mut self, run: u8) -> Result<()> {
        let started = self.test.now();
        timers::fire_all(&mut self.test, run).await?;
        self.data_key_age += self.test.now().duration_since(started);
        self.expect_full_login_table(false).await?;
        let clean_up = format!("apply -f {} --sync --yes", self.files.path().display());
        self.test.shell(OLDEST_NODE)?.text(&clean_up).await.map(drop)
    }

    fn usage(&self) -> Result<Usage> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.test.cluster.pid(OLDEST_NODE)?))?;
        let mut words = status.split_whitespace().skip_while(|word| *word != "RssAnon:");
        let node = self.test.cluster.node(OLDEST_NODE)?;
        Ok(Usage {
            memory_kib: words.nth(1).context("no memory")?.parse()?,
            disk_kib: node.kib_of(".")?,
            snapshots_kib: node.kib_of("snapshots")?,
        })
    }

    async fn finish(self) -> Result<()> {
        assert!(self.renewals > 0);
        assert_eq!(tables::never_filled(self.full_tables.path()), []);
        assert_eq!(self.test.count_in_logs("background task failed"), 0);
        self.test.cluster.agree().await?;
        assert!(!self.site.cluster.node(1)?.log().contains("background task failed"));
        self.site.cluster.passed()?;
        self.test.cluster.passed()
    }

    async fn repeat_changes(&self, id: u64) -> Result<()> {
        let shell = self.test.shell(id)?;
        let folder = self.files.path().display();
        assert_eq!(self.test.import(id, &meters(USERS)).await?.unchanged, USERS);
        // A dry run fails if it finds a difference.
        shell.text(&format!("apply -f {folder} --sync --dry-run")).await?;
        shell.text(&format!("apply -f {folder} --sync --yes")).await?;
        assert_eq!(
            get_user(&self.test.cluster.client(id).await?, "meter-1")
                .await?
                .revision,
            self.upgraded_at
        );
        let backups = tempfile::tempdir()?;
        let backup = backups.path().join("backup.snap").display().to_string();
        shell
            .script(&format!("cluster backup {backup}\nrestore --check {backup}"))
            .await
    }

    async fn check_clients(&self, id: u64, number: u64) -> Result<()> {
        let test = &self.test;
        for round in 0..3 {
            connect_newcomers(test, id, 3 * number + round).await?;
            assert!(test.may_publish(id, "busy", "own").await?);
            assert!(test.may_publish(id, "meter-1", "data/kwh").await?);
        }
        for id in test.cluster.ids() {
            assert!(!test.connect(id, "meter-2", "meter-2", PASSWORD).await?);
            assert!(!test.may_publish(id, "busy", "data/valve").await?);
            if number > 1 {
                assert!(!test.may_publish(id, "idle", "data/valve").await?);
            }
        }
        Ok(())
    }

    async fn replace_node(&mut self, old: u64) -> Result<()> {
        let new = self.test.cluster.ids()[2] + 1;
        let other = self.test.cluster.others(old)[0];
        let client = self.test.cluster.client(other).await?;
        self.test
            .cluster
            .prepare_to_join(new, &join_token(&client).await?)
            .await?;
        prepare_node(&mut self.test.cluster, new, &self.renewables, &self.full_tables)?;
        self.test.start_new_node(new)?;
        wait_for_voters(&client, &self.test.cluster.ids()).await?;
        self.test
            .shell(other)?
            .text(&format!("cluster remove {old} --yes"))
            .await?;
        self.test.cluster.forget_node(old).await?;
        self.test.cluster.ready().await
    }
}

fn name_user_file(chain_file: &Path) -> Result<()> {
    let backend = "    backend: built_in_database\n";
    let text = fs::read_to_string(chain_file)?;
    ensure!(text.contains(backend), "{text}");
    Ok(fs::write(
        chain_file,
        text.replace(backend, &format!("{backend}    users: [meters.csv]\n")),
    )?)
}

fn prepare_node(cluster: &mut Cluster, id: u64, renewables: &Renewables, full_tables: &TempDir) -> Result<()> {
    let node = cluster.node_mut(id)?;
    node.set_environment("FULL_TABLES_FOLDER", full_tables.path());
    // mimalloc reuses freed pages before it returns them to the system. That adds some 20 MiB to a node, at a pace that
    // depends on the load of the machine, and would look like a leak.
    node.set_environment("MIMALLOC_PURGE_DELAY", "0".as_ref());
    renewables.issue_certificate(cluster, id)
}

/// The median of the last third may be `percent` above that of the second.
fn assert_level(what: &str, percent: u64, values: impl Iterator<Item = u64>) {
    let values: Vec<_> = values.collect();
    let median = |part: &[u64]| *part.to_vec().select_nth_unstable(part.len() / 2).1;
    let medians: Vec<_> = values.rchunks(values.len() / 3).map(median).collect();
    println!("{what} in KiB: {values:?}");
    assert!(medians[0] * 100 <= medians[1] * (100 + percent), "{what} still grows");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn four_months_of_the_routine_change_nothing() -> Result<()> {
    let mut routine = Routine::start().await?;
    routine.fire_timers(0).await?;
    for number in 1..=4 {
        routine.step(number).await.with_context(|| format!("step {number}"))?;
    }
    routine.finish().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_years_of_the_routine_change_nothing() -> Result<()> {
    let mut routine = Routine::start().await?;
    let end = routine.test.now() + DAY * 3 * 365;
    routine.fire_timers(0).await?;
    let mut usage = Vec::new();
    // The timers need a month without a renewal.
    while routine.test.now() < end || routine.renewables.announced_at() < routine.test.now() + DAY * 40 {
        let number = usage.len() as u64 + 1;
        routine.step(number).await.with_context(|| format!("step {number}"))?;
        usage.push(routine.usage()?);
    }
    assert_level("memory", 8, usage.iter().map(|usage| usage.memory_kib));
    // The disk gets more room, because it rises and falls with each rewrite of the file of logins.
    assert_level("disk", 25, usage.iter().map(|usage| usage.disk_kib));
    assert_level("snapshots", 10, usage.iter().map(|usage| usage.snapshots_kib));
    routine.advance(DAY * 2).await?;
    routine.fire_timers(1).await?;
    routine.finish().await
}
