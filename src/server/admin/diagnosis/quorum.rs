//! Health checks of the quorum and the leader.

use portcullis_client::pb::v1::Finding;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_cluster::{LOST_MAJORITY_ADVICE, NodeStatus, VoterCount};

use super::nodes::{CLUSTER, node_list};
use crate::admin::nodes::members::NodeList;

pub(super) fn check_quorum_and_leader(list: &NodeList) -> [Finding; 2] {
    if list.is_cut_off {
        return check_cut_off(list);
    }
    [check_quorum(list.voters, list.leader != 0), check_leader(list)]
}

/// A node that is cut off knows too little about the cluster, so its only advice is to ask the other nodes.
fn check_cut_off(list: &NodeList) -> [Finding; 2] {
    let own = format!("node {}", list.node);
    let failure = |check, found: &str, advice: &str| Finding::new(Severity::Failure, check, &own, found, advice);
    let elsewhere = "Send changes to another node.";
    if list.leader != 0 {
        let found = format!("is cut off from the leader, node {}", list.leader);
        return [
            failure(
                "quorum",
                &found,
                "Other nodes have a quorum. Repair the network between these two.",
            ),
            failure("leader", "reaches no leader, and can change nothing", elsewhere),
        ];
    }

    let count = list.voters;
    let found = format!(
        "is cut off: {} of {} voters answer it, {} are needed",
        count.answering,
        count.voters,
        count.needed()
    );
    let advice = format!(
        "Ask the other nodes first. If they have a quorum, repair the network of this node. If they do not run, start them. \
         {LOST_MAJORITY_ADVICE}."
    );
    [
        failure("quorum", &found, &advice),
        failure("leader", "knows no leader, and can change nothing", elsewhere),
    ]
}

fn check_quorum(count: VoterCount, has_leader: bool) -> Finding {
    let mut found = format!("{} of {} voters answer", count.answering, count.voters);
    if count.working < count.answering {
        found += &format!(", {} with a quorum", count.working);
    }
    found += &format!(", {} are needed", count.needed());
    if count.working == 0 && !has_leader {
        let advice = format!(
            "Check that a majority of the voters runs, and that they can call each other. If they run at new peer addresses, \
             follow “Recover from a lost majority” in docs/backup.md. {LOST_MAJORITY_ADVICE}."
        );
        return Finding::new(Severity::Failure, "quorum", CLUSTER, found, advice);
    }
    if count.spare > 0 {
        return Finding::ok("quorum", CLUSTER, format!("{found}: {} may be lost", count.spare));
    }

    let (consequence, advice) = if count.voters == 1 {
        (
            "there is only one node",
            "Add two nodes with `portcullis cluster join-token`.",
        )
    } else if count.lacks_calls() {
        (
            "none may be lost, because some calls between them fail",
            "Stop no voter until all can call each other.",
        )
    } else if count.working < count.voters {
        ("none may be lost", "Stop no voter until all serve again.")
    } else {
        ("none may be lost", "Add a node with `portcullis cluster join-token`.")
    };
    Finding::new(
        Severity::Warning,
        "quorum",
        CLUSTER,
        format!("{found}: {consequence}"),
        advice,
    )
}

fn check_leader(list: &NodeList) -> Finding {
    let leader = list.leader;
    if leader == 0 {
        let found = if list.voters.answering == list.voters.voters {
            "no leader: nothing can be changed"
        } else {
            "no leader among the nodes that answer"
        };
        let advice =
            "If this lasts, check that a majority of the voters runs and that they reach each other's peer ports.";
        return Finding::new(Severity::Failure, "leader", CLUSTER, found, advice);
    }

    let reports = list.nodes.iter().filter_map(NodeStatus::recent_report);
    let (followers, others): (Vec<_>, Vec<_>) = reports.partition(|report| report.leader == leader);
    let term = followers.iter().map(|report| report.term).max().unwrap_or_default();
    let leads = format!("node {leader} leads in term {term}");
    if others.is_empty() {
        return Finding::ok("leader", CLUSTER, leads);
    }
    let others: Vec<_> = others.iter().map(|report| report.id).collect();
    let found = format!("{leads}, but is not followed by {}", node_list(&others));
    let advice = "If this lasts, check the calls between these nodes and the leader.";
    Finding::new(Severity::Warning, "leader", CLUSTER, found, advice)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_quorum_check_says_why_no_voter_may_be_lost() {
        let check = |[voters, answering, working, spare]: [usize; 4]| {
            let count = VoterCount {
                voters,
                answering,
                working,
                spare,
            };
            let finding = check_quorum(count, working > 0);
            (finding.severity(), finding.found)
        };
        for (count, severity, found) in [
            (
                [3, 3, 3, 1],
                Severity::Ok,
                "3 of 3 voters answer, 2 are needed: 1 may be lost",
            ),
            ([3, 2, 2, 0], Severity::Warning, "2 are needed: none may be lost"),
            (
                [3, 3, 2, 0],
                Severity::Warning,
                "2 with a quorum, 2 are needed: none may be lost",
            ),
            ([3, 3, 3, 0], Severity::Warning, "because some calls between them fail"),
            ([1, 1, 1, 0], Severity::Warning, "there is only one node"),
            ([3, 3, 0, 0], Severity::Failure, "0 with a quorum, 2 are needed"),
        ] {
            let checked = check(count);
            assert!(checked.0 == severity && checked.1.ends_with(found), "{checked:?}");
        }
    }
}
