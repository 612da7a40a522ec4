//! Stops logins while `cluster.join` leads to another cluster, because the operator has meant this node for that one.
//!
//! The setting is often left behind, and its address can get another owner years later. So a node remembers the address that it
//! has joined through, or that it had when it was restored. While its own cluster has a quorum, that address only causes a warning.
//! The exception is a restored copy of its own cluster at the address through which it has joined: that cluster is the successor.

use std::io;
use std::path::Path;
use std::sync::Weak;
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_client::pb::peer::v1::CompareClustersResponse;
use portcullis_client::pb::peer::v1::compare_clusters_response::Relation;
use portcullis_model::auth::{Clock as _, ClusterKey};
use portcullis_store::disk::write_private;
use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq as _;

use super::join_secrets::ConnectionKeys;
use crate::background::{blocking_io, ticks_every};
use crate::error::ClusterError;
use crate::handle::Inner;
use crate::net::NodeKey;
use crate::raft::{decode, encode};

/// This file in the folder `identity` has a [`KnownAddress`].
const FILE: &str = "join-address";
const INTERVAL: Duration = Duration::from_secs(2);
/// A known address is asked less often, because each question needs new connections.
const KNOWN_INTERVAL: Duration = Duration::from_secs(10);
const TIMEOUT: Duration = Duration::from_secs(2);

/// A value of `cluster.join` that has had its effect. Variants are only added at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum KnownAddress {
    /// A node of this cluster has answered there.
    Joined(String),
    /// The configuration had this address when the operator restored the node.
    Restored(String),
}

/// The last answer from the address. It stands while the address is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answer {
    NotAskedYet,
    NoOtherCluster,
    UnrelatedCluster,
    /// One of the two clusters was restored from the other, or both from a third.
    RelatedCluster,
}

pub(crate) struct JoinAddress {
    answer: Mutex<Answer>,
    known: Mutex<Option<KnownAddress>>,
}

impl JoinAddress {
    /// Reads the file. What it says of another address than `join` does not count.
    pub(crate) fn open(identity: &Path, join: &str) -> Self {
        let stored = std::fs::read(identity.join(FILE)).and_then(|bytes| decode(&bytes));
        let is_current = |known: &KnownAddress| match known {
            KnownAddress::Joined(address) | KnownAddress::Restored(address) => address == join,
        };
        let known = stored.ok().filter(is_current);
        let must_ask_first = known.is_none() && !join.is_empty();
        let answer = if must_ask_first {
            Answer::NotAskedYet
        } else {
            Answer::NoOtherCluster
        };
        Self {
            answer: Mutex::new(answer),
            known: Mutex::new(known),
        }
    }

    fn is_foreign(&self) -> bool {
        matches!(*self.answer.lock(), Answer::UnrelatedCluster | Answer::RelatedCluster)
    }

    fn is_left_behind(&self) -> bool {
        match &*self.known.lock() {
            Some(KnownAddress::Restored(_)) => true,
            Some(KnownAddress::Joined(_)) => *self.answer.lock() != Answer::RelatedCluster,
            None => false,
        }
    }
}

/// Records in the folder `identity` of a restored node that the restore is newer than its `cluster.join`. Blocking.
pub fn outdate_join_address(identity: &Path, join: &str) -> io::Result<()> {
    write_private(&identity.join(FILE), &encode(&KnownAddress::Restored(join.to_owned()))?)
}

/// Runs until the cluster is dropped.
pub(crate) async fn keep_asking(inner: Weak<Inner>) {
    let mut ticks = ticks_every(INTERVAL);
    loop {
        ticks.tick().await;
        let Some(inner) = inner.upgrade() else { return };
        if inner.settings.join.is_empty() {
            continue;
        }
        let asked = tokio::time::timeout(TIMEOUT + inner.travel_time(), Box::pin(inner.ask_join_address())).await;
        inner.record_answer(asked.ok().flatten());
        let state = &inner.join_address;
        if state.known.lock().is_some() && !state.is_foreign() {
            ticks.reset_after(KNOWN_INTERVAL);
        }
    }
}

impl Inner {
    pub(crate) fn check_join_address(&self) -> Result<(), ClusterError> {
        let state = &self.join_address;
        let address = &self.settings.join;
        if *state.answer.lock() == Answer::NotAskedYet {
            let why = format!("it is asking `{address}` (`cluster.join`) for its cluster");
            return Err(ClusterError::NotReady(why));
        }
        if !state.is_foreign() || (state.is_left_behind() && self.has_quorum()) {
            return Ok(());
        }
        Err(ClusterError::NotReady(format!(
            "its join address `{address}` belongs to another cluster than its data folder. To join that cluster, stop this node, \
             empty its data folder except `secrets`, and start it with a new join token. To stay in its own cluster, start it \
             without `cluster.join` or `--join`"
        )))
    }

    /// Empty unless the join address belongs to another cluster.
    pub(crate) fn foreign_join_address(&self) -> String {
        if self.join_address.is_foreign() {
            return self.settings.join.clone();
        }
        String::new()
    }

    /// The answer to a node that has connected with `key`, and that may be a stranger.
    pub(crate) fn compare_clusters(&self, key: NodeKey, cluster_id: &str) -> CompareClustersResponse {
        let relation = match self.cluster_id.get() {
            None => Relation::Unspecified,
            Some(own) if own == cluster_id => Relation::Same,
            Some(_) => Relation::Other,
        };
        let proof = self.origin_proof(ConnectionKeys {
            client: key,
            server: self.peers.tls().key(),
        });
        CompareClustersResponse {
            relation: relation.into(),
            origin_proof: proof.map(|proof| proof.expose().to_vec().into()).unwrap_or_default(),
        }
    }

    /// Without this proof, a stranger who gets the address could stop the logins of a working cluster.
    fn origin_proof(&self, keys: ConnectionKeys) -> Option<ClusterKey> {
        let key = self.store.open_keys()?.keys.permanent.derive(b"origin");
        Some(key.derive(&[keys.client.0, keys.server.0].concat()))
    }

    /// Returns `None` if the address does not answer, or if this node has no cluster yet.
    async fn ask_join_address(&self) -> Option<Answer> {
        let address = &self.settings.join;
        let own_cluster = self.cluster_id.get()?;
        let now = self.clock.instant();
        let mut members = self.raft.status().membership.members.into_iter();
        if members.any(|(id, member)| member.peer_address == *address && self.reports.is_answering(id, now)) {
            return Some(self.note_own_cluster().await);
        }

        let tls = self.peers.tls();
        let (key, _) = tls.connect(address).await.ok()?;
        let response = self.peers.compare_clusters(address, key, own_cluster).await?;
        // A member of an earlier release refuses this node until it has heard of its key.
        if response.origin_proof.is_empty() && self.owner_of(key).is_some() {
            return Some(self.note_own_cluster().await);
        }
        let expected = self.origin_proof(ConnectionKeys {
            client: tls.key(),
            server: key,
        });
        let is_related = expected.is_some_and(|proof| proof.expose().ct_eq(&response.origin_proof).into());
        Some(match response.relation() {
            Relation::Unspecified => Answer::NoOtherCluster,
            Relation::Same => self.note_own_cluster().await,
            Relation::Other if is_related => Answer::RelatedCluster,
            Relation::Other => Answer::UnrelatedCluster,
        })
    }

    async fn note_own_cluster(&self) -> Answer {
        let joined = KnownAddress::Joined(self.settings.join.clone());
        let before = self.join_address.known.lock().replace(joined.clone());
        if before.as_ref() != Some(&joined) {
            let file = self.peers.tls().folder().join(FILE);
            if let Err(error) = blocking_io(move || write_private(&file, &encode(&joined)?)).await {
                tracing::warn!(error, "join address not stored");
            }
        }
        Answer::NoOtherCluster
    }

    fn record_answer(&self, new: Option<Answer>) {
        let state = &self.join_address;
        let was_foreign = state.is_foreign();
        let mut answer = state.answer.lock();
        match new {
            Some(new) => *answer = new,
            None if *answer == Answer::NotAskedYet => *answer = Answer::NoOtherCluster,
            None => {}
        }
        drop(answer);
        if state.is_foreign() && !was_foreign {
            tracing::error!(address = self.settings.join, "join address belongs to another cluster");
        }
        self.update_readiness();
    }
}
