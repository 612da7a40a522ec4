//! A lease: the topic list of a client, and the terms on which its broker may decide about messages by itself.

use std::time::Duration;

use portcullis_model::auth::encoding::encode_frame;
use portcullis_model::auth::{Chain, ClientRules, FailureScope, Reason, Timestamp, subscription_list, topic_list};
use portcullis_store::name_bucket;

use super::client::StoreView;
use super::least::{Basis, ClientPermissions};
use super::names::{AllNames, ban_of};
use super::table::digest;
use crate::legacy;

/// A question extends what the nodes remember of a long ticket, so the broker must ask now and then.
const RENEWABLE_WITH_TICKET: Duration = Duration::from_secs(3600);
/// A login at another broker can change what the names mean, and the store does not report that.
const RENEWABLE_BY_NAMES: Duration = Duration::from_secs(60);
/// A list that lacks the rules of a failed source is fetched again soon.
const RENEWABLE_AFTER_FAILURE: Duration = Duration::from_secs(4);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Lease {
    pub(crate) list: String,
    pub(crate) subscriptions: String,
    /// A digest of the client's rules without the answers of its sources. While a source is down, the broker keeps its old list if
    /// this is unchanged. A client without sources has none.
    pub(crate) rules_digest: Option<u128>,
    /// The list must be fetched again if the store reports a change of all rights, or of one of these buckets.
    pub(crate) buckets: Vec<u16>,
    /// For this time, the absence of such a change proves that the list is right.
    pub(crate) renewable_for: Duration,
    /// The time until the client's user, its token or the answer of a rule source expires. The list then ends, even if no node answers.
    pub(crate) expires_in: Option<Duration>,
    /// A new list costs a lookup at a rule source, so the broker should fetch none for an idle client.
    pub(crate) needs_lookup: bool,
    /// Like `expires_in`, without the answers of sources. A broker that bridges their outages takes this.
    pub(crate) rights_end_in: Option<Duration>,
    /// The list leaves the topics of this source to the node.
    pub(crate) missing_source: Option<MissingSource>,
    pub(crate) must_log_in: bool,
}

/// A rule source without an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MissingSource {
    pub(crate) id: String,
    pub(crate) reason: Reason,
    /// The source has not failed, and its answer can still come.
    pub(crate) is_late: bool,
}

impl Lease {
    /// Makes the list one that a broker keeps, if its source has failed. It leaves the topics of that source to the node.
    pub(crate) fn do_without_failed_source(&mut self) {
        self.missing_source.take_if(|source| !source.is_late);
    }
}

impl MissingSource {
    fn of(rules: &ClientRules) -> Option<Self> {
        let error = rules.source_failure()?;
        let is_slow = error.reason == Reason::BackendTimeout && error.scope == FailureScope::Login;
        Some(Self {
            id: rules.failed_source()?.to_owned(),
            reason: error.reason,
            is_late: is_slow || error.reason.is_undecided(),
        })
    }
}

impl ClientPermissions {
    /// `chain` and `view` are those of the question.
    pub(crate) fn lease(&self, chain: &Chain, view: StoreView<'_>) -> Lease {
        let own_end = self
            .next_expiry
            .map(|end| Duration::from_millis(end.0.saturating_sub(view.now.0)));
        let sources_end = self.rules.iter().filter_map(ClientRules::sources_valid_for).min();
        let missing_source = self.missing_source();
        let has_failure = missing_source.is_some();
        let limits = [sources_end, self.time_until_unbanned(view)].into_iter().flatten();
        let mut renewable_for = limits.fold(self.renewable_for(view), Duration::min);
        if has_failure {
            renewable_for = renewable_for.min(RENEWABLE_AFTER_FAILURE);
        }
        // A site must see each subscription that needs a source.
        let subscriptions = if self.has_sources() && view.store.is_chain_of_site(&chain.name) {
            subscription_list(&self.rules_without_servers(), view.sent.names())
        } else {
            subscription_list(&self.rules, view.sent.names())
        };
        Lease {
            list: topic_list(&self.rules, view.sent.names()),
            subscriptions,
            rules_digest: self.rules_digest(view),
            buckets: self.buckets(chain, view),
            renewable_for,
            expires_in: own_end.into_iter().chain(sources_end).min(),
            needs_lookup: has_failure || sources_end.is_some(),
            rights_end_in: own_end,
            missing_source,
            must_log_in: self.must_log_in(),
        }
    }

    /// Whether nothing has changed that would end a lease from the moment of the login.
    pub(crate) fn is_unchanged_since_login(&self, view: StoreView<'_>) -> bool {
        let chain = self.clients.first().and_then(|client| view.chains.named(&client.chain));
        chain.is_some_and(|chain| {
            !view
                .store
                .has_rights_change(&self.buckets(&chain, view), self.login_revision)
        })
    }

    pub(crate) fn missing_source(&self) -> Option<MissingSource> {
        self.rules.iter().find_map(MissingSource::of)
    }

    pub(crate) fn has_expired_user_at(&self, time: Timestamp, view: StoreView<'_>) -> bool {
        let mut ends = self
            .clients
            .iter()
            .filter_map(|client| client.user(view.store)?.expires_at);
        ends.any(|end| end <= time)
    }

    fn rules_digest(&self, view: StoreView<'_>) -> Option<u128> {
        if !self.has_sources() {
            return None;
        }
        let chain = &self.clients.first()?.chain;
        let mut bytes = Vec::new();
        for rules in &self.rules {
            let shared: Vec<_> = rules.shared.iter().flat_map(|(_, acl)| acl).collect();
            let lists = (&rules.own, shared, &rules.chain.acl, rules.chain.allows_no_match);
            let values = (
                &rules.username,
                &rules.whole_usernames,
                &rules.namespace,
                &rules.attributes,
            );
            let status = (rules.blocked.is_some(), rules.is_superuser, rules.is_confined);
            bytes.extend(encode_frame(&(lists, values, status, rules.sources.len())).ok()?);
            for step in &rules.sources {
                let link = &step.link;
                let purged_at = view.store.authenticator_state(chain, &link.id)?.valid_from.revision;
                bytes.extend(
                    encode_frame(&(&link.id, link.revision, link.place as u8, purged_at, &step.username)).ok()?,
                );
            }
        }
        Some(u128::from_le_bytes(digest(&[&bytes])))
    }

    /// A ban can run out without a change of the store.
    fn time_until_unbanned(&self, view: StoreView<'_>) -> Option<Duration> {
        self.cut_off()?;
        let end = self
            .clients
            .iter()
            .filter_map(|client| ban_of(client, view)?.until)
            .min()?;
        Some(Duration::from_millis(end.0.saturating_sub(view.now.0)))
    }

    fn renewable_for(&self, view: StoreView<'_>) -> Duration {
        // A login can arrive from another node without a change of the store.
        if self.has_unknown_login() {
            return Duration::ZERO;
        }
        match self.basis {
            Basis::Ticket => RENEWABLE_WITH_TICKET,
            // The guess also depends on whether a namespace has other users.
            Basis::Names | Basis::NoTicket if legacy::permissions::is_guess_in_force(view) => Duration::ZERO,
            Basis::Names | Basis::NoTicket | Basis::RememberedLogin => RENEWABLE_BY_NAMES,
        }
    }

    /// The buckets of all names under which a user, a ban or a rule set can concern this client.
    fn buckets(&self, chain: &Chain, view: StoreView<'_>) -> Vec<u16> {
        let sent = view.sent;
        let mut buckets = Vec::new();
        let mut add = |name: &str| {
            let bucket = name_bucket(name.as_bytes());
            if !name.is_empty() && !buckets.contains(&bucket) {
                buckets.push(bucket);
            }
        };
        for client in &self.clients {
            let names = AllNames::of(client, view);
            names
                .usernames
                .iter()
                .chain(&names.client_ids)
                .for_each(|name| add(name));
        }
        // Without a ticket, a user that is created later can become one of the clients.
        for users in chain.links.iter().filter_map(|link| link.users) {
            add(users.claimed(&sent.namespace, users.id_type.pick(sent.names())).user_id);
        }
        buckets
    }
}
