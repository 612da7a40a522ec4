//! Mosquitto: the requests of our plugin in `deploy/mosquitto`.

use std::collections::BTreeSet;
use std::ffi::CString;
use std::time::Duration;

use axum::extract::Request;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use portcullis_model::auth::{Action, ClientSelector, Credentials, LoginOutcome, Reason, Secret};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::call::{AdapterCall, CallError, CallResult, GuessDenial, HttpResult, allow_if};
use super::messages::{RequestFields, json_response, not_found, read_body};
use crate::login::{BrokerChecks, LoginRequest, LoginResponse, RevocationFeed};
use crate::permissions::PastLogin;

/// The plugin reads responses of at most 32 KiB. With more names, it checks all its clients.
const MAX_NAME_BYTES: usize = 16 << 10;

pub(super) async fn serve(mut call: AdapterCall<'_>, endpoint: &str, request: Request) -> HttpResult {
    let result = match endpoint {
        "login" => log_in(&mut call, request).await,
        "authorize" => authorize(&mut call, request).await,
        "revocations" => revocations(&call, request).await,
        // The plugin only wants to know whether this node responds.
        "probe" => return Ok(not_found()),
        _ => return Ok(call.refuse_path()),
    };
    if let Some(limit) = GuessDenial::of(&result) {
        return Ok(json_response(&json!({"result": "deny", "reason": limit.reason.name()})));
    }
    Ok(json_response(
        &call.outcome(result)?.unwrap_or_else(|| json!({"result": "deny"})),
    ))
}

/// An MQTT password can be any bytes, and the plugin writes them into its JSON as they are.
#[derive(Deserialize)]
struct BinaryLogin {
    /// `serde_json` does not require UTF-8 for this type.
    password: CString,
    #[serde(flatten)]
    others: Map<String, Value>,
}

/// Returns the fields of a login, and its password if that is not UTF-8.
fn parse_login(body: &[u8]) -> CallResult<(RequestFields, Option<Secret>)> {
    if str::from_utf8(body).is_err()
        && let Ok(login) = serde_json::from_slice::<BinaryLogin>(body)
    {
        return Ok((
            RequestFields(login.others),
            Some(Secret::new(login.password.into_bytes())),
        ));
    }
    Ok((RequestFields::parse(body)?, None))
}

async fn log_in(call: &mut AdapterCall<'_>, request: Request) -> CallResult<Value> {
    let (fields, binary_password) = parse_login(&read_body(call, request).await?)?;
    // The plugin avoids a node that does not respond in time. One slow login must not cause that.
    if let Some(millis) = fields.parsed("timeout_ms")? {
        call.timeout = call.timeout.min(Duration::from_millis(millis));
    }
    let sent = client(&fields)?;
    let credentials = Credentials {
        password: binary_password.or(sent.password),
        auth_method: fields.text(&["auth_method"])?.into(),
        auth_data: fields.base64("auth_data")?,
        exchange: fields.base64("exchange")?,
        cert_pem: fields.certificate("certificate")?,
        ..sent
    };
    let LoginResponse {
        decision,
        freshness,
        ticket,
        ..
    } = call.exchange(credentials).await?;
    match decision.outcome {
        LoginOutcome::Allow(identity) => {
            let subject = identity
                .subject
                .clone()
                .or_else(|| Some(identity.user.as_ref()?.user_id.clone()))
                .unwrap_or_default();
            let session = PastLogin {
                revision: Some(freshness.revision),
                ticket,
                authenticator: decision.authenticator,
                subject,
                ..PastLogin::default()
            };
            let fields = [
                ("result", json!("allow")),
                ("auth_data", json!(STANDARD.encode(&identity.auth_data))),
                ("username", json!(identity.proven_username())),
                ("session", json!(session.to_string())),
            ];
            // The expiry is a duration, because the broker's clock can differ.
            let time_left = identity
                .expire_at
                .map(|end| end.0.saturating_sub(call.login.clock.now().0));
            let expiry = time_left.map(|millis| ("expires_in_ms", json!(millis)));
            Ok(fields.into_iter().chain(expiry).collect())
        }
        LoginOutcome::Continue(challenge) => Ok(json!({
            "result": "continue",
            "auth_data": STANDARD.encode(challenge.auth_data),
            "exchange": STANDARD.encode(challenge.exchange),
        })),
        LoginOutcome::Deny(Reason::Banned) => Ok(json!({"result": "deny", "reason": Reason::Banned.name()})),
        LoginOutcome::Deny(_) => Err(CallError::Denied),
    }
}

async fn authorize(call: &mut AdapterCall<'_>, request: Request) -> CallResult<Value> {
    let fields = RequestFields::read(call, request).await?;
    let action = match fields.text(&["action"])? {
        "publish" => Action::Publish,
        "subscribe" => Action::Subscribe,
        "receive" => Action::Receive,
        _ => return Err(CallError::malformed("action", "must be publish, subscribe or receive")),
    };
    call.past_login = PastLogin::parse(fields.text(&["session"])?);
    call.checks = BrokerChecks {
        filters_deliveries: fields.parsed("filters_deliveries")?.unwrap_or_default(),
        is_offline: fields.parsed("is_offline")?.unwrap_or_default(),
    };
    let answer = call.ask(client(&fields)?, vec![fields.access(action)?]).await?;
    if answer.client.cut_off().is_some() {
        return Ok(json!({"result": "deny", "is_cut_off": true}));
    }
    allow_if(answer.permissions.iter().all(|permission| permission.denial.is_none()))?;
    Ok(json!({"result": "allow"}))
}

/// Returns the names in the revocations after a revision, and which of the given clients must be disconnected.
async fn revocations(call: &AdapterCall<'_>, request: Request) -> CallResult<Value> {
    let mut fields = RequestFields::read(call, request).await?;
    let mut feed = RevocationFeed {
        after: fields.parsed("after")?,
        only_chain: call.only_chain.clone(),
        only_namespace: call.only_namespace.clone(),
    };
    let news = call.login.read_revocations(&mut feed).await?;
    let mut names = BTreeSet::new();
    let mut everybody = news.check_everybody;
    for revocation in news.revocations {
        match revocation.clients {
            Some(ClientSelector::Username(name) | ClientSelector::ClientId(name)) => {
                names.insert(name);
            }
            Some(ClientSelector::Network(_)) | None => everybody = true,
        }
    }
    if everybody || json!(names).to_string().len() > MAX_NAME_BYTES {
        names.clear();
        everybody = true;
    }
    let revoked = call.login.revoked_clients(listed_clients(call, &mut fields)?).await?;
    Ok(json!({
        "revision": news.revision,
        "names": names,
        "everybody": everybody,
        "has_more": news.has_more,
        "revoked": revoked,
    }))
}

/// The connected clients that the plugin wants to have checked.
fn listed_clients(call: &AdapterCall<'_>, fields: &mut RequestFields) -> CallResult<Vec<LoginRequest>> {
    let list = fields.0.remove("clients").unwrap_or_default();
    let list: Option<Vec<_>> =
        serde_json::from_value(list).map_err(|_| CallError::malformed("clients", "must be a list of objects"))?;
    let mut requests = Vec::new();
    for sent in list.into_iter().flatten().map(RequestFields) {
        requests.push(LoginRequest {
            login: PastLogin::parse(sent.text(&["session"])?),
            ..call.request(client(&sent)?)
        });
    }
    Ok(requests)
}

fn client(fields: &RequestFields) -> CallResult<Credentials> {
    Ok(Credentials {
        listener: fields.text(&["listener"])?.into(),
        ..fields.client()?
    })
}
