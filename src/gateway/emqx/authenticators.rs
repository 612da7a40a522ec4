//! `/authentication`: the authenticators of the global chain.

use pbjson_types::FieldMask;
use portcullis_backends::BackendInfo;
use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::authenticator_status::Status;
use portcullis_client::pb::v1::authenticators_client::AuthenticatorsClient;
use portcullis_client::pb::v1::move_authenticator_request::Position;
use portcullis_model::auth::GLOBAL_CHAIN;
use portcullis_server::api::{json_to_struct, struct_to_json};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tonic::Code;

use super::paging::PAGE_SIZE;
use super::request::{EmqxCall, EmqxError, EmqxResult, bad_request, no_content, ok};
use crate::channel::Channel;

/// A PUT is tried this often if another write comes between its read and its write.
const MAX_ATTEMPTS: usize = 10;

fn client(call: &EmqxCall) -> AuthenticatorsClient<Channel> {
    AuthenticatorsClient::new(call.channel.clone())
}

pub(super) async fn list(call: EmqxCall) -> EmqxResult {
    let request = pb::ListAuthenticatorsRequest {
        chain: GLOBAL_CHAIN.into(),
        page_size: PAGE_SIZE,
        ..Default::default()
    };
    let found = client(&call).list(request).await?.into_inner();
    ok(&found.authenticators.into_iter().map(flat).collect())
}

pub(super) async fn get(call: EmqxCall) -> EmqxResult {
    ok(&flat(read(&call).await?))
}

async fn read(call: &EmqxCall) -> Result<pb::Authenticator, EmqxError> {
    let request = pb::GetAuthenticatorRequest {
        id: call.path("id"),
        ..Default::default()
    };
    Ok(client(call).get(request).await?.into_inner())
}

pub(super) async fn create(mut call: EmqxCall) -> EmqxResult {
    let mut settings: Map<String, Value> = call.json().await?;
    let text = |name| settings.get(name).and_then(Value::as_str).unwrap_or_default();
    if let Some(kind) = portcullis_backends::kind(text("mechanism"), text("backend")) {
        read_timeouts(kind, &mut settings)?;
    }
    let authenticator = Some(pb::Authenticator {
        settings: Some(json_to_struct(settings)),
        ..Default::default()
    });
    let request = pb::CreateAuthenticatorRequest {
        authenticator,
        ..Default::default()
    };
    let created = client(&call).create(request).await?.into_inner();
    ok(&flat(created))
}

/// Replaces all that EMQX knows of an authenticator, and keeps its other settings.
pub(super) async fn update(mut call: EmqxCall) -> EmqxResult {
    let mut settings: Map<String, Value> = call.json().await?;
    settings.entry("enable").or_insert(true.into());
    settings.entry("precondition").or_insert("".into());
    let mut attempts = 1;
    loop {
        let stored = read(&call).await?;
        let request = update_request(stored, settings.clone())?;
        match client(&call).update(request).await {
            Ok(_) => return no_content(),
            Err(error) if error.code() == Code::Aborted && attempts < MAX_ATTEMPTS => attempts += 1,
            Err(error) => return Err(error.into()),
        }
    }
}

/// Kept secrets are sent back hidden, so the service still refuses to give them to another server.
fn update_request(
    stored: pb::Authenticator,
    mut settings: Map<String, Value>,
) -> Result<pb::UpdateAuthenticatorRequest, EmqxError> {
    if let Some(kind) = portcullis_backends::kind(&stored.mechanism, &stored.backend) {
        read_timeouts(kind, &mut settings)?;
        kind.keep_own_settings(&mut settings, &struct_to_json(stored.settings.unwrap_or_default()));
    }
    Ok(pb::UpdateAuthenticatorRequest {
        authenticator: Some(pb::Authenticator {
            id: stored.id,
            settings: Some(json_to_struct(settings)),
            ..Default::default()
        }),
        update_mask: Some(FieldMask {
            paths: vec!["settings".into()],
        }),
        if_revision: stored.revision,
        ..Default::default()
    })
}

fn read_timeouts(kind: &BackendInfo, settings: &mut Map<String, Value>) -> Result<(), EmqxError> {
    let violations = kind.read_emqx_timeouts(settings);
    if violations.is_empty() {
        return Ok(());
    }
    let reasons: Vec<_> = violations.iter().map(ToString::to_string).collect();
    Err(bad_request(reasons.join("; ")))
}

pub(super) async fn delete(call: EmqxCall) -> EmqxResult {
    let request = pb::DeleteAuthenticatorRequest {
        id: call.path("id"),
        ..Default::default()
    };
    client(&call).delete(request).await?;
    no_content()
}

pub(super) async fn position(call: EmqxCall) -> EmqxResult {
    let position = parse_position(&call.path("position"))?;
    let request = pb::MoveAuthenticatorRequest {
        id: call.path("id"),
        position: Some(position),
        ..Default::default()
    };
    client(&call).r#move(request).await?;
    no_content()
}

fn parse_position(text: &str) -> Result<Position, EmqxError> {
    match text.split_once(':').unwrap_or((text, "")) {
        ("front", "") => Ok(Position::Front(true)),
        ("rear", "") => Ok(Position::Rear(true)),
        ("before", id) if !id.is_empty() => Ok(Position::Before(id.to_owned())),
        ("after", id) if !id.is_empty() => Ok(Position::After(id.to_owned())),
        _ => Err(bad_request(
            "the position must be `front`, `rear`, `before:ID` or `after:ID`",
        )),
    }
}

#[derive(Deserialize)]
struct OrderEntry {
    id: String,
}

pub(super) async fn reorder(mut call: EmqxCall) -> EmqxResult {
    let order: Vec<OrderEntry> = call.json().await?;
    let ids = order.into_iter().map(|entry| entry.id).collect();
    let request = pb::ReorderAuthenticatorsRequest {
        ids,
        ..Default::default()
    };
    client(&call).reorder(request).await?;
    no_content()
}

pub(super) async fn reset_metrics(call: EmqxCall) -> EmqxResult {
    let request = pb::ResetMetricsRequest {
        id: call.path("id"),
        ..Default::default()
    };
    client(&call).reset_metrics(request).await?;
    no_content()
}

pub(super) async fn status(call: EmqxCall) -> EmqxResult {
    let request = pb::GetAuthenticatorStatusRequest {
        id: call.path("id"),
        ..Default::default()
    };
    let status = client(&call).get_status(request).await?.into_inner();
    ok(&shown_status(&status))
}

fn shown_status(status: &pb::AuthenticatorStatus) -> Value {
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
fn metrics(of: &pb::Metrics) -> Value {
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

/// Shows an authenticator as EMQX does: one object with the common fields and the settings.
fn flat(authenticator: pb::Authenticator) -> Value {
    let common = [
        ("enable", Value::from(authenticator.enabled())),
        ("id", authenticator.id.into()),
        ("mechanism", authenticator.mechanism.into()),
        ("backend", authenticator.backend.into()),
        ("precondition", authenticator.precondition.into()),
    ];
    let common = common
        .into_iter()
        .filter(|(_, value)| value != "")
        .map(|(name, value)| (name.to_owned(), value));
    let mut settings = struct_to_json(authenticator.settings.unwrap_or_default());
    BackendInfo::write_emqx_timeouts(&mut settings);
    let settings = settings.into_iter().filter(|(_, value)| !value.is_null());
    common.chain(settings).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(value: Value) -> Map<String, Value> {
        serde_json::from_value(value).unwrap()
    }

    #[test]
    fn a_position_can_name_an_id_with_a_colon() {
        assert_eq!(parse_position("front").unwrap(), Position::Front(true));
        assert_eq!(parse_position("rear").unwrap(), Position::Rear(true));
        assert_eq!(parse_position("after:a:b").unwrap(), Position::After("a:b".to_owned()));
        assert!(parse_position("front:a").is_err());
        assert!(parse_position("top").is_err());
    }

    #[test]
    fn an_update_keeps_only_the_settings_that_emqx_does_not_know() {
        let stored = pb::Authenticator {
            id: "jwt".to_owned(),
            mechanism: "jwt".to_owned(),
            revision: 9,
            settings: Some(json_to_struct(object(json!({"from": "username", "leeway": 7})))),
            ..Default::default()
        };
        let request = update_request(stored, object(json!({"algorithm": "hmac-based"}))).unwrap();
        assert_eq!(request.if_revision, 9);
        let settings = struct_to_json(request.authenticator.unwrap().settings.unwrap());
        assert_eq!(settings["leeway"], 7);
        assert!(!settings.contains_key("from"));
    }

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
        let shown = shown_status(&pb::AuthenticatorStatus {
            nodes: vec![working, silent],
            ..Default::default()
        });
        assert_eq!(shown["node_metrics"][0]["metrics"]["nomatch"], 3);
        assert_eq!(shown["node_resource_metrics"][0]["metrics"]["success"], 8);
        assert_eq!(
            shown["node_error"],
            json!([{"node": "portcullis@2", "reason": "no report"}])
        );
    }
}
