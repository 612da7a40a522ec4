//! How the services read and write.
#![warn(clippy::large_futures)]

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use portcullis_cluster::{ReadRequirement, TypedRequest};
use portcullis_model::auth::{BoxFuture, Feature, KeyRing as _, Secret, SharedKeys};
use portcullis_store::{Command, Outcome, Role, TypedCommand, TypedOutcome, WriteOptions};

use super::auditing::audit_object;
use super::shared::AdminContext;
use crate::admin::error::AdminError;
use crate::audit;
use crate::audit::AuditOutcome;

/// How long a read waits for a quorum, and a write until this node has applied it.
const READ_TIMEOUT: Duration = Duration::from_secs(6);
/// The longest delay of a change for the sake of its warnings.
const WARNINGS_TIMEOUT: Duration = Duration::from_secs(3);

/// Continues a text that ends with "needs".
pub(crate) const FINALISED: &str = "a finalised cluster: upgrade all nodes, then run `portcullis cluster finalise`";

/// Why a linearizable read is made. That decides what it does while the cluster has no leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadFor {
    /// The caller only wants the result, so the read fails at once.
    Response,
    /// A write depends on the read. So it waits for the next leader, as that write would.
    Change,
}

/// What a node has returned for a request, or why it failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeResult<T> {
    /// Node id.
    pub node: u64,
    pub result: Result<T, String>,
}

impl AdminContext {
    /// The address of this node's dashboard, such as `http://127.0.0.1:7602`. Empty if it has none. The host can be unspecified (0.0.0.0).
    pub fn dashboard_url(&self) -> &str {
        &self.dashboard_url
    }

    /// Waits until the memory of this node contains every write that was acknowledged before. Needs a quorum.
    ///
    /// Operations that are not `async` read this memory. Without this call they also work without a quorum, but can miss new writes.
    pub async fn ensure_linearizable(&self, purpose: ReadFor) -> Result<(), AdminError> {
        if purpose == ReadFor::Change {
            return Ok(self.cluster.before_write(READ_TIMEOUT).await?);
        }
        let requirement = ReadRequirement {
            linearizable: true,
            min_revision: 0,
        };
        self.cluster.before_read(requirement, READ_TIMEOUT).await?;
        Ok(())
    }

    /// Brings this node up to date, so that the warnings of a change describe the state that it meets.
    ///
    /// If the node cannot catch up, the change goes ahead with warnings from old data. It may be an urgent revocation, and
    /// a node that hears nothing from the leader may still be able to forward it.
    pub(crate) async fn catch_up_for_warnings(&self) {
        let requirement = ReadRequirement {
            linearizable: true,
            min_revision: 0,
        };
        if let Err(error) = self.cluster.before_read(requirement, WARNINGS_TIMEOUT).await {
            tracing::debug!(%error, "warnings come from data that can be old");
        }
    }

    /// Commits a command. The reply carries the record as it is stored now. Waits until this node has applied it too, so that the
    /// caller's next read on this node sees it; a node that cannot catch up in time answers all the same.
    pub(crate) async fn write<C: TypedCommand>(
        &self,
        options: &WriteOptions,
        command: C,
    ) -> Result<TypedOutcome<C::Reply>, AdminError> {
        self.write_with_passwords(options, command, &[]).await
    }

    /// Like [`Self::write`]. `plain` has the passwords that were hashed for the command, in the order of its hashes.
    pub(crate) async fn write_with_passwords<C: TypedCommand>(
        &self,
        options: &WriteOptions,
        command: C,
        plain: &[Option<Secret>],
    ) -> Result<TypedOutcome<C::Reply>, AdminError> {
        let outcome = self.commit_and_audit(options, Box::new(command.into()), plain).await?;
        Ok(outcome.typed())
    }

    /// This part of a write is not generic, so it is compiled once.
    fn commit_and_audit<'a>(
        &'a self,
        options: &'a WriteOptions,
        command: Box<Command>,
        plain: &'a [Option<Secret>],
    ) -> BoxFuture<'a, Result<Outcome, AdminError>> {
        Box::pin(async move {
            let summary = command.summary();
            if let Some(summary) = &summary {
                audit_object(&summary.owner, &summary.name);
            }
            // The options of a call have their origin already. Those of a sign-in or of the node itself do not.
            let mut options = Cow::Borrowed(options);
            if options.origin.interface.is_empty() {
                options.to_mut().origin = audit::origin();
            }
            let result = self.commit(&options, command, plain).await;

            audit::annotate(|event| {
                event.request_id.clone_from(&options.request_id);
                let Ok(outcome) = &result else {
                    event.outcome = AuditOutcome::Failed.into();
                    return;
                };
                if let Some(summary) = summary {
                    event.action = summary.action;
                    event.detail = summary.detail;
                    event.revision = outcome.revision;
                    event.differences = self.history.differences_at(outcome.revision, Role::Viewer);
                }
            });
            result
        })
    }

    async fn commit(
        &self,
        options: &WriteOptions,
        command: Box<Command>,
        plain: &[Option<Secret>],
    ) -> Result<Outcome, AdminError> {
        // Only a write with a request id can turn out to be a retry.
        let retry = (!options.request_id.is_empty()).then(|| command.clone());
        let response = self.cluster.write_once(options, command).await?;
        let mut outcome = response.outcome;
        self.catch_up(outcome.revision, READ_TIMEOUT).await;
        self.store.decrypt(&mut outcome.reply);
        if let Some((first, retry)) = response.first_attempt.zip(retry) {
            self.check_retry(first, &outcome, *retry, plain).await?;
        }
        accepted(outcome)
    }

    /// Whether the cluster may still have nodes of release 0.1.0.
    pub(crate) fn has_first_version(&self) -> bool {
        !self.store.has(Feature::Fleets)
    }

    /// Refuses what nodes of release 0.1.0 would misread. `what` ends with its verb, such as "bans need".
    pub async fn require_finalised(&self, what: &str, purpose: ReadFor) -> Result<(), AdminError> {
        self.check_feature(Feature::Fleets, what, purpose).await
    }

    /// Refuses a change that older nodes would not obey. `what` ends with its verb, such as "bans need".
    pub(crate) async fn require_feature(&self, feature: Feature, what: &str) -> Result<(), AdminError> {
        self.check_feature(feature, what, ReadFor::Change).await
    }

    async fn check_feature(&self, feature: Feature, what: &str, purpose: ReadFor) -> Result<(), AdminError> {
        if !self.store.has(feature) {
            self.ensure_linearizable(purpose).await?;
        }
        if !self.store.has(feature) {
            return Err(AdminError::Precondition(format!("{what} {FINALISED}")));
        }
        Ok(())
    }

    /// Waits until this node has applied a revision, or until the timeout.
    pub async fn catch_up(&self, revision: u64, timeout: Duration) {
        let requirement = ReadRequirement {
            linearizable: false,
            min_revision: revision,
        };
        if let Err(error) = self.cluster.before_read(requirement, timeout).await {
            tracing::debug!(revision, %error, "revision not applied in time");
        }
    }

    /// The secret keys that all nodes share. `None` until the cluster is formed.
    pub fn shared_keys(&self) -> Option<Arc<SharedKeys>> {
        self.store.shared_keys()
    }

    /// The last revision that this node has applied.
    pub fn revision(&self) -> u64 {
        self.cluster.freshness().revision
    }

    /// Sends a request to one node or to all.
    pub(crate) async fn ask_nodes<R: TypedRequest>(
        &self,
        node: Option<u64>,
        request: R,
        timeout: Duration,
    ) -> Vec<NodeResult<R::Response>> {
        let responses = self.cluster.send_to(node, request, timeout).await;
        let result = |(node, result)| NodeResult { node, result };
        responses.into_iter().map(result).collect()
    }

    /// A revision has a meaning only together with this ID. A restored cluster has a new one.
    pub(crate) fn own_cluster_id(&self) -> String {
        self.cluster.cluster_id().unwrap_or_default()
    }
}

/// The cluster returns refusals as data. For an operator they are errors.
pub(crate) fn accepted(outcome: Outcome) -> Result<Outcome, AdminError> {
    Ok(outcome.accepted()?)
}

/// The error for a repeated request id if the record of the first write no longer exists or has another type.
pub(crate) fn already_applied(options: &WriteOptions, revision: u64) -> AdminError {
    AdminError::Precondition(format!(
        "request `{}` was already applied at revision {revision}, and its record no longer exists: use a new request id",
        options.request_id
    ))
}

#[cfg(test)]
mod tests {
    use portcullis_store::{Refusal, Reply};

    use super::{AdminError, Outcome, accepted};

    #[test]
    fn only_a_refusal_is_an_error() {
        let outcome = |reply| Outcome { revision: 12, reply };
        let refusal = Refusal::NotFound {
            kind: "user".into(),
            name: "ann".into(),
        };
        let refused = accepted(outcome(Reply::Refused(refusal)));
        assert_eq!(refused, Err(AdminError::not_found("user", "ann")));
        assert_eq!(accepted(outcome(Reply::Done)), Ok(outcome(Reply::Done)));
    }
}
