//! Finds the keys and addresses that have changed while this node was away.
//!
//! A node refuses a leader whose key it does not know, so the log cannot bring it that key. It therefore asks the members that it
//! still knows. Their answer counts until the log has caught up with it.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use futures_util::future::join_all;
use portcullis_client::pb::peer::v1::ListMembersResponse;

use crate::background::ticks_every;
use crate::error::LOST_MAJORITY_ADVICE;
use crate::handle::{Cluster, Inner};
use crate::net::NodeKey;
use crate::raft::{IF_CLONE, Member};

/// The node asks this often, and only if no leader has called it for as long.
const INTERVAL: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(crate) struct MissedMembers {
    newest: ArcSwap<ListedMembers>,
    /// Why the last search has found nothing, if the keys are the cause.
    pub(crate) error: ArcSwapOption<String>,
}

#[derive(Default)]
struct ListedMembers {
    revision: u64,
    members: BTreeMap<u64, Member>,
}

/// Runs until the cluster is dropped.
pub(crate) async fn keep_asking(inner: Weak<Inner>) {
    let mut ticks = ticks_every(INTERVAL);
    loop {
        ticks.tick().await;
        let Some(inner) = inner.upgrade() else { return };
        let cluster = Cluster { inner };
        let has_leader = cluster
            .inner
            .raft
            .since_leaders_call()
            .is_some_and(|time| time < INTERVAL);
        let mut error = None;
        if !has_leader && !cluster.is_leader() {
            error = cluster.inner.ask_for_members().await.err().map(Arc::new);
        }
        let previous = cluster.inner.missed_members.error.swap(error.clone());
        if error != previous
            && let Some(error) = error
        {
            tracing::error!(%error, "node cannot catch up");
        }
    }
}

impl Inner {
    /// Fails if no member answers, and one has a key that this node does not know.
    async fn ask_for_members(&self) -> Result<(), String> {
        let others = self.other_members();
        let responses = join_all(others.iter().map(|node| self.peers.list_members(node, TIMEOUT))).await;
        let newest = responses.iter().flatten().max_by_key(|response| response.revision);
        if let Some(newest) = newest {
            self.adopt_members(newest);
            return Ok(());
        }
        let mut errors = others
            .iter()
            .zip(responses)
            .filter_map(|(node, response)| Some((node.id, response.err()?)));
        match errors.find(|(_, error)| error.is_unknown_key()) {
            Some((id, _)) => Err(format!(
                "node {id} has a key that this node does not know, and no member with a known key answers; \
                 start such a member. {IF_CLONE}. Otherwise, if the others have a quorum, remove this node and let it join again. {LOST_MAJORITY_ADVICE}"
            )),
            None => Ok(()),
        }
    }

    fn adopt_members(&self, listed: &ListMembersResponse) {
        let newest = &self.missed_members.newest;
        if listed.revision <= newest.load().revision.max(self.raft.membership_revision()) {
            return;
        }
        let members = listed.members.iter().map(|member| (member.id, member.clone().into()));
        newest.store(Arc::new(ListedMembers {
            revision: listed.revision,
            members: members.collect(),
        }));
    }

    /// The answer to another node that asks. It has only what the log of this node says.
    pub(crate) fn list_members(&self) -> ListMembersResponse {
        let membership = self.raft.status().membership;
        ListMembersResponse {
            revision: membership.revision,
            members: membership
                .members
                .iter()
                .map(|(id, member)| member.message(*id))
                .collect(),
        }
    }

    /// The members that another node has listed, while they are newer than those in the log.
    fn newer_members(&self) -> Option<Arc<ListedMembers>> {
        let listed = self.missed_members.newest.load_full();
        (listed.revision > 0 && listed.revision > self.raft.membership_revision()).then_some(listed)
    }

    /// The newest entry of a member that this node knows, also before its log has it.
    pub(crate) fn known_member(&self, id: u64) -> Option<Member> {
        let listed = self.newer_members().and_then(|listed| listed.members.get(&id).cloned());
        listed.or_else(|| self.raft.member(id))
    }

    /// The member that has this key.
    pub(crate) fn owner_of(&self, key: NodeKey) -> Option<(u64, Member)> {
        let find = |members: &BTreeMap<u64, Member>| {
            let (id, member) = members.iter().find(|(_, member)| member.keys.contains(&key))?;
            Some((*id, member.clone()))
        };
        self.raft
            .member_with_key(key)
            .or_else(|| find(&self.introduced.load()))
            .or_else(|| find(&self.newer_members()?.members))
    }
}
