//! The leases in the responses to the plugin. `deploy/mosquitto/lease_responses.c` reads them.

use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use portcullis_model::auth::{Action, Patience, Waiter, is_unset};
use portcullis_store::ChangedRights;
use serde::Serialize;

use super::query::PluginQuery;
use super::readmissions::{self, ReadmissionFields};
use super::{connected_client, take_list, unreadable_names};
use crate::adapters::call::{AdapterCall, CallResult};
use crate::adapters::messages::RequestFields;
use crate::login::{IssuedLease, LoginService};
use crate::permissions::ExpiryCheck;

/// A response takes no further lease once its lists together exceed this size. The plugin asks for the others again.
const MAX_BATCH_LIST_BYTES: usize = 512 << 10;
/// The leases of a poll wait this long for rule sources together. A poll may take a second.
const BATCH_TIME: Duration = Duration::from_millis(300);
/// This many leases wait for rule sources at once.
const CONCURRENT_LEASES: usize = 16;

/// The times are durations, because the broker's clock can differ.
#[derive(Serialize)]
pub(super) struct LeaseFields {
    list: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    subscriptions: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rules_digest: Option<String>,
    buckets: Vec<u16>,
    revision: u64,
    epoch: String,
    renewable_ms: u128,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_in_ms: Option<u128>,
    #[serde(skip_serializing_if = "is_unset")]
    needs_lookup: bool,
    /// Says why the list lacks the rules of a source: `late` or `failed`.
    #[serde(skip_serializing_if = "Option::is_none")]
    missing_source: Option<&'static str>,
    #[serde(skip_serializing_if = "is_unset")]
    is_guess: bool,
    #[serde(skip_serializing_if = "is_unset")]
    must_log_in: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    lost_shares: Vec<String>,
    #[serde(skip_serializing_if = "is_unset")]
    can_be_locked_out: bool,
    /// The response to a login has this beside the lease.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) readmission: Option<ReadmissionFields>,
}

/// The leases that a poll does not renew.
#[derive(Serialize)]
pub(super) struct LeaseChanges {
    epoch: String,
    /// Without a list, all leases can have changed.
    buckets: Option<Vec<u16>>,
}

impl LeaseFields {
    pub(super) fn new(mut issued: IssuedLease, query: PluginQuery) -> Self {
        let readmission = ReadmissionFields::take_from(&mut issued, query);
        let lease = issued.lease;
        let expires_in = if query.bridges_outages {
            lease.rights_end_in
        } else {
            lease.expires_in
        };
        Self {
            list: lease.list,
            subscriptions: query.renews_readmissions.then_some(lease.subscriptions),
            rules_digest: lease.rules_digest.map(|digest| format!("{digest:x}")),
            buckets: lease.buckets,
            needs_lookup: lease.needs_lookup,
            revision: issued.revision,
            epoch: issued.epoch,
            renewable_ms: lease.renewable_for.as_millis(),
            expires_in_ms: expires_in.map(|time| time.as_millis()),
            missing_source: lease
                .missing_source
                .map(|source| if source.is_late { "late" } else { "failed" }),
            is_guess: issued.is_guess,
            must_log_in: lease.must_log_in,
            lost_shares: issued.lost_topics,
            can_be_locked_out: issued.can_be_locked_out,
            readmission,
        }
    }
}

/// Only plugins that ask get leases, because earlier ones read at most 32 KiB.
pub(super) fn is_wanted(fields: &RequestFields) -> CallResult<bool> {
    Ok(fields.parsed("wants_lease")?.unwrap_or_default())
}

pub(super) fn expiry_check(fields: &RequestFields) -> CallResult<ExpiryCheck> {
    if fields.parsed("is_stored")? == Some(true) {
        return Ok(ExpiryCheck::Stored);
    }
    if fields.parsed("is_offline")? == Some(true) {
        return Ok(ExpiryCheck::Offline);
    }
    Ok(ExpiryCheck::Exact)
}

/// The leases of the first of these clients, in their order.
pub(super) async fn of_clients(
    call: &AdapterCall<'_>,
    query: PluginQuery,
    mut clients: Vec<RequestFields>,
) -> CallResult<Vec<Option<LeaseFields>>> {
    LoginService::check_client_count(clients.len())?;
    if !clients.is_empty() {
        call.login.fetch_new_logins(&call.broker).await;
    }
    let mut leases = Vec::new();
    let mut bytes = 0;
    let patience = Patience::of(Waiter::Renewal, BATCH_TIME);
    for group in clients.chunks_mut(CONCURRENT_LEASES) {
        for issued in try_join_all(group.iter_mut().map(|sent| of_client(call, query, sent, patience))).await? {
            bytes += issued
                .as_ref()
                .map_or(0, |issued| issued.lease.list.len() + issued.lease.subscriptions.len());
            leases.push(issued.map(|issued| LeaseFields::new(issued, query)));
            if bytes > MAX_BATCH_LIST_BYTES {
                return Ok(leases);
            }
        }
        // A released plugin would replace its lists with ones that lack their sources. The others must learn soon what they lack.
        let overtime = if query.bridges_outages {
            BATCH_TIME
        } else {
            Duration::ZERO
        };
        if Instant::now() > patience.deadline + overtime {
            break;
        }
    }
    Ok(leases)
}

async fn of_client(
    call: &AdapterCall<'_>,
    query: PluginQuery,
    sent: &mut RequestFields,
    patience: Patience,
) -> CallResult<Option<IssuedLease>> {
    if unreadable_names::has_any(sent) {
        return Ok(None);
    }

    let mut client = connected_client(call, sent)?;
    client.patience = Some(patience);
    client.login.is_dormant = sent.parsed("is_dormant")?.unwrap_or_default();
    for share in take_list(sent, "shares")? {
        client.accesses.push(share.access(Action::Subscribe)?);
    }
    let shares = client.accesses.iter().map(|share| share.topic.clone()).collect();
    let note = readmissions::note_in(sent)?;
    let Some(mut issued) = call.login.lease(client, expiry_check(sent)?, note).await? else {
        return Ok(None);
    };
    if issued.has_lost_authenticator && !query.gives_up_on_members() {
        issued.lost_topics = shares;
    }
    Ok(Some(issued))
}

/// The changes after the revision that the plugin has seen. `revision` is the one that it will see next.
pub(super) fn changes(login: &LoginService, seen: Option<u64>, revision: u64) -> Option<LeaseChanges> {
    let changed = match seen {
        Some(seen) if seen <= revision && !login.can_have_missed_clock_jump(seen) => {
            login.store.rights_changed_after(seen)
        }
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
