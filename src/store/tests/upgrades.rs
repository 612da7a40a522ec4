//! Stronger password hashes after logins.

use super::*;

fn upgrade(upgrades: &[(&str, u64, &str)]) -> Command {
    let upgrade = |(user_id, if_revision, password): &(&str, u64, &str)| PasswordUpgrade {
        user_id: (*user_id).to_owned(),
        if_revision: *if_revision,
        password: PasswordRecord::new(*password),
    };
    Command::from(command::UpgradePasswords {
        owner: authenticator_key(BUILT_IN).into(),
        upgrades: upgrades.iter().map(upgrade).collect(),
    })
}

/// The users ann, bob and eve at the revisions 2, 3 and 4.
fn three_users() -> (TempDir, Store) {
    let (dir, store) = new_store();
    let users = ["ann", "bob", "eve"].map(create_user);
    apply_all(&store, [create_authenticator(BUILT_IN)].into_iter().chain(users));
    (dir, store)
}

fn password_of(store: &Store, user_id: &str) -> String {
    read(store, user_id).unwrap().password.expose().to_owned()
}

#[test]
fn an_upgrade_changes_only_the_password_hash() {
    let (_dir, store) = new_store();
    let user = NewUser {
        is_superuser: true,
        disabled: true,
        expires_at: Some(Timestamp(9)),
        attributes: BTreeMap::from([("tenant".to_owned(), "a".to_owned())]),
        ..new_user("$old$")
    };
    apply_all(&store, [create_authenticator(BUILT_IN), create_user_with("ann", user)]);
    let before = read(&store, "ann").unwrap();
    assert_eq!(apply(&store, upgrade(&[("ann", 2, "$new$")])), Reply::Done);
    let after = UserRecord {
        password: PasswordRecord::new("$new$"),
        revision: 3,
        updated_at: Timestamp(1003),
        ..before
    };
    assert_eq!(read(&store, "ann"), Some(after));
}

#[test]
fn users_that_have_changed_or_gone_are_skipped() {
    let (_dir, store) = three_users();
    apply_all(&store, [delete_user("bob")]);
    let upgrades = [
        ("ann", 2, "$new$"),
        ("bob", 3, "$new$"),
        ("eve", 3, "$new$"),
        ("zoe", 0, "$new$"),
    ];
    assert_eq!(apply(&store, upgrade(&upgrades)), Reply::Done);
    assert_eq!(password_of(&store, "ann"), "$new$");
    assert_eq!(
        (password_of(&store, "eve"), read(&store, "eve").unwrap().revision),
        ("$hash$".into(), 4)
    );
    assert_eq!(
        (read(&store, "bob"), read(&store, "zoe"), store.user_count()),
        (None, None, 2)
    );
}

#[test]
fn a_new_password_is_never_overwritten() {
    let (_dir, store) = three_users();
    let change = UserChange {
        password: Some(PasswordRecord::new("$changed$")),
        ..UserChange::default()
    };
    apply_all(&store, [update_user("ann", change), upgrade(&[("ann", 2, "$new$")])]);
    assert_eq!(
        (password_of(&store, "ann"), read(&store, "ann").unwrap().revision),
        ("$changed$".into(), 5)
    );

    // A recreated user is another user.
    apply_all(
        &store,
        [delete_user("bob"), create_user("bob"), upgrade(&[("bob", 3, "$new$")])],
    );
    assert_eq!(password_of(&store, "bob"), "$hash$");
}

#[test]
fn only_the_first_of_two_upgrades_of_a_user_is_applied() {
    let (_dir, store) = three_users();
    apply_all(
        &store,
        [
            upgrade(&[("ann", 2, "$first$"), ("ann", 2, "$within$")]),
            upgrade(&[("ann", 2, "$second$")]),
        ],
    );
    assert_eq!(
        (password_of(&store, "ann"), read(&store, "ann").unwrap().revision),
        ("$first$".into(), 5)
    );
}

#[test]
fn an_upgrade_for_a_deleted_authenticator_changes_nothing() {
    let (_dir, store) = three_users();
    let replies = apply_all(
        &store,
        [delete_authenticator(BUILT_IN), upgrade(&[("ann", 2, "$new$")])],
    );
    assert_eq!(replies[1], Reply::Done);
    assert_eq!((read(&store, "ann"), store.user_count()), (None, 0));
}

#[test]
fn upgrades_do_not_depend_on_runs_retries_and_restarts() {
    let upgrades = [("ann", 2, "$new$"), ("bob", 9, "$new$")];
    let commands = [create_authenticator(BUILT_IN), create_user("ann"), create_user("bob")];
    let mut log: Vec<_> = (1..)
        .zip(commands)
        .map(|(index, command)| request(index, "", command))
        .collect();
    // A retried command.
    log.push(request(4, "once", upgrade(&upgrades)));
    log.push(request(5, "once", upgrade(&upgrades)));
    let (dir, whole) = new_store();
    let outcomes = whole.apply(&log).unwrap();
    assert_eq!((outcomes[3].revision, outcomes[4].revision), (4, 4));
    assert_eq!(read(&whole, "ann").unwrap().revision, 4);
    let (_dir, cut) = new_store();
    for entry in log {
        cut.apply(&[entry]).unwrap();
    }
    assert_eq!(contents(&cut), contents(&whole));
    let before = contents(&whole);
    drop(whole);
    let (again, damage) = open(dir.path(), None);
    assert_eq!((contents(&again), damage), (before, None));
}
