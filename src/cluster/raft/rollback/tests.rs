//! Tests how the marks of the other nodes decide whether a log is complete.

use openraft::testing::log_id;

use super::*;

fn at(term: u64, index: u64) -> Option<LogId> {
    Some(log_id::<TypeConfig>(term, 1, index))
}

/// Checks the log of node 1, one of three voters, after responses of other nodes: their marks for node 1, and whether they are
/// rolled back.
fn check(last: Option<LogId>, responses: &[(u64, Option<LogId>, bool)]) -> LogCheck {
    let mut state = GuardState::default();
    for (id, mark, is_rolled_back) in responses {
        state.record_response(
            1,
            *id,
            MarksResponse {
                mark: *mark,
                is_rolled_back: *is_rolled_back,
            },
        );
    }
    state.check_log(1, &[[1, 2, 3].into()], last, true)
}

/// `None` if nothing is lost.
fn are_resent(check: LogCheck) -> Option<bool> {
    match check {
        LogCheck::Failed(lost) => Some(lost.are_resent()),
        _ => None,
    }
}

#[test]
fn a_log_is_complete_once_a_majority_has_responded_and_no_mark_is_beyond_its_end() {
    assert_eq!(check(at(1, 9), &[]), LogCheck::Pending);
    assert_eq!(check(at(1, 9), &[(2, at(1, 9), false)]), LogCheck::Complete);
    assert_eq!(check(at(1, 9), &[(2, None, false)]), LogCheck::Complete);
    assert_eq!(
        check(at(2, 5), &[(2, at(1, 9), false)]),
        LogCheck::Complete,
        "a later term"
    );
}

#[test]
fn one_mark_beyond_the_end_of_the_log_reveals_an_older_copy() {
    let responses = [(2, at(1, 4), false), (3, at(1, 9), false)];
    assert_eq!(are_resent(check(at(1, 4), &responses)), Some(false));
    let uncommitted_end = check(at(1, 12), &[(3, at(2, 9), false)]);
    assert_eq!(are_resent(uncommitted_end), Some(false));
}

#[test]
fn entries_are_sent_again_if_the_others_have_no_majority_of_complete_logs() {
    let responses = [(2, at(1, 9), true), (3, at(1, 9), false)];
    assert_eq!(are_resent(check(at(1, 4), &responses)), Some(true));
    let mut state = GuardState::default();
    state.raise_mark(1, at(1, 9));
    let one_of_two = state.check_log(1, &[[1, 2].into()], at(1, 4), true);
    assert_eq!(are_resent(one_of_two), Some(true));
}

#[test]
fn a_new_node_is_complete_at_once_and_the_only_voter_after_it_has_waited() {
    let state = GuardState::default();
    assert_eq!(state.check_log(1, &[], None, false), LogCheck::Complete);
    let only_voter = [[1].into()];
    assert_eq!(state.check_log(1, &only_voter, at(1, 4), false), LogCheck::Pending);
    assert_eq!(state.check_log(1, &only_voter, at(1, 4), true), LogCheck::Complete);
}

#[test]
fn a_copy_from_before_other_voters_joined_is_detected() {
    let mut state = GuardState::default();
    let mut request = MarksRequest {
        from: 2,
        senders_mark: at(1, 9),
        receivers_mark: at(1, 9),
        voters: vec![[1, 2, 3].into()],
    };
    state.record_request(1, &request);
    let only_voter = [[1].into()];
    assert_eq!(are_resent(state.check_log(1, &only_voter, at(1, 4), true)), Some(false));
    request.voters = vec![[1, 2].into()];
    state.record_request(1, &request);
    assert_eq!(are_resent(state.check_log(1, &only_voter, at(1, 4), true)), Some(true));
}

#[test]
fn a_complete_log_stays_complete_when_voters_are_added() {
    let state = GuardState {
        check: LogCheck::Complete,
        ..GuardState::default()
    };
    assert_eq!(
        state.check_log(1, &[[1, 2, 3].into()], at(1, 4), true),
        LogCheck::Complete
    );
}

#[test]
fn the_message_explains_how_to_replace_the_node() {
    let LogCheck::Failed(lost) = check(at(1, 4), &[(2, at(1, 9), false)]) else {
        panic!("nothing is lost")
    };
    let message = lost.to_string();
    for part in [
        "ends at revision 5",
        "acknowledged revision 10",
        "`portcullis cluster remove 1`",
    ] {
        assert!(message.contains(part), "{message}");
    }
}
