//! Damaged databases are rebuilt; intact ones are not.

use std::path::PathBuf;

use super::*;
use crate::state::{database, key};

/// The folders of a closed store and of its snapshot, and the state's hash.
fn closed() -> (TempDir, PathBuf, PathBuf, u64) {
    let dir = TempDir::new().unwrap();
    let folder = dir.path().join("store");
    let (store, _) = open(&folder, None);
    store.apply(&sample_log()).unwrap();
    let file = write_snapshot(&store, dir.path());
    let hash = store.applied().state_hash;
    store.close().unwrap();
    (dir, folder, file, hash)
}

fn database_of(folder: &Path) -> PathBuf {
    folder.join(fs::read_to_string(folder.join("current")).unwrap())
}

#[test]
fn a_deleted_folder_is_rebuilt_from_the_snapshot() {
    let (_dir, folder, file, hash) = closed();
    fs::remove_dir_all(&folder).unwrap();
    let (store, damage) = open(&folder, Some(&file));
    assert!(damage.is_some());
    assert_eq!((store.applied().state_hash, store.user_count()), (hash, 20));
    assert_eq!(apply(&store, create_user("later")), Reply::Done);
}

#[test]
fn a_store_without_its_pointer_is_rebuilt() {
    let (_dir, folder, _, _) = closed();
    fs::remove_file(folder.join("current")).unwrap();
    let (store, damage) = open(&folder, None);
    assert!(damage.is_some());
    assert_eq!(store.applied(), AppliedState::default());
}

#[test]
fn the_state_of_another_incarnation_is_refused_and_kept() {
    let (_dir, folder, file, hash) = closed();
    for has_crashed in [false, true] {
        if has_crashed {
            drop(open(&folder, None));
        }
        let opened = Store::open(&folder, 8, Some(&file), &Settings::default());
        assert!(matches!(opened, Err(StoreError::Mismatch(_))));
    }
    let (store, damage) = open(&folder, None);
    assert_eq!((store.applied().state_hash, damage), (hash, None));
}

#[test]
fn a_database_of_another_release_is_refused_and_kept() {
    let (_dir, folder, file, _) = closed();
    fs::remove_file(folder.join("clean")).unwrap();
    // Another version of the record, and the same version with other fields. The checksums are right.
    for body in [[3, 0], [1, 0]] {
        let meta = [&body[..], &crc32fast::hash(&body).to_le_bytes()].concat();
        let database = database::Database::open(database_of(&folder), 1 << 20).unwrap();
        database.write([(vec![key::META], Some(meta.into()))]).unwrap();
        database.sync().unwrap();
        drop(database);
        let opened = Store::open(&folder, 7, Some(&file), &Settings::default());
        assert!(matches!(opened, Err(StoreError::UnknownFormat(_))), "{body:?}");
        assert!(database_of(&folder).ends_with("tables-1"));
    }
}

#[test]
fn a_damaged_database_is_set_aside_and_only_if_the_rebuild_has_every_entry() {
    let (_dir, folder, file, hash) = closed();
    let tables = database_of(&folder);
    let in_snapshot = Store::verify_snapshot(&file).unwrap().applied.index;
    fs::write(tables.join("conf"), "damaged").unwrap();
    let open_beside = |first_index| {
        let journal = JournalFacts {
            incarnation: Some(7),
            first_index,
        };
        Store::open_beside(&folder, journal, Some(&file), &Settings::default())
    };
    fs::remove_file(folder.join("current")).unwrap();
    assert!(matches!(open_beside(in_snapshot + 1), Err(StoreError::Mismatch(_))));
    assert!(tables.exists());
    assert_eq!(open_beside(in_snapshot).unwrap().0.applied().state_hash, hash);
    drop(open(&folder, None));
    assert_eq!(fs::read(folder.join("damaged-1/conf")).unwrap(), b"damaged");
}

#[test]
fn a_store_behind_its_snapshot_is_rebuilt() {
    let (_dir, folder, _, _) = closed();
    let (other_dir, other) = new_store();
    other.apply(&sample_log()).unwrap();
    apply(&other, create_user("later"));
    let later = write_snapshot(&other, other_dir.path());
    let (store, damage) = open(&folder, Some(&later));
    assert!(damage.is_some());
    assert_eq!(contents(&store), contents(&other));
}

#[test]
fn a_database_that_has_lost_its_last_writes_is_rebuilt() {
    let (_dir, folder, file, _) = closed();
    let marker = fs::read(folder.join("clean")).unwrap();
    let (store, _) = open(&folder, None);
    apply(&store, create_user("later"));
    store.close().unwrap();
    fs::write(folder.join("clean"), marker).unwrap();
    let (_, damage) = open(&folder, Some(&file));
    assert!(damage.is_some());
}

#[test]
fn the_folder_cannot_be_opened_twice() {
    let (dir, _store) = new_store();
    let second = Store::open(dir.path(), 7, None, &Settings::default());
    assert!(matches!(second, Err(StoreError::Io { .. })));
}

#[test]
fn a_damaged_database_is_rebuilt_or_intact_but_never_different() {
    let (_dir, folder, file, hash) = closed();
    let tables = database_of(&folder);
    let whole: Vec<_> = fs::read_dir(&tables)
        .unwrap()
        .map(|item| item.unwrap().path())
        .filter(|path| path.is_file())
        .map(|path| (fs::read(&path).unwrap(), path))
        .collect();
    let marker = fs::read(folder.join("clean")).unwrap();
    let mut rebuilt = 0;
    for round in 0_usize..24 {
        let _ = fs::remove_dir_all(&folder);
        fs::create_dir_all(&tables).unwrap();
        fs::write(folder.join("current"), tables.file_name().unwrap().as_encoded_bytes()).unwrap();
        fs::write(folder.join("clean"), &marker).unwrap();
        for (bytes, path) in &whole {
            let mut bytes = bytes.clone();
            // The damage is spread over the part of sled's file that is in use.
            let used = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0);
            if path.ends_with("db") {
                match round % 3 {
                    0 => bytes[used * round / 24] ^= 1 << (round % 8),
                    1 => bytes.truncate(used * round / 24),
                    _ => bytes[used * round / 24..]
                        .iter_mut()
                        .take(4096)
                        .for_each(|byte| *byte = 0),
                }
            }
            fs::write(path, bytes).unwrap();
        }
        let (store, damage) = open(&folder, Some(&file));
        rebuilt += usize::from(damage.is_some());
        assert_eq!(
            (store.applied().state_hash, store.user_count()),
            (hash, 20),
            "round {round}"
        );
        drop(store);
    }
    assert!(rebuilt > 0);
}
