//! Recently denied topics of all nodes, collected in memory from their reports.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use portcullis_model::auth::{Action, DeniedTopic, PermissionSource, Timestamp, TopicDenial, TopicRowKey, TopicRows};
use portcullis_model::fields::Violation;
use portcullis_store::Store;

use super::logins::{KEPT, behind_namespace};
use super::service::DenialService;
use crate::admin::access::{Call, op};
use crate::admin::error::AdminError;
use crate::admin::paging::{ListPage, name_before, page_size, token_after};

const MAX_TOPIC_ROWS: usize = 2000;

/// The denials of one client, action and topic on all nodes.
#[derive(Clone, Debug)]
pub struct ClusterTopicDenial {
    /// The last of these denials.
    pub denied: Arc<DeniedTopic>,
    pub first_at: Timestamp,
    pub last_at: Timestamp,
    pub count: u64,
    key: TopicRowKey,
    /// The last report of each node.
    reported: BTreeMap<u64, CountSince>,
}

/// A node counts from 1 again, with a later start, if it has forgotten a row. So a later report compares as greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct CountSince {
    start: Timestamp,
    count: u64,
}

/// Sorts the newest row first. A page token holds this, so that new denials do not shift later pages.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct RowPosition {
    last_at: Reverse<Timestamp>,
    hash: u64,
}

impl RowPosition {
    fn parse(text: &str) -> Option<Self> {
        let (last_at, hash) = text.split_once('/')?;
        Some(Self {
            last_at: Reverse(Timestamp(last_at.parse().ok()?)),
            hash: hash.parse().ok()?,
        })
    }
}

impl ClusterTopicDenial {
    pub fn nodes(&self) -> impl Iterator<Item = u64> {
        self.reported.keys().copied()
    }

    fn position(&self) -> RowPosition {
        RowPosition {
            last_at: Reverse(self.last_at),
            hash: self.key.topic,
        }
    }

    fn add(&mut self, node: u64, denial: TopicDenial) {
        let report = CountSince {
            start: denial.first_at,
            count: denial.count,
        };
        let before = self.reported.entry(node).or_default();
        if report <= *before {
            return;
        }
        let counted = if report.start == before.start { before.count } else { 0 };
        self.count += report.count - counted;
        *before = report;
        self.first_at = self.first_at.min(denial.first_at);
        if denial.last_at >= self.last_at {
            self.last_at = denial.last_at;
            self.denied = denial.denied;
        }
    }

    fn hide_shared_rule(&mut self) {
        if self.denied.origin.source.is_shared_by_tenants() {
            Arc::make_mut(&mut self.denied).rule.clear();
        }
    }
}

/// Empty fields match every denial. Texts match in any letter case.
#[derive(Clone, Debug, Default)]
pub struct TopicDenialFilter {
    pub since: Option<Timestamp>,
    pub until: Option<Timestamp>,
    /// A part of the user name, client ID or address.
    pub client: String,
    /// A part of the topic.
    pub topic: String,
    pub client_or_topic: String,
    pub source: Option<PermissionSource>,
    pub namespace: String,
}

impl TopicDenialFilter {
    /// The texts of the filter must be in lower case.
    fn matches(&self, row: &ClusterTopicDenial) -> bool {
        let denied = &row.denied;
        self.since.is_none_or(|since| since <= row.last_at)
            && self.until.is_none_or(|until| row.first_at <= until)
            && self.source.is_none_or(|source| source == denied.origin.source)
            && (self.namespace.is_empty() || self.namespace == denied.namespace)
            && has_client(denied, &self.client)
            && has_part(&denied.topic, &self.topic)
            && (has_client(denied, &self.client_or_topic) || has_part(&denied.topic, &self.client_or_topic))
    }
}

fn has_part(text: &str, part: &str) -> bool {
    part.is_empty() || text.to_lowercase().contains(part)
}

fn has_client(denied: &DeniedTopic, part: &str) -> bool {
    let names = [&denied.username, &denied.user_id, &denied.client_id, &denied.peer_host];
    names.iter().any(|name| has_part(name, part))
        || behind_namespace(part, &denied.namespace).is_some_and(|name| name == denied.username.to_lowercase())
}

#[derive(Debug)]
pub struct TopicDenialList {
    pub page: ListPage<ClusterTopicDenial>,
    /// The number of rows on earlier pages.
    pub skipped: usize,
    /// The number of rows on all pages.
    pub total: usize,
    /// The number of clients on all pages.
    pub clients: usize,
    /// The start of this node, if it has run for less time than rows are kept.
    pub known_since: Option<Timestamp>,
}

impl TopicDenialList {
    fn of(rows: Vec<ClusterTopicDenial>, size: i32, token: &str) -> Result<Self, AdminError> {
        let mut violations = Vec::new();
        let size = page_size(size, &mut violations);
        let before = name_before(token, &mut violations);
        let after = RowPosition::parse(&before);
        if after.is_none() && !before.is_empty() {
            violations.push(Violation::new("page_token", "belongs to another list"));
        }
        AdminError::unless_empty(violations)?;

        let total = rows.len();
        let clients: BTreeSet<_> = rows.iter().map(|row| row.key.client).collect();
        let skipped = rows.partition_point(|row| Some(row.position()) <= after);
        let items: Vec<_> = rows.into_iter().skip(skipped).take(size).collect();
        let next_page_token = match items.last() {
            Some(last) if skipped + size < total => token_after(&format!("{}/{}", last.last_at.0, last.key.topic)),
            _ => String::new(),
        };
        Ok(Self {
            page: ListPage { items, next_page_token },
            skipped,
            total,
            clients: clients.len(),
            known_since: None,
        })
    }
}

pub(crate) struct RecentTopics {
    rows: TopicRows<ClusterTopicDenial>,
    started_at: Timestamp,
}

impl RecentTopics {
    pub(crate) const fn new(now: Timestamp) -> Self {
        Self {
            rows: TopicRows::new(MAX_TOPIC_ROWS),
            started_at: now,
        }
    }

    pub(super) fn add_report(&mut self, node: u64, denials: Vec<TopicDenial>, now: Timestamp) {
        for denial in denials {
            let key = denial.denied.key();
            if let Some(row) = self.rows.touch(key, denial.last_at) {
                row.add(node, denial);
                continue;
            }
            let mut row = ClusterTopicDenial {
                denied: Arc::clone(&denial.denied),
                first_at: denial.first_at,
                last_at: denial.last_at,
                count: 0,
                key,
                reported: BTreeMap::new(),
            };
            row.add(node, denial);
            self.rows.insert(key, row.last_at, row);
        }
        self.rows.drop_older(KEPT, now);
    }

    pub(super) fn drop_deleted_tenants(&mut self, store: &Store) {
        self.rows
            .retain(|row| !store.is_of_deleted_tenant(&row.denied.namespace, row.last_at));
    }

    /// The wanted rows, newest first. `tenant` is the namespace to which the caller is limited.
    pub(crate) fn find(
        &self,
        tenant: Option<&str>,
        is_wanted: impl Fn(&ClusterTopicDenial) -> bool,
    ) -> Vec<ClusterTopicDenial> {
        let mut rows: Vec<_> = self.rows.values().filter(|row| is_wanted(row)).cloned().collect();
        if let Some(namespace) = tenant {
            // The topic of a delivery comes from its sender, who can belong to another tenant.
            rows.retain(|row| row.denied.namespace == namespace && row.denied.action != Action::Receive);
            rows.iter_mut().for_each(ClusterTopicDenial::hide_shared_rule);
        }
        rows.sort_unstable_by_key(ClusterTopicDenial::position);
        rows
    }
}

impl DenialService {
    /// The wanted rows, newest first. `tenant` is the namespace to which the caller is limited.
    pub(in crate::admin) fn find_denied_topics(
        &self,
        tenant: Option<&str>,
        is_wanted: impl Fn(&ClusterTopicDenial) -> bool,
    ) -> Vec<ClusterTopicDenial> {
        self.recent_topics.lock().find(tenant, is_wanted)
    }

    /// A page of the denied topics in the chain of the call, newest first.
    pub fn list_topic_denials(
        &self,
        call: &Call<op::ListDenials>,
        mut filter: TopicDenialFilter,
        size: i32,
        token: &str,
    ) -> Result<TopicDenialList, AdminError> {
        filter.namespace = call.namespace(&filter.namespace)?;
        for text in [&mut filter.client, &mut filter.topic, &mut filter.client_or_topic] {
            *text = text.trim().to_lowercase();
        }
        let chain = call.target.name();
        let is_wanted =
            |row: &ClusterTopicDenial| (chain.is_empty() || chain == row.denied.chain) && filter.matches(row);
        self.collect_denials();
        let rows = self
            .recent_topics
            .lock()
            .find(call.scope.namespace.as_deref(), is_wanted);
        let mut list = TopicDenialList::of(rows, size, token)?;
        let started_at = self.recent_topics.lock().started_at;
        if self.context.clock.now() < started_at.plus(KEPT) {
            list.known_since = Some(started_at);
        }
        Ok(list)
    }
}

#[cfg(test)]
mod tests {
    use portcullis_cluster::NodeStatus;
    use portcullis_model::auth::{PermissionOrigin, Reason};

    use super::*;

    fn denial(username: &str, at: u64, count: u64) -> TopicDenial {
        let denied = DeniedTopic {
            chain: "global".into(),
            namespace: "acme".into(),
            username: username.into(),
            client_id: "c1".into(),
            has_own_client_id: true,
            peer_host: String::new(),
            authenticator: String::new(),
            user_id: String::new(),
            action: Action::Publish,
            topic: "a".into(),
            qos: None,
            retain: None,
            can_be_checked: true,
            origin: PermissionOrigin {
                source: PermissionSource::ChainRule,
                name: String::new(),
                rule_set: None,
                rule_number: 1,
                denial: Some(Reason::NotAuthorized),
            },
            rule: "deny all #".into(),
        };
        TopicDenial {
            denied: denied.into(),
            first_at: Timestamp(at),
            last_at: Timestamp(at + count),
            count,
        }
    }

    fn names(rows: &[ClusterTopicDenial]) -> Vec<&str> {
        rows.iter().map(|row| &*row.denied.username).collect()
    }

    #[test]
    fn each_denial_counts_once_however_often_nodes_report_it() {
        let mut recent = RecentTopics::new(Timestamp(0));
        for (node, at, count) in [(1, 10, 2), (1, 10, 2), (2, 20, 1), (1, 10, 5), (1, 40, 7), (1, 10, 5)] {
            recent.add_report(node, vec![denial("ann", at, count)], Timestamp(50));
        }
        let rows = recent.find(None, |_| true);
        assert_eq!(names(&rows), ["ann"]);
        assert_eq!((rows[0].count, rows[0].first_at.0, rows[0].last_at.0), (13, 10, 47));
        assert_eq!(rows[0].nodes().collect::<Vec<_>>(), [1, 2]);
    }

    #[test]
    fn a_node_that_reports_no_topics_adds_no_rows() {
        let older = NodeStatus {
            id: 2,
            member: Default::default(),
            voter: true,
            answered: true,
            report: Some(Default::default()),
            authenticators: Vec::new(),
            age: None,
            error: String::new(),
            clock_offset_ms: None,
        };
        let mut recent = RecentTopics::new(Timestamp(0));
        recent.add_report(1, vec![denial("ann", 1, 1)], Timestamp(5));
        recent.add_report(older.id, older.denied_topics(), Timestamp(5));
        assert_eq!(names(&recent.find(None, |_| true)), ["ann"]);
    }

    #[test]
    fn a_tenant_sees_neither_deliveries_nor_the_rules_of_the_chain() {
        let mut delivery = denial("reader", 2, 1);
        Arc::make_mut(&mut delivery.denied).action = Action::Receive;
        let mut recent = RecentTopics::new(Timestamp(0));
        recent.add_report(1, vec![denial("ann", 1, 1), delivery], Timestamp(5));
        let own = recent.find(Some("acme"), |_| true);
        assert_eq!(names(&own), ["ann"]);
        assert_eq!(own[0].denied.rule, "");
        assert!(recent.find(Some("beta"), |_| true).is_empty());
        let all = recent.find(None, |_| true);
        assert_eq!(names(&all), ["reader", "ann"]);
        assert_eq!(all[1].denied.rule, "deny all #");
    }

    #[test]
    fn new_rows_do_not_shift_the_next_page_and_old_ones_are_dropped() {
        let page = |recent: &RecentTopics, token: &str| TopicDenialList::of(recent.find(None, |_| true), 2, token);
        let mut recent = RecentTopics::new(Timestamp(0));
        let many = (1..=2002).map(|at| denial(&at.to_string(), at, 1));
        recent.add_report(1, many.collect(), Timestamp(3000));
        let first = page(&recent, "").unwrap();
        assert_eq!(first.total, MAX_TOPIC_ROWS);
        assert_eq!(names(&first.page.items), ["2002", "2001"]);

        recent.add_report(1, vec![denial("new", 3000, 1)], Timestamp(3000));
        let second = page(&recent, &first.page.next_page_token).unwrap();
        assert_eq!(names(&second.page.items), ["2000", "1999"]);
        assert!(page(&recent, &token_after("ann")).is_err());

        recent.add_report(1, Vec::new(), Timestamp(2500).plus(KEPT));
        let last = page(&recent, "").unwrap().page;
        assert_eq!(names(&last.items), ["new"]);
        assert_eq!(last.next_page_token, "");
    }
}
