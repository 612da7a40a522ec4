//! A request id that is used again for another change.

use super::*;

fn disable(user_id: &str, disabled: bool) -> Command {
    let change = UserChange {
        disabled: Some(disabled),
        ..UserChange::default()
    };
    update_user(user_id, change)
}

#[test]
fn only_a_retry_gets_the_first_outcome_and_no_other_change_is_stored() {
    let commands = [
        disable("ann", true),
        disable("ann", false),
        disable("bob", true),
        delete_user("ann"),
        create_user("cy"),
        import(OnConflict::Replace, &[("dan", "1")]),
        import(OnConflict::Replace, &[("eve", "1")]),
        create_authenticator("second"),
        delete_authenticator("missing"),
        delete_authenticator(BUILT_IN),
    ];
    for first in &commands {
        let (_dir, store) = new_store();
        apply_all(
            &store,
            [create_authenticator(BUILT_IN), create_user("ann"), create_user("bob")],
        );
        store.apply(&[request(4, "job", first.clone())]).unwrap();
        apply(&store, create_operator("later", Role::Admin));
        let state = store.applied().state_hash;
        for (index, second) in (6..).zip(&commands) {
            let outcome = store.apply(&[request(index, "job", second.clone())]).unwrap().remove(0);
            let is_refused = outcome.reply == Reply::Refused(Refusal::reused_request_id(4));
            assert_eq!(is_refused, first != second, "{first:?}, then {second:?}: {outcome:?}");
            // Release 0.1.0 stores nothing either, and the nodes of both releases must agree.
            assert_eq!(store.applied().state_hash, state);
        }
    }
}
