//! The machines that have called with the token of one site, and how long each can still admit devices.

use std::cmp::Reverse;
use std::time::Duration;

use portcullis_model::auth::{Feature, Timestamp};
use portcullis_store::sites::{SiteContact, SiteRecord, SiteRun};

use super::contacts::SAVE_INTERVAL;
use super::service::CentreService;
use crate::login::OUTAGE_WINDOW;

/// Beyond this, the machine that has been silent the longest is dropped. The others last longer, so receipts still hold.
const MAX_MACHINES: usize = 16;
/// A site can have been confirmed this long after its last known call: at the end of that call, and in those that a crash has lost.
pub(in crate::admin) const UNKNOWN_CALLS: Duration = MAX_WAIT.saturating_add(SAVE_INTERVAL).saturating_mul(2);
/// The start of the year 9999, which every client can show.
pub(super) const FOR_GOOD: Timestamp = Timestamp(253_370_764_800_000);
/// The usual configuration of HAProxy ends a request after 50 seconds.
pub(crate) const MAX_WAIT: Duration = Duration::from_secs(45);

/// The last contact of each machine.
#[derive(Default)]
pub(super) struct Machines(pub(super) Vec<SiteContact>);

/// What a call says about its machine.
#[derive(Clone, Copy)]
pub(crate) struct CallingMachine<'a> {
    pub(crate) run: Option<SiteRun>,
    /// Only a poll has this.
    pub(crate) cluster_id: Option<&'a str>,
}

pub(in crate::admin) fn machine_id(contact: &SiteContact) -> String {
    format!("{:08x}", contact.machine())
}

impl Machines {
    pub(super) fn last_contact_of(&self, caller: CallingMachine<'_>) -> Option<&SiteContact> {
        let is_caller = |contact: &&SiteContact| match (contact.run, caller.run) {
            (Some(known), Some(run)) => known.id == run.id,
            (None, None) => caller.cluster_id.is_none_or(|id| id == contact.cluster_id),
            _ => false,
        };
        self.0.iter().filter(is_caller).max_by_key(|contact| contact.seen_at)
    }

    /// Adds a contact, unless a later one of its machine is known. Returns whether it was added.
    pub(super) fn add(&mut self, new: SiteContact) -> bool {
        let order = |contact: &SiteContact| (contact.run.map(|run| run.revision), contact.seen_at, contact.has_ended);
        let is_same = |known: &SiteContact| known.machine() == new.machine();
        let is_later = |known: &SiteContact| new.is_replaced_by(known) || is_same(known) && order(known) >= order(&new);
        if self.0.iter().any(is_later) {
            return false;
        }
        self.0.retain(|known| !is_same(known) && !known.is_replaced_by(&new));
        if self.0.len() >= MAX_MACHINES {
            self.0
                .sort_by_key(|contact| Reverse((contact.has_unfollowed, contact.seen_at)));
            self.0.pop();
        }
        self.0.push(new);
        true
    }
}

impl CentreService {
    /// The present machine of a site, followed by the others that can still admit devices.
    pub(in crate::admin) fn machines_of(&self, site: &SiteRecord) -> Vec<SiteContact> {
        let mut machines = self.site_contacts.of(site);
        self.sort_out_machines(site, &mut machines);
        machines
    }

    pub(super) fn sort_out_machines(&self, site: &SiteRecord, machines: &mut Vec<SiteContact>) {
        let now = self.context.clock.now();
        machines.retain(|contact| {
            let mut gone = site.gone_machines.iter();
            !gone.any(|gone| gone.id == contact.machine() && contact.seen_at <= gone.seen_at)
        });
        // While two machines call, they must not take turns as the first.
        machines.sort_by_key(|contact| {
            let calling_since = (now <= contact.expected_until).then_some(contact.first_seen_at);
            Reverse((!contact.has_unfollowed, calling_since, contact.seen_at))
        });
        let present = machines.first().map(SiteContact::machine);
        machines.retain(|contact| Some(contact.machine()) == present || now < self.end_of_machine(site, contact));
    }

    /// Until when a machine can admit devices if this was its last call.
    pub(in crate::admin) fn end_of_machine(&self, site: &SiteRecord, contact: &SiteContact) -> Timestamp {
        if contact.has_unfollowed {
            return FOR_GOOD;
        }
        let confirmed_at = match (contact.digest, contact.confirmed_at) {
            (Some(_), Some(confirmed_at)) => confirmed_at,
            // A site that has fetched a page can have switched to it.
            _ => contact.seen_at,
        };
        let latest = confirmed_at.plus(UNKNOWN_CALLS).min(self.context.clock.now());
        self.end_of_copy(site, latest, contact.max_offline_ms)
    }

    /// The machine can still have an earlier limit than its site.
    pub(in crate::admin) fn end_of_copy(
        &self,
        site: &SiteRecord,
        confirmed_at: Timestamp,
        own_limit_ms: u64,
    ) -> Timestamp {
        let limit = Duration::from_millis(own_limit_ms).max(site.terms.max_offline());
        let mut end = confirmed_at.plus(limit);
        if self.context.store.settings().admit_during_outage {
            end = end.plus(OUTAGE_WINDOW);
        }
        end.min(FOR_GOOD)
    }

    /// The newest cluster version that all nodes of a site and of this centre know.
    pub(crate) fn version_with_site(&self, of_site: u32) -> u32 {
        of_site
            .max(Feature::Sites.version())
            .min(self.context.store.cluster_version())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn contact(id: u32, revision: u64, earlier: &[(u32, u64)]) -> SiteContact {
        SiteContact {
            cluster_id: "plant".to_owned(),
            seen_at: Timestamp(revision),
            run: (id > 0).then_some(SiteRun { id, revision }),
            earlier_runs: earlier.iter().map(|&(id, revision)| SiteRun { id, revision }).collect(),
            ..SiteContact::default()
        }
    }

    /// The nodes of a centre can hear of the calls in any order.
    fn assert_machines(contacts: &[SiteContact], expected: &[u32]) {
        for start in 0..contacts.len() {
            let mut machines = Machines::default();
            for contact in contacts.iter().cycle().skip(start).take(contacts.len()) {
                machines.add(contact.clone());
            }
            let mut ids = Vec::from_iter(machines.0.iter().map(SiteContact::machine));
            ids.sort_unstable();
            assert_eq!(ids, expected, "from call {start} on");
        }
    }

    #[test]
    fn an_upgrade_and_restarts_leave_one_machine() {
        let calls = [
            contact(0, 5, &[]),
            contact(1, 9, &[]),
            contact(2, 12, &[(1, 10)]),
            contact(3, 12, &[(2, 12), (1, 10)]),
        ];
        assert_machines(&calls, &[3]);
    }

    #[test]
    fn a_copy_of_a_stopped_or_of_a_running_site_is_a_second_machine() {
        assert_machines(
            &[contact(1, 9, &[]), contact(2, 9, &[(1, 9)]), contact(3, 9, &[(1, 9)])],
            &[2, 3],
        );
        assert_machines(
            &[contact(1, 10, &[]), contact(1, 9, &[]), contact(2, 9, &[(1, 9)])],
            &[1, 2],
        );
    }

    #[test]
    fn many_machines_displace_the_oldest_whose_copy_expires() {
        let mut machines = Machines::default();
        for id in 1..=100 {
            machines.add(SiteContact {
                has_unfollowed: id == 1,
                ..contact(id, id.into(), &[])
            });
        }
        assert_eq!(machines.0.len(), MAX_MACHINES);
        assert!(machines.0.iter().all(|contact| matches!(contact.machine(), 1 | 86..)));
    }
}
