//! An import that generates passwords loses its responses, and a new process continues it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::calls::{is_allowed, status};
use cluster_tests::command_line::ask;
use cluster_tests::proxy::{Fault, Proxy};
use cluster_tests::{Cluster, isolated_command, node_binary, wait_for};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Child;

const ROWS: usize = 6000;

fn rows(numbers: Range<usize>) -> String {
    let header = if numbers.start == 0 {
        "user_id,attributes.place\n"
    } else {
        ""
    };
    let place = "the northern plant ".repeat(3);
    let rows: String = numbers.map(|number| format!("meter-{number:05},{place}\n")).collect();
    [header, &rows].concat()
}

struct Import {
    cluster: Cluster,
    proxy: Proxy,
    arguments: Vec<String>,
    passwords: PathBuf,
    folder: TempDir,
}

impl Import {
    async fn prepare() -> Result<Self> {
        let cluster = Cluster::start(node_binary!(), 1).await?;
        let folder = tempfile::tempdir()?;
        let passwords = folder.path().join("new.csv");
        let line = format!(
            "user import - --on-conflict skip --generate-passwords {}",
            passwords.display()
        );
        Ok(Self {
            proxy: Proxy::open(cluster.node(1)?.api).await?,
            cluster,
            arguments: line.split(' ').map(str::to_owned).collect(),
            passwords,
            folder,
        })
    }

    /// Fails if a user has two rows.
    fn saved(&self) -> Result<BTreeMap<String, String>> {
        let mut saved = BTreeMap::new();
        for row in std::fs::read_to_string(&self.passwords)?.lines().skip(1) {
            let cells: Vec<_> = row.split(',').collect();
            ensure!(cells.len() == 3, "a row is incomplete");
            ensure!(
                saved.insert(cells[0].to_owned(), cells[1].to_owned()).is_none(),
                "{} has two rows",
                cells[0]
            );
        }
        Ok(saved)
    }

    /// Returns when `reported` passwords are saved, and a thousand further users are stored without a response.
    async fn lose_responses_after(&self, reported: usize) -> Result<Child> {
        self.proxy.set(Fault::None);
        let mut process = isolated_command(node_binary!())
            .args(&self.arguments)
            .env("PORTCULLIS_ENDPOINT", format!("http://{}", self.proxy.address()))
            .env("PORTCULLIS_API_KEY", self.cluster.api_key())
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let input = process.stdin.as_mut().context("no input")?;
        input.write_all(rows(0..reported + 990).as_bytes()).await?;
        wait_for("the first passwords", async || {
            Ok((self.saved()?.len() == reported).then_some(()))
        })
        .await?;

        // These few rows complete a batch, and need no window update of HTTP/2.
        self.proxy.set(Fault::DropReplies);
        input
            .write_all(rows(reported + 990..reported + 1010).as_bytes())
            .await?;
        let client = self.cluster.client(1).await?;
        let has_more = async || Ok((status(&client).await?.users > reported as u64).then_some(()));
        wait_for("users without a saved password", has_more).await?;
        Ok(process)
    }

    /// Adds the options that the command prints at its end.
    async fn follow_advice_of(&mut self, process: Child) -> Result<()> {
        let errors = String::from_utf8(process.wait_with_output().await?.stderr)?;
        let advice = errors
            .lines()
            .find_map(|line| line.strip_prefix("To continue, run the same command with "));
        self.arguments
            .extend(advice.context(errors.clone())?.split(' ').map(str::to_owned));
        Ok(())
    }

    async fn finish(self) -> Result<()> {
        let arguments: Vec<_> = self.arguments.iter().map(String::as_str).collect();
        let output = ask(&self.cluster, 1, &arguments, &rows(0..ROWS)).await?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let client = self.cluster.client(1).await?;
        let saved = self.saved()?;
        assert_eq!((saved.len(), status(&client).await?.users), (ROWS, ROWS as u64));
        for (name, password) in saved.iter().step_by(50) {
            ensure!(is_allowed(&client, name, password).await?, "{name}");
        }
        assert_eq!(std::fs::read_dir(self.folder.path())?.count(), 1, "the seed is left");

        // A finished file is never continued.
        let again = ask(&self.cluster, 1, &arguments, &rows(0..ROWS)).await?;
        assert!(
            String::from_utf8_lossy(&again.stderr).contains("Name a new file"),
            "{again:?}"
        );
        self.cluster.passed()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_printed_command_saves_every_password_after_two_interruptions() -> Result<()> {
    let mut import = Import::prepare().await?;
    for reported in [1000, 3000] {
        let process = import.lose_responses_after(reported).await?;
        import.proxy.set(Fault::Cut);
        import.follow_advice_of(process).await?;
    }
    import.finish().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_same_command_saves_every_password_after_it_was_killed() -> Result<()> {
    let import = Import::prepare().await?;
    import.lose_responses_after(1000).await?.kill().await?;
    let seed = std::fs::metadata(import.folder.path().join("new.csv.seed"))?;
    assert_eq!(seed.permissions().mode() & 0o777, 0o600);

    let mut with_other_length: Vec<_> = import.arguments.iter().map(String::as_str).collect();
    with_other_length.extend(["--password-length", "28"]);
    let refused = ask(&import.cluster, 1, &with_other_length, "").await?;
    let errors = String::from_utf8_lossy(&refused.stderr);
    assert!(errors.contains("with passwords of 32 characters"), "{errors}");
    import.finish().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_says_how_to_continue_after_ctrl_c() -> Result<()> {
    let mut import = Import::prepare().await?;
    let process = import.lose_responses_after(1000).await?;
    let id = Pid::from_raw(process.id().context("it has ended")?.try_into()?).context("no process ID")?;
    kill_process(id, Signal::INT)?;
    import.follow_advice_of(process).await?;
    import.finish().await
}
