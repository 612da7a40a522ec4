//! `/authorization/settings` and `/authorization/cache`.

use axum::http::StatusCode;
use pbjson_types::FieldMask;
use portcullis_client::pb::v1 as pb;
use portcullis_model::auth::GLOBAL_CHAIN;
use serde::Deserialize;
use serde_json::{Value, json};
use tonic::Code;

use super::entry::{self, client, is_source};
use super::request::{EmqxCall, EmqxError, EmqxResult, bad_request, no_content, ok};

#[derive(Deserialize)]
struct SentSettings {
    no_match: Option<String>,
    deny_action: Option<String>,
    cache: Option<Value>,
}

pub(super) async fn get(call: EmqxCall) -> EmqxResult {
    ok(&read(&call).await?)
}

/// Only `no_match` has an effect. The other settings are the broker's, and stand here because clients demand them. Until a script
/// sets `deny_action`, it has the value of the manual's lines.
async fn read(call: &EmqxCall) -> Result<Value, EmqxError> {
    let rules = client(call).get_rules(pb::GetRulesRequest::default()).await?;
    let no_match = match rules.get_ref().no_match() {
        pb::Decision::Allow => "allow",
        _ => "deny",
    };
    Ok(json!({
        "no_match": no_match,
        "deny_action": if rules.get_ref().emqx_ignores_denials() { "ignore" } else { "disconnect" },
        "cache": {"enable": true, "excludes": [], "max_size": 32, "ttl": "1m"},
    }))
}

pub(super) async fn put(mut call: EmqxCall) -> EmqxResult {
    let sent: SentSettings = call.json().await?;
    let no_match = match sent.no_match.as_deref() {
        Some("allow") => pb::Decision::Allow,
        Some("deny") => pb::Decision::Deny,
        _ => return Err(bad_request("`no_match` must be `allow` or `deny`")),
    };
    let ignores_denials = match sent.deny_action.as_deref() {
        None => None,
        Some("ignore") => Some(true),
        Some("disconnect") => Some(false),
        Some(_) => return Err(bad_request("`deny_action` must be `ignore` or `disconnect`")),
    };
    let request = pb::UpdateRulesRequest {
        rules: Some(pb::ChainRules {
            no_match: no_match.into(),
            ..Default::default()
        }),
        update_mask: Some(FieldMask {
            paths: vec!["no_match".into()],
        }),
        ..Default::default()
    };
    let updated = client(&call).update_rules(request).await?;
    call.warnings.add(&updated.get_ref().warnings);

    let mut warnings = Vec::new();
    if let Some(ignores_denials) = ignores_denials {
        warnings.push(store_deny_action(&call, ignores_denials).await?.to_owned());
    }
    let mut shown = read(&call).await?;
    if changes_cache(&sent, &shown) {
        warnings.push("`cache` was not stored: set it at the broker".to_owned());
    }
    let entries = entry::list_of_all_chains(&call).await?;
    if let Some(other) = entries.iter().find(|entry| entry.chain != GLOBAL_CHAIN) {
        warnings.push(format!(
            "other chains, such as `{}`, keep their own `no_match`",
            other.chain
        ));
    }
    if !warnings.is_empty()
        && let Some(fields) = shown.as_object_mut()
    {
        fields.insert("warnings".to_owned(), warnings.into());
    }
    ok(&shown)
}

/// Returns the warning for the script.
async fn store_deny_action(call: &EmqxCall, ignores_denials: bool) -> Result<&'static str, EmqxError> {
    const ONLY_SHOWN: &str = "`deny_action` is only shown here: set it at the broker";
    let stored = client(call).get_rules(pb::GetRulesRequest::default()).await?;
    if stored.get_ref().emqx_ignores_denials() == ignores_denials {
        return Ok(ONLY_SHOWN);
    }
    let request = pb::UpdateRulesRequest {
        rules: Some(pb::ChainRules {
            emqx_ignores_denials: Some(ignores_denials),
            ..Default::default()
        }),
        update_mask: Some(FieldMask {
            paths: vec!["emqx_ignores_denials".into()],
        }),
        ..Default::default()
    };
    match client(call).update_rules(request).await {
        Ok(_) => Ok(ONLY_SHOWN),
        Err(error) if error.code() == Code::FailedPrecondition => {
            Ok("`deny_action` was not stored, because the upgrade of the cluster is not finalised")
        }
        Err(error) => Err(error.into()),
    }
}

fn changes_cache(sent: &SentSettings, shown: &Value) -> bool {
    let mut cache = sent.cache.iter().filter_map(Value::as_object).flatten();
    cache.any(|(name, value)| shown.pointer(&format!("/cache/{name}")) != Some(value))
}

/// Only rule sources have a cache. A change of stored rules applies at once.
pub(super) async fn purge_cache(call: EmqxCall) -> EmqxResult {
    let mut missed_node = None;
    for source in entry::list_of_all_chains(&call).await?.into_iter().filter(is_source) {
        let request = pb::PurgeCacheRequest {
            chain: source.chain,
            id: source.id,
        };
        let response = client(&call).purge_cache(request).await?.into_inner();
        let failure = response.nodes.into_iter().find(|node| !node.done);
        missed_node = missed_node.or(failure);
    }
    let Some(missed) = missed_node else {
        return no_content();
    };
    let why = format!("node {} has kept its cache: {}", missed.node, missed.error);
    Err(EmqxError::new(
        StatusCode::SERVICE_UNAVAILABLE,
        "SERVICE_UNAVAILABLE",
        why,
    ))
}
