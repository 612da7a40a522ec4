//! Runs the commands of `OPERATIONS.md` and the scripts in this folder with Docker.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::node_binary;

use crate::ROOT;

const PACKAGE: &str = "Install the Debian package";
/// Its commands need an API server.
const KUBERNETES: &str = "Run on Kubernetes";
/// Prefers Compose from conda-forge. Debian's version 1 takes a second for each command; `compose.sh` tests it.
const CURRENT_COMPOSE: &str = "PATH=$ROOT/target/tests-conda/docker-compose/bin:$PATH";

/// A section of the guide.
struct Task {
    title: String,
    commands: String,
    /// Parts of the output, in order. `…` stands for any text.
    expected: String,
}

impl Task {
    fn all() -> Result<Vec<Self>> {
        let guide = fs::read_to_string(format!("{ROOT}/deploy/OPERATIONS.md"))?;
        let task = |section: &str| {
            let blocks = |language| {
                section
                    .split("```")
                    .filter_map(|block| block.strip_prefix(language))
                    .collect()
            };
            Self {
                title: section.lines().next().unwrap_or_default().to_owned(),
                commands: blocks("sh\n"),
                expected: blocks("text\n"),
            }
        };
        Ok(guide
            .split("\n## ")
            .map(task)
            .filter(|task| !task.commands.is_empty())
            .collect())
    }

    fn check(&self, output: &str) -> Result<()> {
        let mut lines = output.lines();
        for expected in self.expected.lines() {
            let matches = |line: &str| {
                expected
                    .split('…')
                    .try_fold(line, |rest, part| Some(rest.split_once(part.trim())?.1))
                    .is_some()
            };
            ensure!(
                lines.any(matches),
                "{}: `{expected}` is missing in\n{output}",
                self.title
            );
        }
        Ok(())
    }
}

/// Runs a script after `setup.sh`. Prints its output with the seconds since the start, and returns it.
fn run(script: &str, guide: &str) -> Result<String> {
    let (folder, name, started) = (
        tempfile::tempdir()?,
        format!("portcullis-test-{:x}", uuid::Uuid::new_v4().as_fields().0),
        Instant::now(),
    );
    let mut shell = Command::new("bash")
        .arg("-c")
        .arg(format!(". \"$HERE/setup.sh\"\n{script}"))
        .envs([
            ("ROOT", ROOT),
            ("NAME", &name),
            ("PORTCULLIS_BINARY", node_binary!()),
            ("GUIDE", guide),
        ])
        .env("HERE", format!("{ROOT}/cluster-tests/tests/deployment"))
        .current_dir(&folder)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()?;
    let mut output = String::new();
    for line in BufReader::new(shell.stdout.take().context("no output")?).lines() {
        let line = line? + "\n";
        print!("{:5.1} {line}", started.elapsed().as_secs_f64());
        output += &line;
    }
    ensure!(shell.wait()?.success(), "the script failed");
    Ok(output)
}

#[test]
fn every_command_of_the_guide_works() -> Result<()> {
    let mut tasks = Task::all()?;
    tasks.retain(|task| ![PACKAGE, KUBERNETES].contains(&&*task.title));
    ensure!(tasks.len() >= 12, "only {} tasks were found", tasks.len());
    let script: String = tasks
        .iter()
        .map(|task| format!("echo '== {}'\n{}", task.title, task.commands))
        .collect();
    // The names of volumes begin with that of the compose project.
    let output = run(
        &format!(
            "{CURRENT_COMPOSE}\nprepare_compose\n{}",
            script
                .replace("portcullis_node", "${NAME}_node")
                .replace(" || break", "")
        ),
        "",
    )?;
    let outputs: Vec<_> = output.split("\n== ").skip(1).collect();
    ensure!(outputs.len() == tasks.len(), "only {} tasks have run", outputs.len());
    tasks
        .iter()
        .zip(outputs)
        .try_for_each(|(task, output)| task.check(output))
}

#[test]
fn the_compose_cluster_survives_crashes_and_partitions() -> Result<()> {
    run(". \"$HERE/compose.sh\"", "").map(drop)
}

#[test]
fn the_package_is_installed_upgraded_and_purged_under_systemd() -> Result<()> {
    let task = Task::all()?
        .into_iter()
        .find(|task| task.title == PACKAGE)
        .context(PACKAGE)?;
    task.check(&run(". \"$HERE/package.sh\"", &task.commands)?)
}

#[test]
fn the_kubernetes_pods_form_a_cluster() -> Result<()> {
    run(". \"$HERE/kubernetes.sh\"", "").map(drop)
}
