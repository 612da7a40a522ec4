//! Finds initial nodes that are missing from the cluster, or that have formed another one.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::MissedTickBehavior;

use super::handle::Inner;
use crate::raft::Membership;

const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// Looks for a second cluster until this one is dropped. It arises if one node is restored while the others run.
pub(super) async fn keep_probing(inner: Weak<Inner>) {
    let mut ticks = tokio::time::interval(PROBE_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let Some(inner) = inner.upgrade() else { return };
        let found = Box::pin(inner.find_foreign_nodes()).await;
        if !found.is_empty() && found != **inner.foreign_nodes.load() {
            tracing::error!(addresses = found.join(", "), "initial nodes belong to another cluster");
        }
        inner.foreign_nodes.store(Arc::new(found));
    }
}

impl Inner {
    /// The addresses of the initial nodes that have never joined: neither their id nor their address is known to the cluster.
    pub(super) fn absent_nodes(&self, Membership { members, .. }: &Membership) -> Vec<String> {
        let has_joined = |id: &str, address: &str| {
            id.parse::<u64>()
                .is_ok_and(|id| members.contains_key(&id) || self.store.is_retired(id))
                || members.values().any(|member| member.peer_address == address)
        };
        let initial = self.settings.initial_nodes.iter();
        let absent = initial.filter(|(id, address)| !has_joined(id, address));
        absent.map(|(_, address)| address.clone()).collect()
    }

    /// Asks the initial nodes that do not report to this one for the id of their cluster.
    async fn find_foreign_nodes(&self) -> Vec<String> {
        let (Some(own), Some(secret)) = (self.cluster_id.get(), &self.secrets.shared) else {
            return Vec::new();
        };
        let members = self.raft.status().membership.members;
        let now = self.clock.instant();
        let mut probes = Vec::new();
        for address in self.settings.initial_nodes.values() {
            let mut there = members.iter().filter(|(_, member)| member.peer_address == *address);
            if *address != self.addresses.peer && !there.any(|(id, _)| self.reports.is_answering(*id, now)) {
                probes.push(async move {
                    let theirs = self.call(address, secret, None).await.ok()?.cluster_id;
                    (!theirs.is_empty() && theirs != *own).then(|| address.clone())
                });
            }
        }
        join_all(probes).await.into_iter().flatten().collect()
    }
}
