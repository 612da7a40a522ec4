//! Clients that have logged in at a release keep their rights: by their tickets, and by the logins that its nodes have saved.

use std::collections::BTreeMap;
use std::fs;

use anyhow::Result;
use reqwest::Client;
use serde::Deserialize;
use serde_json::Value;

use crate::sample::{SampleNode, data};

const FORMAT: &str = "format-3";

/// What brokers have asked the release about their connected clients.
#[derive(Deserialize)]
struct Recording {
    requests: Vec<RecordedRequest>,
}

#[derive(Deserialize)]
struct RecordedRequest {
    name: String,
    path: String,
    headers: BTreeMap<String, String>,
    body: Value,
    /// The place of the answer in the response, as a JSON pointer. Without it, the answer is the whole text.
    pointer: Option<String>,
    answer: Value,
}

impl RecordedRequest {
    async fn send(&self, client: &Client, node: &SampleNode) -> Result<Value> {
        let url = format!("http://{}{}", node.cluster.node(1)?.adapters, self.path);
        let mut request = client.post(url);
        for (name, value) in &self.headers {
            request = request.header(name, value);
        }
        let text = request.json(&self.body).send().await?.text().await?;
        let Some(pointer) = &self.pointer else {
            return Ok(text.into());
        };
        let response: Value = serde_json::from_str(&text)?;
        Ok(response.pointer(pointer).cloned().unwrap_or_default())
    }
}

/// Starts the node, and returns the names of the requests that get another answer now.
async fn changed_answers(mut node: SampleNode) -> Result<Vec<String>> {
    let recording: Recording = serde_json::from_slice(&fs::read(data(FORMAT).join("connections.json"))?)?;
    node.start().await?;
    let client = Client::builder().no_proxy().build()?;
    let mut changed = Vec::new();
    for request in recording.requests {
        if request.send(&client, &node).await? != request.answer {
            changed.push(request.name);
        }
    }
    node.cluster.passed()?;
    Ok(changed)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_tickets_and_saved_logins_of_a_release_give_the_same_answers() -> Result<()> {
    let changed = changed_answers(SampleNode::with_folder(FORMAT).await?).await?;
    assert!(changed.is_empty(), "{changed:#?}");
    Ok(())
}

/// Otherwise the test above would pass with a node that cannot read the file.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_recorded_answers_depend_on_the_saved_logins() -> Result<()> {
    let node = SampleNode::with_folder(FORMAT).await?;
    fs::remove_file(node.folder().join("logins-1"))?;
    let changed = changed_answers(node).await?;
    for name in [
        "vernemq: token publishes to own",
        "rabbitmq: token publishes to site/west",
        "rabbitmq: the owner reads its queue",
        "mosquitto: long token publishes to own",
        "a known client logs in",
    ] {
        assert!(changed.iter().any(|other| other == name), "{name}: {changed:#?}");
    }
    Ok(())
}
