//! One command changes a user and its twins. The store does not compare their names.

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
