//! Three nodes repeat an operator's routine while their wall clocks move on. The routine must change nothing.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::authority::Authority;
use cluster_tests::calls::{get_user, join_token, set_algorithm, wait_for_voters};
use cluster_tests::guesses::metric;
use cluster_tests::{Options, node_binary, wait_for};
use jiff::{SignedDuration, Timestamp};
use serde_json::json;
use tempfile::TempDir;

use super::fixture::{AgeingCluster, DAY, PASSWORD, meters};
use super::login_table::{connect_limited_clients, connect_newcomers};
use super::peer_certificates::{issue, wait_for_certificate};

/// A step is shorter than the 30 days after which an idle login ends.
const STEP_DAYS: i32 = 25;
/// At each fourth step, the certificates have 15 days left.
const CERTIFICATE_DAYS: i32 = 4 * STEP_DAYS + 15;
const USERS: u64 = 300;

struct Routine {
    test: AgeingCluster,
    authority: Authority,
    certificates_end: Timestamp,
    files: TempDir,
    /// The revision at which a login has given `meter-1` its stronger hash.
    upgraded_at: u64,
}

impl Routine {
    async fn start() -> Result<Self> {
        let options = Options::new(node_binary!(), 3)
            .set("node", "remembered_logins_mib", 1)
            .with_small_snapshots();
        let mut cluster = options.prepare().await?;
        let authority = Authority::new("nodes")?;
        let certificates_end = Timestamp::now() + DAY * CERTIFICATE_DAYS;
        for id in cluster.ids() {
            issue(&authority, &mut cluster, id, certificates_end)?;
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
        shell.text(&format!("dump {}", files.path().display())).await?;
        name_user_file(&files.path().join("global.yaml"))?;
        Ok(Self {
            test,
            authority,
            certificates_end,
            files,
            upgraded_at,
        })
    }

    async fn step(&mut self, number: u64) -> Result<()> {
        self.test.advance(DAY * STEP_DAYS).await?;
        let id = self.test.cluster.ids()[number as usize % 3];
        if number % 3 == 2 {
            self.test.clock(id).move_to(DAY * 5000)?;
        }
        self.repeat_changes(id).await?;
        self.check_clients(id, number).await?;
        self.test.advance(SignedDuration::ZERO).await?;
        if number.is_multiple_of(4) {
            self.renew_certificates(id).await?;
        }
        if number.is_multiple_of(10) {
            self.replace_node(id).await
        } else {
            self.test.restart(&[id]).await
        }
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

    async fn renew_certificates(&mut self, asked: u64) -> Result<()> {
        self.test
            .wait_for_finding(asked, "peer port expires within 15 days")
            .await?;
        self.certificates_end = self.test.now() + DAY * CERTIFICATE_DAYS;
        let cluster = &mut self.test.cluster;
        for id in cluster.ids() {
            issue(&self.authority, cluster, id, self.certificates_end)?;
            cluster.node(id)?.reload()?;
            wait_for_certificate(cluster, id, self.certificates_end).await?;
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
        issue(&self.authority, &mut self.test.cluster, new, self.certificates_end)?;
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

async fn run(steps: u64) -> Result<()> {
    let mut routine = Routine::start().await?;
    for number in 1..=steps {
        routine.step(number).await.with_context(|| format!("step {number}"))?;
    }

    let cluster = &routine.test.cluster;
    let id = cluster.leader().await?;
    let changes = routine
        .test
        .shell(id)?
        .json("audit changes --limit 1000")
        .await?
        .to_string();
    assert_eq!(
        changes.matches("rotated encryption keys").count() as u64,
        steps / 4,
        "{changes}"
    );
    assert!(metric(cluster, id, "portcullis_remembered_logins_dropped_total").await? > 0.0);
    cluster.agree().await?;
    routine.test.cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hundred_days_of_the_routine_change_nothing() -> Result<()> {
    run(4).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_years_of_the_routine_change_nothing() -> Result<()> {
    run(44).await
}
