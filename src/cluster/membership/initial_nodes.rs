//! Finds initial nodes that are missing from the cluster, or that have formed another one.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use portcullis_model::auth::Clock as _;

use crate::background::ticks_every;
use crate::handle::Inner;
use crate::raft::Membership;

const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// Looks for a second cluster until this one is dropped. A second cluster arises if one node is restored while the others run.
pub(crate) async fn keep_probing(inner: Weak<Inner>) {
    let mut ticks = ticks_every(PROBE_INTERVAL);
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
    pub(crate) fn absent_nodes(&self, membership: &Membership) -> Vec<String> {
        let members = &membership.members;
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
            let is_answering = members
                .iter()
                .any(|(id, member)| member.peer_address == *address && self.reports.is_answering(*id, now));
            if is_answering || *address == self.addresses.peer {
                continue;
            }
            probes.push(async move {
                let theirs = self.probe(address, secret).await.ok()?.cluster_id;
                let is_foreign = !theirs.is_empty() && theirs != *own;
                is_foreign.then(|| address.clone())
            });
        }
        join_all(probes).await.into_iter().flatten().collect()
    }
}
