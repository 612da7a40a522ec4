//! EMQX: its HTTP authenticator and its HTTP authorizer.

use std::collections::BTreeMap;

use axum::extract::Request;
use axum::response::Response;
use portcullis_model::auth::{Action, Credentials, LoginOutcome, Timestamp};
use serde::Serialize;

use super::call::{AdapterCall, CallError, CallResult, FARTHEST_EXPIRY, HttpResult};
use super::emqx_placeholders::{EmqxRequest, remove_unfilled};
use super::messages::{RequestFields, fixed_json, json_response};
use crate::permissions::{ExpiryCheck, LaterQuestions};

/// The client attribute in which EMQX keeps the ticket of a connection.
const TICKET_ATTRIBUTE: &str = "portcullis";
/// Some versions of EMQX write this text for a placeholder without a value.
const NO_VALUE: &str = "undefined";

#[derive(Serialize)]
struct AdmissionFields {
    result: &'static str,
    is_superuser: bool,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    client_attrs: BTreeMap<String, String>,
    /// The unit is seconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    expire_at: Option<u64>,
    #[serde(skip_serializing_if = "String::is_empty")]
    clientid_override: String,
}

pub(super) async fn serve(mut call: AdapterCall<'_>, endpoint: &str, request: Request) -> HttpResult {
    let result = match endpoint {
        "authenticate" => authenticate(&mut call, request).await,
        // The box keeps the future of a login small.
        "authorize" => Box::pin(authorize(&mut call, request)).await,
        _ => return Ok(call.refuse_path()),
    };
    let response = call.outcome(result)?;
    Ok(response.unwrap_or_else(|| fixed_json(r#"{"result":"deny"}"#)))
}

async fn authenticate(call: &mut AdapterCall<'_>, request: Request) -> CallResult<Response> {
    let mut sent = RequestFields::read(call, request).await?;
    remove_unfilled(call, &mut sent, EmqxRequest::Login)?;
    if requires_ticket(&sent)? {
        call.later = LaterQuestions::ByTicket;
    }
    // EMQX before 6.0 ignores a new client ID, and its request does not show its version.
    call.replaces_client_ids = sent.parsed("applies_override")?.unwrap_or_default();
    let response = call.exchange(client(&sent)?).await?;
    let LoginOutcome::Allow(mut identity) = response.decision.outcome else {
        return Err(CallError::Denied);
    };
    // A user, a token or a backend can have an attribute of this name.
    identity.client_attrs.remove(TICKET_ATTRIBUTE);
    if !response.ticket.is_empty() {
        identity
            .client_attrs
            .insert(TICKET_ATTRIBUTE.to_owned(), response.ticket);
    }

    let is_near = |end: &Timestamp| *end <= call.login.clock.now().plus(FARTHEST_EXPIRY);
    Ok(json_response(&AdmissionFields {
        result: "allow",
        // `authorize` applies the flag and the client's rules. EMQX would keep both for the whole connection, and there a rule for
        // `status/+` also allows a subscription to `status/#`.
        is_superuser: false,
        client_attrs: identity.client_attrs,
        expire_at: identity.expire_at.filter(is_near).map(|end| end.0.div_ceil(1000)),
        clientid_override: identity.client_id_override,
    }))
}

async fn authorize(call: &mut AdapterCall<'_>, request: Request) -> CallResult<Response> {
    let mut fields = RequestFields::read(call, request).await?;
    remove_unfilled(call, &mut fields, EmqxRequest::Topic)?;
    // `access` is the older form of `action`.
    let action = match (fields.text(&["action"])?, fields.parsed("access")?) {
        ("publish", _) | ("", Some(2)) => Action::Publish,
        ("subscribe", _) | ("", Some(1)) => Action::Subscribe,
        _ => return Err(CallError::malformed("action", "must be publish or subscribe")),
    };
    let ticket = fields.text(&["ticket"])?;
    if ticket != NO_VALUE {
        ticket.clone_into(&mut call.past_login.ticket);
    }
    call.past_login.requires_ticket = requires_ticket(&fields)?;
    call.checks.expiry = ExpiryCheck::SparesWill;
    call.authorize(client(&fields)?, vec![fields.access(action)?]).await?;
    Ok(fixed_json(r#"{"result":"allow"}"#))
}

/// The operator puts this field into both bodies to declare that every client that has logged in at this broker has a ticket.
fn requires_ticket(fields: &RequestFields) -> CallResult<bool> {
    Ok(fields.parsed("require_ticket")?.unwrap_or_default())
}

fn client(fields: &RequestFields) -> CallResult<Credentials> {
    let mut client = fields.client()?;
    if client.namespace.name == NO_VALUE {
        client.namespace.name.clear();
    }
    Ok(Credentials {
        listener: fields.text(&["listener"])?.into(),
        zone: fields.text(&["zone"])?.into(),
        peer_port: fields.parsed("peerport")?.unwrap_or_default(),
        cert_common_name: fields.text(&["cert_common_name"])?.into(),
        cert_subject: fields.text(&["cert_subject"])?.into(),
        cert_pem: fields.certificate("cert_pem")?,
        ..client
    })
}
