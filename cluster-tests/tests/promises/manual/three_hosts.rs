//! Runs the installation on three hosts as the manual has it. Each host is a network namespace.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::symlink;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::manual::{OutputComparer, Page, Terminal, in_repository};
use cluster_tests::node_binary;
use cluster_tests::servers::find;

pub(super) const SECTION: &str = "Three hosts with TLS";
const FILES: &str = "cluster-tests/tests/promises/manual/three_hosts";
/// The note of a command that waits must fit on one line.
const COLUMNS: u16 = 400;

async fn succeed(terminal: &mut Terminal, command: &str) -> Result<String> {
    let output = terminal.run(command, COLUMNS, "y").await?;
    ensure!(output.code == 0, "`{command}` has failed:\n{}", output.text);
    Ok(output.text)
}

#[tokio::test]
async fn three_hosts_form_a_cluster_that_strict_clients_accept() -> Result<()> {
    find("ip", "iproute2")?;
    cluster_tests::needs::require_listed("python3-venv")?;
    let home = tempfile::tempdir()?;
    let programs = home.path().join("bin");
    fs::create_dir(&programs)?;
    symlink(node_binary!(), programs.join("portcullis"))?;
    let files = in_repository(FILES);
    let path =
        [&programs, &files, &in_repository("target/tests-python/bin")].map(|folder| folder.display().to_string());
    let variables = BTreeMap::from([("PATH".to_owned(), format!("{}:/usr/bin:/usr/sbin", path.join(":")))]);
    let mut terminal = Terminal::open_isolated(home.path(), &variables).await?;
    succeed(&mut terminal, "make-hosts && mkdir work && cd work").await?;

    let mut page = Page::read("docs/install-by-hand.md")?;
    page.blocks.retain(|block| block.section == SECTION);
    let mut comparer = OutputComparer::new()?;
    for step in page.steps()? {
        let real = succeed(&mut terminal, &step.command).await?;
        // A command says so if it has to wait for a node.
        let lines: Vec<_> = real.lines().filter(|line| !line.starts_with("waiting: ")).collect();
        comparer
            .compare(&step.output, &lines.join("\n"))
            .context(step.command)?;
    }

    let client = format!(
        "key=$(portcullis operator create service --role client | tail -1) && portcullis status --wait 60s >/dev/null &&
        PYTHONPATH={} PORTCULLIS_API_KEY=$key python -B {}",
        in_repository("proto").display(),
        files.join("strict_client.py").display()
    );
    let output = succeed(&mut terminal, &client).await?;
    ensure!(output.ends_with("nodes 1, 2, 3 have allowed the login"), "{output}");

    // The page on TLS has its own recipe.
    let recipe = Page::read("docs/tls.md")?.code("Encrypt a port", "sh");
    let (issuing, _) = recipe
        .split_once("openssl s_client")
        .context("the recipe has changed")?;
    let check =
        "openssl verify -x509_strict -purpose sslserver -verify_hostname auth.example.com -CAfile ca.pem node.pem";
    succeed(&mut terminal, &format!("mkdir ../tls && cd ../tls\n{issuing}\n{check}")).await?;
    Ok(())
}
