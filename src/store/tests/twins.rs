//! One command changes a user and its twins. The store does not compare their names.

use portcullis_model::auth::encoding;

use super::*;

fn with_twins(own: Command, twins: impl Into<Vec<Command>>) -> Command {
    command::WithTwins {
        own,
        twins: twins.into(),
    }
    .into()
}

fn disable(name: &str) -> Command {
    update_user(
        name,
        UserChange {
            disabled: Some(true),
            ..UserChange::default()
        },
    )
}

fn with_pair() -> (TempDir, Store) {
    let (dir, store) = new_store();
    accept(&store, command::SetClusterVersion(NEWEST_VERSION));
    apply_all(
        &store,
        [create_authenticator(BUILT_IN), create_user("ann"), create_user("twin")],
    );
    (dir, store)
}

#[test]
fn a_refused_twin_undoes_the_whole_change() {
    let (_dir, store) = with_pair();
    let too_large = UserChange {
        client_id: Some("x".repeat(70_000)),
        ..UserChange::default()
    };
    let changes = store.change_count();
    for wrong in [update_user("twin", too_large), create_operator("thief", Role::Admin)] {
        refusal_of(&store, with_twins(disable("ann"), [disable("twin"), wrong]));
        assert!(!read(&store, "ann").unwrap().disabled && !read(&store, "twin").unwrap().disabled);
        assert_eq!(store.change_count(), changes);
    }
}

#[test]
fn a_twin_that_was_deleted_meanwhile_stays_deleted() {
    let (_dir, store) = with_pair();
    let rows = import(OnConflict::Replace, &[("gone", "$new$"), ("twin", "$new$")]);
    let revision = accept(&store, with_twins(disable("ann"), [disable("gone"), rows]));
    assert_eq!(read(&store, "gone"), None);
    assert_eq!(
        ["ann", "twin"].map(|name| read(&store, name).unwrap().revision),
        [revision; 2]
    );
    assert_eq!(store.changes().filter(|change| change.revision == revision).count(), 2);
}

#[test]
fn a_change_with_twins_within_another_is_not_decoded() {
    let change = || with_twins(disable("ann"), [disable("twin")]);
    for version in [1, NEWEST_VERSION] {
        let read_back = |command: &Command| {
            let bytes = encoding::encode(version, command).unwrap();
            encoding::decode::<Command>(&bytes).map(|(command, _)| command)
        };
        assert!(read_back(&with_twins(change(), [disable("twin")])).is_err());
        assert!(read_back(&with_twins(disable("ann"), [change()])).is_err());
        assert_eq!(read_back(&change()), Ok(change()));
    }
}

/// Postcard has no limit on depth, and spends one byte on a level.
#[test]
fn endless_nesting_does_not_overflow_the_stack() {
    let mut bytes = encoding::encode_frame(&with_twins(disable("ann"), [disable("twin")])).unwrap();
    let variant = bytes[1];
    bytes.truncate(1);
    bytes.resize(1_000_000, variant);
    assert!(encoding::decode::<Command>(&bytes).is_err());
}
