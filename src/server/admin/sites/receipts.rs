//! Finds out which sites have a change, and until when the others can still decide without it.

use std::time::Duration;

use portcullis_client::pb::timestamp;
use portcullis_client::pb::v1::{Receipt, SilentSite};
use portcullis_model::auth::{Feature, KeyScope, Timestamp};
use portcullis_store::sites::{SiteContact, SiteRecord};
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::contacts::SAVE_INTERVAL;
use super::feed::MAX_WAIT;
use super::overview::unseen_cluster_until;
use crate::admin::error::AdminError;
use crate::admin::handle::Admin;
use crate::login::OUTAGE_WINDOW;

/// How long a receipt waits for the sites that are in contact.
const PATIENCE: Duration = Duration::from_secs(6);
const GATHER_INTERVAL: Duration = Duration::from_millis(250);
/// A site can have been confirmed this long after its last known call: at the end of that call, and in those that a crash has lost.
const UNKNOWN_CALLS: Duration = MAX_WAIT.saturating_add(SAVE_INTERVAL).saturating_mul(2);

/// A site with the digests that its scope has since the change, for each cluster version. A deleted site has none.
struct ExpectedCopy {
    site: SiteRecord,
    digests: Vec<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SiteOutcome {
    Confirmed,
    Stopped,
    /// It can decide without the change until this time.
    Lacking {
        until: Timestamp,
        is_in_contact: bool,
    },
}

impl Admin {
    /// Adds the sites that a caller with this scope may count. This node must have applied `revision`, which the sites need too.
    pub(crate) async fn add_sites(
        &self,
        receipt: &mut Receipt,
        revision: u64,
        caller: &KeyScope,
    ) -> Result<(), AdminError> {
        if !self.store.is_centre() {
            return Ok(());
        }
        let expected = self.expected_copies(caller).await?;
        let deadline = Instant::now() + PATIENCE;
        let mut ticks = interval(GATHER_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let outcomes = loop {
            ticks.tick().await;
            let knows_all = self.gather_contacts().await;
            let outcome = |copy| self.outcome_at_site(copy, revision, knows_all);
            let outcomes: Vec<_> = expected.iter().map(outcome).collect();
            let is_coming = |one: &SiteOutcome| {
                matches!(
                    one,
                    SiteOutcome::Lacking {
                        is_in_contact: true,
                        ..
                    }
                )
            };
            if !outcomes.iter().any(is_coming) || Instant::now() >= deadline {
                break outcomes;
            }
        };

        let mut lacking = Vec::new();
        for (ExpectedCopy { site, .. }, outcome) in expected.into_iter().zip(outcomes) {
            match outcome {
                SiteOutcome::Lacking { until, .. } => lacking.push((until, site)),
                // A deleted site counts only while it can admit clients.
                _ if site.is_deleted && site.revision != receipt.revision => {}
                SiteOutcome::Confirmed => receipt.confirmed_sites += 1,
                SiteOutcome::Stopped => receipt.stopped_sites += 1,
            }
        }
        lacking.sort_by_key(|(until, _)| std::cmp::Reverse(*until));
        for (until, site) in lacking {
            let is_named = caller.namespace.is_none() || caller.namespace == site.terms.scope.namespace;
            receipt.silent_sites.push(SilentSite {
                name: if is_named { site.name } else { String::new() },
                may_accept_until: Some(timestamp(until)),
                is_deleted: site.is_deleted,
            });
        }
        Ok(())
    }

    async fn expected_copies(&self, caller: &KeyScope) -> Result<Vec<ExpectedCopy>, AdminError> {
        let store = self.store.clone();
        let caller = caller.clone();
        self.with_index(move |index| {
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
    fn outcome_at_site(&self, expected: &ExpectedCopy, revision: u64, knows_all: bool) -> SiteOutcome {
        let site = &expected.site;
        let now = self.clock.now();
        let contact = self.site_contacts.of(site);
        let is_in_contact = contact.as_ref().is_some_and(|contact| now <= contact.expected_until);
        if let Some(contact) = &contact {
            if let Some(until) = unseen_cluster_until(site, contact).filter(|until| now < *until) {
                let is_in_contact = false;
                return SiteOutcome::Lacking { until, is_in_contact };
            }
            let is_last_call = knows_all || is_in_contact && !contact.has_ended;
            let has_same_scope =
                is_last_call && contact.digest.is_some_and(|digest| expected.digests.contains(&digest));
            let has_revision = !site.is_deleted && contact.revision >= revision;
            if has_same_scope || has_revision || contact.has_erased_copy {
                return SiteOutcome::Confirmed;
            }
        }

        let has_lost_contacts = site.cluster_id != self.own_cluster_id() || site.epoch != site.created_at.0;
        let confirmed_at = match &contact {
            _ if site.key.is_none() => return SiteOutcome::Stopped,
            Some(contact) if knows_all => last_confirmation(contact).plus(UNKNOWN_CALLS).min(now),
            None if knows_all && !has_lost_contacts => return SiteOutcome::Stopped,
            _ if site.is_deleted => site.updated_at.plus(UNKNOWN_CALLS).min(now),
            _ => now,
        };
        let own_limit = Duration::from_millis(contact.as_ref().map_or(0, |contact| contact.max_offline_ms));
        let mut until = confirmed_at.plus(own_limit.max(site.terms.max_offline()));
        if self.store.settings().admit_during_outage {
            until = until.plus(OUTAGE_WINDOW);
        }
        if until <= now {
            return SiteOutcome::Stopped;
        }
        // A site that has reported a problem is awaited too: the problem can be over, or this change can end it.
        SiteOutcome::Lacking { until, is_in_contact }
    }
}

/// A site that has fetched a page can have switched to it.
fn last_confirmation(contact: &SiteContact) -> Timestamp {
    match (contact.digest, contact.confirmed_at) {
        (Some(_), Some(confirmed_at)) => confirmed_at,
        _ => contact.seen_at,
    }
}
