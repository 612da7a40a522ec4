//! What the nodes of a centre know about the calls of its sites. It is no part of the replicated state.

use portcullis_model::auth::Timestamp;
use serde::{Deserialize, Serialize};

use super::runs::SiteRun;
use crate::error::StoreError;
use crate::state::value;
use crate::version::NEWEST_VERSION;

/// The last call of one machine of a site. All times are by the clocks of the centre.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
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
    pub cluster_id: String,
    /// Release 0.4.0 has one contact for each site. If two clusters take turns, it notes the other one and the time.
    pub other_cluster_id: String,
    pub shared_at: Option<Timestamp>,
    /// Without a run, the id of its cluster tells the machine from others.
    pub run: Option<SiteRun>,
    pub earlier_runs: Vec<SiteRun>,
    pub first_seen_at: Timestamp,
    pub cluster_version: u32,
    /// A checksum of the hash of its token.
    pub token: Option<u32>,
    pub clock_ahead_ms: i64,
    pub findings: Vec<SiteFinding>,
    pub has_unfollowed: bool,
}

/// A failure or a warning of a site's own `doctor`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteFinding {
    pub is_failure: bool,
    pub check: String,
    pub about: String,
    pub found: String,
}

impl SiteContact {
    pub fn machine(&self) -> u32 {
        self.run
            .map_or_else(|| crc32fast::hash(self.cluster_id.as_bytes()), |run| run.id)
    }

    /// Whether the other contact is that of the same machine, in a later run. A site that starts from a disk image is another machine, if
    /// the original has called since the image was taken.
    pub fn is_replaced_by(&self, other: &Self) -> bool {
        let Some(run) = self.run else {
            // A request for a page names no cluster.
            if self.cluster_id.is_empty() {
                return self.seen_at < other.seen_at;
            }
            return other.run.is_some() && other.cluster_id == self.cluster_id;
        };
        let mut earlier = other.earlier_runs.iter();
        earlier.any(|ended| ended.id == run.id && run.revision <= ended.revision)
    }

    /// Moves the note of release 0.4.0 about a second cluster to a contact of its own.
    pub fn take_other_cluster(&mut self) -> Option<Self> {
        let cluster_id = std::mem::take(&mut self.other_cluster_id);
        Some(Self {
            seen_at: self.shared_at.take()?,
            name: self.name.clone(),
            site_created_at: self.site_created_at,
            max_offline_ms: self.max_offline_ms,
            cluster_id,
            ..Self::default()
        })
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
    /// A message between nodes has at most 8 MiB. Release 0.4.0 cannot read a compressed list, so only a longer one is compressed.
    const MAX_PLAIN_BYTES: usize = 7 << 20;
    const MAX_BYTES: usize = 128 << 20;

    pub fn encode(&self) -> Result<Vec<u8>, StoreError> {
        let plain = value::encode_for(NEWEST_VERSION, self)?;
        if plain.len() <= Self::MAX_PLAIN_BYTES {
            return Ok(plain);
        }
        zstd::bulk::compress(&plain, 1).map_err(StoreError::io("compress the contacts of sites"))
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, StoreError> {
        if !bytes.starts_with(&zstd::zstd_safe::MAGICNUMBER.to_le_bytes()) {
            return value::decode(bytes);
        }
        let plain = zstd::bulk::decompress(bytes, Self::MAX_BYTES);
        value::decode(&plain.map_err(StoreError::io("read the contacts of sites"))?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sites::MAX_SITES;

    #[test]
    fn the_contacts_of_all_sites_fit_into_a_message_when_each_has_findings() {
        let contact = |number| SiteContact {
            name: format!("plant-{number}"),
            findings: vec![SiteFinding {
                found: "the key has expired".repeat(50),
                ..SiteFinding::default()
            }],
            ..SiteContact::default()
        };
        let all = SiteContacts {
            cluster_id: "centre".to_owned(),
            contacts: (0..MAX_SITES).map(contact).collect(),
        };
        let encoded = all.encode().unwrap();
        assert!(encoded.len() < 8 << 20);
        assert!(SiteContacts::decode(&encoded).unwrap().contacts == all.contacts);
    }
}
