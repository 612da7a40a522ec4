//! Writes that only a node of another version makes: sent to the leader in the name of a follower.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use portcullis::wire::pb::peer::v1::{Caller, leader_request, leader_response};
use portcullis::wire::{PeerNode, Peers};
use portcullis_cluster::net::PeerTls;
use portcullis_model::auth::{ClusterKey, Timestamp};
use portcullis_store::{Command, Reply, Store, WriteOptions, WriteResponse};

use crate::cluster::Cluster;
use crate::wait::TIMEOUT;

/// The number before encoded structures in messages between nodes.
const FORMAT: u8 = 1;

/// Has the leader commit a command that no operator can send in this version.
pub async fn propose(cluster: &Cluster, command: Command) -> Result<()> {
    propose_encoded(cluster, encrypted(cluster, cluster.leader().await?, command).await?).await
}

/// The same for any value with the encoding of a command.
pub async fn propose_encoded(cluster: &Cluster, command: impl serde::Serialize) -> Result<()> {
    let (leader, follower) = (cluster.leader().await?, cluster.follower().await?);
    let (peers, to) = (
        peers_as(cluster, follower, &cluster.node(follower)?.data_dir().join("identity")).await?,
        peer_node(cluster, leader)?,
    );
    // The fields of an `Envelope`.
    let envelope = (Timestamp(1), WriteOptions::by("another version"), command, None::<()>);
    let mut write = vec![FORMAT];
    postcard::to_extend(&envelope, &mut write)?;
    let response = peers
        .forward(&to, leader_request::Request::Write(write.into()), TIMEOUT)
        .await?;
    let Some(leader_response::Response::Written(outcome)) = response else {
        bail!("the leader did not write: {response:?}");
    };
    let outcome = WriteResponse::decode(&outcome)?.outcome;
    ensure!(!matches!(outcome.reply, Reply::Refused(_)), "{:?}", outcome.reply);
    Ok(())
}

/// Encrypts the secrets in a command with the keys in a node's data folder.
async fn encrypted(cluster: &Cluster, id: u64, command: Command) -> Result<Command> {
    crate::calls::take_snapshot(&cluster.client(id).await?).await?;
    let (data, copy) = (cluster.node(id)?.data_dir(), tempfile::tempdir()?);
    let snapshot = portcullis_cluster::raft::Handle::newest_snapshot(&data.join("snapshots"));
    let (store, _) = Store::open(copy.path(), 1, snapshot.as_deref(), &Default::default())?;
    let root = std::fs::read_to_string(data.join("root.key"))?;
    store.set_root_keys(vec![ClusterKey::new(hex::FromHex::from_hex(root.trim())?)])?;
    store
        .encrypt(command)
        .context("the root key does not open the key ring")
}

/// A client that claims to be this node. It has the key in `identity`, or a new one if that folder is empty.
pub async fn peers_as(cluster: &Cluster, id: u64, identity: &Path) -> Result<Peers> {
    let nodes = crate::calls::list_nodes(&cluster.client(id).await?).await?;
    let caller = Caller {
        from_id: id,
        cluster_id: nodes.cluster_id,
        ..Caller::default()
    };
    let tls = Arc::new(PeerTls::open(identity, &Default::default())?);
    // The other nodes would take this client for a copy of the running node.
    let peers = Peers::new(caller.clone(), Arc::clone(&tls), HashMap::new());
    let process = peers.process_of(&peer_node(cluster, id)?, TIMEOUT).await;
    let caller = Caller {
        from_process: process.unwrap_or_default(),
        ..caller
    };
    Ok(Peers::new(caller, tls, HashMap::new()))
}

/// The address and the current key of a node.
pub fn peer_node(cluster: &Cluster, id: u64) -> Result<PeerNode> {
    let node = cluster.node(id)?;
    let key = PeerTls::open(&node.data_dir().join("identity"), &Default::default())?.key();
    Ok(PeerNode {
        id,
        address: node.peer.to_string(),
        incarnation: 0,
        keys: vec![key],
    })
}
