//! Recorded changes and versions.

use super::*;
use crate::{VersionedObject, import_request_id};

#[test]
fn only_applied_changes_are_recorded_and_an_import_is_one() {
    let (_dir, store) = new_store();
    apply(&store, create_authenticator(BUILT_IN));
    let before = store.changes().count();
    let first = store.applied().index + 1;
    let rows = |name| import(OnConflict::Replace, &[(name, "x")]);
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

/// Both tables are stored in blocks, which are split at one end and emptied at the other.
#[test]
fn the_newest_changes_and_requests_survive_a_snapshot_and_a_restart() {
    let (dir, store) = new_store();
    apply(&store, create_authenticator(BUILT_IN));
    let create = |index: u64| request(index, &index.to_string(), create_user(&index.to_string()));
    let create_all = |indexes: std::ops::Range<u64>| {
        for run in indexes.map(create).collect::<Vec<_>>().chunks(97) {
            store.apply(run).unwrap();
        }
    };
    let state = |store: &Store| (store.applied(), store.changes().collect::<Vec<_>>());
    create_all(2..10_200);
    let at_snapshot = state(&store);
    let snapshot = store.begin_snapshot().unwrap();
    create_all(10_200..10_400);
    let file = dir.path().join("snapshot");
    snapshot.write(&file, "cluster").unwrap();
    let (_other, other) = new_store();
    install(&other, &file).unwrap();
    assert!(state(&other) == at_snapshot);

    let at_stop = state(&store);
    store.close().unwrap();
    let (store, damage) = open(dir.path(), None);
    assert_eq!(damage, None);
    assert!(state(&store) == at_stop);
    let retries = [
        request(10_400, "400", create_user("400")),
        request(10_401, "399", create_user("399")),
    ];
    let revisions: Vec<_> = store
        .apply(&retries)
        .unwrap()
        .iter()
        .map(|outcome| outcome.revision)
        .collect();
    assert_eq!(revisions, [400, 10_401]);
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
        let change = crate::AuthenticatorChange {
            settings: Some("x".repeat(16_000)),
            ..Default::default()
        };
        apply(&store, create_authenticator(id));
        apply_all(
            &store,
            vec![
                Command::from(command::UpdateAuthenticator {
                    key: authenticator_key(id),
                    change
                });
                50
            ],
        );
    };
    (0..11).for_each(|number| fill(&number.to_string()));
    assert!(count("0") < 30 && count("1") == 50, "8 MiB hold about 520 of them");

    apply(&store, delete_authenticator("10"));
    let deleted_at = store.changes().next().unwrap().at.0;
    for (days, expected) in [(29, 50), (30, 0)] {
        let at = deleted_at + days * 86_400_000;
        let command = create_authenticator(&days.to_string());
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

fn values_of(change: &ChangeRecord) -> Vec<String> {
    let text = |value: &ChangedValue| format!("{}: {} > {}", value.field, value.before, value.after);
    change.values.iter().map(text).collect()
}

fn join_group(user_id: &str, group: &str) -> Command {
    let change = UserChange {
        groups: Some(vec![group.to_owned()]),
        ..UserChange::default()
    };
    update_user(user_id, change)
}

#[test]
fn each_change_of_one_run_records_the_value_before_it() {
    let (_dir, store) = finalised_store();
    apply_all(&store, [create_user("jürgen"), create_user("bob")]);
    apply_all(
        &store,
        [
            join_group("jürgen", "a"),
            join_group("bob", "c"),
            join_group("jürgen", "b"),
        ],
    );
    let values: Vec<_> = store
        .changes_containing(&["jürgen"])
        .flat_map(|change| values_of(&change))
        .collect();
    assert_eq!(values, ["groups: a > b", "groups:  > a"]);
}

#[test]
fn a_cluster_that_can_have_older_nodes_records_no_values() {
    let (_dir, store) = new_store();
    accept(&store, command::SetClusterVersion(2));
    apply_all(&store, [create_authenticator(BUILT_IN), create_user("ann")]);
    accept(&store, join_group("ann", "a"));
    assert_eq!(store.changes().next().unwrap().values, []);
}

#[test]
fn recorded_values_have_a_limit_and_no_secrets() {
    let (_dir, store) = finalised_store();
    accept(&store, create_user("ann"));
    let rule = format!("allow all {}", "€".repeat(300)).parse().unwrap();
    let change = UserChange {
        password: Some(new_user("hidden").password),
        attributes: Some([("token".to_owned(), "hidden".to_owned())].into()),
        groups: Some(vec!["€".repeat(20); 32]),
        acl: Some(vec![rule; 10]),
        ..UserChange::default()
    };
    accept(&store, update_user("ann", change));
    let values = store.changes().next().unwrap().values;
    let fields: Vec<_> = values.iter().map(|value| value.field.as_str()).collect();
    assert_eq!(
        fields,
        [
            "password",
            "groups",
            "attributes",
            "rule 1",
            "rule 2",
            "rule 3",
            "omitted"
        ]
    );
    assert!(values[1].after.ends_with('…'));
    assert_eq!(store.changes_containing(&["hidden"]).count(), 0);
}
