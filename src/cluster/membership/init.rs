//! Writes the first command of a cluster, which creates its first admin.

use std::time::Duration;

use portcullis_model::auth::BoxFuture;
use portcullis_store::{Command, NEWEST_VERSION, SettingsChange, WriteOptions, command};
use tokio::time::{Instant, timeout};

use crate::error::{ClusterError, require_accepted};
use crate::handle::Cluster;

/// The founder writes the first API key to this file in its data folder, unless `admin.first_key_file` is set.
pub const FIRST_ADMIN_KEY_FILE: &str = "first-admin.key";
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the founder waits until all members have reported their versions.
const VERSIONS_TIMEOUT: Duration = Duration::from_secs(10);
const VERSIONS_RETRY: Duration = Duration::from_millis(25);

impl Cluster {
    /// Returns when this node is ready. A node without a cluster first forms one of its own. Can be repeated after a failure.
    pub fn init(&self, first: Command) -> BoxFuture<'_, Result<(), ClusterError>> {
        Box::pin(async move {
            let inner = &self.inner;
            if inner.store.has_operators() {
                return Err(ClusterError::refused("the cluster is already initialised"));
            }
            if !inner.raft.journal().has_log() {
                inner.form(Vec::new()).await?;
            }
            let started = self.start_at_newest_version().await;
            self.set_first_admin_error(None);
            started?;
            // This write precedes that of the first admin, because the nodes answer logins from then on.
            if inner.settings.no_authenticator != inner.store.settings().no_authenticator {
                let change = SettingsChange {
                    no_authenticator: Some(inner.settings.no_authenticator),
                    ..SettingsChange::default()
                };
                self.write_after_election(command::UpdateSettings { change }.into())
                    .await?;
            }
            self.write_after_election(first).await?;
            self.update_readiness();
            // The caller must get its key even if this takes too long.
            let mut ready = self.watch_ready();
            let _ = timeout(inner.settings.write_timeout(), ready.wait_for(|is_ready| *is_ready)).await;
            Ok(())
        })
    }

    /// If a member runs an older release or stays silent, the cluster starts at version 1, and `doctor` says when to finalise it.
    async fn start_at_newest_version(&self) -> Result<(), ClusterError> {
        let end = Instant::now() + VERSIONS_TIMEOUT;
        let mut retries = tokio::time::interval(VERSIONS_RETRY);
        while self.inner.store.cluster_version() < NEWEST_VERSION {
            retries.tick().await;
            let finalise = command::SetClusterVersion(NEWEST_VERSION);
            match self.write_after_election(finalise.into()).await {
                Err(ClusterError::Refused(why)) if Instant::now() < end => self.set_first_admin_error(Some(&why)),
                Err(ClusterError::Refused(why)) => {
                    tracing::warn!(why, "cluster starts at an older version");
                    break;
                }
                written => return written,
            }
        }
        Ok(())
    }

    async fn write_after_election(&self, command: Command) -> Result<(), ClusterError> {
        let options = WriteOptions {
            request_id: uuid::Uuid::new_v4().to_string(),
            ..WriteOptions::system()
        };
        let end = Instant::now() + ELECTION_TIMEOUT;
        let outcome = loop {
            match self.write(&options, command.clone()).await {
                // The cluster elects its first leader, which can be replaced before it is sure of its quorum.
                Err(ClusterError::NoQuorum { .. }) if Instant::now() < end => {}
                written => break written?,
            }
        };
        require_accepted(outcome)
    }
}
