//! Bootstrap files, and imports in several batches.

use super::*;

fn bootstrap(source: &str, rows: &[(&str, &str)], is_last: bool) -> Command {
    let Command::ImportUsers(command::ImportUsers { rows, .. }) = import(OnConflict::Skip, rows) else {
        unreachable!()
    };
    Command::from(command::BootstrapUsers {
        owner: authenticator_key(BUILT_IN).into(),
        source: source.into(),
        rows,
        is_last,
        namespaces: Default::default(),
    })
}

fn imported(created: u64, skipped: u64) -> Reply {
    Reply::Imported(ImportCounts {
        created,
        skipped,
        ..ImportCounts::default()
    })
}

fn is_refused(reply: &Reply) -> bool {
    matches!(reply, Reply::Refused(Refusal::AlreadyExists { kind, .. }) if kind == "bootstrap")
}

#[test]
fn a_bootstrap_never_replaces_a_user() {
    let (_dir, store) = new_store();
    apply_all(
        &store,
        [
            create_authenticator(BUILT_IN),
            import(OnConflict::Replace, &[("ann", "hers")]),
        ],
    );
    let reply = apply(
        &store,
        bootstrap("a.csv", &[("ann", "file's"), ("bob", "file's")], false),
    );
    assert_eq!(reply, imported(1, 1));
    assert_eq!(read(&store, "ann").unwrap().password.expose(), "hers");
    assert_eq!(read(&store, "bob").unwrap().password.expose(), "file's");
}

#[test]
fn a_bootstrap_file_is_imported_once() {
    let (dir, store) = new_store();
    let is_done = |store: &Store, source| store.is_bootstrapped(&authenticator_key(BUILT_IN), source);
    apply_all(
        &store,
        [
            create_authenticator(BUILT_IN),
            bootstrap("a.csv", &[("ann", "1")], false),
        ],
    );
    assert!(!is_done(&store, "a.csv"));
    apply_all(&store, [bootstrap("a.csv", &[], true), delete_user("ann")]);
    assert!(is_done(&store, "a.csv") && !is_done(&store, "b.csv"));
    assert!(is_refused(&apply(&store, bootstrap("a.csv", &[("ann", "1")], false))));
    assert_eq!(read(&store, "ann"), None);
    assert_eq!(apply(&store, bootstrap("b.csv", &[("bob", "1")], true)), imported(1, 0));

    drop(store);
    let (store, _) = open(dir.path(), None);
    assert!(is_done(&store, "a.csv") && is_done(&store, "b.csv"));
    let file = write_snapshot(&store, dir.path());
    let (_other, other) = new_store();
    install(&other, &file).unwrap();
    assert!(is_done(&other, "a.csv"));
    assert!(is_refused(&apply(&other, bootstrap("a.csv", &[("ann", "1")], true))));
}

#[test]
fn a_deleted_and_recreated_authenticator_is_filled_again() {
    let (_dir, store) = new_store();
    apply_all(
        &store,
        [
            create_authenticator(BUILT_IN),
            bootstrap("a.csv", &[("ann", "1")], true),
        ],
    );
    apply_all(&store, [delete_authenticator(BUILT_IN), create_authenticator(BUILT_IN)]);
    assert!(!store.is_bootstrapped(&authenticator_key(BUILT_IN), "a.csv"));
    assert_eq!(apply(&store, bootstrap("a.csv", &[("ann", "1")], true)), imported(1, 0));
}

#[test]
fn a_bootstrap_without_authenticator_or_file_name_is_refused() {
    let (_dir, store) = new_store();
    assert!(matches!(
        apply(&store, bootstrap("a.csv", &[("ann", "1")], true)),
        Reply::Refused(Refusal::NotFound { .. })
    ));
    apply_all(&store, [create_authenticator(BUILT_IN)]);
    assert!(matches!(
        apply(&store, bootstrap("", &[("ann", "1")], true)),
        Reply::Refused(Refusal::Invalid { .. })
    ));
}

/// The import, the batch and its rows.
type ImportBatch<'a> = (&'a str, &'a str, &'a [(&'a str, &'a str)]);

/// Applies the batches in one run, each with its own request id.
fn import_batches(store: &Store, batches: &[ImportBatch<'_>]) -> Vec<Reply> {
    let next = store.applied().index + 1;
    let entries: Vec<_> = (next..)
        .zip(batches)
        .map(|(index, (import_id, batch, rows))| {
            request(
                index,
                &import_request_id(import_id, batch),
                import(OnConflict::Skip, rows),
            )
        })
        .collect();
    let outcomes = store.apply(&entries).unwrap();
    outcomes.into_iter().map(|outcome| outcome.reply).collect()
}

#[test]
fn an_import_that_skips_existing_users_replaces_its_own_earlier_rows() {
    let (_dir, store) = new_store();
    apply_all(
        &store,
        [
            create_authenticator(BUILT_IN),
            import(OnConflict::Replace, &[("old", "1")]),
        ],
    );
    let rows: [&[(&str, &str)]; 3] = [
        &[("old", "2"), ("new", "1")],
        &[("new", "2"), ("new", "3"), ("old", "3")],
        &[("new", "4")],
    ];
    let replies = import_batches(&store, &[("a", "1", rows[0]), ("a", "3", rows[1])]);
    assert_eq!(replies[0], imported(1, 1));
    let replaced = Reply::Imported(ImportCounts {
        replaced: 2,
        skipped: 1,
        ..ImportCounts::default()
    });
    assert_eq!(replies[1], replaced);
    assert_eq!(read(&store, "new").unwrap().password.expose(), "3");
    assert_eq!(read(&store, "old").unwrap().password.expose(), "1");
    // The user exists for another import, and for the same import after another change.
    assert_eq!(import_batches(&store, &[("b", "1", rows[2])]), [imported(0, 1)]);
    let change = UserChange {
        disabled: Some(true),
        ..UserChange::default()
    };
    apply(&store, update_user("new", change));
    assert_eq!(import_batches(&store, &[("a", "6", rows[2])]), [imported(0, 1)]);
}
