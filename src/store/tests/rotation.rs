//! Rotating passwords, and recording which one a login has used.

use portcullis_model::auth::LastLogin;

use super::*;

fn rotate_to(password: &str) -> command::RotatePasswords {
    command::RotatePasswords {
        users: vec![command::Rotation {
            key: user_key("ann"),
            password: PasswordRecord::new(password),
        }],
        overlap_ms: 60_000,
        keeps_old: None,
    }
}

fn old_password(store: &Store) -> Option<PasswordRecord> {
    read(store, "ann").unwrap().old_password.hash
}

fn record_login(user_id: &str, revision: u64, day: u32) -> command::RecordLogins {
    let login = command::RecordedLogin {
        user_id: user_id.into(),
        revision,
        login: LastLogin {
            day,
            is_old_password: false,
        },
    };
    command::RecordLogins(vec![(authenticator_key(BUILT_IN).into(), vec![login])])
}

#[test]
fn only_a_rotation_without_overlap_cuts_clients_off() {
    let (_dir, store) = finalised_store();
    let created = accept(&store, create_user_with("ann", new_user("first")));
    accept(&store, rotate_to("second"));
    assert_eq!(old_password(&store), Some(PasswordRecord::new("first")));
    assert_eq!(read(&store, "ann").unwrap().logins_valid_from().revision, created);
    assert!(last_revocations(&store).is_empty());

    let replaced = accept(
        &store,
        command::RotatePasswords {
            overlap_ms: 0,
            ..rotate_to("third")
        },
    );
    assert_eq!(old_password(&store), None);
    assert_eq!(read(&store, "ann").unwrap().logins_valid_from().revision, replaced);
    assert_eq!(
        last_revocations(&store),
        [(RevocationCause::PasswordReplaced, Revoked::User(user_key("ann")))]
    );
}

#[test]
fn a_rotation_during_an_overlap_must_say_which_password_stays() {
    let (_dir, store) = finalised_store();
    accept(&store, create_user_with("ann", new_user("first")));
    accept(&store, rotate_to("second"));
    let refusal = refusal_of(&store, rotate_to("third"));
    assert!(matches!(refusal, Refusal::Invalid { field, .. } if field == "keep"));

    accept(
        &store,
        command::RotatePasswords {
            keeps_old: Some(true),
            ..rotate_to("third")
        },
    );
    assert_eq!(old_password(&store), Some(PasswordRecord::new("first")));
    accept(
        &store,
        command::RotatePasswords {
            keeps_old: Some(false),
            ..rotate_to("fourth")
        },
    );
    assert_eq!(old_password(&store), Some(PasswordRecord::new("third")));
}

#[test]
fn a_recorded_login_keeps_the_revision_and_never_goes_back() {
    let (_dir, store) = finalised_store();
    let revision = accept(&store, create_user("ann"));
    let record_on = |today: u64, user_id: &str, day: u32| {
        let command = record_login(user_id, revision, day).into();
        let index = store.applied().index + 1;
        store
            .apply(&[command_entry(
                index,
                today * 86_400_000,
                WriteOptions::system(),
                command,
            )])
            .unwrap();
    };
    // The clock was wrong for the first login.
    record_on(400, "ann", 400);
    record_on(9, "ann", 9);
    record_on(9, "ann", 8);
    record_on(9, "deleted", 9);
    let ann = read(&store, "ann").unwrap();
    assert_eq!(ann.last_login.day, 9);
    assert_eq!(ann.revision, revision);
    assert_eq!(store.user_count(), 1);
}

#[test]
fn an_edit_after_a_login_does_not_make_its_password_the_old_one() {
    let (_dir, store) = finalised_store();
    let created = accept(&store, create_user("ann"));
    let rotated = accept(&store, rotate_to("new"));
    let change = UserChange {
        groups: Some(vec!["beta".into()]),
        ..UserChange::default()
    };
    accept(&store, update_user("ann", change));
    for (revision, is_old) in [(created, true), (rotated, false)] {
        accept(&store, record_login("ann", revision, 1));
        assert_eq!(read(&store, "ann").unwrap().last_login.is_old_password, is_old);
    }
}
