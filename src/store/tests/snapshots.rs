//! Snapshots: their contents, their checks and their installation.

use std::sync::atomic::{AtomicBool, Ordering};

use super::*;
use crate::state::{key, view};

#[test]
fn an_installed_snapshot_replaces_the_whole_state() {
    let (dir, store) = new_store();
    store.apply(&sample_log()).unwrap();
    let file = write_snapshot(&store, dir.path());

    let (_other, other) = new_store();
    apply_all(
        &other,
        [create_authenticator("gone"), create_operator("gone", Role::Admin)],
    );
    let version = other.authenticators_version();
    let header = install(&other, &file).unwrap();
    assert_eq!(
        (header.cluster_id.as_str(), header.applied.index),
        ("cluster", store.applied().index)
    );
    assert_eq!(contents(&other), contents(&store));
    assert!(other.authenticators_version() > version);

    // Both apply the next command alike.
    assert_eq!(apply(&other, create_user("later")), apply(&store, create_user("later")));
    assert_eq!(contents(&other), contents(&store));
}

#[test]
fn an_installed_snapshot_survives_a_restart() {
    let (dir, store) = new_store();
    store.apply(&sample_log()).unwrap();
    let file = write_snapshot(&store, dir.path());
    let (other_dir, other) = new_store();
    install(&other, &file).unwrap();
    drop(other);
    let (other, damage) = open(other_dir.path(), Some(&file));
    assert_eq!((contents(&other), damage), (contents(&store), None));
}

#[test]
fn a_snapshot_contains_no_changes_that_are_applied_while_it_is_written() {
    let (dir, store) = new_store();
    apply_all(&store, [create_authenticator(BUILT_IN)]);
    apply_all(&store, (0..5000).map(|n| create_user(&format!("user-{n:05}"))));
    let state_before = contents(&store);
    let snapshot = store.begin_snapshot().unwrap();
    assert!(store.begin_snapshot().is_none(), "another one is being written");

    let stop = AtomicBool::new(false);
    let file = dir.path().join("snapshot");
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for round in 0.. {
                let many = (0..40).map(|n| (n * 131 + round * 17) % 6000);
                apply_all(
                    &store,
                    many.map(|n| match n % 3 {
                        0 => delete_user(&format!("user-{n:05}")),
                        1 => import(OnConflict::Replace, &[(&format!("user-{n:05}"), &format!("{round}"))]),
                        _ => create_user(&format!("fresh-{round}-{n}")),
                    }),
                );
                if stop.load(Ordering::Relaxed) {
                    break;
                }
            }
        });
        snapshot.write(&file, "c").unwrap();
        stop.store(true, Ordering::Relaxed);
    });

    let (_other, other) = new_store();
    install(&other, &file).unwrap();
    assert_eq!(contents(&other), state_before);
    assert!(store.begin_snapshot().is_some(), "the first one is complete");
}

#[test]
fn a_snapshot_contains_no_changes_after_its_beginning() {
    let (dir, store) = new_store();
    apply_all(
        &store,
        [create_authenticator(BUILT_IN), create_user("ann"), create_user("bob")],
    );
    let before = contents(&store);
    let snapshot = store.begin_snapshot().unwrap();
    apply_all(
        &store,
        [
            delete_user("ann"),
            create_user("carl"),
            delete_user("bob"),
            create_user("bob"),
        ],
    );
    let file = dir.path().join("snapshot");
    snapshot.write(&file, "c").unwrap();
    let (_other, other) = new_store();
    install(&other, &file).unwrap();
    assert_eq!(contents(&other), before);
}

#[test]
fn a_pending_snapshot_is_completed_after_an_installation_but_not_after_closing() {
    let (dir, store) = new_store();
    store.apply(&sample_log()).unwrap();
    let file = write_snapshot(&store, dir.path());
    let snapshot = store.begin_snapshot().unwrap();
    install(&store, &file).unwrap();
    let again = dir.path().join("again");
    snapshot.write(&again, "cluster").unwrap();
    assert_eq!(fs::read(&again).unwrap(), fs::read(&file).unwrap());

    let snapshot = store.begin_snapshot().unwrap();
    store.close().unwrap();
    assert!(snapshot.write(&again, "cluster").is_err());
    let mut files = fs::read_dir(dir.path()).unwrap().map(|file| file.unwrap().path());
    assert!(files.all(|file| file.extension().is_none()), "a temporary file is left");
}

#[test]
fn a_damaged_snapshot_is_refused() {
    let (dir, store) = new_store();
    store.apply(&sample_log()[..8]).unwrap();
    let file = write_snapshot(&store, dir.path());
    let whole = fs::read(&file).unwrap();
    assert_eq!(Store::verify_snapshot(&file).unwrap().applied.index, 7);

    let refused = |bytes: &[u8]| {
        fs::write(&file, bytes).unwrap();
        // The eighth byte names the format.
        let has_other_format = bytes.get(7).is_some_and(|format| *format != SNAPSHOT_FORMAT);
        match Store::verify_snapshot(&file) {
            Err(StoreError::Damaged { .. }) => !has_other_format,
            Err(StoreError::UnknownFormat(_)) => has_other_format,
            _ => false,
        }
    };
    for length in 0..whole.len() {
        assert!(refused(&whole[..length]), "cut to {length}");
    }
    for bit in 0..whole.len() * 8 {
        let mut flipped = whole.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        assert!(refused(&flipped), "bit {bit}");
    }
    assert!(refused(&[whole.as_slice(), b"x"].concat()));

    let before = contents(&store);
    assert!(install(&store, &file).is_err());
    assert_eq!(contents(&store), before);
}

#[test]
fn a_snapshot_of_several_megabytes_is_installed_completely() {
    let (dir, store) = new_store();
    apply_all(&store, [create_authenticator(BUILT_IN)]);
    let large = NewUser {
        attributes: BTreeMap::from([("a".into(), "x".repeat(15_000))]),
        ..new_user("x")
    };
    apply_all(
        &store,
        (0..300).map(|n| create_user_with(&format!("{n:03}"), large.clone())),
    );
    let file = write_snapshot(&store, dir.path());
    let (_other, other) = new_store();
    install(&other, &file).unwrap();
    assert_eq!(contents(&other), contents(&store));
}

#[test]
fn without_disk_space_no_snapshot_is_written_or_loaded() {
    let (dir, store) = new_store();
    store.apply(&sample_log()).unwrap();
    let file = write_snapshot(&store, dir.path());
    let folders = || std::fs::read_dir(dir.path()).unwrap().count();
    let before = (contents(&store), folders());
    store.watch_disk(Disk::open(dir.path(), u64::MAX));
    assert!(
        store
            .begin_snapshot()
            .unwrap()
            .write(&dir.path().join("next"), "cluster")
            .is_err()
    );
    assert!(store.load(&file).is_err());
    assert_eq!((contents(&store), folders()), before);
}

#[test]
fn a_loaded_snapshot_has_no_block_in_memory_and_reads_like_its_source() {
    let (dir, store) = finalised_store();
    apply_all(&store, (0..500).map(|n| create_user(&format!("user-{n}"))));
    let (_other, other) = new_store();
    let loaded = other.load(&write_snapshot(&store, dir.path())).unwrap();
    let in_memory =
        |view: &view::View| -> usize { view.blocks.copy().values().map(|table| table.records().count()).sum() };

    let view = &loaded.writer.view;
    assert_eq!(in_memory(view), 0);
    let users = view.list::<UserRecord>(key::USERS).unwrap();
    assert_eq!(users.len(), 500);
    assert_eq!(users, store.list::<UserRecord>(key::USERS));
    let table = key::user("global", BUILT_IN, "");
    assert_eq!(
        view.blocks.last_key(&table),
        Some(key::user("global", BUILT_IN, "user-99"))
    );

    other.replace(loaded).unwrap();
    assert_eq!(in_memory(&other.view()), in_memory(&store.view()));
    assert_eq!(other.state_bytes(), store.state_bytes());
}

#[test]
fn a_block_that_is_lost_during_an_installation_never_looks_like_a_missing_user() {
    let (dir, store) = finalised_store();
    accept(&store, create_user("ada"));
    let (_other, other) = new_store();
    let loaded = other.load(&write_snapshot(&store, dir.path())).unwrap();
    let first_block = key::user("global", BUILT_IN, "");
    loaded.writer.view.database.write([(first_block, None)]).unwrap();

    assert!(other.replace(loaded).is_err());
    assert!(other.begin_snapshot().is_none());
    let read = std::thread::spawn(move || other.has_user("global", BUILT_IN, "ada"));
    assert!(read.join().is_err());
}
