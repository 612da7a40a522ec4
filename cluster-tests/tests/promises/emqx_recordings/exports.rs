//! Moves real exports in, asks through the written `broker.conf`, and compares with the answers that EMQX gave before.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use super::setup::{DATA, Replay};

const INTERNAL_PORT: u16 = 1884;
const OPEN_PORT: u16 = 1885;

/// Stands in for EMQX 5.8.9 with the lines of a move.
struct MovedBroker {
    name: String,
    lines: String,
    recording: Value,
}

struct Connection {
    /// The values of the placeholders that EMQX 5.8.9 knows in a question about a topic.
    variables: Value,
    /// EMQX's own answer for each topic.
    allowed_before: Value,
}

#[derive(Debug, Default)]
struct AllowedTopics {
    before: usize,
    after: usize,
}

impl MovedBroker {
    async fn move_in(replay: &Replay, name: &str, chain: &str) -> Result<Self> {
        let export = format!("{DATA}/exports/{name}");
        let out = format!("{}/{chain}", replay.folder.path().display());
        let mut command = format!("migrate emqx {export}/export.tar.gz --chain {chain} --out {out}");
        if Path::new(&export).join("effective.conf").exists() {
            command.push_str(&format!(" --config {export}/effective.conf"));
        }
        replay.shell.text(&command).await?;
        replay.shell.text(&format!("apply -f {out}")).await?;
        Ok(Self {
            name: name.to_owned(),
            lines: fs::read_to_string(format!("{out}/broker.conf"))?,
            recording: serde_json::from_slice(&fs::read(format!("{export}/answers.json"))?)?,
        })
    }

    /// Fills in the body of a block. A placeholder that is not among the variables is an error.
    fn body(&self, block: &str, variables: &Value) -> Result<Value> {
        let lines = self
            .lines
            .lines()
            .skip_while(|line| !line.starts_with(block))
            .map(str::trim);
        let fields = lines
            .skip_while(|line| *line != "body {")
            .skip(1)
            .map_while(|line| line.split_once(" = "));
        let mut body = json!({});
        for (name, template) in fields {
            let template = template.trim_matches('"');
            body[name] = match template.strip_prefix("${") {
                Some(rest) => variables
                    .get(rest.trim_end_matches('}'))
                    .with_context(|| format!("EMQX 5.8 does not fill {template}"))?
                    .clone(),
                None => json!(template),
            };
        }
        Ok(body)
    }

    /// Returns the variables of a client that is admitted.
    async fn connect(&self, replay: &Replay, client: &Value) -> Result<Option<Value>> {
        let mut variables = json!({
            "username": client["user"].as_str().unwrap_or(""),
            "clientid": client["cid"].as_str().unwrap_or("same-id"),
            "peerhost": client["src"].as_str().unwrap_or("127.0.0.1"),
            "cert_common_name": "", "cert_subject": "", "cert_pem": "", "client_attrs.portcullis": "",
        });
        if client["port"] == OPEN_PORT {
            return Ok(Some(variables));
        }
        let mut login = variables.clone();
        login["password"] = json!(client["pw"].as_str().unwrap_or(""));
        login["zone"] = json!("default");
        let block = if client["port"] == INTERNAL_PORT {
            "listeners.tcp.internal.authentication"
        } else {
            "authentication"
        };
        let response = replay.post("authenticate", &self.body(block, &login)?).await?;
        if response["result"] != "allow" {
            return Ok(None);
        }
        variables["client_attrs.portcullis"] = response["client_attrs"]["portcullis"].clone();
        Ok(Some(variables))
    }

    async fn compare_logins(&self, replay: &Replay) -> Result<Vec<Connection>> {
        let mut connections = Vec::new();
        for (number, client) in self.recording["clients"]
            .as_array()
            .context("no clients")?
            .iter()
            .enumerate()
        {
            let answer = &self.recording["emqx"][number];
            // The move says to keep the bans in EMQX, which alone decides on this listener.
            if client["port"] == OPEN_PORT && answer["login"] == false {
                continue;
            }
            // EMQX ignores the case of plain passwords, which the move lists.
            let has_other_case = client["pw"] == "lovelacE" || client["pw"] == "ABCDEF0123456789";
            let expected = answer["login"] == true && !has_other_case;
            let admitted = self.connect(replay, client).await?;
            assert_eq!(admitted.is_some(), expected, "{}: {client}", self.name);
            if let Some(variables) = admitted {
                connections.push(Connection {
                    variables,
                    allowed_before: answer["topics"].clone(),
                });
            }
        }
        assert!(!connections.is_empty(), "{}", self.name);
        Ok(connections)
    }

    async fn compare_topics(
        &self,
        replay: &Replay,
        connections: &[Connection],
        allowed: &mut AllowedTopics,
    ) -> Result<()> {
        let topics = self.recording["topics"].as_array().context("no topics")?;
        for connection in connections {
            for (number, access) in topics.iter().enumerate() {
                let mut variables = connection.variables.clone();
                variables["action"] = json!(if access[0] == "pub" { "publish" } else { "subscribe" });
                variables["topic"] = json!(without_prefix(access[1].as_str().context("no topic")?));
                variables["qos"] = json!(access[2].to_string());
                variables["retain"] = json!(access[3].to_string());
                let before = connection.allowed_before[number] == true;
                let after = replay
                    .allows("authorize", &self.body("authorization", &variables)?)
                    .await?;
                assert!(before || !after, "{} allows more: {variables}", self.name);
                allowed.before += usize::from(before);
                allowed.after += usize::from(after);
            }
        }
        Ok(())
    }
}

/// EMQX removes these prefixes before it asks.
fn without_prefix(topic: &str) -> &str {
    ["$share/g/", "$queue/", "$delayed/3000/"]
        .iter()
        .find_map(|prefix| topic.strip_prefix(prefix))
        .unwrap_or(topic)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_moved_fleet_has_the_same_logins_and_topics_also_after_a_restart() -> Result<()> {
    for chain in ["global", "plant"] {
        let mut replay = Replay::start().await?;
        let broker = MovedBroker::move_in(&replay, "fleet", chain).await?;
        let connections = broker.compare_logins(&replay).await?;
        let mut allowed = AllowedTopics::default();
        broker.compare_topics(&replay, &connections, &mut allowed).await?;

        replay.cluster.node_mut(1)?.kill().await?;
        replay.cluster.start_all()?;
        replay.cluster.ready().await?;
        // The pool of the old client has connections to the killed process.
        replay.http = cluster_tests::http::client()?;
        broker.compare_topics(&replay, &connections, &mut allowed).await?;
        assert_eq!(allowed.after, allowed.before);
        replay.cluster.passed()?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_recorded_export_keeps_its_logins_and_allows_no_more_topics() -> Result<()> {
    let replay = Replay::start().await?;
    let mut allowed = AllowedTopics::default();
    let mut moved = 0;
    for entry in fs::read_dir(format!("{DATA}/exports"))? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if name.starts_with("hash-") || name.starts_with("acl-") {
            let broker = MovedBroker::move_in(&replay, &name, &name).await?;
            let connections = broker.compare_logins(&replay).await?;
            broker.compare_topics(&replay, &connections, &mut allowed).await?;
            moved += 1;
        }
    }
    assert_eq!(moved, 61);
    assert!(allowed.after * 10 > allowed.before * 9, "{allowed:?}");
    replay.cluster.passed()
}
