//! The status and the counters of an authenticator or a rule source, in EMQX's form.

use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::authenticator_status::Status;
use serde_json::{Value, json};

pub(super) fn shown_status(status: &pb::AuthenticatorStatus, metrics: fn(&pb::Metrics) -> Value) -> Value {
    let mut node_status = Vec::new();
    let mut node_metrics = Vec::new();
    let mut node_resource_metrics = Vec::new();
    let mut node_error = Vec::new();
    for node in &status.nodes {
        let name = format!("portcullis@{}", node.node);
        node_status.push(json!({"node": name, "status": status_word(node.status())}));
        if let Some(counts) = &node.metrics {
            node_metrics.push(json!({"node": name, "metrics": metrics(counts)}));
            node_resource_metrics.push(json!({"node": name, "metrics": resource_metrics(counts)}));
        }
        if !node.error.is_empty() {
            node_error.push(json!({"node": name, "reason": node.error}));
        }
    }
    json!({
        "status": status_word(status.status()),
        "node_status": node_status,
        "metrics": status.total.as_ref().map(metrics),
        "node_metrics": node_metrics,
        "node_error": node_error,
        "resource_metrics": status.total.as_ref().map(resource_metrics),
        "node_resource_metrics": node_resource_metrics,
    })
}

const fn status_word(status: Status) -> &'static str {
    match status {
        Status::Connected => "connected",
        Status::Connecting | Status::Unspecified => "connecting",
        Status::Disconnected | Status::Failing => "disconnected",
        Status::Disabled => "stopped",
        Status::Inconsistent => "inconsistent",
    }
}

/// EMQX counts an error of the backend as no match.
pub(super) fn login_metrics(of: &pb::Metrics) -> Value {
    json!({
        "total": of.total,
        "success": of.success,
        "failed": of.failed,
        "nomatch": of.nomatch + of.failures,
        "rate": of.rate,
        "rate_last5m": of.rate_last5m,
        "rate_max": of.rate_max,
    })
}

/// EMQX counts an error of a source as `ignore`.
pub(super) fn access_metrics(of: &pb::Metrics) -> Value {
    json!({
        "total": of.total,
        "allow": of.success,
        "deny": of.failed,
        "nomatch": of.nomatch,
        "ignore": of.failures,
        "rate": of.rate,
        "rate_last5m": of.rate_last5m,
        "rate_max": of.rate_max,
    })
}

fn resource_metrics(of: &pb::Metrics) -> Value {
    json!({
        "matched": of.total,
        "success": of.total.saturating_sub(of.failures),
        "failed": of.failures,
        "rate": of.rate,
        "rate_last5m": of.rate_last5m,
        "rate_max": of.rate_max,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_counts_errors_as_no_match_and_names_the_nodes_that_fail() {
        let working = pb::NodeAuthenticatorStatus {
            node: "1".to_owned(),
            metrics: Some(pb::Metrics {
                total: 10,
                nomatch: 1,
                failures: 2,
                ..Default::default()
            }),
            ..Default::default()
        };
        let silent = pb::NodeAuthenticatorStatus {
            node: "2".to_owned(),
            error: "no report".to_owned(),
            ..Default::default()
        };
        let status = pb::AuthenticatorStatus {
            nodes: vec![working, silent],
            ..Default::default()
        };
        let shown = shown_status(&status, login_metrics);
        assert_eq!(shown["node_metrics"][0]["metrics"]["nomatch"], 3);
        assert_eq!(shown["node_resource_metrics"][0]["metrics"]["success"], 8);
        assert_eq!(
            shown["node_error"],
            json!([{"node": "portcullis@2", "reason": "no report"}])
        );
    }
}
