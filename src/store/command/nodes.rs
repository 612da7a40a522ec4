//! Admits nodes, and keeps removed ones out of the cluster.

use portcullis_model::auth::Feature;
use serde::{Deserialize, Serialize};

use super::{ApplyResult, Definition, Secrets};
use crate::history::action::ChangeAction;
use crate::history::changes::ChangeSummary;
use crate::operators::records::Role;
use crate::state::key;
use crate::state::transaction::Transaction;
use crate::writes::reply::Reply;

/// Records that a node may join, and whether it may get a vote. A later admission of the node replaces an earlier one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdmitNode {
    pub id: u64,
    pub incarnation: u64,
    pub may_vote: bool,
}

impl Definition for AdmitNode {
    const SINCE: u32 = Feature::Admissions.version();
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        let role = if self.may_vote { "as a voter" } else { "as a learner" };
        let summary = ChangeSummary::of_cluster(ChangeAction::AdmittedNode, &self.id.to_string());
        Some(summary.with_detail([Some(role.to_owned())]))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let key = key::numbered(key::ADMITTED_NODES, &[self.id, self.incarnation]);
        tx.put("may_vote", key, &self.may_vote)?;
        Ok(Reply::Done)
    }
}

/// Removes a node for good: its id is never accepted again.
///
/// Keeps the first incarnation if the node was already retired.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetireNode {
    pub id: u64,
    pub incarnation: u64,
}

impl Definition for RetireNode {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::of_cluster(
            ChangeAction::RemovedNode,
            &self.id.to_string(),
        ))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let Self { id, incarnation } = *self;
        let key = key::numbered(key::RETIRED_NODES, &[id]);
        if !tx.exists(&key) {
            tx.put("incarnation", key, &incarnation)?;
            if tx.has(Feature::Tickets) {
                let removed_at = tx.at;
                tx.put("id", key::numbered(key::UNCONFIRMED_REMOVALS, &[id]), &removed_at)?;
            }
        }
        Ok(Reply::Done)
    }
}

/// Records that the node with this id knows of its removal, and so decides no more logins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfirmRemoval(pub u64);

impl Definition for ConfirmRemoval {
    const SINCE: u32 = Feature::Tickets.version();
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        None
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        tx.remove(key::numbered(key::UNCONFIRMED_REMOVALS, &[self.0]));
        Ok(Reply::Done)
    }
}

/// No node can join with the shared secret that has this SHA-256 hash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokeJoinSecret(pub [u8; 32]);

impl Definition for RevokeJoinSecret {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::of_cluster(ChangeAction::RevokedSharedSecret, ""))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        tx.put("secret", key::revoked_join_secret(&self.0), &true)?;
        Ok(Reply::Done)
    }
}
