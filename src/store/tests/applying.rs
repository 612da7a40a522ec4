//! Commands: how they are applied, repeated and kept over restarts.

use super::*;
use crate::writes::requests;

#[test]
fn the_state_does_not_depend_on_how_entries_are_grouped_into_runs() {
    let log = sample_log();
    let whole = new_store();
    let outcomes = whole.1.apply(&log).unwrap();
    for size in [1, 3, 7] {
        let cut = new_store();
        let pieces: Vec<_> = log.chunks(size).flat_map(|run| cut.1.apply(run).unwrap()).collect();
        assert_eq!(pieces, outcomes);
        assert_eq!(contents(&cut.1), contents(&whole.1));
    }
}

/// If it fails, nodes of two versions get different states from the same log.
#[test]
fn the_state_after_a_known_log_has_a_known_hash() {
    let (_dir, store) = new_store();
    store.apply(&sample_log()).unwrap();
    assert_eq!(format!("{:016x}", store.applied().state_hash), "0ab6ecd235d71e68");
}

#[test]
fn a_printed_command_shows_no_secret() {
    let change = AuthenticatorChange {
        settings: Some("{\"password\": \"hunter2\"}".into()),
        ..AuthenticatorChange::default()
    };
    let key = authenticator_key(BUILT_IN);
    let commands = [
        command::UpdateAuthenticator { key, change }.into(),
        create_user_with("ann", new_user("hunter2")),
    ];
    assert!(!format!("{commands:?}").contains("hunter2"));
}

#[test]
fn another_state_has_another_hash() {
    let log = sample_log();
    let (_one, one) = new_store();
    let (_other, other) = new_store();
    one.apply(&log).unwrap();
    other.apply(&log[..5]).unwrap();
    other.apply(&[entry(5, Payload::Blank)]).unwrap();
    other.apply(&log[6..]).unwrap();
    assert_ne!(one.applied().state_hash, other.applied().state_hash);
}

#[test]
fn no_entry_is_applied_twice_not_even_the_first() {
    let (_dir, store) = new_store();
    store.apply(&[entry(0, Payload::Blank)]).unwrap();
    assert!(store.apply(&[entry(0, Payload::Blank)]).is_err());
}

#[test]
fn the_revision_of_a_record_is_the_index_of_its_last_change() {
    let (_dir, store) = new_store();
    apply_all(&store, [create_authenticator(BUILT_IN), create_user("ann")]);
    assert_eq!(read(&store, "ann").unwrap().revision, 2);
    let change = UserChange {
        is_superuser: Some(true),
        ..UserChange::default()
    };
    assert_eq!(apply_if(&store, 2, update_user("ann", change)), Reply::Done);
    let ann = read(&store, "ann").unwrap();
    assert_eq!(
        (ann.revision, ann.updated_at, ann.is_superuser),
        (3, Timestamp(1000), true)
    );
    assert_eq!(ann.password.expose(), "$hash$");
}

#[test]
fn the_reply_is_the_record_as_it_is_stored() {
    let (_dir, store) = new_store();
    let replied = |command| {
        let index = store.applied().index + 1;
        store.apply(&[request(index, "", command)]).unwrap().remove(0).reply
    };
    let created = replied(create_authenticator(BUILT_IN));
    assert_eq!(
        created,
        Reply::Authenticator(store.authenticator(&authenticator_key(BUILT_IN)).unwrap().into())
    );
    let change = AuthenticatorChange {
        enabled: Some(false),
        ..AuthenticatorChange::default()
    };
    let key = authenticator_key(BUILT_IN);
    let Reply::Authenticator(before) = created else {
        unreachable!()
    };
    let changed = replied(Command::from(command::UpdateAuthenticator {
        key: key.clone(),
        change,
    }));
    let expected = AuthenticatorRecord {
        enabled: false,
        revision: 2,
        updated_at: Timestamp(1002),
        ..*before
    };
    assert_eq!(changed, Reply::Authenticator(expected.clone().into()));
    let position = Position::Front;
    assert_eq!(
        replied(command::MoveAuthenticator { key, position }.into()),
        Reply::Chain(vec![expected])
    );

    let user = NewUser {
        expires_at: Some(Timestamp(9)),
        disabled: true,
        ..new_user("x")
    };
    replied(create_user_with("ann", user));
    let change = UserChange {
        expires_at: Some(None),
        ..UserChange::default()
    };
    let Reply::User { user, .. } = replied(update_user("ann", change)) else {
        panic!("no user")
    };
    assert_eq!(read(&store, "ann"), Some(UserRecord::clone(&user)));
    assert_eq!((user.expires_at, user.disabled), (None, true));
}

#[test]
fn the_state_survives_a_restart() {
    let (dir, store) = new_store();
    store.apply(&sample_log()).unwrap();
    let before = contents(&store);
    store.close().unwrap();
    let (store, damage) = open(dir.path(), None);
    assert_eq!((contents(&store), damage), (before, None));
}

#[test]
fn the_state_survives_a_restart_without_a_clean_shutdown() {
    let (dir, store) = new_store();
    store.apply(&sample_log()).unwrap();
    let before = contents(&store);
    drop(store);
    let (store, damage) = open(dir.path(), None);
    assert_eq!((contents(&store), damage), (before, None));
}

#[test]
fn a_deleted_user_stays_deleted_after_a_restart() {
    let (dir, store) = new_store();
    apply_all(
        &store,
        [create_authenticator(BUILT_IN), create_user("ann"), delete_user("ann")],
    );
    store.close().unwrap();
    drop(store);
    let (store, _) = open(dir.path(), None);
    assert_eq!((read(&store, "ann"), store.user_count()), (None, 0));
}

#[test]
fn a_closed_store_applies_nothing() {
    let (_dir, store) = new_store();
    store.close().unwrap();
    assert!(store.apply(&[entry(1, Payload::Blank)]).is_err());
}

#[test]
fn a_retried_request_is_applied_once() {
    let (dir, store) = new_store();
    apply_all(&store, [create_authenticator(BUILT_IN)]);
    let first = store
        .apply(&[request(2, "r", create_user("ann")), request(3, "r", create_user("ann"))])
        .unwrap();
    let reply = Reply::User {
        key: user_key("ann"),
        user: read(&store, "ann").unwrap().into(),
    };
    assert_eq!(first, vec![Outcome { revision: 2, reply }; 2]);

    drop(store);
    let (store, _) = open(dir.path(), None);
    assert_eq!(store.apply(&[request(4, "r", create_user("ann"))]).unwrap(), first[..1]);

    let file = write_snapshot(&store, dir.path());
    let (_other, other) = new_store();
    install(&other, &file).unwrap();
    assert_eq!(other.apply(&[request(5, "r", create_user("ann"))]).unwrap(), first[..1]);
}

#[test]
fn two_operators_can_use_the_same_request_id() {
    let (_dir, store) = new_store();
    let options = WriteOptions {
        request_id: "r".into(),
        ..WriteOptions::by("another")
    };
    let first = command_entry(1, 1, options, create_authenticator(BUILT_IN));
    let second = request(2, "r", create_user("ann"));
    let outcomes = store.apply(&[first, second]).unwrap();
    assert_eq!(outcomes[1].revision, 2);
    assert!(read(&store, "ann").is_some());
}

#[test]
fn the_oldest_request_is_forgotten_first() {
    let (_dir, store) = new_store();
    let bound = requests::MAX_REMEMBERED as u64;
    let admin = |index, id: u64| request(index, &format!("r{id}"), create_operator("a", Role::Admin));
    store
        .apply(&(0..=bound).map(|n| admin(n + 1, n)).collect::<Vec<_>>())
        .unwrap();
    let again = store.apply(&[admin(bound + 2, 0), admin(bound + 3, bound)]).unwrap();
    assert_eq!(
        again.iter().map(|outcome| outcome.revision).collect::<Vec<_>>(),
        [bound + 2, bound + 1]
    );
}

#[test]
fn an_import_counts_each_row_and_the_last_row_of_a_name_wins() {
    let (_dir, store) = new_store();
    apply_all(
        &store,
        [
            create_authenticator(BUILT_IN),
            import(OnConflict::Replace, &[("old", "1"), ("same", "1")]),
        ],
    );
    let rows = [("old", "2"), ("same", "1"), ("new", "1"), ("new", "2")];
    let reply = apply(&store, import(OnConflict::Replace, &rows));
    assert_eq!(
        reply,
        Reply::Imported(ImportCounts {
            created: 1,
            replaced: 2,
            unchanged: 1,
            skipped: 0,
            restrictions_lifted: 0
        })
    );
    assert_eq!(read(&store, "new").unwrap().password.expose(), "2");
    assert_eq!(read(&store, "same").unwrap().revision, 2);

    let reply = apply(
        &store,
        import(OnConflict::Skip, &[("old", "3"), ("newer", "1"), ("newer", "2")]),
    );
    assert_eq!(
        reply,
        Reply::Imported(ImportCounts {
            created: 1,
            replaced: 1,
            unchanged: 0,
            skipped: 1,
            restrictions_lifted: 0
        })
    );
    assert_eq!(read(&store, "old").unwrap().password.expose(), "2");
    assert_eq!(read(&store, "newer").unwrap().password.expose(), "2");
}

fn delete_users(authenticator: &str, user_ids: &[&str]) -> Command {
    Command::from(command::DeleteUsers {
        owner: authenticator_key(authenticator).into(),
        user_ids: user_ids.iter().map(|id| (*id).to_owned()).collect(),
    })
}

#[test]
fn deleting_many_users_counts_those_that_do_not_exist() {
    let (_dir, store) = new_store();
    apply_all(
        &store,
        [create_authenticator(BUILT_IN), create_authenticator("other")]
            .into_iter()
            .chain(["ann", "bob", "cid"].map(create_user)),
    );
    let reply = apply(&store, delete_users(BUILT_IN, &["ann", "nobody", "cid", ""]));
    assert_eq!(reply, Reply::UsersDeleted { deleted: 2, missing: 2 });
    assert_eq!(names(&store.users(&query(10)).unwrap()), ["bob"]);
    assert_eq!((read(&store, "ann"), store.user_count()), (None, 1));
    let reply = apply(&store, delete_users("other", &["bob"]));
    assert_eq!(reply, Reply::UsersDeleted { deleted: 0, missing: 1 });
    assert!(read(&store, "bob").is_some());
}

#[test]
fn a_retried_deletion_spares_users_that_were_created_since() {
    let (_dir, store) = new_store();
    apply_all(&store, [create_authenticator(BUILT_IN), create_user("ann")]);
    let first = store
        .apply(&[request(3, "r", delete_users(BUILT_IN, &["ann", "bob"]))])
        .unwrap();
    apply_all(&store, [create_user("bob")]);
    let again = store
        .apply(&[request(5, "r", delete_users(BUILT_IN, &["ann", "bob"]))])
        .unwrap();
    assert_eq!(again, first);
    let reply = Reply::UsersDeleted { deleted: 1, missing: 1 };
    assert_eq!(first, [Outcome { revision: 3, reply }]);
    assert!(read(&store, "bob").is_some());
}

#[test]
fn deleting_many_users_does_not_depend_on_runs() {
    let log: Vec<_> = [
        create_authenticator(BUILT_IN),
        create_user("ann"),
        create_user("bob"),
        delete_users(BUILT_IN, &["bob", "cid"]),
        create_user("bob"),
        delete_users(BUILT_IN, &["ann"]),
    ]
    .into_iter()
    .zip(1..)
    .map(|(command, index)| request(index, "", command))
    .collect();
    let (_whole, whole) = new_store();
    let (_cut, cut) = new_store();
    let outcomes = whole.apply(&log).unwrap();
    let pieces: Vec<_> = log.chunks(1).flat_map(|run| cut.apply(run).unwrap()).collect();
    assert_eq!(pieces, outcomes);
    assert_eq!(contents(&cut), contents(&whole));
    assert_eq!(names(&whole.users(&query(10)).unwrap()), ["bob"]);
}

#[test]
fn deleting_an_authenticator_deletes_its_users() {
    let (_dir, store) = new_store();
    apply_all(
        &store,
        [
            create_authenticator(BUILT_IN),
            create_authenticator("other"),
            create_user("ann"),
        ],
    );
    let delete = || delete_authenticator(BUILT_IN);
    let replies = apply_all(&store, [create_user("bob"), delete(), delete()]);
    assert_eq!(
        replies[1],
        Reply::AuthenticatorDeleted {
            existed: true,
            users: 2
        }
    );
    assert_eq!(
        replies[2],
        Reply::AuthenticatorDeleted {
            existed: false,
            users: 0
        }
    );
    assert_eq!(
        (read(&store, "ann"), store.user_count(), store.authenticators().len()),
        (None, 0, 1)
    );
}

#[test]
fn authenticators_are_moved_and_reordered() {
    let (_dir, store) = new_store();
    apply_all(&store, ["a", "b", "c"].map(create_authenticator));
    let order = |store: &Store| {
        store
            .authenticators()
            .into_iter()
            .map(|a| a.key.id)
            .collect::<Vec<_>>()
            .concat()
    };
    let put = |id: &str, position| {
        apply(
            &store,
            Command::from(command::MoveAuthenticator {
                key: authenticator_key(id),
                position,
            }),
        );
        order(&store)
    };
    assert_eq!(put("c", Position::Front), "cab");
    assert_eq!(put("c", Position::After("a".into())), "acb");
    assert_eq!(put("b", Position::Before("a".into())), "bac");
    assert_eq!(put("b", Position::Rear), "acb");
    let ids = ["b", "a", "c"].map(String::from).to_vec();
    apply(
        &store,
        Command::from(command::ReorderAuthenticators {
            chain: "global".into(),
            ids,
            expected: None,
        }),
    );
    assert_eq!(order(&store), "bac");
}

#[test]
fn only_changes_of_authenticators_are_announced_to_their_followers() {
    let (_dir, store) = new_store();
    let mut authenticators = store.watch_authenticators();
    let mut applied = store.watch_applied();
    apply_all(&store, [create_authenticator(BUILT_IN)]);
    assert!(authenticators.has_changed().unwrap());
    assert_eq!(*authenticators.borrow_and_update(), store.authenticators_version());
    apply_all(&store, [create_user("ann"), create_authenticator(BUILT_IN)]);
    assert!(!authenticators.has_changed().unwrap());
    assert_eq!(*applied.borrow_and_update(), 3);
}

#[test]
fn settings_have_defaults() {
    let (_dir, store) = new_store();
    assert_eq!(*store.settings(), Default::default());
    let change = SettingsChange {
        no_authenticator: Some(NoAuthenticator::Deny),
        ..SettingsChange::default()
    };
    apply(&store, command::UpdateSettings { change }.into());
    let settings = store.settings();
    assert_eq!(
        (settings.no_authenticator, settings.revision),
        (NoAuthenticator::Deny, 1)
    );
    assert_eq!(settings.max_staleness, Duration::from_secs(300));
}

#[test]
fn several_users_are_created_in_one_command_and_a_retry_creates_none() {
    let (_dir, store) = new_store();
    apply_all(&store, [create_authenticator(BUILT_IN), create_authenticator("other")]);
    let other_ann = UserKey {
        authenticator: "other".into(),
        ..user_key("ann")
    };
    let users = vec![(user_key("ann"), new_user("one")), (other_ann, new_user("two"))];
    let created = request(3, "both", command::CreateUsers { users: users.clone() }.into());
    assert!(matches!(&store.apply(&[created]).unwrap()[0].reply, Reply::User { key, .. } if *key == user_key("ann")));
    for (authenticator, password) in [(BUILT_IN, "one"), ("other", "two")] {
        let user = store.user("global", authenticator, "ann").unwrap();
        assert_eq!((user.password.expose(), user.revision), (password, 3));
    }
    apply_all(&store, [delete_user("ann")]);
    let again = store
        .apply(&[request(5, "both", command::CreateUsers { users }.into())])
        .unwrap();
    assert_eq!((again[0].revision, &again[0].reply), (3, &Reply::Done));
    assert!(read(&store, "ann").is_none());
    assert_eq!(store.user_count(), 1);
}
