//! Revokes the shared secret that a compromised node has known. Each member knows only the secret that it accepts itself.

use std::time::Duration;

use futures_util::future::join_all;
use portcullis_model::auth::BoxFuture;
use portcullis_store::{Reply, WriteOptions, command};

use super::error::ClusterError;
use super::handle::Cluster;
use super::join_secrets::JoinSecret;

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
                revoked.map_err(|error| error.to_string())
            });
            join_all(calls).await
        })
    }

    /// Returns whether this node has a secret.
    pub(super) async fn revoke_own_secret(&self, by: &str) -> Result<bool, ClusterError> {
        let Some(hash) = self.shared_secret_hash() else {
            return Ok(false);
        };
        self.inner.catch_up_with_leader().await?;
        if self.inner.store.is_join_secret_revoked(&hash) {
            return Ok(true);
        }
        // Members with the same secret write at the same time. With one request id, the cluster records one change.
        let [a, b, c, d, e, f, ..] = hash;
        let options = WriteOptions {
            request_id: format!("revoke-secret:{}", hex::encode([a, b, c, d, e, f])),
            ..WriteOptions::by(by)
        };
        match self.write(&options, command::RevokeJoinSecret(hash)).await?.reply {
            Reply::Refused(why) => Err(ClusterError::Refused(why.to_string())),
            _ => Ok(true),
        }
    }
}
