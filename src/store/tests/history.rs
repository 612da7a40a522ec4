//! Recorded changes and versions.

use super::*;
use crate::store::{VersionedObject, import_request_id};

#[test]
fn only_applied_changes_are_recorded_and_an_import_is_one() {
    let (_dir, store) = new_store();
    apply(&store, create_authenticator(BUILT_IN));
    let before = store.changes().count();
    let (first, rows) = (store.applied().index + 1, |name| {
        import(OnConflict::Replace, &[(name, "x")])
    });
    let entries = [
        (import_request_id("file", "1"), rows("bob")),
        ("once".to_owned(), create_user("ann")),
        ("once".to_owned(), create_user("ann")),
        ("refused".to_owned(), create_user("ann")),
        (import_request_id("file", "2"), rows("cy")),
    ];
    let entries: Vec<_> = (first..)
        .zip(entries)
        .map(|(index, (id, command))| request(index, &id, command))
        .collect();
    store.apply(&entries).unwrap();
    let changes: Vec<_> = store
        .changes()
        .map(|change| (change.summary.action, change.users))
        .collect();
    assert_eq!(
        changes[..changes.len() - before],
        [("created user".into(), 0), ("imported users".into(), 2)]
    );
}

#[test]
fn changes_and_versions_are_bounded() {
    let (_dir, store) = new_store();
    apply(&store, create_authenticator(BUILT_IN));
    apply_all(&store, (0..10_010).map(|number| create_user(&number.to_string())));
    assert_eq!(
        (store.changes().count(), &*store.changes().last().unwrap().summary.name),
        (10_000, "10")
    );

    let count = |id: &str| {
        store
            .versions(&VersionedObject::Authenticator(authenticator_key(id)))
            .len()
    };
    let fill = |id: &str| {
        let change = crate::store::AuthenticatorChange {
            settings: Some("x".repeat(16_000)),
            ..Default::default()
        };
        apply(&store, create_authenticator(id));
        apply_all(
            &store,
            vec![
                Command::UpdateAuthenticator {
                    key: authenticator_key(id),
                    change
                };
                50
            ],
        );
    };
    (0..11).for_each(|number| fill(&number.to_string()));
    assert!(count("0") < 30 && count("1") == 50, "8 MiB hold about 520 of them");

    apply(&store, delete_authenticator("10"));
    let deleted_at = store.changes().next().unwrap().at.0;
    for (days, expected) in [(29, 50), (30, 0)] {
        let (at, command) = (deleted_at + days * 86_400_000, create_authenticator(&days.to_string()));
        store
            .apply(&[command_entry(
                store.applied().index + 1,
                at,
                WriteOptions::system(),
                command,
            )])
            .unwrap();
        assert_eq!(count("10"), expected);
    }
}
