//! Runs openraft's tests for storage on the journal and the store.

use std::time::Duration;

use futures_util::TryStreamExt as _;
use openraft::storage::RaftLogStorageExt as _;
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::testing::log_id;
use openraft::{EntryPayload, RaftLogReader as _, StorageError};
use portcullis_store::journal::Journal;
use portcullis_store::{Store, journal};
use tempfile::TempDir;

use crate::raft::log_store::{LogStore, complete};
use crate::raft::pre_votes::PreVotes;
use crate::raft::snapshots::Snapshots;
use crate::raft::state_machine::StateMachine;
use crate::raft::types::{Proposal, RaftEntry, TypeConfig, encode};

struct Builder;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<TypeConfig>> {
        let dir = TempDir::new().unwrap();
        let journal = Journal::open(&dir.path().join("journal"), 1, &journal::Settings::default()).unwrap();
        let incarnation = journal.identity().incarnation;
        let settings = portcullis_store::Settings::default();
        let (store, _) = Store::open(&dir.path().join("store"), incarnation, None, &settings).unwrap();
        let snapshots = Snapshots::open(dir.path().join("snapshots")).unwrap();
        let log = LogStore::new(journal.clone(), PreVotes::new(journal.clone(), Duration::ZERO));
        let machine = StateMachine::open(store, journal, snapshots).await;
        Ok((dir, log, machine.unwrap()))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn journal_and_store_meet_the_requirements_of_openraft() {
    Suite::test_all(Builder).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn large_proposals_stay_in_the_journal_until_they_are_applied() {
    let dir = TempDir::new().unwrap();
    let journal = Journal::open(dir.path(), 1, &journal::Settings::default()).unwrap();
    let mut log = LogStore::new(journal.clone(), PreVotes::new(journal.clone(), Duration::ZERO));
    let large = |index| RaftEntry {
        log_id: log_id::<TypeConfig>(1, 1, index),
        payload: EntryPayload::Normal(Proposal(vec![index as u8; 100_000].into())),
    };
    log.blocking_append((0..3).map(large)).await.unwrap();
    let collected: Vec<_> = log.entries_stream(0..3).await.try_collect().await.unwrap();
    assert!(encode(&collected).unwrap().len() < 100);
    let completed = collected.into_iter().map(|entry| complete(&journal, entry).unwrap());
    assert!(completed.eq((0..3).map(large)));
}
