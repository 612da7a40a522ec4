//! Commands that run on the machine of a node and need no API key: `health`, `operator first-key` and `operator recover`.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use portcullis_cluster::FIRST_ADMIN_KEY_FILE;

use crate::cli::terminal::input::read_key;
use crate::cli::terminal::output::{exit_code, print};
use crate::config;
use crate::config::{LoadError, Settings};
use crate::node::control::{ControlRequest, send_request};

const HEALTH_TIMEOUT: Duration = Duration::from_secs(2);
const RECOVER_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Args, Debug)]
pub(in crate::cli) struct ConfigFile {
    /// Configuration file of the node [default: /etc/portcullis/portcullis.toml, if it exists]
    #[arg(long, value_name = "FILE")]
    pub(in crate::cli) config: Option<PathBuf>,
}

impl ConfigFile {
    pub(in crate::cli) fn load(&self) -> Result<Settings, LoadError> {
        config::load(self.config.as_deref())
    }

    /// The outer error means that no node has answered. The inner error is the refusal of the node.
    async fn ask(&self, request: ControlRequest, timeout: Duration) -> anyhow::Result<Result<String, String>> {
        let folder = self.load()?.node.data_dir;
        let answer = tokio::time::timeout(timeout, send_request(&folder, request)).await;
        answer.unwrap_or_else(|elapsed| Err(elapsed.into())).with_context(|| {
            format!(
                "no node answers in `{}`; it must run, and you must be its user or root. For another folder, give `--config`",
                folder.display()
            )
        })
    }
}

pub(in crate::cli) async fn health(config: ConfigFile, only_live: bool) -> anyhow::Result<ExitCode> {
    let request = if only_live {
        ControlRequest::IsLive
    } else {
        ControlRequest::IsReady
    };
    let answer = config.ask(request, HEALTH_TIMEOUT).await?;
    let (Ok(line) | Err(line)) = &answer;
    print(line)?;
    Ok(exit_code(answer.is_ok()))
}

pub(in crate::cli) async fn recover(config: ConfigFile) -> anyhow::Result<()> {
    let answer = config.ask(ControlRequest::RecoverAdmin, RECOVER_TIMEOUT).await?;
    print(&answer.map_err(anyhow::Error::msg)?)
}

pub(in crate::cli) fn first_key(config: &ConfigFile) -> anyhow::Result<()> {
    let Settings { admin, node, .. } = config.load()?;
    let file = if admin.first_key_file.as_os_str().is_empty() {
        node.data_dir.join(FIRST_ADMIN_KEY_FILE)
    } else {
        admin.first_key_file
    };
    let key = read_key(&file)
        .context("this node does not have the first key; `portcullis operator recover` creates a new one")?;
    print(&key)
}
