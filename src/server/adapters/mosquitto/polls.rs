//! The polls of the plugin. One request reads revocations, checks suspects, renews leases, and brings the reports of the broker.

use std::collections::BTreeSet;

use axum::extract::Request;
use axum::response::Response;
use portcullis_model::auth::{ClientSelector, Reason};
use serde::Serialize;
use serde_json::{Value, json};

use super::leases::{self, LeaseChanges, LeaseFields};
use super::query::PluginQuery;
use super::readmissions::{self, WindowFields};
use super::{client, connected_client, take_list, unreadable_names};
use crate::adapters::call::{AdapterCall, CallResult};
use crate::adapters::messages::{RequestFields, json_response, read_body};
use crate::login::{MAX_CHECKED_CLIENTS, RevocationFeed};
use crate::permissions::Standing;
use crate::telemetry::UndecidedKind;

/// The released plugins read responses of at most 32 KiB. With more names, a plugin checks all its clients.
const MAX_NAME_BYTES: usize = 16 << 10;
/// The plugin names at most this many undecided clients in one poll.
const MAX_UNDECIDED_CLIENTS: usize = 20;

#[derive(Default, Serialize)]
struct PollFields {
    revision: u64,
    names: BTreeSet<String>,
    everybody: bool,
    has_more: bool,
    /// The positions of the suspects that must be disconnected.
    revoked: BTreeSet<u32>,
    /// Those of them that only have to log in again.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    must_log_in: BTreeSet<u32>,
    /// The plugin prefers a node that has just heard from a quorum.
    #[serde(skip_serializing_if = "Option::is_none")]
    staleness_ms: Option<u128>,
    #[serde(skip_serializing_if = "Option::is_none")]
    changes: Option<LeaseChanges>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    leases: Vec<Option<LeaseFields>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    readmission_window: Option<WindowFields>,
}

pub(super) async fn poll(call: &AdapterCall<'_>, query: PluginQuery, request: Request) -> CallResult<Response> {
    let mut fields = unreadable_names::parse_poll(&read_body(call, request).await?)?;
    let after = fields.parsed("after")?;
    let mut feed = RevocationFeed {
        after,
        only_chain: call.only_chain.clone(),
        only_namespace: call.only_namespace.clone(),
    };
    let readmission_window = readmissions::is_wanted(&fields)?.then(|| WindowFields::open(call.login));
    let news = call.login.read_revocations(&mut feed).await?;
    let mut response = PollFields {
        revision: news.revision,
        everybody: news.check_everybody,
        has_more: news.has_more,
        readmission_window,
        ..PollFields::default()
    };
    for revocation in news.revocations {
        match revocation.clients {
            Some(ClientSelector::Username(name) | ClientSelector::ClientId(name)) => {
                response.names.insert(name);
            }
            Some(ClientSelector::Network(_)) | None => response.everybody = true,
        }
    }
    if response.everybody || json!(response.names).to_string().len() > MAX_NAME_BYTES {
        response.names.clear();
        response.everybody = true;
    }
    add_revoked(call, query, &take_list(&mut fields, "clients")?, &mut response).await?;
    if query.bridges_outages {
        response.staleness_ms = news.freshness.staleness.map(|staleness| staleness.as_millis());
    } else {
        response.must_log_in.clear();
    }
    if leases::is_wanted(&fields)? {
        response.changes = leases::changes(call.login, after, news.revision);
        response.leases = leases::of_clients(call, query, take_list(&mut fields, "leases")?).await?;
    }
    for ended in take_list(&mut fields, "ended")?.iter().take(MAX_CHECKED_CLIENTS) {
        call.login.end_session(connected_client(call, ended)?).await;
    }
    // These come last, because the plugin repeats the reports of a poll that fails.
    record_undecided(call, &mut fields)?;
    readmissions::count(call.login, &fields);
    Ok(json_response(&response))
}

async fn add_revoked(
    call: &AdapterCall<'_>,
    query: PluginQuery,
    suspects: &[RequestFields],
    response: &mut PollFields,
) -> CallResult {
    let mut clients = Vec::new();
    for (position, sent) in (0..).zip(suspects) {
        if unreadable_names::has_any(sent) {
            response.revoked.insert(position);
        }
        clients.push(connected_client(call, sent)?);
    }
    for client in call.login.find_revoked(clients, Standing::Revoked).await? {
        response.revoked.insert(client.position);
        if client.must_log_in && (query.gives_up_on_members() || !client.has_lost_authenticator) {
            response.must_log_in.insert(client.position);
        }
    }
    Ok(())
}

fn record_undecided(call: &AdapterCall<'_>, fields: &mut RequestFields) -> CallResult {
    let Some(counts) = fields.0.remove("undecided") else {
        return Ok(());
    };
    for sent in take_list(fields, "undecided_clients")?
        .iter()
        .take(MAX_UNDECIDED_CLIENTS)
    {
        let name = sent.text(&["kind"])?;
        let Some(kind) = UndecidedKind::ALL.into_iter().find(|kind| kind.name() == name) else {
            continue;
        };
        let request = call.request(client(sent)?);
        if sent.parsed("is_busy")? == Some(true) {
            let why = "the broker could not wait for this login, so the client must retry; see “Slow logins” in docs/mosquitto.md";
            call.login
                .list_denial(&request, Reason::DeadlineExceeded, why.to_owned());
        } else {
            let why = format!("no node has answered the broker, which then {}", consequence(kind));
            call.login.list_denial(&request, Reason::NotReady, why);
        }
    }
    for kind in UndecidedKind::ALL {
        if let Some(count @ 1..) = counts.get(kind.name()).and_then(Value::as_u64) {
            call.count_undecided(kind, count);
        }
    }
    Ok(())
}

const fn consequence(kind: UndecidedKind) -> &'static str {
    match kind {
        UndecidedKind::Login => "let the client wait or retry",
        UndecidedKind::Publication => "closed the connection without acknowledging a message",
        UndecidedKind::Subscription => "closed the connection without answering a subscription",
        UndecidedKind::Delivery => "dropped a message for the client",
        UndecidedKind::Subscriber => "disconnected the client, so that its session queues its messages",
    }
}
