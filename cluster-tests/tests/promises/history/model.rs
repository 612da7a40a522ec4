//! The model of one user, and whether a history of it is linearizable.

use std::cell::Cell;
use std::time::Duration;

use todc_utils::{Action, History, Specification, WGLChecker};

use super::operation::{Call, Login, Operation, Outcome, WriteId, WriteKind};

/// The search can take exponential time. This many steps take some seconds.
pub(super) const MAX_STEPS: u32 = 300_000;

thread_local! {
    /// The checker has no limit of its own, and passes no context to the model.
    static STEPS_LEFT: Cell<u32> = const { Cell::new(0) };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct User {
    last_write: WriteId,
    is_enabled: bool,
}

struct Model;

impl Specification for Model {
    type State = Option<User>;
    type Operation = Call;

    fn init() -> Option<User> {
        None
    }

    fn apply(call: &Call, user: &Option<User>) -> (bool, Option<User>) {
        let user = *user;
        if STEPS_LEFT.replace(STEPS_LEFT.get().saturating_sub(1)) == 0 {
            return (false, user);
        }
        match *call {
            Call::Write(id, kind, outcome) => {
                let applies = user.is_none() == (kind == WriteKind::Create);
                let written = (kind != WriteKind::Delete).then_some(User {
                    last_write: id,
                    is_enabled: kind.sets_password(),
                });
                let is_possible = outcome == Outcome::Unknown || applies != (outcome == Outcome::Refused);
                (is_possible, if applies { written } else { user })
            }
            Call::Get(found) => {
                let expected = user.map(|user| user.last_write);
                (found.map(|version| version.write) == expected, user)
            }
            Call::Login(login) => {
                let fits = user.is_some_and(|user| user.is_enabled && user.last_write == login.password);
                (login.is_allowed == fits, user)
            }
            Call::Repeat(..) => (true, user),
        }
    }
}

/// Ignores local logins. `None` if `max_steps` do not decide it.
pub(super) fn is_linearizable(operations: &[Operation], max_steps: u32) -> Option<bool> {
    let mut actions = Vec::new();
    for (process, operation) in operations.iter().enumerate() {
        let ended = match operation.call {
            Call::Login(Login { staleness: Some(_), .. }) => continue,
            // To take effect after everything else is the same as never.
            Call::Write(.., Outcome::Unknown) => Duration::MAX,
            _ => operation.ended,
        };
        actions.push((operation.began, process, Action::Call(operation.call)));
        actions.push((ended, process, Action::Response(operation.call)));
    }
    if actions.is_empty() {
        return Some(true);
    }
    actions.sort_by_key(|(time, _, action)| (*time, matches!(action, Action::Response(_))));
    let actions = actions.into_iter().map(|(_, process, action)| (process, action));
    STEPS_LEFT.set(max_steps);
    let is_found = WGLChecker::<Model>::is_linearizable(History::from_actions(actions.collect()));
    (is_found || STEPS_LEFT.get() > 0).then_some(is_found)
}

/// Cuts a history that is not linearizable after the first impossible response, and drops the reads and refusals that play no part.
pub(super) fn shrink(operations: &[Operation]) -> Vec<Operation> {
    let fails = |operations: &[Operation]| is_linearizable(operations, MAX_STEPS) == Some(false);
    let mut ends: Vec<_> = operations.iter().map(|operation| operation.ended).collect();
    ends.sort();
    let first = ends.partition_point(|end| !fails(&known_at(operations, *end)));
    let mut kept = known_at(operations, ends.get(first).copied().unwrap_or(Duration::MAX));
    for at in (0..kept.len()).rev() {
        if kept[at].possible_write().is_none() {
            let removed = kept.remove(at);
            if !fails(&kept) {
                kept.insert(at, removed);
            }
        }
    }
    kept
}

/// The history as the clients knew it at that time.
fn known_at(operations: &[Operation], time: Duration) -> Vec<Operation> {
    let known = |operation: &Operation| match operation.call {
        _ if operation.ended <= time => Some(*operation),
        Call::Write(id, kind, _) if operation.began <= time => Some(Operation {
            call: Call::Write(id, kind, Outcome::Unknown),
            ..*operation
        }),
        _ => None,
    };
    operations.iter().filter_map(known).collect()
}
