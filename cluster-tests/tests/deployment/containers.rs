//! Runs the commands of the manual and the scripts in this folder with Docker.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context as _, Result, bail, ensure};
use cluster_tests::manual::{ConsoleStep, OutputComparer, Page};
use cluster_tests::node_binary;

use crate::ROOT;

/// Prefers Compose from conda-forge. Debian's version 1 takes a second for each command; `compose.sh` tests it.
const CURRENT_COMPOSE: &str = "PATH=$ROOT/target/tests-conda/docker-compose/bin:$PATH";
/// The manual leaves it to the reader how commands reach the cluster.
///
/// The leader refuses a removal if a voter is silent for a second, which happens on a busy machine. The reader then repeats it.
/// A new address shows a moment after its node is ready.
const COMMAND_LINE: &str = r#"
in_node() { docker compose exec -T node1 portcullis --timeout 90s "$@"; }
portcullis() {
  if [ -n "${moved_to:-}" ]; then eventually prints "$moved_to" in_node cluster status; moved_to=; fi
  if [ "$1 ${2:-}" = "cluster remove" ]; then eventually in_node "$@" 2>&1; else in_node "$@"; fi
}"#;

const INSTALL: &str = "docs/install-docker.md";
const DEBIAN: &str = "docs/install-debian.md";
const UPGRADE: &str = "docs/upgrade.md";
const OPERATE: &str = "docs/operate.md";
const BACKUP: &str = "docs/backup.md";
const OPERATORS: &str = "docs/operators.md";
const MOSQUITTO: &str = "Add Mosquitto";
const PACKAGE: &str = "One node";
/// Its commands need three machines.
const THREE_MACHINES: &str = "Three nodes";
/// The tests build their images, with names of their own.
const RELEASE_FILES: &str = "Load the images";
/// The tests in `years::restore` run its command, without a container.
const EMPTY_FOLDER: &str = "Empty a data folder";

/// A script prints these lines around the output of each command of the manual.
const OUTPUT_START: &str = "-- output";
const OUTPUT_END: &str = "-- end of output";

const CREATE_USER: &str = "portcullis user create ada --password-stdin <<<lovelace";
const LOG_IN: &str = "portcullis login --username ada --password-stdin <<<lovelace";
const MOVE_NODE: &str = "sed -i 's/hostname: node4/hostname: spare/' compose.yaml; moved_to=spare:7601";
const LOSE_MAJORITY: &str =
    "docker compose rm --stop --force node2 node3; docker volume rm portcullis_node2 portcullis_node3";

/// The life of one cluster: page, section, and the commands that lead to the situation which the section describes.
const STORY: [(&str, &str, &str); 17] = [
    (INSTALL, "Start the nodes", ""),
    (INSTALL, "Allow the first login", ""),
    (UPGRADE, "Replace each node", CREATE_USER),
    (UPGRADE, "Finish the upgrade", ""),
    (OPERATE, "Add a node", ""),
    (OPERATE, "Change an address", MOVE_NODE),
    (OPERATE, "Remove a node", ""),
    (OPERATE, "Replace a node", ""),
    (BACKUP, "Save the root key", ""),
    (BACKUP, "Back up", ""),
    (BACKUP, "Recover from a lost majority", LOSE_MAJORITY),
    (BACKUP, "Restore a backup", LOG_IN),
    (OPERATORS, "Recover lost admin keys", LOG_IN),
    (OPERATORS, "Invite a colleague", ""),
    (OPERATORS, "API keys", ""),
    (OPERATORS, "See who changed what", ""),
    ("docs/monitoring.md", "From the command line", ""),
];

/// The commands of a section of the manual, with the output that it shows.
fn read_steps(page: &str, title: &str) -> Result<Vec<ConsoleStep>> {
    let mut steps = Vec::new();
    for block in Page::read(page)?.blocks {
        if block.section == title && block.language == "console" {
            steps.extend(block.steps()?);
        }
    }
    ensure!(!steps.is_empty(), "{page}: `{title}` has no commands");
    Ok(steps)
}

fn script_of(steps: &[ConsoleStep]) -> String {
    let mut script = String::new();
    for step in steps {
        script += &format!("echo '{OUTPUT_START}'\n{}\necho '{OUTPUT_END}'\n", step.command);
    }
    script
}

/// Compares the standard output of each command with the page, and reports all differences.
fn compare_output(steps: &[ConsoleStep], output: &str) -> Result<()> {
    let parts: Vec<_> = output.split(OUTPUT_START).skip(1).collect();
    ensure!(parts.len() == steps.len(), "only {} commands have run", parts.len());
    let mut comparer = OutputComparer::new()?;
    let mut differences = String::new();
    for (step, part) in steps.iter().zip(parts) {
        // The pages leave out Docker's progress messages, which differ between its versions.
        if step.output.is_empty() && step.command.starts_with("docker ") {
            continue;
        }
        let (real, _) = part.split_once(OUTPUT_END).context("a command has not ended")?;
        if let Err(difference) = comparer.compare(&step.output, real) {
            differences += &format!("\n$ {}\n{difference}", step.command);
        }
    }
    ensure!(differences.is_empty(), "{differences}");
    Ok(())
}

/// Runs a script after `setup.sh`. Prints when each section begins, and returns the output.
fn run(script: &str, guide: &str) -> Result<String> {
    let (folder, name, started) = (
        tempfile::tempdir()?,
        format!("portcullis-test-{:x}", uuid::Uuid::new_v4().as_fields().0),
        Instant::now(),
    );
    let errors = tempfile::NamedTempFile::new()?;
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
        .env("XDG_CONFIG_HOME", folder.path().join("config"))
        .current_dir(&folder)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(errors.reopen()?)
        .spawn()?;
    let mut output = String::new();
    for line in BufReader::new(shell.stdout.take().context("no output")?).lines() {
        let line = line? + "\n";
        if line.starts_with("== ") {
            print!("{:5.1} {line}", started.elapsed().as_secs_f64());
        }
        output += &line;
    }
    let last_lines = |text: &str| {
        let lines: Vec<_> = text.lines().collect();
        lines.split_at(lines.len().saturating_sub(30)).1.join("\n")
    };
    if !shell.wait()?.success() {
        let errors = std::fs::read_to_string(errors.path())?;
        let (errors, logs) = errors.split_once("== Logs").unwrap_or((&errors, ""));
        bail!(
            "the script failed\n{}\n{}\n{logs}",
            last_lines(&output),
            last_lines(errors)
        );
    }
    Ok(output)
}

#[test]
fn no_section_with_commands_is_left_out() -> Result<()> {
    let titles = STORY.map(|(_, title, _)| title);
    for page in STORY.map(|(page, ..)| page).into_iter().chain([DEBIAN]) {
        for block in Page::read(page)?.blocks.iter().filter(|block| block.language != "toml") {
            let title = block.section.as_str();
            ensure!(
                titles.contains(&title)
                    || [MOSQUITTO, PACKAGE, THREE_MACHINES, RELEASE_FILES, EMPTY_FOLDER].contains(&title),
                "{page}: add `{title}` to `STORY`"
            );
        }
    }
    Ok(())
}

#[test]
fn every_command_of_the_guide_works() -> Result<()> {
    let mut all_steps = Vec::new();
    let mut script = String::new();
    for (page, title, before) in STORY {
        let steps = read_steps(page, title)?;
        script += &format!("{before}\necho '== {title}'\n{}", script_of(&steps));
        all_steps.extend(steps);
    }
    // The names of volumes begin with that of the compose project.
    let output = run(
        &format!(
            "{CURRENT_COMPOSE}\n{COMMAND_LINE}\nprepare_compose\n{}",
            script
                .replace("portcullis_node", "${NAME}_node")
                .replace(" || break", "")
                .replace("--wait 60s", "--wait 180s")
        ),
        "",
    )?;
    compare_output(&all_steps, &output)
}

#[test]
fn the_compose_cluster_survives_crashes_and_partitions() -> Result<()> {
    run(". \"$HERE/compose.sh\"", "").map(drop)
}

#[test]
fn the_package_is_installed_upgraded_and_purged_under_systemd() -> Result<()> {
    let steps = read_steps(DEBIAN, PACKAGE)?;
    let output = run(". \"$HERE/package.sh\"", &script_of(&steps))?;
    compare_output(&steps, &output)
}

#[test]
fn the_compose_example_passes_a_message_through_mosquitto() -> Result<()> {
    let commands = Page::read(INSTALL)?.code(MOSQUITTO, "sh");
    run(". \"$HERE/mosquitto.sh\"", &commands).map(drop)
}

#[test]
fn the_kubernetes_chart_refuses_mistakes_and_generates_the_manifests() -> Result<()> {
    run(". \"$HERE/kubernetes.sh\" chart", "").map(drop)
}

#[test]
fn the_kubernetes_control_plane_admits_and_places_the_pods() -> Result<()> {
    run(". \"$HERE/kubernetes.sh\" control_plane", "").map(drop)
}

#[test]
fn the_kubernetes_pods_form_a_cluster() -> Result<()> {
    run(". \"$HERE/kubernetes.sh\" pods", "").map(drop)
}
