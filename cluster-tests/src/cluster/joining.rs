//! Nodes that join a test cluster later, and nodes that leave it.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use portcullis::wire::pb::v1;

use super::Cluster;
use crate::calls;

impl Cluster {
    /// Prepares a node that can join later. The others use its proxies after their next start, and its own address until then.
    pub async fn reserve_node(&mut self, id: u64) -> Result<()> {
        let node = self.new_node(id)?;
        self.spare_nodes.insert(id, node);
        self.connect().await
    }

    /// Starts a node that joins with this token. It reaches the others through proxies.
    pub async fn start_empty_node(&mut self, id: u64, token: &v1::JoinToken) -> Result<()> {
        self.prepare_to_join(id, token).await?;
        self.node_mut(id)?.start()
    }

    /// Gives a node its token, but does not start it.
    pub async fn prepare_to_join(&mut self, id: u64, token: &v1::JoinToken) -> Result<()> {
        if !self.spare_nodes.contains_key(&id) {
            self.reserve_node(id).await?;
        }
        let mut node = self.spare_nodes.remove(&id).context("the node is reserved")?;
        let file = node.config_file().with_file_name("token");
        fs::write(&file, &token.token)?;
        node.set_environment("PORTCULLIS__CLUSTER__JOIN", token.peer_address.as_ref());
        node.set_environment("PORTCULLIS__CLUSTER__JOIN_TOKEN_FILE", &file);
        self.nodes.insert(id, node);
        Ok(())
    }

    /// Starts a node that joins as a learner. The ids must follow each other.
    pub async fn start_learner(&mut self, id: u64) -> Result<()> {
        let token = calls::join_token(&self.client(self.first_id()).await?).await?;
        self.prepare_to_join(id, &token).await?;
        let node = self.node_mut(id)?;
        node.set_environment("PORTCULLIS__CLUSTER__LEARNER", Path::new("true"));
        node.start()
    }

    /// Starts a learner, and waits until it is ready.
    pub async fn add_learner(&mut self, id: u64) -> Result<()> {
        self.start_learner(id).await?;
        self.node_ready(id).await
    }

    /// Kills a node that was removed, and closes its proxies.
    pub async fn forget_node(&mut self, id: u64) -> Result<()> {
        self.node_mut(id)?.kill().await?;
        self.nodes.remove(&id);
        self.proxies.retain(|(from, to), _| *from != id && *to != id);
        Ok(())
    }
}
