//! Why commands are refused. A refused command changes nothing.

use super::*;

fn refusal(reply: Reply) -> Refusal {
    match reply {
        Reply::Refused(refusal) => refusal,
        other => panic!("not refused: {other:?}"),
    }
}

/// The refusal of a command by a store with some records, which stay as they are.
fn refused(command: Command) -> Refusal {
    refused_with(command, apply)
}

fn refused_at_revision(revision: u64, command: Command) -> String {
    refused_with(command, |store, command| apply_if(store, revision, command)).to_string()
}

fn refused_with(command: Command, apply: impl Fn(&Store, Command) -> Reply) -> Refusal {
    let (_dir, store) = new_store();
    let existing = [
        create_authenticator(BUILT_IN),
        create_authenticator("jwt"),
        create_user("ann"),
        create_operator("root", Role::Admin),
        create_operator("viewer", Role::Viewer),
    ];
    apply_all(&store, existing);
    let mut before = (format!("{:?}", contents(&store)), store.applied());
    let refusal = refusal(apply(&store, command));
    let applied = store.applied();
    before.0 = before.0.replace(&format!("{:?}", before.1), &format!("{applied:?}"));
    assert_eq!(format!("{:?}", contents(&store)), before.0);
    refusal
}

fn message(command: Command) -> String {
    refused(command).to_string()
}

#[test]
fn an_existing_user_is_not_created() {
    assert_eq!(message(create_user("ann")), "user `ann` already exists");
}

#[test]
fn a_user_needs_an_authenticator() {
    let key = UserKey {
        authenticator: "nowhere".into(),
        ..user_key("bob")
    };
    let command = Command::from(command::CreateUsers {
        users: vec![(key, new_user("x"))],
    });
    assert_eq!(
        refused(command),
        Refusal::NotFound {
            kind: "authenticator".into(),
            name: "nowhere".into()
        }
    );
}

fn create_in(authenticators: &[&str], user_id: &str) -> Command {
    let key = |authenticator: &&str| UserKey {
        authenticator: (*authenticator).into(),
        ..user_key(user_id)
    };
    Command::from(command::CreateUsers {
        users: authenticators.iter().map(|id| (key(id), new_user("x"))).collect(),
    })
}

#[test]
fn of_several_users_all_or_none_are_created() {
    assert_eq!(
        message(create_in(&["jwt", BUILT_IN], "ann")),
        format!("user `ann` of `{BUILT_IN}` already exists")
    );
    assert_eq!(
        message(create_in(&[BUILT_IN, "nowhere"], "bob")),
        "authenticator `nowhere` does not exist"
    );
    assert_eq!(
        message(create_in(&["jwt", "jwt"], "bob")),
        "user `bob` of `jwt` already exists"
    );
}

#[test]
fn names_are_not_empty_or_too_long_and_contain_no_nul() {
    assert_eq!(message(create_user("")), "`user_id`: must not be empty");
    assert_eq!(message(create_user("a\0b")), "`user_id`: must not contain NUL");
    assert_eq!(
        message(create_user(&"a".repeat(1025))),
        "`user_id`: has 1025 bytes, the limit is 1024"
    );
    assert_eq!(message(create_authenticator("")), "`id`: must not be empty");
    assert_eq!(message(create_operator("", Role::Viewer)), "`id`: must not be empty");
}

#[test]
fn a_record_that_is_too_large_for_the_database_is_refused() {
    let attributes = BTreeMap::from([("note".to_owned(), "x".repeat(20_000))]);
    let user = NewUser {
        attributes: attributes.clone(),
        ..new_user("x")
    };
    assert!(matches!(refused(create_user_with("bob", user)), Refusal::Invalid { field, .. } if field == "attributes"));
    let change = UserChange {
        attributes: Some(attributes),
        ..UserChange::default()
    };
    assert!(matches!(refused(update_user("ann", change)), Refusal::Invalid { field, .. } if field == "attributes"));
}

#[test]
fn a_missing_user_is_not_changed_or_deleted() {
    let update = update_user("bob", UserChange::default());
    assert_eq!(message(update), "user `bob` does not exist");
    assert_eq!(message(delete_user("bob")), "user `bob` does not exist");
}

#[test]
fn users_of_a_missing_authenticator_are_not_deleted() {
    let command = |authenticator: &str| {
        Command::from(command::DeleteUsers {
            owner: authenticator_key(authenticator).into(),
            user_ids: vec!["ann".into()],
        })
    };
    assert_eq!(message(command("nowhere")), "authenticator `nowhere` does not exist");
    assert_eq!(message(command("")), "`authenticator`: must not be empty");
}

#[test]
fn a_record_at_another_revision_is_not_changed_or_deleted() {
    let key = authenticator_key(BUILT_IN);
    let change = AuthenticatorChange::default();
    let authenticator = "authenticator `password_based:built_in_database` is at revision 1, not 2";
    let settings = SettingsChange::default();
    for (command, message) in [
        (delete_user("ann"), "user `ann` is at revision 3, not 2"),
        (
            update_user("ann", UserChange::default()),
            "user `ann` is at revision 3, not 2",
        ),
        (command::UpdateAuthenticator { key, change }.into(), authenticator),
        (delete_authenticator(BUILT_IN), authenticator),
        (
            command::DeleteOperator { id: "viewer".into() }.into(),
            "operator `viewer` is at revision 5, not 2",
        ),
        (
            command::UpdateSettings { change: settings }.into(),
            "settings `cluster` is at revision 0, not 2",
        ),
    ] {
        assert_eq!(refused_at_revision(2, command), message);
    }
}

#[test]
fn an_import_with_an_invalid_row_is_refused() {
    let command = import(OnConflict::Replace, &[("bob", "1"), ("ann", "2"), ("", "3")]);
    assert_eq!(message(command), "`rows[2].user_id`: must not be empty");
}

#[test]
fn an_existing_authenticator_is_not_created() {
    assert_eq!(
        message(create_authenticator("jwt")),
        "authenticator `jwt` already exists"
    );
}

#[test]
fn a_missing_authenticator_is_not_changed_or_moved() {
    let key = authenticator_key("x");
    let change = AuthenticatorChange::default();
    let update = Command::from(command::UpdateAuthenticator {
        key: key.clone(),
        change,
    });
    assert_eq!(message(update), "authenticator `x` does not exist");
    let place = Command::from(command::MoveAuthenticator {
        key,
        position: Position::Front,
    });
    assert_eq!(message(place), "authenticator `x` does not exist");
}

#[test]
fn an_authenticator_is_moved_next_to_another_existing_one() {
    let place = |position| {
        Command::from(command::MoveAuthenticator {
            key: authenticator_key("jwt"),
            position,
        })
    };
    assert_eq!(
        message(place(Position::Before("x".into()))),
        "authenticator `x` does not exist"
    );
    assert_eq!(
        message(place(Position::After("jwt".into()))),
        "`position`: must name another authenticator"
    );
}

#[test]
fn a_new_order_names_each_authenticator_once() {
    let reorder = |chain: &str, ids: &[&str]| {
        Command::from(command::ReorderAuthenticators {
            chain: chain.into(),
            ids: ids.iter().map(|id| (*id).to_owned()).collect(),
            expected: None,
        })
    };
    let errors = message(reorder("global", &["jwt", "x", "jwt"]));
    assert_eq!(
        errors,
        format!("`ids`: missing: `{BUILT_IN}`; unknown: `x`; named twice: `jwt`")
    );
    assert_eq!(message(reorder("nowhere", &["jwt"])), "chain `nowhere` does not exist");
}

#[test]
fn the_last_admin_is_not_deleted() {
    let delete = |id: &str| command::DeleteOperator { id: id.into() }.into();
    assert_eq!(message(delete("root")), "`id`: the last admin cannot be deleted");
    assert_eq!(message(delete("nobody")), "operator `nobody` does not exist");
    assert_eq!(
        message(create_operator("root", Role::Viewer)),
        "operator `root` already exists"
    );

    let (_dir, store) = new_store();
    let replies = apply_all(
        &store,
        [
            create_operator("a", Role::Admin),
            create_operator("b", Role::Admin),
            delete("a"),
            delete("b"),
        ],
    );
    assert_eq!(replies[2], Reply::Done);
    assert_eq!(
        refusal(replies[3].clone()).to_string(),
        "`id`: the last admin cannot be deleted"
    );
}

#[test]
fn the_maximum_staleness_is_more_than_zero() {
    let change = SettingsChange {
        max_staleness: Some(Duration::ZERO),
        ..SettingsChange::default()
    };
    let command = command::UpdateSettings { change }.into();
    assert_eq!(message(command), "`max_staleness`: must be more than zero");
}

#[test]
fn refusals_shorten_long_names() {
    let endless = "é".repeat(100_000);
    let delete = delete_user(&endless);
    let reorder = Command::from(command::ReorderAuthenticators {
        chain: "global".into(),
        ids: vec![endless.clone(), endless],
        expected: None,
    });
    for command in [delete, reorder] {
        assert!(message(command).len() < 2048);
    }
}
