//! What the nodes of a centre know about the calls of its sites. It is no part of the replicated state.

use portcullis_model::auth::Timestamp;
use serde::{Deserialize, Serialize};

use crate::error::StoreError;
use crate::value;
use crate::version::NEWEST_VERSION;

/// The last call of a site. All times are by the clocks of the centre.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteContact {
    pub name: String,
    /// The `created_at` of the site.
    pub site_created_at: Timestamp,
    /// When the call began.
    pub seen_at: Timestamp,
    pub has_ended: bool,
    /// The site counts as silent from this time on.
    pub expected_until: Timestamp,
    /// The digest of the copy that is in force. `None` if there is none, or if the site can have switched since.
    pub digest: Option<u64>,
    /// The copy that is in force has all changes up to this revision.
    pub revision: u64,
    /// The copy was equal to the scope when the call began.
    pub is_up_to_date: bool,
    /// When the copy was last known to be equal to the scope. `None` without a copy.
    pub confirmed_at: Option<Timestamp>,
    /// The limit that the site has. It can have missed a change.
    pub max_offline_ms: u64,
    /// The site has a newer state than the centre.
    pub is_held: bool,
    /// The site was deleted, and has said that it has erased its copy.
    pub has_erased_copy: bool,
    /// Why the site does not take the update.
    pub problem: Option<String>,
    pub address: String,
    pub release: String,
    /// The cluster that has called, and the last other one that has called with the token of this site.
    pub cluster_id: String,
    pub other_cluster_id: String,
    /// When two clusters have last taken turns. The contact then describes only one of them.
    pub shared_at: Option<Timestamp>,
}

impl SiteContact {
    /// Records which cluster calls. A site that was installed again or restored has a new id, but its old one never returns.
    pub fn set_cluster(&mut self, id: String) {
        if id == self.cluster_id {
            return;
        }
        if !id.is_empty() && id == self.other_cluster_id {
            self.shared_at = Some(self.seen_at);
        }
        self.other_cluster_id = std::mem::replace(&mut self.cluster_id, id);
    }
}

/// The contacts that one node knows, as it saves them and sends them to the others.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SiteContacts {
    /// The cluster that the revisions belong to.
    pub cluster_id: String,
    pub contacts: Vec<SiteContact>,
}

impl SiteContacts {
    pub fn encode(&self) -> Result<Vec<u8>, StoreError> {
        value::encode_for(NEWEST_VERSION, self)
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, StoreError> {
        value::decode(bytes)
    }
}
