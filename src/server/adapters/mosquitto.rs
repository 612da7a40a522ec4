//! Mosquitto: the requests of our plugin in `deploy/mosquitto`.

mod leases;
mod unreadable_names;

use std::collections::BTreeSet;
use std::ffi::CString;
use std::time::Duration;

use axum::extract::Request;
use axum::response::Response;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use portcullis_model::auth::{Action, ClientSelector, Credentials, LoginOutcome, Reason, Secret, is_unset};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use self::leases::{LeaseChanges, LeaseFields};
use super::call::{AdapterCall, CallError, CallResult, GuessDenial, HttpResult};
use super::messages::{RequestFields, json_response, not_found, read_body};
use crate::login::{BrokerChecks, LoginRequest, LoginResponse, RevocationFeed};
use crate::permissions::PastLogin;

/// The released plugins read responses of at most 32 KiB. With more names, a plugin checks all its clients.
const MAX_NAME_BYTES: usize = 16 << 10;

/// How long rule sources may take for a plugin that names no time. By default it waits 250 ms, and then avoids the node.
const DEFAULT_SOURCE_WAIT: Duration = Duration::from_millis(180);
/// A login waits this long for the rules of its lease. If they come later, the first message finds them.
const LOGIN_SOURCE_WAIT: Duration = Duration::from_millis(20);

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
    let response = call.outcome(result)?;
    Ok(response.unwrap_or_else(|| json_response(&json!({"result": "deny"}))))
}

#[derive(Serialize)]
struct AdmissionFields<'a> {
    result: &'static str,
    auth_data: String,
    username: Option<&'a str>,
    session: String,
    /// The expiry is a duration, because the broker's clock can differ.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_in_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<LeaseFields>,
}

#[derive(Serialize)]
struct PermissionFields {
    result: &'static str,
    #[serde(skip_serializing_if = "is_unset")]
    is_cut_off: bool,
    /// A rule source has failed. An error in place of the denial would look like an outage of the node.
    #[serde(skip_serializing_if = "is_unset")]
    is_undecided: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<LeaseFields>,
}

#[derive(Serialize)]
struct PollFields {
    revision: u64,
    names: BTreeSet<String>,
    everybody: bool,
    has_more: bool,
    revoked: BTreeSet<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    changes: Option<LeaseChanges>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    leases: Vec<Option<LeaseFields>>,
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

async fn log_in(call: &mut AdapterCall<'_>, request: Request) -> CallResult<Response> {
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
            let mut response = AdmissionFields {
                result: "allow",
                auth_data: STANDARD.encode(&identity.auth_data),
                username: identity.proven_username(),
                session: session.to_string(),
                expires_in_ms: identity
                    .expire_at
                    .map(|end| end.0.saturating_sub(call.login.clock.now().0)),
                lease: None,
            };
            if leases::is_wanted(&fields)? {
                let mut admitted = call.request(client(&fields)?);
                admitted.login = session;
                admitted.patience = Some(leases::patience(LOGIN_SOURCE_WAIT));
                // The plugin gives the proven name to a client that has sent none.
                if admitted.credentials.username.is_empty() {
                    admitted.credentials.username = response.username.unwrap_or_default().to_owned();
                }
                response.lease = leases::beside_decision(call, admitted).await;
            }
            Ok(json_response(&response))
        }
        LoginOutcome::Continue(challenge) => Ok(json_response(&json!({
            "result": "continue",
            "auth_data": STANDARD.encode(challenge.auth_data),
            "exchange": STANDARD.encode(challenge.exchange),
        }))),
        LoginOutcome::Deny(Reason::Banned) => Ok(json_response(
            &json!({"result": "deny", "reason": Reason::Banned.name()}),
        )),
        LoginOutcome::Deny(_) => Err(CallError::Denied),
    }
}

async fn authorize(call: &mut AdapterCall<'_>, request: Request) -> CallResult<Response> {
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
    let wait = fields
        .parsed("timeout_ms")?
        .map_or(DEFAULT_SOURCE_WAIT, Duration::from_millis);
    let patience = Some(leases::patience(wait.min(call.timeout)));
    let question = LoginRequest {
        accesses: vec![fields.access(action)?],
        patience,
        ..call.request(client(&fields)?)
    };
    let answer = call.login.authorize(question, call.checks).await?;
    let is_cut_off = answer.client.cut_off().is_some();
    let is_allowed = !is_cut_off && answer.permissions.iter().all(|permission| permission.denial.is_none());
    let mut response = PermissionFields {
        result: if is_allowed { "allow" } else { "deny" },
        is_cut_off,
        is_undecided: answer.failure().is_some(),
        lease: None,
    };
    if leases::is_wanted(&fields)? {
        let mut client = connected_client(call, &fields)?;
        // The decision has got the answers that it needs, and the broker should not wait for others.
        client.patience = Some(leases::patience(Duration::ZERO));
        response.lease = leases::beside_decision(call, client).await;
    }
    Ok(json_response(&response))
}

/// Returns the names in the revocations after a revision, and which of the given clients must be disconnected. The same request
/// renews and fetches leases.
async fn revocations(call: &AdapterCall<'_>, request: Request) -> CallResult<Response> {
    let mut fields = unreadable_names::parse_poll(&read_body(call, request).await?)?;
    let after = fields.parsed("after")?;
    let mut feed = RevocationFeed {
        after,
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
    let suspects = take_clients(&mut fields, "clients")?;
    let mut response = PollFields {
        revision: news.revision,
        names,
        everybody,
        has_more: news.has_more,
        revoked: revoked_clients(call, &suspects).await?,
        changes: None,
        leases: Vec::new(),
    };
    if leases::is_wanted(&fields)? {
        response.changes = leases::changes(call.login, after, news.revision);
        response.leases = leases::of_clients(call, &take_clients(&mut fields, "leases")?).await?;
    }
    Ok(json_response(&response))
}

/// The positions of the clients that must be disconnected.
async fn revoked_clients(call: &AdapterCall<'_>, suspects: &[RequestFields]) -> CallResult<BTreeSet<u32>> {
    let mut revoked = BTreeSet::new();
    let mut clients = Vec::new();
    for (position, sent) in (0..).zip(suspects) {
        if unreadable_names::has_any(sent) {
            revoked.insert(position);
        }
        clients.push(connected_client(call, sent)?);
    }
    revoked.extend(call.login.revoked_clients(clients).await?);
    Ok(revoked)
}

/// Removes a list of clients from a request.
fn take_clients(fields: &mut RequestFields, name: &str) -> CallResult<Vec<RequestFields>> {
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
