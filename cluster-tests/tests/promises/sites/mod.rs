//! Sites with real nodes. `adapters/mosquitto_sites.rs` adds a broker and a thin line.

mod broken_answers;
mod certificates;
mod deletion;
mod failover;
mod files;
mod health;
mod life;
mod limits;
mod machines;
mod offline;
mod pages;
mod released;
mod restore;
mod thin_line;

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use cluster_tests::site_line::SiteLine;
use cluster_tests::{Cluster, Options, node_binary, wait_for};
use tempfile::NamedTempFile;

use crate::command_line::shell::Shell;

/// `ada` is in the group of the site, and `bob` is not.
const USERS: &str = "user create ada --group plant-7 --password-stdin <<< pw
                     user create bob --group plant-8 --password-stdin <<< pw";

/// A caller learns no more about a disabled user.
const DISABLED: &str = "BAD_USERNAME_OR_PASSWORD";

/// A centre and a site, each of one node.
struct CentreAndSite {
    centre: Cluster,
    site: Cluster,
    at_centre: Shell,
    at_site: Shell,
    line: SiteLine,
    token: String,
}

impl CentreAndSite {
    /// Creates the site `plant-7` with these options. It does not follow yet.
    async fn prepare(options: &str) -> Result<Self> {
        Self::prepare_programs(node_binary!(), node_binary!(), options).await
    }

    async fn prepare_programs(of_centre: &str, of_site: &str, options: &str) -> Result<Self> {
        let one_node = |program| Options::new(program, 1).set("admin", "last_login_interval_s", 1);
        let centre = one_node(of_centre).start().await?;
        let (site, _) = one_node(of_site).start_without_authenticators().await?;
        let at_centre = Shell::new(&centre, 1)?;
        at_centre.script(USERS).await?;
        Ok(Self {
            token: token_of(&at_centre, &format!("site create plant-7 {options}")).await?,
            line: SiteLine::open(&centre).await?,
            at_site: Shell::new(&site, 1)?,
            at_centre,
            centre,
            site,
        })
    }

    /// Returns when the site has its first copy.
    async fn start(options: &str) -> Result<Self> {
        let pair = Self::prepare(options).await?;
        follow(&pair.at_site, &pair.line.endpoints(), &pair.token).await?;
        wait_for_state(&pair.at_centre, "UP_TO_DATE").await?;
        Ok(pair)
    }

    fn passed(self) -> Result<()> {
        for cluster in [&self.centre, &self.site] {
            assert!(!cluster.node(1)?.log().contains(&self.token), "a log has the token");
        }
        self.centre.passed()?;
        self.site.passed()
    }
}

pub(super) async fn token_of(centre: &Shell, command: &str) -> Result<String> {
    let response = centre.json(command).await?;
    Ok(response["token"].as_str().context("no token")?.to_owned())
}

pub(super) async fn follow(site: &Shell, endpoints: &[String], token: &str) -> Result<String> {
    let file = NamedTempFile::new()?;
    fs::write(&file, format!("{token}\n"))?;
    let path = file.path().display();
    site.text(&format!("site follow {} --token-file {path}", endpoints.join(" ")))
        .await
}

/// Waits until the centre lists its first site with this state.
pub(super) async fn wait_for_state(centre: &Shell, state: &str) -> Result<()> {
    wait_for(state, async || {
        let found = centre.json("site list").await?["sites"][0].clone();
        anyhow::ensure!(found["state"] == state, "{found}");
        Ok(Some(()))
    })
    .await
}

/// `ALLOW`, the reason of a denial, or the error of a site that does not decide.
async fn login(site: &Shell, name: &str) -> Result<String> {
    let options = format!("--timeout 1s --username {name} --password-stdin <<< pw");
    Ok(site.login(&options).await.unwrap_or_else(|error| format!("{error:#}")))
}

async fn wait_for_login(site: &Shell, name: &str, outcome: &str) -> Result<()> {
    wait_for(outcome, async || {
        let found = login(site, name).await?;
        anyhow::ensure!(found.contains(outcome), "{found}");
        Ok(Some(()))
    })
    .await
}

/// Waits until a command prints this text, on either of its outputs. Returns its exit code.
pub(super) async fn wait_for_output(shell: &Shell, command: &str, text: &str) -> Result<Option<i32>> {
    wait_for(text, async || {
        let output = shell.run(command).await?;
        let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
        let unwrapped = Vec::from_iter(printed.split_whitespace()).join(" ");
        anyhow::ensure!(printed.contains(text) || unwrapped.contains(text), "{printed}");
        Ok(Some(output.status.code()))
    })
    .await
}

async fn metrics(cluster: &Cluster) -> Result<String> {
    let url = format!("http://{}/metrics", cluster.node(1)?.http);
    Ok(reqwest::get(url).await?.text().await?)
}

/// Runs a command once, and returns both outputs in one line.
async fn printed(shell: &Shell, command: &str) -> Result<String> {
    let output = shell.run(command).await?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    Ok(Vec::from_iter(text.split_whitespace()).join(" "))
}

/// Replaces `to` by a copy of the data folder of a stopped node.
fn copy_folder(from: &Path, to: &Path) -> Result<()> {
    if to.exists() {
        fs::remove_dir_all(to)?;
    }
    anyhow::ensure!(
        std::process::Command::new("cp")
            .arg("-a")
            .args([from, to])
            .status()?
            .success()
    );
    Ok(())
}

async fn restart(cluster: &mut Cluster) -> Result<()> {
    cluster.node_mut(1)?.kill().await?;
    cluster.node_mut(1)?.start()
}
