//! Clients that have logged in at a release keep their rights: by their tickets, and by the logins that its nodes have saved.

use std::collections::BTreeMap;
use std::fs;

use anyhow::Result;
use reqwest::Client;
use serde::Deserialize;
use serde_json::Value;

use crate::sample::{SampleNode, data};

const FORMATS: [&str; 3] = ["format-3", "format-4", "format-5"];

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
async fn changed_answers(format: &str, mut node: SampleNode) -> Result<Vec<String>> {
    let recording: Recording = serde_json::from_slice(&fs::read(data(format).join("connections.json"))?)?;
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
    for format in FORMATS {
        let changed = changed_answers(format, SampleNode::with_folder(format).await?).await?;
        assert!(changed.is_empty(), "{format}: {changed:#?}");
    }
    Ok(())
}

/// Otherwise the test above would pass with a node that cannot read the file.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_recorded_answers_depend_on_the_saved_logins() -> Result<()> {
    for format in FORMATS {
        let node = SampleNode::with_folder(format).await?;
        fs::remove_file(node.folder().join("logins-1"))?;
        let changed = changed_answers(format, node).await?;
        for name in [
            "vernemq: token publishes to own",
            "rabbitmq: token publishes to site/west",
            "rabbitmq: the owner reads its queue",
            "mosquitto: long token publishes to own",
            "a known client logs in",
        ] {
            assert!(
                changed.iter().any(|other| other == name),
                "{format}: {name}: {changed:#?}"
            );
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_password_that_a_release_has_saved_needs_no_slow_hash() -> Result<()> {
    for format in ["format-4", "format-5"] {
        check_saved_password(format).await?;
    }
    Ok(())
}

async fn check_saved_password(format: &str) -> Result<()> {
    let mut node = SampleNode::with_folder(format).await?;
    let process = node.cluster.node_mut(1)?;
    process.set_environment("PORTCULLIS__HASH__CACHE_SAVED", "true".as_ref());
    process.set_environment("PORTCULLIS__HASH__CACHE_TTL_S", "2592000".as_ref());
    node.start().await?;
    let before = hash_jobs(&node).await?;
    assert!(node.is_allowed("argon", "slow").await?);
    assert_eq!(hash_jobs(&node).await?, before);
    assert!(!node.is_allowed("argon", "wrong").await?);
    assert_ne!(hash_jobs(&node).await?, before);
    node.cluster.passed()
}

/// The line of the metrics that counts slow hashes.
async fn hash_jobs(node: &SampleNode) -> Result<Option<String>> {
    let url = format!("http://{}/metrics", node.cluster.node(1)?.http);
    let metrics = Client::builder()
        .no_proxy()
        .build()?
        .get(url)
        .send()
        .await?
        .text()
        .await?;
    let line = metrics
        .lines()
        .find(|line| line.starts_with(r#"portcullis_hash_jobs_total{result="done"}"#));
    Ok(line.map(str::to_owned))
}
