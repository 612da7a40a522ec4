//! Checks that a broker may renew a lease only while its list is right.

use portcullis_model::auth::{Clock as _, Timestamp};
use portcullis_store::ChangedRights;

use super::node::{Connection, TestNode};
use crate::permissions::{Lease, PastLogin};

/// The leases of some clients, with their sessions and by their names.
pub(super) struct HeldLeases {
    leases: Vec<(Connection, Lease)>,
    revision: u64,
    issued_at: Timestamp,
}

impl HeldLeases {
    pub(super) fn issue(node: &TestNode, connections: &[Connection]) -> Self {
        let mut leases = Vec::new();
        for Connection { names, session, .. } in connections {
            for session in [session.clone(), PastLogin::default()] {
                let lease = node.lease(names, &session);
                leases.push((
                    Connection {
                        authenticator: String::new(),
                        names: names.clone(),
                        session,
                    },
                    lease,
                ));
            }
        }
        Self {
            leases,
            revision: node.store.applied().index,
            issued_at: node.clock.now(),
        }
    }

    /// Each lease must have run out, be among the changes, or still have the list that the node would issue now.
    pub(super) fn check(&self, node: &TestNode, event: &str) {
        let ChangedRights::Buckets(changed) = node.store.rights_changed_after(self.revision) else {
            return;
        };
        let is_write = node.store.applied().index > self.revision;
        for (Connection { names, session, .. }, lease) in &self.leases {
            let time = lease.renewable_for.min(lease.expires_in.unwrap_or(lease.renewable_for));
            let has_run_out = self.issued_at.plus(time) <= node.clock.now();
            let is_touched = lease.buckets.iter().any(|bucket| changed.contains(bucket));
            // Without a ticket, a lease also depends on the remembered logins. Only its short time covers these.
            let depends_on_memory = session.ticket.is_empty() && !is_write;
            if !has_run_out && !is_touched && !depends_on_memory {
                assert_eq!(node.lease(names, session).list, lease.list, "{event}: {names:?}");
            }
        }
    }
}
