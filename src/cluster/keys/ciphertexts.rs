//! Orders the commands that compare ciphertexts with those that replace them, so that an equal hash is equal under every data key.

use std::time::Duration;

use bytes::Bytes;
use portcullis_model::tasks::run_blocking;
use portcullis_store::{Command, Envelope};

use crate::error::ClusterError;
use crate::handle::Inner;
use crate::raft::{CommittedProposal, invalid_data};
use crate::writes::forward::not_encoded;

/// What a command does with the stored ciphertexts of password hashes.
#[derive(Clone, Copy)]
pub(crate) enum CiphertextUse {
    Ignores,
    Compares,
    Replaces,
}

impl CiphertextUse {
    pub(crate) fn of(command: &Command) -> Self {
        if matches!(command, Command::RewriteRecords(_)) {
            Self::Replaces
        } else if command.compares_hashes() {
            Self::Compares
        } else {
            Self::Ignores
        }
    }
}

impl Inner {
    pub(crate) async fn commit_in_order(
        &self,
        usage: CiphertextUse,
        envelope: Bytes,
        timeout: Duration,
    ) -> Result<CommittedProposal, ClusterError> {
        match usage {
            CiphertextUse::Ignores => Ok(self.raft.commit(envelope, timeout).await?),
            CiphertextUse::Replaces => {
                let _alone = self.keys.ciphertexts.write().await;
                Ok(self.raft.commit(envelope, timeout).await?)
            }
            CiphertextUse::Compares => {
                let _shared = self.keys.ciphertexts.read().await;
                let envelope = Box::pin(self.with_keys_of_records(envelope, timeout)).await?;
                Ok(self.raft.commit(envelope, timeout).await?)
            }
        }
    }

    async fn with_keys_of_records(&self, encoded: Bytes, timeout: Duration) -> Result<Bytes, ClusterError> {
        let has_one_key = self.store.wrapped_keys().is_none_or(|ring| ring.version <= 1);
        if has_one_key {
            return Ok(encoded);
        }
        // A new leader may not have applied what the last one has encrypted again.
        let committed = self.raft.read_index(timeout).await?;
        let mut applied = self.store.watch_applied();
        let is_late = tokio::time::timeout(timeout, applied.wait_for(|applied| *applied >= committed))
            .await
            .is_err();
        if is_late {
            return Err(ClusterError::no_leader("the leader has not applied its log yet"));
        }

        let keys = self.open_keys()?;
        let store = self.store.clone();
        run_blocking(move || {
            let mut envelope = Envelope::decode(&encoded).map_err(invalid_data)?;
            store.match_stored_hashes(&keys, &mut envelope.command);
            Ok(envelope.encode(store.cluster_version()).map_err(not_encoded)?.into())
        })
        .await
    }
}
