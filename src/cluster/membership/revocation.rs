//! Revokes the shared secret that a compromised node has known. Each member knows only the secret that it accepts itself.

use std::time::Duration;

use futures_util::future::join_all;
use portcullis_model::auth::{BoxFuture, Feature};
use portcullis_store::{WriteOptions, command};

use super::join_secrets::JoinSecret;
use crate::error::{ClusterError, require_accepted};
use crate::handle::Cluster;

/// So many bytes of the hash of a secret name the request that revokes it.
const REQUEST_ID_BYTES: usize = 6;
const REVOKE_TIMEOUT: Duration = Duration::from_secs(3);

impl Cluster {
    /// The hash of the secret in `cluster.secret_file`.
    pub fn shared_secret_hash(&self) -> Option<[u8; 32]> {
        self.inner.secrets.shared.as_ref().map(JoinSecret::hash)
    }

    /// Has the other members revoke their secrets. Returns for each whether it has one, or why it has not answered.
    pub fn revoke_secrets_of_others<'a>(
        &'a self,
        by: &'a str,
        compromised: u64,
    ) -> BoxFuture<'a, Vec<Result<bool, String>>> {
        Box::pin(async move {
            let mut others = self.membership().members;
            others.retain(|id, _| ![self.node_id(), compromised].contains(id));
            let calls = others.into_iter().map(|(id, member)| async move {
                let revoked = self
                    .inner
                    .peers
                    .revoke_secret(&member.peer_node(id), by, REVOKE_TIMEOUT)
                    .await;
                // A learner admits no node with its secret.
                let is_excused = !self.inner.raft.is_voter(id) && self.inner.store.has(Feature::Admissions);
                match revoked {
                    Err(error) if error.is_silence() && is_excused => Ok(false),
                    revoked => revoked.map_err(|error| error.to_string()),
                }
            });
            join_all(calls).await
        })
    }

    /// Revokes the shared secret of this node. Returns whether it has one.
    pub(crate) async fn revoke_own_secret(&self, by: &str) -> Result<bool, ClusterError> {
        let Some(hash) = self.shared_secret_hash() else {
            return Ok(false);
        };
        self.inner.catch_up_with_leader().await?;
        if self.inner.store.is_join_secret_revoked(&hash) {
            return Ok(true);
        }
        // Members with the same secret write at the same time. With one request id, the cluster records one change.
        let (prefix, _) = hash.split_at(REQUEST_ID_BYTES);
        let options = WriteOptions {
            request_id: format!("revoke-secret:{}", hex::encode(prefix)),
            ..WriteOptions::by(by)
        };
        require_accepted(self.write(&options, command::RevokeJoinSecret(hash)).await?)?;
        Ok(true)
    }
}
