//! Compares what the interfaces say with what the nodes do.

use std::collections::BTreeMap;

use super::behaviour::Behaviour;
use super::case::{Case, Direction};
use super::interfaces::{Claim, Statement};

/// Describes each wrong verdict. `steady` has only the nodes whose behaviour has not changed lately.
pub(super) fn wrong_verdicts(case: &Case, steady: &BTreeMap<u64, Behaviour>, statements: &[Statement]) -> Vec<String> {
    let mut wrong = Vec::new();
    for statement in statements {
        let place = statement.at.map(|id| format!(" at node {id}")).unwrap_or_default();
        for mistake in mistakes(case, steady, statement) {
            wrong.push(format!(
                "WRONG {}{place} {mistake}: {:?}",
                statement.interface, statement.details
            ));
        }
    }
    wrong
}

fn mistakes(case: &Case, steady: &BTreeMap<u64, Behaviour>, statement: &Statement) -> Vec<String> {
    let mut found = Vec::new();
    let working = steady.values().filter(|node| **node == Behaviour::Works).count();
    if statement.is_content == Some(true) && working < steady.len() {
        found.push("is content while a node fails".to_owned());
    }
    if statement.is_content == Some(false) && working as u64 == case.voters && case.all_calls_work() {
        found.push("complains while all nodes work".to_owned());
    }
    if statement.says_no_node_takes_writes && working > 0 {
        found.push("says that no node takes writes".to_owned());
    }
    for (node, claim) in &statement.claims {
        let Some(behaviour) = steady.get(node) else { continue };
        let can_know = statement.at.is_some_and(|at| {
            let call = Direction { from: at, to: *node };
            at == *node || case.works(call) || case.works(call.reversed())
        });
        let is_right = match claim {
            Claim::Serves => *behaviour == Behaviour::Works,
            Claim::AnswersFromOldData => *behaviour == Behaviour::AnswersFromOldData,
            Claim::Refuses => *behaviour == Behaviour::Refuses,
            Claim::Fails => *behaviour != Behaviour::Works,
            Claim::Unknown => *behaviour == Behaviour::Refuses || !can_know,
        };
        if !is_right {
            found.push(format!("says {claim:?} of node {node}, which is {behaviour:?}"));
        }
    }
    found
}
