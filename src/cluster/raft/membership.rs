//! The members of the cluster: adding and removing nodes, changing who votes and who leads.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use openraft::async_runtime::WatchReceiver;
use openraft::{ChangeMembers, Precondition, ServerState};

use super::error::ProposeError;
use super::handle::Handle;
use super::status::{Member, best_successor, entries_behind, has_answered_within};
use super::types::{LogId, Metrics, TypeConfig, revision};
use crate::net::NodeKey;

const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// A learner that lacks more entries does not get a vote, because the cluster may have to wait for it.
const MAX_ENTRIES_BEHIND: u64 = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VoterChange {
    /// A learner gets a vote.
    Add(u64),
    /// A voter becomes a learner.
    Remove(u64),
}

/// A change that leaves the cluster with a working majority. It is refused if the membership has changed since the check.
#[derive(Clone, Copy, Debug)]
pub struct CheckedChange {
    change: VoterChange,
    membership: Option<LogId>,
}

/// Changes must run on the leader, except for `initialize`.
impl Handle {
    /// Creates a cluster of these voters. To be called on one node, once.
    pub async fn initialize(&self, members: BTreeMap<u64, Member>) -> Result<(), ProposeError> {
        let raft = self.node.raft.clone();
        let initialized = self.run(async move { raft.initialize(members).await });
        Ok(initialized.await??)
    }

    /// Finds a member. This is cheaper than [`Self::status`], and works on every node.
    pub fn member(&self, id: u64) -> Option<Member> {
        let membership = self.node.raft.metrics().borrow_and_update().membership_config.clone();
        membership.get_node(&id).cloned()
    }

    /// The revision of the last change of the members. This works on every node.
    pub fn membership_revision(&self) -> u64 {
        revision(
            self.node
                .raft
                .metrics()
                .borrow_watched()
                .membership_config
                .log_id()
                .as_ref(),
        )
    }

    /// The last revision that each member has received. This is empty unless this node leads.
    pub fn replicated(&self) -> Vec<(u64, u64)> {
        let metrics = self.node.raft.metrics();
        let metrics = metrics.borrow_watched();
        let nodes = metrics.replication.iter().flatten();
        nodes.map(|(id, last)| (*id, revision(last.as_ref()))).collect()
    }

    /// Whether a node votes. This is cheaper than [`Self::status`], and works on every node.
    pub fn is_voter(&self, id: u64) -> bool {
        let membership = self.node.raft.metrics().borrow_and_update().membership_config.clone();
        membership.voter_ids().any(|voter| voter == id)
    }

    /// Finds the member that has this key, and its id. This works on every node.
    pub fn member_with_key(&self, key: NodeKey) -> Option<(u64, Member)> {
        let membership = self.node.raft.metrics().borrow_and_update().membership_config.clone();
        let (id, member) = membership.nodes().find(|(_, member)| member.keys.contains(&key))?;
        Some((*id, member.clone()))
    }

    /// Changes the addresses or keys of a member.
    pub async fn update_member(&self, id: u64, member: Member, timeout: Duration) -> Result<(), ProposeError> {
        self.change_members(ChangeMembers::SetNodes([(id, member)].into()), None, timeout)
            .await
    }

    /// Fails unless these members have the latest membership within an election timeout. Nodes refuse keys that they have not heard of.
    pub async fn require_membership_at(&self, ids: &BTreeSet<u64>) -> Result<(), ProposeError> {
        let started = Instant::now();
        let mut ticks = tokio::time::interval(CHECK_INTERVAL);
        loop {
            ticks.tick().await;
            let metrics = self.metrics();
            let matched = metrics.replication.as_ref().ok_or(ProposeError::NotLeader {
                leader: metrics.current_leader,
            })?;
            let is_behind = |id: &u64| matched.get(id).copied().flatten() < *metrics.membership_config.log_id();
            let Some(id) = ids.iter().copied().find(is_behind) else {
                return Ok(());
            };
            if started.elapsed() > self.election_timeout() {
                return Err(ProposeError::Refused(format!(
                    "node {id} does not know the keys of all members yet: start it, or remove it if it is lost"
                )));
            }
        }
    }

    /// Adds a learner. It catches up afterwards.
    pub async fn add_learner(&self, id: u64, member: Member, timeout: Duration) -> Result<(), ProposeError> {
        let raft = self.node.raft.clone();
        let waits_for_catch_up = false;
        let add = async move { raft.add_learner(id, member, waits_for_catch_up).await };
        self.with_quorum(timeout, add).await.map(drop)
    }

    /// Refuses a change unless majorities of the present and of the resulting voters answer within an election timeout. Also refuses
    /// to give a vote to a node that lags or does not answer.
    pub async fn check_change(&self, change: VoterChange) -> Result<CheckedChange, ProposeError> {
        let started = Instant::now();
        let mut ticks = tokio::time::interval(CHECK_INTERVAL);
        loop {
            ticks.tick().await;
            let metrics = self.metrics();
            if metrics.state != ServerState::Leader {
                let leader = metrics.current_leader;
                return Err(ProposeError::NotLeader { leader });
            }
            check_lag(&metrics, change)?;
            // Older answers do not count, because a node may have failed a moment ago.
            let answers = |id| has_answered_within(&metrics, id, started.elapsed());
            let voters = metrics.membership_config.get_joint_config();
            let silent = missing_voters(voters, change, answers);
            if silent.is_empty() {
                let membership = *metrics.membership_config.log_id();
                return Ok(CheckedChange { change, membership });
            }
            if started.elapsed() > self.election_timeout() {
                return Err(ProposeError::Refused(refusal(change, voters, &silent)));
            }
        }
    }

    pub async fn change_voters(&self, checked: CheckedChange, timeout: Duration) -> Result<(), ProposeError> {
        let change = match checked.change {
            VoterChange::Add(id) => ChangeMembers::AddVoterIds([id].into()),
            #[cfg(feature = "planted-faults")]
            VoterChange::Remove(_)
                if std::env::var("PLANTED_FAULT").is_ok_and(|fault| fault == "remove-all-followers") =>
            {
                ChangeMembers::ReplaceAllVoters([self.metrics().id].into())
            }
            VoterChange::Remove(id) => ChangeMembers::RemoveVoters([id].into()),
        };
        let is_unchanged = Precondition::LastMembershipLogId {
            last_membership_log_id: checked.membership,
        };
        self.change_members(change, Some(is_unchanged), timeout).await
    }

    /// Takes the second step of a change of the voters, if a leader of a release up to 0.4.0 was lost after the first one.
    pub async fn complete_change(&self, timeout: Duration) -> Result<(), ProposeError> {
        let membership = self.metrics().membership_config;
        if membership.get_joint_config().len() < 2 {
            return Ok(());
        }
        let is_unchanged = Precondition::LastMembershipLogId {
            last_membership_log_id: *membership.log_id(),
        };
        self.change_members(ChangeMembers::AddVoterIds(BTreeSet::new()), Some(is_unchanged), timeout)
            .await
    }

    /// Takes only the first of the two steps in which releases up to 0.4.0 promote a node.
    #[cfg(test)]
    pub(crate) async fn begin_promotion(&self, id: u64) {
        let old = self.status().membership;
        let new_voters = old.voters.iter().copied().chain([id]).collect();
        let joint = openraft::Membership::new(vec![old.voters, new_voters], old.members).unwrap();
        let _may_fail_in_an_election = self
            .node
            .raft
            .append_membership(joint, openraft::EntryPayload::Blank, [])
            .await;
    }

    pub async fn remove_learner(&self, id: u64, timeout: Duration) -> Result<(), ProposeError> {
        let change = ChangeMembers::RemoveNodes([id].into());
        self.change_members(change, None, timeout).await
    }

    async fn change_members(
        &self,
        change: ChangeMembers<u64, Member>,
        precondition: Option<Precondition<TypeConfig>>,
        timeout: Duration,
    ) -> Result<(), ProposeError> {
        let raft = self.node.raft.clone();
        let keeps_as_learners = true;
        let change = async move { raft.change_membership_if(change, keeps_as_learners, precondition).await };
        self.with_quorum(timeout, change).await.map(drop)
    }

    /// Hands over the leadership, by default to the voter with the longest log. Returns the next leader.
    pub async fn transfer_leadership(&self, to: Option<u64>, timeout: Duration) -> Result<u64, ProposeError> {
        let metrics = self.metrics();
        let own_id = metrics.id;
        let to = successor(&metrics, to)?;
        let raft = self.node.raft.clone();
        let transfer = async move {
            let mut metrics = raft.metrics();
            raft.trigger()
                .transfer_leader(to)
                .await
                .map_err(ProposeError::stopped)?;
            loop {
                let leader = metrics.borrow_and_update().current_leader;
                if let Some(leader) = leader
                    && (leader != own_id || to == own_id)
                {
                    return Ok(leader);
                }
                metrics
                    .changed()
                    .await
                    .map_err(|_| ProposeError::stopped("it has ended"))?;
            }
        };
        self.with_timeout(timeout, transfer).await
    }
}

fn successor(metrics: &Metrics, to: Option<u64>) -> Result<u64, ProposeError> {
    if metrics.state != ServerState::Leader {
        let leader = metrics.current_leader;
        return Err(ProposeError::NotLeader { leader });
    }
    let refused = |why: String| Err(ProposeError::Refused(why));
    match to.or_else(|| best_successor(metrics)) {
        Some(to) if metrics.membership_config.voter_ids().any(|voter| voter == to) => Ok(to),
        Some(to) => refused(format!("node {to} has no vote")),
        None => refused("there is no other voter to lead".to_owned()),
    }
}

/// Whether the nodes that `counts` selects are a majority of the voters. During a change there are two groups of voters, and each
/// needs a majority.
pub(super) fn has_majority(groups: &[BTreeSet<u64>], counts: impl Fn(u64) -> bool) -> bool {
    let has_majority = |voters: &BTreeSet<u64>| voters.iter().filter(|id| counts(**id)).count() > voters.len() / 2;
    groups.iter().all(has_majority)
}

/// Returns the silent voters if the others are no majority before or after the change. A new voter must always answer, because
/// the cluster could otherwise tolerate fewer failures of other nodes.
fn missing_voters(voters: &[BTreeSet<u64>], change: VoterChange, answers: impl Fn(u64) -> bool) -> BTreeSet<u64> {
    // A node that votes already is accepted, so that an interrupted change can be completed.
    if let VoterChange::Add(id) = change
        && !answers(id)
        && !voters.iter().flatten().any(|voter| *voter == id)
    {
        return BTreeSet::from([id]);
    }
    let mut resulting = voters.last().cloned().unwrap_or_default();
    match change {
        VoterChange::Add(id) => resulting.insert(id),
        VoterChange::Remove(id) => resulting.remove(&id),
    };
    let groups = [voters, &[resulting]].concat();
    if has_majority(&groups, &answers) {
        return BTreeSet::new();
    }
    groups.into_iter().flatten().filter(|id| !answers(*id)).collect()
}

fn refusal(change: VoterChange, voters: &[BTreeSet<u64>], silent: &BTreeSet<u64>) -> String {
    let (id, refused) = match change {
        VoterChange::Add(id) => (id, "cannot get a vote"),
        VoterChange::Remove(id) => (id, "cannot be removed"),
    };
    let names: Vec<_> = silent.iter().map(|id| format!("node {id}")).collect();
    let names = names.join(" and ");
    let all_voters: BTreeSet<_> = voters.iter().flatten().copied().collect();
    let why = if all_voters.is_disjoint(silent) {
        "Start it first".to_owned()
    } else if has_majority(voters, |id| !silent.contains(&id)) {
        format!(
            "The other voters would be no majority. Start {names} first, or remove the nodes that are lost for good"
        )
    } else if all_voters.len() == 2 {
        format!("Two voters cannot decide without each other. Start {names} first")
    } else {
        format!("The other voters are no majority. Start {names} first")
    };
    format!("node {id} {refused} now: {names} did not answer. {why}")
}

fn check_lag(metrics: &Metrics, change: VoterChange) -> Result<(), ProposeError> {
    let VoterChange::Add(id) = change else { return Ok(()) };
    let behind = entries_behind(metrics, id);
    if behind <= MAX_ENTRIES_BEHIND || metrics.membership_config.voter_ids().any(|voter| voter == id) {
        return Ok(());
    }
    Err(ProposeError::Refused(format!(
        "node {id} cannot get a vote yet: it is {behind} entries behind, and at most {MAX_ENTRIES_BEHIND} are allowed. Wait until it has \
         caught up"
    )))
}

#[cfg(test)]
mod tests {
    use super::VoterChange::{Add, Remove};
    use super::*;

    const NONE: [u64; 0] = [];

    fn missing(voters: &[&[u64]], change: VoterChange, silent: &[u64]) -> Vec<u64> {
        let voters: Vec<BTreeSet<u64>> = voters.iter().map(|ids| ids.iter().copied().collect()).collect();
        let missing = missing_voters(&voters, change, |id| !silent.contains(&id));
        missing.into_iter().collect()
    }

    #[test]
    fn a_change_needs_answers_from_majorities_of_the_present_and_the_resulting_voters() {
        assert_eq!(missing(&[&[1, 2, 3]], Remove(2), &[]), NONE);
        assert_eq!(missing(&[&[1, 2, 3]], Remove(2), &[3]), [3]);
        assert_eq!(
            missing(&[&[1, 2, 3]], Remove(3), &[3]),
            NONE,
            "a dead node can be removed"
        );
        assert_eq!(missing(&[&[1, 2, 3, 4, 5]], Remove(2), &[3, 4]), [3, 4]);
        assert_eq!(missing(&[&[1, 2, 3, 4, 5]], Remove(3), &[3, 4]), NONE);
        assert_eq!(missing(&[&[1, 2]], Remove(2), &[2]), [2], "it would have to agree");
        assert_eq!(missing(&[&[1]], Add(2), &[2]), [2]);
        assert_eq!(missing(&[&[1, 2, 3]], Add(4), &[3]), NONE);
        assert_eq!(missing(&[&[1, 2, 3]], Add(4), &[4]), [4], "a dead node gets no vote");
    }

    #[test]
    fn an_interrupted_change_can_be_completed() {
        assert_eq!(missing(&[&[1, 2, 3], &[1, 2, 3, 4]], Add(4), &[4]), NONE);
        assert_eq!(missing(&[&[1, 2, 3], &[1, 2]], Remove(3), &[3]), NONE);
        assert_eq!(missing(&[&[1, 2, 3], &[1, 2]], Remove(3), &[2]), [2]);
    }

    #[test]
    fn a_refusal_names_the_silent_nodes_and_a_remedy() {
        let refusal = |voters: &[u64], change, silent: &[u64]| {
            let voters = [voters.iter().copied().collect()];
            refusal(change, &voters, &silent.iter().copied().collect())
        };
        let cases = [
            (
                refusal(&[1, 2, 3], Add(4), &[4]),
                "node 4 did not answer. Start it first",
            ),
            (
                refusal(&[1, 2], Remove(2), &[2]),
                "without each other. Start node 2 first",
            ),
            (
                refusal(&[1, 2, 3], Remove(2), &[3]),
                "or remove the nodes that are lost for good",
            ),
            (refusal(&[1, 2, 3], Remove(3), &[2, 3]), "Start node 2 and node 3 first"),
        ];
        for (refusal, end) in cases {
            assert!(refusal.ends_with(end), "{refusal}");
        }
    }
}
