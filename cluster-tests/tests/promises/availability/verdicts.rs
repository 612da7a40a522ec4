//! Compares what the interfaces say with what the nodes do.

use std::collections::BTreeMap;

use super::behaviour::Behaviour;
use super::case::{Case, Direction};
use super::interfaces::{Claim, Statement};

/// A verdict that differs from what the probes have seen.
pub(super) struct WrongVerdict {
    pub text: String,
    /// A node that stalls for a moment would make it right. The probes do not see that: their calls only take longer.
    pub fits_a_stall: bool,
}

impl WrongVerdict {
    fn new(statement: &Statement, mistake: &str, fits_a_stall: bool) -> Self {
        let place = statement.at.map(|id| format!(" at node {id}")).unwrap_or_default();
        let text = format!(
            "WRONG {}{place} {mistake}: {:?}",
            statement.interface, statement.details
        );
        Self { text, fits_a_stall }
    }
}

/// Finds each wrong verdict. It judges only the nodes in `steady`, because a verdict may lag behind a node that has just changed.
pub(super) fn wrong_verdicts(
    case: &Case,
    steady: &BTreeMap<u64, Behaviour>,
    statements: &[Statement],
) -> Vec<WrongVerdict> {
    statements
        .iter()
        .flat_map(|statement| mistakes(case, steady, statement))
        .collect()
}

fn mistakes(case: &Case, steady: &BTreeMap<u64, Behaviour>, statement: &Statement) -> Vec<WrongVerdict> {
    let mut found = Vec::new();
    let working = steady.values().filter(|node| **node == Behaviour::Works).count();
    if statement.is_content == Some(true) && working < steady.len() {
        found.push(WrongVerdict::new(statement, "is content while a node fails", false));
    }
    if statement.is_content == Some(false) && working as u64 == case.voters && case.all_calls_work() {
        found.push(WrongVerdict::new(statement, "complains while all nodes work", true));
    }
    if statement.says_no_node_takes_writes && working > 0 {
        found.push(WrongVerdict::new(statement, "says that no node takes writes", true));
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
            let mistake = format!("says {claim:?} of node {node}, which is {behaviour:?}");
            let fits_a_stall = *behaviour == Behaviour::Works || *claim == Claim::Unknown;
            found.push(WrongVerdict::new(statement, &mistake, fits_a_stall));
        }
    }
    found
}
