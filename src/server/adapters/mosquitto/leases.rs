//! The leases in the responses to the plugin. `deploy/mosquitto/leases.c` and `renewals.c` read them.

use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use portcullis_model::auth::{Patience, is_unset};
use portcullis_store::ChangedRights;
use serde::Serialize;

use super::{connected_client, unreadable_names};
use crate::adapters::call::{AdapterCall, CallResult};
use crate::adapters::messages::RequestFields;
use crate::login::{IssuedLease, LoginRequest, LoginService};

/// A response takes no further lease once its lists together exceed this size. The plugin asks for the others again.
const MAX_BATCH_LIST_BYTES: usize = 512 << 10;
/// A response takes no further lease after this time, and each lease waits as long for rule sources. A poll may take a second.
const BATCH_TIME: Duration = Duration::from_millis(300);
/// This many leases wait for rule sources at once.
const CONCURRENT_LEASES: usize = 4;

/// The times are durations, because the broker's clock can differ.
#[derive(Serialize)]
pub(super) struct LeaseFields {
    list: String,
    buckets: Vec<u16>,
    revision: u64,
    epoch: String,
    renewable_ms: u128,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_in_ms: Option<u128>,
    #[serde(skip_serializing_if = "is_unset")]
    needs_lookup: bool,
}

/// The leases that a poll does not renew.
#[derive(Serialize)]
pub(super) struct LeaseChanges {
    epoch: String,
    /// Without a list, all leases can have changed.
    buckets: Option<Vec<u16>>,
}

impl From<IssuedLease> for LeaseFields {
    fn from(issued: IssuedLease) -> Self {
        let lease = issued.lease;
        Self {
            list: lease.list,
            buckets: lease.buckets,
            needs_lookup: lease.needs_lookup,
            revision: issued.revision,
            epoch: issued.epoch,
            renewable_ms: lease.renewable_for.as_millis(),
            expires_in_ms: lease.expires_in.map(|time| time.as_millis()),
        }
    }
}

/// Mosquitto has one thread, so all its clients wait with a question.
pub(super) fn patience(wait: Duration) -> Patience {
    Patience {
        deadline: Instant::now() + wait,
        blocks_broker: true,
    }
}

/// Only plugins that ask get leases, because earlier ones read at most 32 KiB.
pub(super) fn is_wanted(fields: &RequestFields) -> CallResult<bool> {
    Ok(fields.parsed("wants_lease")?.unwrap_or_default())
}

/// The lease that goes with a decision. The decision holds without one, so errors are dropped.
pub(super) async fn beside_decision(call: &AdapterCall<'_>, client: LoginRequest) -> Option<LeaseFields> {
    let issued = call.login.lease(client, call.checks.is_offline).await;
    issued.ok().flatten().map(LeaseFields::from)
}

/// The leases of the first of these clients, in their order.
pub(super) async fn of_clients(
    call: &AdapterCall<'_>,
    clients: &[RequestFields],
) -> CallResult<Vec<Option<LeaseFields>>> {
    LoginService::check_client_count(clients.len())?;
    if !clients.is_empty() {
        call.login.fetch_new_logins().await;
    }
    let mut leases = Vec::new();
    let mut bytes = 0;
    let started = Instant::now();
    for group in clients.chunks(CONCURRENT_LEASES) {
        for issued in try_join_all(group.iter().map(|sent| of_client(call, sent))).await? {
            bytes += issued.as_ref().map_or(0, |issued| issued.lease.list.len());
            leases.push(issued.map(LeaseFields::from));
            if bytes > MAX_BATCH_LIST_BYTES {
                return Ok(leases);
            }
        }
        if started.elapsed() > BATCH_TIME {
            break;
        }
    }
    Ok(leases)
}

async fn of_client(call: &AdapterCall<'_>, sent: &RequestFields) -> CallResult<Option<IssuedLease>> {
    if unreadable_names::has_any(sent) {
        return Ok(None);
    }
    let is_offline = sent.parsed("is_offline")?.unwrap_or_default();
    let mut client = connected_client(call, sent)?;
    client.patience = Some(patience(BATCH_TIME));
    Ok(call.login.lease(client, is_offline).await?)
}

/// The changes after the revision that the plugin has seen. `revision` is the one that it will see next.
pub(super) fn changes(login: &LoginService, seen: Option<u64>, revision: u64) -> Option<LeaseChanges> {
    let changed = match seen {
        Some(seen) if seen <= revision => login.store.rights_changed_after(seen),
        _ => ChangedRights::All,
    };
    let buckets = match changed {
        ChangedRights::All => None,
        ChangedRights::Buckets(buckets) => Some(buckets),
    };
    Some(LeaseChanges {
        epoch: login.lease_epoch()?,
        buckets,
    })
}
