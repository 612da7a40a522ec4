//! Finds out which nodes have applied a change, and until when the others can still decide without it.

use std::time::Duration;

use portcullis_client::pb::timestamp;
use portcullis_client::pb::v1::{Receipt, SilentNode};
use portcullis_cluster::request;
use portcullis_model::auth::ClusterSettings;
use portcullis_store::{VersionContent, VersionedObject};

use super::access::{Call, op};
use super::error::AdminError;
use super::handle::Admin;

const TIMEOUT: Duration = Duration::from_secs(2);
/// A change has the time at which it was proposed. Nodes can be fresh without it until it is committed.
const COMMIT_MARGIN: Duration = Duration::from_secs(5);

impl Admin {
    /// A node's staleness counts from a moment at which it had all committed changes. For a node that lacks this one, that moment
    /// is before now. So it stops deciding within `max_staleness` from now, unless it gets the change.
    pub async fn receipt(&self, _: &Call<op::GetReceipt>, revision: u64) -> Result<Receipt, AdminError> {
        self.require_finalised("receipts need").await?;
        if self.revision() < revision {
            self.ensure_linearizable().await?;
        }
        if revision == 0 || self.revision() < revision {
            return Err(AdminError::invalid("revision", "must be that of a change"));
        }
        let now = self.clock.now();
        let mut receipt = Receipt {
            revision,
            ..Receipt::default()
        };
        for answer in self.ask_nodes(None, request::AwaitRevision { revision }, TIMEOUT).await {
            match answer.result {
                Ok(()) => receipt.confirmed_nodes.push(answer.node),
                Err(_) => receipt.silent_nodes.push(SilentNode {
                    node: answer.node,
                    may_accept_until: Some(timestamp(now.plus(self.longest_staleness(answer.node)))),
                    is_removed: false,
                }),
            }
        }
        let members = self.cluster.membership().members;
        for (node, removed_at) in self.store.unconfirmed_removals() {
            let end = removed_at.plus(COMMIT_MARGIN + self.longest_staleness(node));
            if now < end && !members.contains_key(&node) {
                receipt.silent_nodes.push(SilentNode {
                    node,
                    may_accept_until: Some(timestamp(end)),
                    is_removed: true,
                });
            }
        }
        Ok(receipt)
    }

    /// The node can also have missed changes of `max_staleness`.
    fn longest_staleness(&self, node: u64) -> Duration {
        let report = self
            .cluster
            .nodes()
            .into_iter()
            .find(|status| status.id == node)
            .and_then(|status| status.report);
        let applied = report.map_or(0, |report| report.applied_index);
        let mut versions = self.store.versions(&VersionedObject::Settings);
        versions.sort_by_key(|version| std::cmp::Reverse(version.revision));
        let mut longest = self.store.settings().max_staleness;
        for version in versions {
            if let Some(VersionContent::Settings(settings)) = version.content {
                longest = longest.max(settings.max_staleness);
            }
            if version.revision <= applied {
                return longest;
            }
        }
        longest.max(ClusterSettings::default().max_staleness)
    }
}
