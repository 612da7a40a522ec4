//! Requests to the REST API of EMQX 6.2.0.

use std::fs;

use anyhow::Result;
use cluster_tests::manual::in_repository;
use serde::Deserialize;
use serde_json::Value;

use super::setup::{DATA_OF_6, read_lines};
use crate::api::json_api::{send, start};

/// Each entry has the lines of the recording that get another response here, and the text of the manual that explains why.
const DIFFERENCES: [(&[usize], &str); 8] = [
    (
        &[3, 9, 10, 24, 25],
        "EMQX ignores `?ns=` when it creates or imports users",
    ),
    (&[4, 11], "must not name another one than `?ns=`"),
    (&[6], "cannot be a superuser"),
    (&[7, 8], "An empty or null `namespace` means none"),
    (&[16, 18], "A PUT takes `namespace` too"),
    (&[44], "refuse conditions such as `ipaddr` and `listener`"),
    (&[47, 48], "lack `max_rules` and `include_mountpoint`"),
    (&[50], "`/authentication/node_cache`"),
];
/// These fields of a ban name the key and the time of the request.
const OWN_FIELDS: [&str; 2] = ["by", "at"];

#[derive(Debug, Deserialize)]
struct Exchange {
    method: String,
    path: String,
    body: Value,
    emqx: EmqxResponse,
}

#[derive(Debug, Deserialize)]
struct EmqxResponse {
    status: u16,
    body: Value,
}

/// Whether a response has all that EMQX's has. It may have further fields.
fn includes(ours: &Value, theirs: &Value) -> bool {
    match (ours, theirs) {
        (Value::Object(ours), Value::Object(theirs)) => theirs.iter().all(|(name, value)| {
            OWN_FIELDS.contains(&name.as_str()) || ours.get(name).is_some_and(|own| includes(own, value))
        }),
        (Value::Array(ours), Value::Array(theirs)) => {
            ours.len() == theirs.len() && ours.iter().zip(theirs).all(|(own, value)| includes(own, value))
        }
        _ => ours == theirs,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_response_is_that_of_emqx_or_the_manual_says_how_it_differs() -> Result<()> {
    let (cluster, shell, http, url) = start().await?;
    let manual = fs::read_to_string(in_repository("docs/emqx-api.md"))?;
    let manual = manual.split_whitespace().collect::<Vec<_>>().join(" ");
    // The recording began with this value, which EMQX has by default.
    let settings = http.put(format!("{url}/api/v5/authorization/settings"));
    send(
        settings
            .bearer_auth(shell.key())
            .body(r#"{"no_match": "deny", "deny_action": "ignore"}"#),
    )
    .await?;

    let mut unexpected = Vec::new();
    for (line, exchange) in (1..).zip(read_lines::<Exchange>(&format!("{DATA_OF_6}/rest.ndjson"))?) {
        let mut request = http.request(exchange.method.parse()?, format!("{url}/api/v5{}", exchange.path));
        if !exchange.body.is_null() {
            request = request.json(&exchange.body);
        }
        let (status, body) = send(request.basic_auth("any", Some(shell.key()))).await?;
        let is_same = status == exchange.emqx.status && (status == 204 || includes(&body, &exchange.emqx.body));
        let stated = DIFFERENCES.iter().find(|(lines, _)| lines.contains(&line));
        if is_same == stated.is_some() {
            unexpected.push(format!("line {line}: {status} {body} for {exchange:?}"));
        }
    }
    assert!(unexpected.is_empty(), "{unexpected:#?}");
    for (_, words) in DIFFERENCES {
        assert!(manual.contains(words), "{words}");
    }
    cluster.passed()
}
