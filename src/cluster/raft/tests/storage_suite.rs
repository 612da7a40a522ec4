//! Runs openraft's tests for storage on the journal and the store.

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use portcullis_store::journal::Journal;
use portcullis_store::{Store, journal};
use tempfile::TempDir;

use crate::raft::log_store::LogStore;
use crate::raft::snapshots::Snapshots;
use crate::raft::state_machine::StateMachine;
use crate::raft::types::TypeConfig;

struct Builder;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<TypeConfig>> {
        let dir = TempDir::new().unwrap();
        let journal = Journal::open(&dir.path().join("journal"), 1, &journal::Settings::default()).unwrap();
        let incarnation = journal.identity().incarnation;
        let settings = portcullis_store::Settings::default();
        let (store, _) = Store::open(&dir.path().join("store"), incarnation, None, &settings).unwrap();
        let snapshots = Snapshots::open(dir.path().join("snapshots")).unwrap();
        let log = LogStore::new(journal.clone());
        let machine = StateMachine::open(store, journal, snapshots).await;
        Ok((dir, log, machine.unwrap()))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn journal_and_store_meet_the_requirements_of_openraft() {
    Suite::test_all(Builder).await.unwrap();
}
