//! Checks a history: linearizability for each user, one revision for each write, and logins against their revision and staleness.

use std::collections::{BTreeMap, HashMap};

use super::model::{MAX_STEPS, is_linearizable, shrink};
use super::operation::{Call, Login, Operation, Outcome, Violation, WriteId};

/// Operations at the end of a history that is not linearizable.
const SHOWN: usize = 12;

/// The revision of each write that a response has shown, and that response.
type Revisions<'a> = HashMap<WriteId, (u64, &'a Operation)>;

/// Returns the number of users whose linearizability could not be decided.
pub(super) fn check(history: &[Operation]) -> Result<usize, Violation> {
    let mut users = BTreeMap::<u64, Vec<Operation>>::new();
    for operation in history {
        users.entry(operation.user).or_default().push(*operation);
    }
    let mut undecided = 0;
    for operations in users.values_mut() {
        operations.sort_by_key(|operation| operation.began);
        let revisions = revisions(operations)?;
        match is_linearizable(operations, MAX_STEPS) {
            Some(true) => {}
            Some(false) => {
                let shrunk = shrink(operations);
                let end = &shrunk[shrunk.len().saturating_sub(SHOWN)..];
                return Err(Violation::shown_by("a history is not linearizable. It ends with", end));
            }
            None => undecided += 1,
        }
        for operation in operations.iter() {
            if let Call::Login(login) = operation.call {
                check_decision(operation, login, operations, &revisions)?;
            }
        }
    }
    check_staleness(history)?;
    Ok(undecided)
}

/// Fails if a write was applied twice.
fn revisions(operations: &[Operation]) -> Result<Revisions<'_>, Violation> {
    let mut revisions = Revisions::new();
    for operation in operations {
        if let Call::Repeat(id, Outcome::Refused) = operation.call {
            let what = format!("write {id} was acknowledged, and then refused");
            return Err(Violation::shown_by(&what, [operation]));
        }
        if let Some(version) = operation.version() {
            let (revision, first) = *revisions.entry(version.write).or_insert((version.revision, operation));
            if revision != version.revision {
                return Err(Violation::shown_by("a write has two revisions", [first, operation]));
            }
        }
    }
    Ok(revisions)
}

/// The decision must fit the user at the stated revision or a later one, because the node may apply more while it decides.
fn check_decision(
    operation: &Operation,
    login: Login,
    operations: &[Operation],
    revisions: &Revisions<'_>,
) -> Result<(), Violation> {
    let begun = operations.iter().filter(|other| other.began <= operation.ended);
    let mut writes = begun.filter_map(Operation::possible_write);
    let was_set = writes
        .clone()
        .any(|(id, kind)| id == login.password && kind.sets_password());
    if !was_set && login.is_allowed {
        return Err(Violation::shown_by(
            "a password that was never set is allowed",
            [operation],
        ));
    }
    let Some(&(set_at, set)) = revisions.get(&login.password).filter(|_| was_set) else {
        return Ok(());
    };
    if login.is_allowed {
        let mut known = writes.filter_map(|(id, _)| revisions.get(&id));
        if let Some(&(_, later)) = known.find(|(revision, _)| set_at < *revision && *revision <= login.revision) {
            let what = "a login is allowed, though its revision includes a later write";
            return Err(Violation::shown_by(what, [set, later, operation]));
        }
    } else if set_at <= login.revision
        && writes.all(|(id, _)| revisions.get(&id).is_some_and(|(revision, _)| *revision <= set_at))
    {
        let what = "a login is denied, though its revision includes its password";
        return Err(Violation::shown_by(what, [set, operation]));
    }
    Ok(())
}

/// The revision of a login must include every write, to any user, that was acknowledged longer ago than its staleness.
fn check_staleness(history: &[Operation]) -> Result<(), Violation> {
    let revision = |operation: &Operation| operation.version().map_or(0, |version| version.revision);
    let mut responses: Vec<_> = history.iter().collect();
    responses.sort_by_key(|operation| operation.ended);
    // Only the responses that show a new highest revision matter.
    let mut highest = 0;
    responses.retain(|operation| {
        let is_higher = revision(operation) > highest;
        highest = highest.max(revision(operation));
        is_higher
    });
    for operation in history {
        let Call::Login(login) = operation.call else { continue };
        let first_missing = responses.partition_point(|response| revision(response) <= login.revision);
        if let Some(&missing) = responses.get(first_missing)
            && missing.ended + login.staleness.unwrap_or_default() < operation.began
        {
            return Err(Violation::shown_by(
                "a login is staler than it states",
                [missing, operation],
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::operation::{Version, WriteKind};
    use super::*;

    /// Reads operations of the form `BEGAN-ENDED CALL`, separated by commas. Times are seconds. The calls are:
    /// - `create|change|disable|delete|repeat ID REVISION|refused|unknown`
    /// - `get ID REVISION`, `missing`
    /// - `allow|deny PASSWORD REVISION`, followed by the staleness if the login is local
    fn history(text: &str) -> Vec<Operation> {
        text.split(',').map(operation).collect()
    }

    fn operation(text: &str) -> Operation {
        let words: Vec<_> = text.trim().split([' ', '-']).collect();
        let number = |at: usize| words[at].parse::<u64>().unwrap();
        let version = || Version {
            write: number(3),
            revision: number(4),
        };
        let outcome = || match words[4] {
            "refused" => Outcome::Refused,
            "unknown" => Outcome::Unknown,
            _ => Outcome::Done(version()),
        };
        let call = match words[2] {
            "create" => Call::Write(number(3), WriteKind::Create, outcome()),
            "change" => Call::Write(number(3), WriteKind::Change, outcome()),
            "disable" => Call::Write(number(3), WriteKind::Disable, outcome()),
            "delete" => Call::Write(number(3), WriteKind::Delete, outcome()),
            "repeat" => Call::Repeat(number(3), outcome()),
            "get" => Call::Get(Some(version())),
            "missing" => Call::Get(None),
            decision => Call::Login(Login {
                password: number(3),
                is_topic: false,
                is_allowed: decision == "allow",
                revision: number(4),
                staleness: (words.len() > 5).then(|| Duration::from_secs(number(5))),
            }),
        };
        Operation {
            user: 0,
            node: 1,
            began: Duration::from_secs(number(0)),
            ended: Duration::from_secs(number(1)),
            call,
        }
    }

    /// Checks what follows the creation of a user with password 1 at revision 10.
    fn check_after_creation(text: &str) -> Result<usize, String> {
        check(&history(&format!("0-1 create 1 10, {text}"))).map_err(|violation| violation.0)
    }

    #[test]
    fn possible_histories_pass() {
        for text in [
            "2-3 allow 1 10, 4-5 disable 2 11, 6-7 deny 1 11, 6-7 deny 2 11, 8-9 change 3 12, 10-11 allow 3 12",
            "2-3 create 2 refused, 4-5 delete 3 12, 6-7 change 4 refused, 8-9 missing, 10-11 create 5 14",
            // Concurrent writes take effect in any order, and reads may see them before their responses.
            "2-9 change 2 12, 3-9 change 3 11, 4-5 allow 3 11, 6-7 allow 2 12",
            // A write without a response takes effect late, or never.
            "2-3 change 2 unknown, 4-5 allow 1 10, 6-7 allow 2 11",
            "2-3 delete 2 unknown, 4-5 get 1 10",
            "2-3 change 2 11, 4-5 repeat 1 10, 6-7 allow 2 11",
            // Local logins may be as stale as they state, and newer than their revision.
            "2-3 delete 2 11, 8-9 allow 1 10 5",
            "2-3 deny 1 9 2",
            "2-5 change 2 11, 3-4 allow 2 10 0, 3-4 deny 1 10 0",
            "2-3 disable 2 unknown, 4-5 deny 1 11 0",
        ] {
            assert_eq!(check_after_creation(text), Ok(0), "{text}");
        }
    }

    #[test]
    fn impossible_histories_are_found() {
        for (text, finding) in [
            ("2-3 missing", "not linearizable"),
            ("2-3 create 2 11", "not linearizable"),
            ("2-3 delete 2 refused", "not linearizable"),
            ("2-3 disable 2 11, 4-5 allow 1 11", "not linearizable"),
            ("2-3 create 2 refused, 4-5 allow 2 11", "not linearizable"),
            ("2-9 change 2 11, 3-4 allow 2 11, 5-6 allow 1 10", "not linearizable"),
            ("2-3 allow 2 11, 4-5 change 2 unknown", "not linearizable"),
            ("2-3 delete 2 unknown, 4-5 missing, 6-7 get 1 10", "not linearizable"),
            ("2-3 change 2 11, 4-5 repeat 2 12", "two revisions"),
            ("2-3 repeat 1 refused", "and then refused"),
            ("2-3 create 2 refused, 4-5 allow 2 11 0", "never set"),
            ("2-3 allow 2 10 0, 4-5 change 2 11", "never set"),
            ("2-3 delete 2 11, 4-5 allow 1 11 9", "includes a later write"),
            ("2-3 deny 1 10 9, 4-5 delete 2 11", "includes its password"),
            ("2-3 delete 2 11, 8-9 allow 1 10 4", "staler than it states"),
            ("2-3 allow 1 9", "staler than it states"),
        ] {
            let found = check_after_creation(text).expect_err(text);
            assert!(found.contains(finding), "{text}: {found}");
        }
    }

    #[test]
    fn a_failure_shows_only_what_leads_to_it() {
        let text = "2-3 allow 1 10, 4-5 delete 2 11, 6-7 missing, 8-9 get 1 10, 10-11 create 3 12";
        let found = check_after_creation(text).unwrap_err();
        let starts: Vec<_> = found.lines().skip(1).map(|line| &line.trim()[..2]).collect();
        assert_eq!(starts, ["0.", "4.", "8."], "{found}");
    }

    #[test]
    fn a_search_that_is_given_up_is_no_violation() {
        let history = history("0-1 create 1 10, 2-3 change 2 11, 4-5 allow 2 11");
        assert_eq!(is_linearizable(&history, 2), None);
        assert_eq!(is_linearizable(&history, 3), Some(true));
    }
}
