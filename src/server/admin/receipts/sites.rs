//! Finds out which sites have a change, and until when the others can still decide without it.

use std::cmp::Reverse;
use std::time::Duration;

use portcullis_client::pb::v1::{Receipt, SilentSite, SiteClock};
use portcullis_client::pb::{millis, timestamp};
use portcullis_model::auth::{Feature, KeyScope, Timestamp};
use portcullis_store::sites::{SiteContact, SiteRecord};
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::nodes::ChangeEnd;
use super::service::ReceiptService;
use crate::admin::centre::machines::{UNKNOWN_CALLS, machine_id};
use crate::admin::error::AdminError;

/// How long a receipt waits for the sites that are in contact.
const PATIENCE: Duration = Duration::from_secs(6);
const GATHER_INTERVAL: Duration = Duration::from_millis(250);

/// A site with the digests that its scope has since the change, for each cluster version. A deleted site has none.
struct ExpectedCopy {
    site: SiteRecord,
    digests: Vec<u64>,
}

/// The change that a receipt is about.
#[derive(Clone, Copy)]
struct AwaitedChange {
    revision: u64,
    end: ChangeEnd,
}

/// How all machines of a site stand. If none has the change and none lacks it, the site has stopped.
#[derive(Default)]
struct SiteOutcome {
    is_confirmed: bool,
    /// A machine can decide without the change until this time.
    lacking_until: Option<Timestamp>,
    /// Such a machine is in contact. One that has reported a problem is awaited too, because this change can end that.
    is_coming: bool,
    named_machines: Vec<String>,
    has_unfollowed: bool,
    clock_ahead_ms: i64,
}

impl ReceiptService {
    /// Adds the sites that a caller with this scope may count. This node must have applied `revision`, which the sites need too.
    pub(crate) async fn add_sites(
        &self,
        receipt: &mut Receipt,
        revision: u64,
        caller: &KeyScope,
    ) -> Result<(), AdminError> {
        if !self.context.store.is_centre() {
            return Ok(());
        }
        let expected = self.expected_copies(caller).await?;
        let change = AwaitedChange {
            revision,
            end: self.end_of_change(receipt.revision),
        };
        let deadline = Instant::now() + PATIENCE;
        let mut ticks = interval(GATHER_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let outcomes = loop {
            ticks.tick().await;
            let knows_all = self.centre.gather_contacts().await;
            let outcome = |copy| self.outcome_at_site(copy, change, knows_all);
            let outcomes: Vec<_> = expected.iter().map(outcome).collect();
            if !outcomes.iter().any(|one| one.is_coming) || Instant::now() >= deadline {
                break outcomes;
            }
        };

        for (ExpectedCopy { site, .. }, outcome) in expected.into_iter().zip(outcomes) {
            outcome.add_to(receipt, site, caller);
        }
        receipt
            .silent_sites
            .sort_by_key(|site| Reverse(site.may_accept_until.map(millis)));
        Ok(())
    }

    async fn expected_copies(&self, caller: &KeyScope) -> Result<Vec<ExpectedCopy>, AdminError> {
        let store = self.context.store.clone();
        let caller = caller.clone();
        self.centre
            .with_index(move |index| {
                let mut expected = Vec::new();
                for site in store.sites().into_iter().chain(store.deleted_sites()) {
                    let scope = &site.terms.scope;
                    let is_in_namespace = caller.namespace.as_deref().is_none_or(|own| scope.has_namespace(own));
                    if !is_in_namespace || caller.chain.as_ref().is_some_and(|own| *own != scope.chain) {
                        continue;
                    }
                    let mut digests = Vec::new();
                    if !site.is_deleted {
                        for version in Feature::Sites.version()..=store.cluster_version() {
                            digests.push(index.summary(&site, version)?.digest);
                        }
                    }
                    expected.push(ExpectedCopy { site, digests });
                }
                Ok(expected)
            })
            .await
    }

    /// Without `knows_all`, the site can have called a node that does not answer.
    fn outcome_at_site(&self, expected: &ExpectedCopy, change: AwaitedChange, knows_all: bool) -> SiteOutcome {
        let site = &expected.site;
        let now = self.context.clock.now();
        let machines = self.centre.machines_of(site);
        let mut outcome = SiteOutcome::default();
        let has_lost_contacts = site.cluster_id != self.context.own_cluster_id() || site.epoch != site.created_at.0;
        if machines.is_empty() && site.key.is_some() && (has_lost_contacts || !knows_all) {
            outcome.lacking_until = Some(self.end_after_unknown_call(site, 0)).filter(|end| now < *end);
        }
        for contact in &machines {
            let is_in_contact = now <= contact.expected_until;
            let is_last_call = knows_all || is_in_contact && !contact.has_ended;
            let has_change = has_change(contact, expected, change.revision, is_last_call);
            let until = if contact.has_erased_copy {
                None
            } else if has_change {
                let ahead = u64::try_from(contact.clock_ahead_ms).ok().filter(|ahead| *ahead > 0);
                ahead.and_then(|ahead| change.end.missed_until(now, Duration::from_millis(ahead)))
            } else if knows_all || contact.has_unfollowed {
                Some(self.centre.end_of_machine(site, contact))
            } else {
                Some(self.end_after_unknown_call(site, contact.max_offline_ms))
            };
            outcome.is_confirmed |= has_change || contact.has_erased_copy;
            if has_change && contact.clock_ahead_ms != 0 {
                outcome.clock_ahead_ms = contact.clock_ahead_ms;
            }
            if until <= Some(now) {
                continue;
            }
            outcome.lacking_until = outcome.lacking_until.max(until);
            outcome.is_coming |= is_in_contact && !has_change;
            outcome.has_unfollowed |= contact.has_unfollowed;
            if machines.len() > 1 || site.is_deleted || contact.has_unfollowed {
                outcome.named_machines.push(machine_id(contact));
            }
        }
        outcome
    }

    /// Until when a site can admit devices if it has just called a node that does not answer.
    fn end_after_unknown_call(&self, site: &SiteRecord, own_limit_ms: u64) -> Timestamp {
        let mut confirmed_at = self.context.clock.now();
        if site.is_deleted {
            confirmed_at = confirmed_at.min(site.updated_at.plus(UNKNOWN_CALLS));
        }
        self.centre.end_of_copy(site, confirmed_at, own_limit_ms)
    }
}

fn has_change(contact: &SiteContact, expected: &ExpectedCopy, revision: u64, is_last_call: bool) -> bool {
    let has_same_scope = is_last_call && contact.digest.is_some_and(|digest| expected.digests.contains(&digest));
    has_same_scope || !expected.site.is_deleted && contact.revision >= revision
}

impl SiteOutcome {
    fn add_to(mut self, receipt: &mut Receipt, site: SiteRecord, caller: &KeyScope) {
        let mut name = site.name;
        if caller.namespace.is_some() && caller.namespace != site.terms.scope.namespace {
            name.clear();
            self.named_machines.clear();
        }
        if self.clock_ahead_ms != 0 {
            receipt.site_clocks.push(SiteClock {
                name: name.clone(),
                ahead_ms: self.clock_ahead_ms,
            });
        }
        match self.lacking_until {
            Some(until) => receipt.silent_sites.push(SilentSite {
                name,
                may_accept_until: Some(timestamp(until)),
                is_deleted: site.is_deleted,
                machines: self.named_machines,
                has_unfollowed: self.has_unfollowed,
            }),
            // A deleted site counts only while it can admit clients.
            None if site.is_deleted && site.revision != receipt.revision => {}
            None if self.is_confirmed => receipt.confirmed_sites += 1,
            None => receipt.stopped_sites += 1,
        }
    }
}
