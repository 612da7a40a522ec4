//! Mosquitto: the requests of our plugin in `deploy/mosquitto`.

mod leases;
mod logins;
mod polls;
mod query;
mod readmissions;
mod unreadable_names;

use std::time::Duration;

use axum::extract::Request;
use axum::response::Response;
use portcullis_model::auth::{Action, Credentials, Patience, Waiter, is_unset};
use serde::Serialize;
use serde_json::json;

use self::leases::LeaseFields;
use self::query::PluginQuery;
use super::call::{AdapterCall, CallError, CallResult, GuessDenial, HttpResult, NoDecision};
use super::messages::{RequestFields, json_response, not_found};
use crate::login::{BrokerChecks, LoginRequest};
use crate::permissions::{ExpiryCheck, PastLogin, Standing};

/// How long rule sources may take for a plugin that names no time. By default it waits 250 ms, and then avoids the node.
const DEFAULT_SOURCE_WAIT: Duration = Duration::from_millis(180);

pub(super) async fn serve(mut call: AdapterCall<'_>, endpoint: &str, request: Request) -> HttpResult {
    let query = PluginQuery::parse(request.uri().query());
    if matches!(endpoint, "login" | "authorize") {
        let caught_up = call.login.catch_up_with_broker(query.seen_revision).await;
        caught_up.map_err(NoDecision)?;
    }
    let result = match endpoint {
        "login" => logins::log_in(&mut call, query, request).await,
        "authorize" => authorize(&mut call, query, request).await,
        "revocations" => polls::poll(&call, query, request).await,
        // The plugin only wants to know whether this node responds.
        "probe" => return Ok(not_found()),
        _ => return Ok(call.refuse_path()),
    };
    if let Some(limit) = GuessDenial::of(&result) {
        return Ok(json_response(&json!({"result": "deny", "reason": limit.reason.name()})));
    }
    let response = call.outcome(result)?;
    Ok(response.unwrap_or_else(|| json_response(&json!({"result": "deny"}))))
}

#[derive(Serialize)]
struct PermissionFields {
    result: &'static str,
    #[serde(skip_serializing_if = "is_unset")]
    is_cut_off: bool,
    /// The client is cut off only until it logs in again.
    #[serde(skip_serializing_if = "is_unset")]
    must_log_in: bool,
    /// A rule source has failed. An error in place of the denial would look like an outage of the node.
    #[serde(skip_serializing_if = "is_unset")]
    is_undecided: bool,
    #[serde(skip_serializing_if = "is_unset")]
    is_guess: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<LeaseFields>,
}

async fn authorize(call: &mut AdapterCall<'_>, query: PluginQuery, request: Request) -> CallResult<Response> {
    let fields = RequestFields::read(call, request).await?;
    let action = match fields.text(&["action"])? {
        "publish" => Action::Publish,
        "subscribe" => Action::Subscribe,
        "receive" => Action::Receive,
        _ => return Err(CallError::malformed("action", "must be publish, subscribe or receive")),
    };
    call.past_login = PastLogin::parse(fields.text(&["session"])?);
    let lease_expiry = leases::expiry_check(&fields)?;
    let is_will = fields.parsed("is_will")? == Some(true);
    call.checks = BrokerChecks {
        filters_deliveries: fields.parsed("filters_deliveries")?.unwrap_or_default(),
        expiry: if is_will { ExpiryCheck::Offline } else { lease_expiry },
    };
    let broker_wait = fields.parsed("timeout_ms")?.map(Duration::from_millis);
    let wait = query.wait.or(broker_wait).unwrap_or(DEFAULT_SOURCE_WAIT);
    let patience = Patience {
        broker_wait,
        ..Patience::of(Waiter::Broker, wait.min(call.timeout))
    };
    let question = LoginRequest {
        accesses: vec![fields.access(action)?],
        patience: Some(patience),
        ..call.request(client(&fields)?)
    };
    let answer = call.login.authorize(question, call.checks).await?;
    let is_allowed = answer.permissions.iter().all(|permission| permission.denial.is_none());
    let is_cut_off = answer.client.standing == Standing::Revoked;
    let mut response = PermissionFields {
        result: if is_allowed { "allow" } else { "deny" },
        is_cut_off,
        must_log_in: query.bridges_outages && is_cut_off && answer.client.must_log_in(),
        is_undecided: answer.failure().is_some(),
        is_guess: answer.is_guess && !is_allowed,
        lease: None,
    };
    if leases::is_wanted(&fields)? {
        let mut client = connected_client(call, &fields)?;
        // The decision has got the answers that it needs, and the broker should not wait for others.
        client.patience = Some(Patience::of(Waiter::Broker, Duration::ZERO));
        let note = readmissions::note_in(&fields)?;
        // The decision holds without a lease, so errors are dropped.
        let issued = call.login.lease(client, lease_expiry, note).await.ok().flatten();
        response.lease = issued.map(|issued| LeaseFields::new(issued, query));
    }
    Ok(json_response(&response))
}

/// Removes a list of clients or topics from a request.
fn take_list(fields: &mut RequestFields, name: &str) -> CallResult<Vec<RequestFields>> {
    let list = fields.0.remove(name).unwrap_or_default();
    let list: Option<Vec<_>> =
        serde_json::from_value(list).map_err(|_| CallError::malformed(name, "must be a list of objects"))?;
    Ok(list.into_iter().flatten().map(RequestFields).collect())
}

/// A client with the session of its login.
fn connected_client(call: &AdapterCall<'_>, sent: &RequestFields) -> CallResult<LoginRequest> {
    Ok(LoginRequest {
        login: PastLogin::parse(sent.text(&["session"])?),
        ..call.request(client(sent)?)
    })
}

fn client(fields: &RequestFields) -> CallResult<Credentials> {
    Ok(Credentials {
        listener: fields.text(&["listener"])?.into(),
        ..fields.client()?
    })
}
