//! Handles the placeholders that a version of EMQX does not know, and therefore sends as text.
//!
//! Such a field counts as absent. If its real value could change the decision, the request is refused.

use portcullis_backends::AuthenticatorTexts;
use portcullis_model::auth::{AuthenticatorFeed as _, AuthenticatorRecord, GLOBAL_CHAIN, UserDirectory as _};

use super::call::{AdapterCall, CallError, CallResult};
use super::messages::RequestFields;

/// The name of a listener of EMQX begins with one of these types, or has it after the name of a gateway.
const LISTENER_TYPES: [&str; 7] = ["tcp", "ssl", "ws", "wss", "quic", "udp", "dtls"];
const NEEDS_5_9: &str = "EMQX fills it from 5.9 on";
/// One unknown placeholder makes EMQX send each `${client_attrs.NAME}` of the same body as text too.
const NEEDS_ATTRIBUTES: &str = "EMQX fills it from 5.7 on, if it knows all other placeholders of the body";

/// A field that not every version can fill. Names, passwords and topics are always filled, and clients choose their text.
struct OptionalField {
    name: &'static str,
    requirement: &'static str,
}

const OPTIONAL_FIELDS: [OptionalField; 8] = [
    OptionalField {
        name: "listener",
        requirement: NEEDS_5_9,
    },
    OptionalField {
        name: "namespace",
        requirement: NEEDS_ATTRIBUTES,
    },
    OptionalField {
        name: "ticket",
        requirement: NEEDS_ATTRIBUTES,
    },
    OptionalField {
        name: "peerport",
        requirement: NEEDS_5_9,
    },
    OptionalField {
        name: "zone",
        requirement: "EMQX fills it from 5.8.2 on",
    },
    OptionalField {
        name: "cert_pem",
        requirement: "EMQX fills it from 5.7.1 on",
    },
    OptionalField {
        name: "qos",
        requirement: "EMQX fills it from 5.1.2 on",
    },
    OptionalField {
        name: "retain",
        requirement: "EMQX fills it from 5.1.2 on",
    },
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum EmqxRequest {
    Login,
    Topic,
}

/// Removes the unfilled fields, or refuses the request with the first one that matters.
pub(super) fn remove_unfilled(call: &AdapterCall<'_>, fields: &mut RequestFields, request: EmqxRequest) -> CallResult {
    // Most requests have no placeholder, and one pass over the values is faster than a lookup of each field.
    if !fields.0.values().any(is_placeholder) {
        return Ok(());
    }
    for field in &OPTIONAL_FIELDS {
        if !fields.0.get(field.name).is_some_and(is_placeholder) {
            continue;
        }
        fields.0.remove(field.name);
        if let Some(need) = need_for(field.name, call, fields, request)? {
            let why = format!(
                "is an unfilled placeholder, but {need}. {}: use the configuration for your version from docs/emqx.md",
                field.requirement
            );
            return Err(CallError::malformed(field.name, &why));
        }
    }
    Ok(())
}

pub(super) fn is_placeholder(value: &serde_json::Value) -> bool {
    value.as_str().is_some_and(|text| text.contains("${"))
}

/// Says why the decision needs the value of a field. Tenants can read the text, so it names no chain and no namespace.
fn need_for(
    field: &str,
    call: &AdapterCall<'_>,
    fields: &RequestFields,
    request: EmqxRequest,
) -> CallResult<Option<&'static str>> {
    let need = match field {
        // Every client would count as one without a login, and escape its own rules that deny.
        "ticket" if fields.parsed("require_ticket")? == Some(true) => "the body has `require_ticket`",
        "namespace" if call.only_namespace.is_some() => return Ok(None),
        "namespace" if has_namespaces(call) => "the cluster has namespaces",
        "listener" if has_listener_chains(call) => "the cluster has chains for listeners",
        _ if chain_reads(call, fields.text(&["listener"])?, field, request) => match request {
            EmqxRequest::Login => "an authenticator uses it",
            EmqxRequest::Topic => "a rule source uses it",
        },
        _ => return Ok(None),
    };
    Ok(Some(need))
}

fn has_namespaces(call: &AdapterCall<'_>) -> bool {
    let store = &call.login.store;
    let has_tenant_users = |record: &AuthenticatorRecord| store.has_namespaces(&record.key.chain, &record.key.id);
    // The first check avoids building a long list for each request.
    store.authenticators().iter().any(has_tenant_users) || !store.namespaces().is_empty()
}

/// The chain of the caller's API key does not count, because it decides for every listener that has no other chain.
fn has_listener_chains(call: &AdapterCall<'_>) -> bool {
    let records = call.login.store.authenticators();
    let mut chains = records.iter().map(|record| &record.key.chain);
    chains.any(|chain| is_listener_name(chain) && call.only_chain.as_ref() != Some(chain))
}

fn is_listener_name(chain: &str) -> bool {
    let Some((prefix, _)) = chain.rsplit_once(':') else {
        return false;
    };
    prefix.split(':').any(|part| LISTENER_TYPES.contains(&part))
}

/// Whether an enabled authenticator or rule source of the chain that will decide depends on the variable.
fn chain_reads(call: &AdapterCall<'_>, listener: &str, variable: &str, request: EmqxRequest) -> bool {
    let records = call.login.store.authenticators();
    let exists = |chain: &&str| {
        records
            .iter()
            .any(|record| record.key.chain == *chain && !record.is_rule_source())
    };
    let chain = match &call.only_chain {
        Some(own) => own.as_str(),
        None => [listener, call.name].into_iter().find(exists).unwrap_or(GLOBAL_CHAIN),
    };
    records.iter().any(|record| {
        let texts = AuthenticatorTexts::of(record);
        let is_asked = record.is_rule_source() == (request == EmqxRequest::Topic);
        is_asked && record.enabled && record.key.chain == chain && texts.reads(variable)
    })
}
