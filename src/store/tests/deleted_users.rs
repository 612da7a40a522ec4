//! Deleted users that can be restored.

use super::accounts::{MINUTE, apply_at};
use super::*;

const ANN: &str = "ann";

fn delete_restorable(user_id: &str) -> Command {
    Command::from(command::DeleteUser {
        key: user_key(user_id),
        can_restore: true,
    })
}

fn restore(user_id: &str, deletion: u64) -> Command {
    Command::from(command::RestoreUser {
        key: user_key(user_id),
        deletion,
    })
}

fn is_missing(reply: &Reply) -> bool {
    matches!(reply, Reply::Refused(Refusal::NotFound { kind, .. }) if kind == "deleted user")
}

/// A store from which the user ann was just deleted, and the revision of the deletion.
fn without_ann() -> (TempDir, Store, UserRecord, u64) {
    let (dir, store) = new_store();
    apply_all(&store, [create_authenticator(BUILT_IN), create_user(ANN)]);
    let ann = read(&store, ANN).unwrap();
    assert_eq!(apply_at(&store, 0, delete_restorable(ANN)), Reply::Done);
    assert_eq!((read(&store, ANN), store.user_count()), (None, 0));
    let deletion = store.applied().index;
    (dir, store, ann, deletion)
}

#[test]
fn a_restored_user_has_its_password_again() {
    let (_dir, store, ann, deletion) = without_ann();
    assert_eq!(apply_at(&store, 30 * MINUTE - 1, restore(ANN, deletion)), Reply::Done);
    let expected = UserRecord {
        revision: store.applied().index,
        updated_at: Timestamp(30 * MINUTE - 1),
        ..ann
    };
    assert_eq!(read(&store, ANN), Some(expected));
    assert!(is_missing(&apply_at(&store, 0, restore("ann", deletion))), "only once");
}

#[test]
fn a_deleted_user_is_forgotten_after_half_an_hour() {
    let (_dir, store, _, deletion) = without_ann();
    apply_at(
        &store,
        30 * MINUTE,
        command::RetireNode { id: 4, incarnation: 9 }.into(),
    );
    assert!(is_missing(&apply_at(&store, 0, restore(ANN, deletion))));
}

#[test]
fn a_name_that_exists_again_is_not_overwritten() {
    let (_dir, store, _, deletion) = without_ann();
    apply_at(&store, 0, create_user_with(ANN, new_user("$another$")));
    let refused = apply_at(&store, 0, restore(ANN, deletion));
    assert!(
        matches!(refused, Reply::Refused(Refusal::AlreadyExists { .. })),
        "{refused:?}"
    );
    assert_eq!(read(&store, ANN).unwrap().password.expose(), "$another$");
    apply_at(&store, 0, delete_user(ANN));
    assert_eq!(apply_at(&store, 0, restore(ANN, deletion)), Reply::Done);
}

#[test]
fn only_the_operator_who_deleted_a_user_restores_it() {
    let (_dir, store, _, deletion) = without_ann();
    let options = WriteOptions::by("another");
    let entry = command_entry(store.applied().index + 1, 0, options, restore(ANN, deletion));
    assert!(is_missing(&store.apply(&[entry]).unwrap()[0].reply));
    assert!(is_missing(&apply_at(&store, 0, restore(ANN, deletion + 1))));
    assert!(is_missing(&apply_at(&store, 0, restore("bob", deletion))));
}

#[test]
fn a_user_is_only_kept_if_the_deletion_asks_for_it() {
    let (_dir, store) = new_store();
    apply_all(&store, [create_authenticator(BUILT_IN), create_user(ANN)]);
    apply_at(&store, 0, delete_user(ANN));
    assert!(is_missing(&apply_at(&store, 0, restore(ANN, store.applied().index))));
}

#[test]
fn an_operator_with_many_deletions_loses_only_the_oldest_of_their_own() {
    let (_dir, store, _, deletion) = without_ann();
    let mut first = 0;
    let mut last = 0;
    for number in 0..9 {
        let name = format!("user-{number}");
        apply_at(&store, 0, create_user(&name));
        let index = store.applied().index + 1;
        let options = WriteOptions::by("another");
        store
            .apply(&[command_entry(index, 0, options, delete_restorable(&name))])
            .unwrap();
        first = if number == 0 { index } else { first };
        last = index;
    }
    let restored = |user_id: &str, deletion| {
        let entry = command_entry(
            store.applied().index + 1,
            0,
            WriteOptions::by("another"),
            restore(user_id, deletion),
        );
        store.apply(&[entry]).unwrap().remove(0).reply
    };
    assert!(is_missing(&restored("user-0", first)));
    assert!(matches!(restored("user-8", last), Reply::User { .. }));
    assert_eq!(apply_at(&store, 0, restore(ANN, deletion)), Reply::Done);
}

#[test]
fn a_snapshot_contains_deleted_users() {
    let (dir, store, ann, deletion) = without_ann();
    let (_other, other) = new_store();
    install(&other, &write_snapshot(&store, dir.path())).unwrap();
    assert_eq!(apply_at(&other, 0, restore(ANN, deletion)), Reply::Done);
    assert_eq!(read(&other, ANN).unwrap().password, ann.password);
}
