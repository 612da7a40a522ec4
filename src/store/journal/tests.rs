//! Tests of the journal with real files.

use std::path::Path;
use std::sync::mpsc::channel;
use std::time::Duration;

use bytes::Bytes;
use tempfile::TempDir;

use super::{Journal, JournalContents, JournalError, Settings};

const DEADLINE: Duration = Duration::from_secs(30);

fn open(dir: &Path) -> Journal {
    open_with(dir, &Settings::default())
}

fn open_with(dir: &Path, settings: &Settings) -> Journal {
    Journal::open(dir, 1, settings).unwrap()
}

fn entry(index: u64) -> (u64, Bytes) {
    (index, Bytes::from(format!("entry {index} {}", "x".repeat(100))))
}

fn append(journal: &Journal, range: std::ops::Range<u64>) {
    let (done, on_disk) = channel();
    journal.append(range.map(entry).collect(), Box::new(move || done.send(()).unwrap()));
    on_disk.recv_timeout(DEADLINE).unwrap();
}

fn read_all(journal: &Journal) -> Vec<(u64, Bytes)> {
    let mut all = Vec::new();
    loop {
        let next = all.last().map_or(0, |(index, _)| index + 1);
        let some = journal.read(next..u64::MAX, 4096).unwrap();
        if some.is_empty() {
            return all;
        }
        all.extend(some);
    }
}

#[test]
fn entries_can_be_read_at_once_and_are_written_in_order() {
    let dir = TempDir::new().unwrap();
    let journal = open(dir.path());
    let (done, on_disk) = channel();
    for index in 0..200 {
        let done = done.clone();
        journal.append(vec![entry(index)], Box::new(move || done.send(index).unwrap()));
        assert_eq!(journal.read(index..index + 1, 0).unwrap(), vec![entry(index)]);
    }
    let order: Vec<u64> = (0..200).map(|_| on_disk.recv_timeout(DEADLINE).unwrap()).collect();
    assert_eq!(order, (0..200).collect::<Vec<_>>());
    journal.close();
}

#[tokio::test]
async fn a_damaged_vote_is_not_replaced_by_the_one_before() {
    let dir = TempDir::new().unwrap();
    let journal = open(dir.path());
    journal.save_vote(Bytes::from_static(b"the vote before")).await.unwrap();
    journal.save_vote(Bytes::from_static(b"the newest vote")).await.unwrap();
    // A crash leaves the file open, and a bit flips later.
    let mut file = std::fs::read(dir.path().join("journal.redb")).unwrap();
    let at: Vec<_> = (0..file.len())
        .filter(|at| file[*at..].starts_with(b"the newest vote"))
        .collect();
    at.into_iter().for_each(|at| file[at] ^= 1);
    let crashed = TempDir::new().unwrap();
    std::fs::write(crashed.path().join("journal.redb"), file).unwrap();
    assert!(matches!(
        Journal::open(crashed.path(), 1, &Settings::default()),
        Err(JournalError::Damaged(_))
    ));
    journal.close();
}

#[tokio::test]
async fn the_contents_survive_a_restart() {
    let dir = TempDir::new().unwrap();
    let journal = open(dir.path());
    let identity = journal.identity();
    assert_ne!(identity.incarnation, 0);
    append(&journal, 0..10);
    journal.save_vote(Bytes::from_static(b"vote")).await.unwrap();
    journal.save_committed(Some(Bytes::from_static(b"committed")));
    journal.save_marks(Bytes::from_static(b"marks")).await.unwrap();
    journal.truncate_after(Some(7)).await.unwrap();
    journal.purge(2, Bytes::from_static(b"two")).unwrap();
    journal.adopt("north").unwrap();
    journal.close();

    let journal = open(dir.path());
    assert_eq!(journal.identity().incarnation, identity.incarnation);
    assert_eq!(journal.identity().cluster_id.as_deref(), Some("north"));
    let expected = JournalContents {
        vote: Some(Bytes::from_static(b"vote")),
        committed: Some(Bytes::from_static(b"committed")),
        purged: Some(Bytes::from_static(b"two")),
        last: Some(entry(7)),
        marks: Some(Bytes::from_static(b"marks")),
    };
    assert_eq!(journal.contents().unwrap(), expected);
    assert_eq!(read_all(&journal), (3..8).map(entry).collect::<Vec<_>>());
}

#[tokio::test]
async fn entries_beyond_the_memory_limit_are_read_from_the_file() {
    let dir = TempDir::new().unwrap();
    let journal = open_with(
        dir.path(),
        &Settings {
            tail_bytes: 500,
            ..Settings::default()
        },
    );
    append(&journal, 0..100);
    assert_eq!(read_all(&journal), (0..100).map(entry).collect::<Vec<_>>());
    assert_eq!(journal.read(10..20, 1).unwrap(), vec![entry(10)]);
    journal.truncate_after(None).await.unwrap();
    assert_eq!(read_all(&journal), vec![]);
    assert_eq!(journal.contents().unwrap().last, None);
}

#[tokio::test]
async fn a_truncated_entry_stays_deleted() {
    let dir = TempDir::new().unwrap();
    let journal = open_with(
        dir.path(),
        &Settings {
            tail_bytes: 0,
            ..Settings::default()
        },
    );
    append(&journal, 0..10);
    journal.truncate_after(Some(4)).await.unwrap();
    let other = (5, Bytes::from_static(b"other"));
    let (done, on_disk) = channel();
    journal.append(vec![other.clone()], Box::new(move || done.send(()).unwrap()));
    on_disk.recv_timeout(DEADLINE).unwrap();
    assert_eq!(read_all(&journal).last(), Some(&other));
    journal.close();
    assert_eq!(read_all(&open(dir.path())).last(), Some(&other));
}

#[test]
fn the_journal_cannot_be_opened_twice() {
    let dir = TempDir::new().unwrap();
    let journal = open(dir.path());
    assert!(matches!(
        Journal::open(dir.path(), 1, &Settings::default()),
        Err(JournalError::Locked(_))
    ));
    journal.close();
    open(dir.path());
}

#[test]
fn the_journal_of_another_node_or_cluster_is_refused() {
    let dir = TempDir::new().unwrap();
    let journal = open(dir.path());
    journal.adopt("north").unwrap();
    journal.adopt("north").unwrap();
    assert!(matches!(journal.adopt("south"), Err(JournalError::Refused(_))));
    journal.close();
    assert!(matches!(
        Journal::open(dir.path(), 2, &Settings::default()),
        Err(JournalError::Refused(_))
    ));
}

#[test]
fn purging_limits_the_size_of_the_file() {
    let dir = TempDir::new().unwrap();
    let journal = open(dir.path());
    let mut settled = 0;
    for round in 0..20 {
        append(&journal, round * 1000..(round + 1) * 1000);
        journal
            .purge(round * 1000 + 899, Bytes::from_static(b"position"))
            .unwrap();
        if round == 5 {
            settled = journal.disk_bytes();
        }
    }
    assert!(
        journal.disk_bytes() <= settled * 2,
        "{} after {settled}",
        journal.disk_bytes()
    );
    assert_eq!(read_all(&journal).len(), 100);
}

#[test]
fn a_missing_entry_is_noticed() {
    let dir = TempDir::new().unwrap();
    let journal = open(dir.path());
    append(&journal, 0..3);
    append(&journal, 4..6);
    journal.close();
    assert!(matches!(
        Journal::open(dir.path(), 1, &Settings::default()),
        Err(JournalError::Damaged(_))
    ));
}

#[tokio::test]
async fn a_damaged_journal_is_refused_or_intact_but_never_different() {
    let dir = TempDir::new().unwrap();
    let journal = open(dir.path());
    append(&journal, 0..40);
    journal.save_vote(Bytes::from_static(b"vote")).await.unwrap();
    let contents = journal.contents().unwrap();
    let entries = read_all(&journal);
    journal.close();
    let sound = std::fs::read(dir.path().join("journal.redb")).unwrap();

    let cuts = (0..16).map(|part| sound[..sound.len() * part / 16].to_vec());
    let flips = (0..150).map(|turn| {
        let mut flipped = sound.clone();
        let place = turn * 7919 * 13 % flipped.len();
        flipped[place] ^= 1 << (turn % 8);
        flipped
    });
    for (case, damaged) in cuts.chain(flips).enumerate() {
        let dir = TempDir::new().unwrap();
        std::fs::write(dir.path().join("journal.redb"), damaged).unwrap();
        if let Ok(journal) = Journal::open(dir.path(), 1, &Settings::default()) {
            assert_eq!(journal.contents().unwrap(), contents, "case {case}");
            assert_eq!(read_all(&journal), entries, "case {case}");
            journal.close();
        }
    }
}

#[tokio::test]
async fn a_truncation_is_finished_only_when_it_is_on_disk() {
    let dir = TempDir::new().unwrap();
    let journal = open(dir.path());
    let (has_begun, begun) = channel();
    let (release, released) = channel::<()>();
    let hold_writer = move || {
        has_begun.send(()).unwrap();
        let _ = released.recv();
    };
    journal.append((0..10).map(entry).collect(), Box::new(hold_writer));
    begun.recv_timeout(DEADLINE).unwrap();

    let mut truncation = std::pin::pin!(journal.truncate_after(Some(4)));
    let early = tokio::time::timeout(Duration::from_millis(50), &mut truncation).await;
    assert!(early.is_err());
    drop(release);
    truncation.await.unwrap();
}

#[test]
fn an_entry_is_reported_only_while_the_journal_is_at_its_path() {
    let dir = TempDir::new().unwrap();
    let journal = open(dir.path());
    let path = dir.path().join("journal.redb");
    let aside = dir.path().join("aside");
    std::fs::rename(&path, &aside).unwrap();
    std::fs::copy(&aside, &path).unwrap();

    let (done, on_disk) = channel();
    journal.append(vec![entry(0)], Box::new(move || done.send(()).unwrap()));
    while !journal.is_displaced() {
        assert!(on_disk.recv_timeout(Duration::from_millis(20)).is_err());
    }
    assert!(journal.displacement().unwrap().contains("was replaced"));
    assert!(on_disk.try_recv().is_err());

    std::fs::rename(&aside, &path).unwrap();
    on_disk.recv_timeout(DEADLINE).unwrap();
    assert!(!journal.is_displaced());
}
