//! Recent denials of all nodes, collected in memory from their reports.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use portcullis_backends::kinds;
use portcullis_model::auth::{BoundedTable, Denial, DeniedLogin, LoginStep, Reason, Timestamp, default_id};
use portcullis_model::fields::Violation;
use sha2::{Digest as _, Sha256};
use tokio::time::MissedTickBehavior;

use super::service::DenialService;
use crate::admin::access::{Call, op};
use crate::admin::error::AdminError;
use crate::admin::paging::{ListPage, name_before, page_size, token_after};

pub(super) const KEPT: Duration = Duration::from_secs(24 * 3600);
const ID_BYTES: usize = 8;
const MAX_DENIALS: usize = 1000;

/// Equal denials of one client on all nodes.
#[derive(Clone, Debug)]
pub struct ClusterDenial {
    pub id: String,
    pub login: DeniedLogin,
    pub first_at: Timestamp,
    pub last_at: Timestamp,
    pub count: u64,
    /// The steps of the last denial that has any.
    pub steps: Arc<[LoginStep]>,
    /// The last report of each node.
    reported: BTreeMap<u64, ReportedCount>,
}

/// A later report of the same node compares as greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct ReportedCount {
    at: Timestamp,
    count: u64,
}

impl ClusterDenial {
    pub fn nodes(&self) -> impl Iterator<Item = u64> {
        self.reported.keys().copied()
    }

    /// The node of the last denial.
    pub fn last_node(&self) -> u64 {
        self.reported
            .iter()
            .max_by_key(|(_, report)| report.at)
            .map_or(0, |(node, _)| *node)
    }

    /// Sorts the newest first.
    fn position(&self) -> (Reverse<Timestamp>, &str) {
        (Reverse(self.last_at), &self.id)
    }
}

/// Every node computes the same ID for a denial.
pub fn denial_id(login: &DeniedLogin) -> String {
    let hash = Sha256::new_with_prefix(serde_json::to_vec(login).unwrap_or_default())
        .chain_update(&login.namespace)
        .finalize();
    hex::encode(hash.get(..ID_BYTES).unwrap_or_default())
}

#[derive(Debug)]
pub struct DenialList {
    pub page: ListPage<ClusterDenial>,
    /// Earlier denials can be missing.
    pub known_since: Timestamp,
}

/// Empty fields match every denial.
#[derive(Clone, Debug, Default)]
pub struct DenialFilter {
    pub since: Option<Timestamp>,
    /// A denial at exactly this time still matches.
    pub until: Option<Timestamp>,
    /// A part of the user name, client ID or address.
    pub client: String,
    pub reasons: Vec<Reason>,
    /// An id, or the title or backend of an authenticator that has the default id.
    pub authenticator: String,
    pub chain: String,
    pub namespace: String,
    pub id: String,
}

impl DenialFilter {
    fn matcher(&self) -> impl Fn(&ClusterDenial) -> bool {
        let client = self.client.trim().to_lowercase();
        let authenticator = self.authenticator.trim();
        let named = kinds().iter().filter(|kind| {
            [kind.title, kind.backend]
                .iter()
                .any(|name| name.eq_ignore_ascii_case(authenticator))
        });
        let ids: Vec<_> = named.map(|kind| default_id(kind.mechanism, kind.backend)).collect();
        move |denial| {
            let login = &denial.login;
            let names = [&login.username, &login.client_id, &login.peer_host];
            // `acme:bob` also finds `bob` whose broker has named the namespace.
            let own_name = behind_namespace(&client, &login.namespace);
            let has_client = |name: &&String| {
                let name = name.to_lowercase();
                name.contains(&client) || own_name == Some(&name)
            };
            self.since.is_none_or(|since| since <= denial.last_at)
                && self.until.is_none_or(|until| denial.first_at <= until)
                && (self.id.is_empty() || self.id == denial.id)
                && (self.namespace.is_empty() || self.namespace == login.namespace)
                && (self.chain.is_empty() || self.chain == login.step.chain)
                && (self.reasons.is_empty() || self.reasons.contains(&login.reason))
                && (authenticator.is_empty() || authenticator == login.step.id || ids.contains(&login.step.id))
                && (client.is_empty() || names.iter().any(has_client))
        }
    }
}

/// The rest of a name in lower case, if it begins with this namespace and a separator.
pub(super) fn behind_namespace<'a>(name: &'a str, namespace: &str) -> Option<&'a str> {
    if namespace.is_empty() {
        return None;
    }
    let rest = name.strip_prefix(&namespace.to_lowercase())?;
    rest.strip_prefix(|sign: char| sign.is_ascii_punctuation())
}

pub(crate) struct RecentDenials {
    by_id: BTreeMap<String, ClusterDenial>,
    /// Earlier denials can be missing.
    known_since: Timestamp,
}

impl RecentDenials {
    pub(crate) fn new(now: Timestamp) -> Self {
        Self {
            by_id: BTreeMap::new(),
            known_since: now,
        }
    }

    /// A node reports a denial several times, and counts from 1 again if it has forgotten the client meanwhile.
    fn add(&mut self, node: u64, reported: Denial) {
        let Denial {
            login,
            at,
            count,
            steps,
        } = reported;
        let denial = self
            .by_id
            .entry(denial_id(&login))
            .or_insert_with_key(|id| ClusterDenial {
                id: id.clone(),
                login,
                first_at: at,
                last_at: at,
                count: 0,
                steps: Arc::default(),
                reported: BTreeMap::new(),
            });

        let report = ReportedCount { at, count };
        let before = denial.reported.entry(node).or_default();
        if report <= *before {
            return;
        }
        denial.count += if count > before.count {
            count - before.count
        } else {
            count
        };
        *before = report;

        if !steps.is_empty() && (at >= denial.last_at || denial.steps.is_empty()) {
            denial.steps = steps;
        }
        denial.first_at = denial.first_at.min(at);
        denial.last_at = denial.last_at.max(at);
    }

    fn newest_first(&self) -> Vec<&ClusterDenial> {
        let mut denials: Vec<_> = self.by_id.values().collect();
        denials.sort_by(|one, other| one.position().cmp(&other.position()));
        denials
    }

    /// The wanted denials, newest first. `tenant` is the namespace to which the caller is limited.
    pub(crate) fn find(&self, tenant: Option<&str>, is_wanted: impl Fn(&DeniedLogin) -> bool) -> Vec<ClusterDenial> {
        let wanted = self
            .newest_first()
            .into_iter()
            .filter(|denial| is_wanted(&denial.login));
        let mut denials: Vec<_> = wanted.cloned().collect();
        if let Some(namespace) = tenant {
            denials.retain(|denial| denial.login.namespace == namespace);
            for denial in &mut denials {
                denial.steps = Arc::default();
            }
        }
        denials
    }

    fn drop_old(&mut self, now: Timestamp) {
        let denials = self.newest_first().into_iter().enumerate();
        let old = denials.filter(|(index, denial)| {
            BoundedTable::Denials.overflows(index + 1, MAX_DENIALS) || denial.last_at.plus(KEPT) <= now
        });
        for id in old.map(|(_, denial)| denial.id.clone()).collect::<Vec<_>>() {
            if let Some(denial) = self.by_id.remove(&id) {
                self.known_since = self.known_since.max(denial.last_at);
            }
        }
    }

    /// A token holds the time and id of the last denial, so that new denials do not shift later pages.
    fn page(&self, filter: &DenialFilter, size: i32, token: &str) -> Result<ListPage<ClusterDenial>, AdminError> {
        let mut violations = Vec::new();
        let size = page_size(size, &mut violations);
        let before = name_before(token, &mut violations);
        let after = before
            .split_once(' ')
            .and_then(|(at, id)| Some((Reverse(Timestamp(at.parse().ok()?)), id)));
        if after.is_none() && !before.is_empty() {
            violations.push(Violation::new("page_token", "belongs to another list"));
        }
        AdminError::unless_empty(violations)?;

        let matches = filter.matcher();
        let denials = self.newest_first().into_iter();
        let mut found = denials.filter(|denial| after < Some(denial.position()) && matches(denial));
        let items: Vec<_> = found.by_ref().take(size).cloned().collect();
        let has_more = found.next().is_some();
        let next_page_token = match items.last() {
            Some(last) if has_more => token_after(&format!("{} {}", last.last_at.0, last.id)),
            _ => String::new(),
        };
        Ok(ListPage { items, next_page_token })
    }
}

impl DenialService {
    /// A page of the denials, newest first. Reads memory only.
    pub(crate) fn denials(
        &self,
        filter: &DenialFilter,
        size: i32,
        token: &str,
    ) -> Result<ListPage<ClusterDenial>, AdminError> {
        self.recent_denials.lock().page(filter, size, token)
    }

    /// The wanted denials, newest first. `tenant` is the namespace to which the caller is limited.
    pub(in crate::admin) fn find_denied_logins(
        &self,
        tenant: Option<&str>,
        is_wanted: impl Fn(&DeniedLogin) -> bool,
    ) -> Vec<ClusterDenial> {
        self.recent_denials.lock().find(tenant, is_wanted)
    }

    /// This node does not know all denials before this time.
    pub(crate) fn denials_known_since(&self) -> Timestamp {
        self.recent_denials.lock().known_since
    }

    /// Adds the denials in the last report of each node.
    pub(crate) fn collect_denials(&self) {
        let mut nodes = self.context.cluster.nodes();
        // This runs every second, so no peak is missed while no operator looks.
        self.chains.observe_peaks(&nodes);
        nodes.retain(|node| node.answered);
        for node in &nodes {
            let topics = node.denied_topics();
            self.recent_topics
                .lock()
                .add_report(node.id, topics, self.context.clock.now());
        }

        self.recent_topics.lock().drop_deleted_tenants(&self.context.store);
        let reported: Vec<_> = nodes.iter().map(|node| (node.id, node.activity().denials)).collect();
        let mut recent = self.recent_denials.lock();
        for (node, denials) in reported {
            for denial in denials {
                recent.add(node, denial);
            }
        }
        recent.by_id.retain(|_, denial| {
            !self
                .context
                .store
                .is_of_deleted_tenant(&denial.login.namespace, denial.last_at)
        });
        recent.drop_old(self.context.clock.now());
    }

    pub async fn keep_collecting_denials(self: Arc<Self>) {
        let mut ticks = tokio::time::interval(Duration::from_secs(1));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            self.collect_denials();
        }
    }

    /// A page of the denials in the chain of the call, newest first.
    pub fn list_denials(
        &self,
        call: &Call<op::ListDenials>,
        mut filter: DenialFilter,
        size: i32,
        token: &str,
    ) -> Result<DenialList, AdminError> {
        filter.chain = call.target.name().to_owned();
        filter.namespace = call.namespace(&filter.namespace)?;
        self.collect_denials();
        let mut page = self.denials(&filter, size, token)?;
        if call.scope.namespace.is_some() {
            // The steps describe the shared chain and its backends.
            for denial in &mut page.items {
                denial.steps = Arc::default();
            }
        }
        Ok(DenialList {
            page,
            known_since: self.denials_known_since(),
        })
    }
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::AuthenticatorKey;

    use super::*;

    fn denial(username: &str, authenticator: &str, at: u64, count: u64) -> Denial {
        let login = DeniedLogin {
            username: username.into(),
            client_id: "phone".into(),
            has_real_names: true,
            listener: String::new(),
            peer_host: "10.0.0.7".into(),
            reason: Reason::BadUsernameOrPassword,
            step: AuthenticatorKey {
                chain: "global".into(),
                id: authenticator.into(),
            },
            namespace: Default::default(),
        };
        Denial {
            login,
            at: Timestamp(at),
            count,
            steps: Arc::default(),
        }
    }

    fn names(page: &ListPage<ClusterDenial>) -> Vec<&str> {
        page.items.iter().map(|denial| &*denial.login.username).collect()
    }

    #[test]
    fn a_client_has_one_entry_for_all_nodes_and_each_denial_counts_once() {
        let mut recent = RecentDenials::new(Timestamp(0));
        for (node, at, count) in [(1, 10, 2), (1, 10, 2), (2, 20, 1), (1, 30, 5), (1, 10, 2), (1, 40, 1)] {
            recent.add(node, denial("ann", "db", at, count));
        }
        let [merged] = recent.newest_first()[..] else {
            panic!("not one entry")
        };
        assert_eq!((merged.count, merged.first_at.0, merged.last_at.0), (7, 10, 40));
        assert_eq!(merged.nodes().collect::<Vec<_>>(), [1, 2]);
    }

    #[test]
    fn denials_are_found_by_time_and_by_the_names_that_pages_show() {
        let mut recent = RecentDenials::new(Timestamp(0));
        recent.add(1, denial("Ann", "password_based:postgresql", 10, 1));
        recent.add(1, denial("Ann", "password_based:postgresql", 30, 2));
        let mut of_tenant = denial("bob", "staff", 20, 1);
        of_tenant.login.namespace = "acme".into();
        recent.add(1, of_tenant);
        let with = |change: fn(&mut DenialFilter)| {
            let mut filter = DenialFilter::default();
            change(&mut filter);
            names(&recent.page(&filter, 0, "").unwrap()).join(" ")
        };
        assert_eq!(with(|filter| filter.client = " aN".into()), "Ann");
        assert_eq!(with(|filter| filter.client = "acme:bob".into()), "bob");
        assert_eq!(with(|filter| filter.client = "zeta:bob".into()), "");
        assert_eq!(with(|filter| filter.client = "0.0.7".into()), "Ann bob");
        assert_eq!(with(|filter| filter.authenticator = "PostgreSQL".into()), "Ann");
        assert_eq!(with(|filter| filter.authenticator = "staff".into()), "bob");
        assert_eq!(with(|filter| filter.since = Some(Timestamp(21))), "Ann");
        assert_eq!(with(|filter| filter.until = Some(Timestamp(10))), "Ann");
        assert_eq!(with(|filter| filter.reasons = vec![Reason::Locked]), "");
        assert_eq!(with(|filter| filter.chain = "shop".into()), "");
    }

    #[test]
    fn new_denials_do_not_shift_the_next_page_and_old_ones_are_dropped() {
        let mut recent = RecentDenials::new(Timestamp(0));
        let all = DenialFilter::default();
        (1..=1002).for_each(|at| recent.add(1, denial(&at.to_string(), "db", at, 1)));
        recent.drop_old(Timestamp(2000));
        assert_eq!((recent.by_id.len(), recent.known_since), (MAX_DENIALS, Timestamp(2)));
        let first = recent.page(&all, 2, "").unwrap();
        recent.add(1, denial("new", "db", 2000, 1));
        let second = recent.page(&all, 2, &first.next_page_token).unwrap();
        assert_eq!([names(&first), names(&second)], [["1002", "1001"], ["1000", "999"]]);
        assert!(recent.page(&all, 2, &token_after("ann")).is_err());
        recent.drop_old(Timestamp(1500).plus(KEPT));
        let last = recent.page(&all, 1, "").unwrap();
        assert_eq!((names(&last), &*last.next_page_token), (vec!["new"], ""));
    }
}
