//! `/authentication`: the authenticators of the global chain.

use portcullis_client::pb::v1 as pb;
use portcullis_model::auth::RULES_MECHANISM;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::entry::{self, client, flat, is_source, parse_position};
use super::metrics::{login_metrics, shown_status};
use super::request::{EmqxCall, EmqxError, EmqxResult, bad_request, no_content, not_found, ok};

/// The ID in the path, unless it is that of a rule source.
async fn id_in_path(call: &EmqxCall) -> Result<String, EmqxError> {
    let id = call.path("id");
    if entry::find(call, &id).await?.as_ref().is_some_and(is_source) {
        return Err(not_found(
            "this is a rule source; these are below `/authorization/sources`",
        ));
    }
    Ok(id)
}

pub(super) async fn list(call: EmqxCall) -> EmqxResult {
    let entries = entry::list(&call).await?;
    ok(&entries
        .into_iter()
        .filter(|entry| !is_source(entry))
        .map(flat)
        .collect())
}

pub(super) async fn get(call: EmqxCall) -> EmqxResult {
    let id = id_in_path(&call).await?;
    ok(&flat(entry::read(&call, &id).await?))
}

pub(super) async fn create(mut call: EmqxCall) -> EmqxResult {
    let settings: Map<String, Value> = call.json().await?;
    if settings
        .get("mechanism")
        .is_some_and(|mechanism| mechanism == RULES_MECHANISM)
    {
        return Err(bad_request("send a rule source to `/authorization/sources`"));
    }
    ok(&flat(entry::create(&call, settings).await?))
}

pub(super) async fn update(mut call: EmqxCall) -> EmqxResult {
    let settings = call.json().await?;
    let id = id_in_path(&call).await?;
    entry::replace(&call, &id, settings).await
}

pub(super) async fn delete(call: EmqxCall) -> EmqxResult {
    entry::delete(&call, id_in_path(&call).await?).await
}

pub(super) async fn position(call: EmqxCall) -> EmqxResult {
    let position = parse_position(&call.path("position"))?;
    entry::move_to(&call, id_in_path(&call).await?, position).await
}

#[derive(Deserialize)]
struct OrderEntry {
    id: String,
}

pub(super) async fn reorder(mut call: EmqxCall) -> EmqxResult {
    let order: Vec<OrderEntry> = call.json().await?;
    let mut ids: Vec<_> = order.into_iter().map(|entry| entry.id).collect();
    let sources = entry::list(&call).await?.into_iter().filter(is_source);
    ids.extend(sources.map(|source| source.id));
    let request = pb::ReorderAuthenticatorsRequest {
        ids,
        ..Default::default()
    };
    client(&call).reorder(request).await?;
    no_content()
}

pub(super) async fn reset_metrics(call: EmqxCall) -> EmqxResult {
    let request = pb::ResetMetricsRequest {
        id: id_in_path(&call).await?,
        ..Default::default()
    };
    client(&call).reset_metrics(request).await?;
    no_content()
}

pub(super) async fn status(call: EmqxCall) -> EmqxResult {
    let request = pb::GetAuthenticatorStatusRequest {
        id: id_in_path(&call).await?,
        ..Default::default()
    };
    let status = client(&call).get_status(request).await?.into_inner();
    ok(&shown_status(&status, login_metrics))
}
