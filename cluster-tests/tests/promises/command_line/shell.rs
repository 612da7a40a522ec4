//! Runs the command line as a script would.

use std::process::Output;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Cluster, isolated_command, node_binary};
use serde_json::Value;

use super::cli;

#[derive(Clone)]
pub(crate) struct Shell {
    endpoint: String,
    key: String,
}

impl Shell {
    /// Talks to a node with the admin key.
    pub(crate) fn new(cluster: &Cluster, node: u64) -> Result<Self> {
        Ok(Self {
            endpoint: format!("http://{}", cluster.node(node)?.api),
            key: cluster.api_key().to_owned(),
        })
    }

    /// The same key at a node of another cluster, such as a restored one.
    pub(crate) fn at(&self, cluster: &Cluster, node: u64) -> Result<Self> {
        Ok(Self {
            key: self.key.clone(),
            ..Self::new(cluster, node)?
        })
    }

    /// The same node with a new key, which `operator create` makes with these arguments.
    pub(crate) async fn with_new_key(&self, arguments: &str) -> Result<Self> {
        let created = self.json(&format!("operator create {arguments}")).await?;
        Ok(self.with_key(created["apiKey"].as_str().context("no key")?))
    }

    pub(crate) fn with_key(&self, key: &str) -> Self {
        Self {
            endpoint: self.endpoint.clone(),
            key: key.to_owned(),
        }
    }

    pub(crate) fn key(&self) -> &str {
        &self.key
    }

    /// The text after ` <<< ` is the standard input.
    pub(crate) async fn run(&self, line: &str) -> Result<Output> {
        let (command, input) = line.split_once(" <<< ").unwrap_or((line, ""));
        let words = shlex::split(command).context("unbalanced quotes")?;
        let arguments: Vec<_> = words.iter().map(String::as_str).collect();
        cli::run(
            &arguments,
            &[
                ("PORTCULLIS_ENDPOINT", &self.endpoint),
                ("PORTCULLIS_API_KEY", &self.key),
            ],
            input,
        )
        .await
    }

    /// Types a command on a terminal of 80 columns, with `typed` as its input. Returns whether it succeeds, and its words on one line.
    pub(crate) async fn on_terminal(&self, line: &str, typed: &str) -> Result<(bool, String)> {
        self.run_on_terminal(&format!("set -m && \"$PROGRAM\" {line}"), typed)
            .await
    }

    /// Like [`Self::on_terminal`], in a shell without job control.
    pub(crate) async fn in_script_on_terminal(&self, line: &str) -> Result<(bool, String)> {
        self.run_on_terminal(&format!("\"$PROGRAM\" {line}; exit"), "").await
    }

    async fn run_on_terminal(&self, commands: &str, typed: &str) -> Result<(bool, String)> {
        let mut terminal = isolated_command("script");
        terminal
            .args(["-qec", &format!("stty cols 80 && {commands}"), "/dev/null"])
            .env("SHELL", "/bin/sh")
            .env("PROGRAM", node_binary!())
            .env("PORTCULLIS_ENDPOINT", &self.endpoint)
            .env("PORTCULLIS_API_KEY", &self.key);
        let output = cli::output_of(&mut terminal, typed).await?;
        let words: Vec<_> = std::str::from_utf8(&output.stdout)?.split_whitespace().collect();
        Ok((output.status.success(), words.join(" ")))
    }

    /// The output of a command that must succeed.
    pub(crate) async fn text(&self, line: &str) -> Result<String> {
        let output = self.run(line).await?;
        ensure!(output.status.success(), "{line}: {output:?}");
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Runs each line that is not empty.
    pub(crate) async fn script(&self, lines: &str) -> Result<()> {
        for line in lines.lines().map(str::trim).filter(|line| !line.is_empty()) {
            self.text(line).await?;
        }
        Ok(())
    }

    /// The JSON output, whatever the exit code.
    pub(crate) async fn json(&self, line: &str) -> Result<Value> {
        cli::json(&self.run(&format!("--output json {line}")).await?).with_context(|| line.to_owned())
    }

    /// The command must fail with this text in its error.
    pub(crate) async fn refused(&self, line: &str, why: &str) -> Result<()> {
        let output = self.run(line).await?;
        ensure!(
            !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(why),
            "{line}: no `{why}` in {output:?}"
        );
        Ok(())
    }

    /// `ALLOW`, or the reason of the denial.
    pub(crate) async fn login(&self, options: &str) -> Result<String> {
        let response = self.json(&format!("login {options}")).await?;
        Ok(response["reason"]
            .as_str()
            .or(response["decision"].as_str())
            .context("no decision")?
            .to_owned())
    }

    /// The decision about a topic and what has made it, such as `ALLOW GROUP_RULE sensors`.
    pub(crate) async fn permission(&self, options: &str) -> Result<String> {
        let response = self.json(&format!("authorize {options}")).await?;
        Ok(["decision", "source", "sourceName"]
            .iter()
            .filter_map(|field| response["permissions"][0][field].as_str())
            .collect::<Vec<_>>()
            .join(" "))
    }

    /// The names that `user list` shows with these options, with spaces between them.
    pub(crate) async fn users(&self, options: &str) -> Result<String> {
        let list = self.json(&format!("user list {options}")).await?;
        Ok(list["users"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|user| user["userId"].as_str())
            .collect::<Vec<_>>()
            .join(" "))
    }
}
