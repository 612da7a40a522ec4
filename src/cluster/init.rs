//! Creates a cluster from the configured nodes. Every step can be repeated, so a failed `cluster init` is simply run again.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, timeout};

use super::error::ClusterError;
use super::handle::{Cluster, Inner};
use crate::raft::Member;
use crate::store::{Command, Outcome, Reply, WriteOptions};

const HELLO_TIMEOUT: Duration = Duration::from_secs(2);
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// A node that is to become a member.
pub(super) struct FoundNode {
    pub(super) member: Member,
    /// Empty if it belongs to no cluster.
    pub(super) cluster_id: String,
}

impl Cluster {
    /// Creates a cluster from `settings.initial_nodes` and writes its first command. Returns the id of the cluster and its nodes.
    pub async fn init(&self, first: Command) -> Result<(String, Vec<u64>), ClusterError> {
        let inner = &self.inner;
        if !inner.store.operators().is_empty() {
            return Err(ClusterError::refused("the cluster is already initialised"));
        }
        let addresses = initial_nodes(&inner.settings.initial_nodes, inner.node_id)?;
        let ids = addresses.keys().copied().collect();
        if !inner.raft.status().initialized {
            inner.form_cluster(&addresses).await?;
        }
        let cluster_id = inner.initialized()?.to_owned();
        self.write_first(&cluster_id, first).await?;
        Ok((cluster_id, ids))
    }

    /// Two operators can initialise the cluster at once. Both writes have the same request id, so only one of them is applied.
    async fn write_first(&self, cluster_id: &str, first: Command) -> Result<(), ClusterError> {
        let operator = match &first {
            Command::InitializeCluster { operator_id: id, .. } => Some(id.clone()),
            Command::CreateOperator(record) => Some(record.id.clone()),
            _ => None,
        };
        let options = WriteOptions {
            request_id: format!("init:{cluster_id}"),
            ..WriteOptions::system()
        };
        let end = Instant::now() + ELECTION_TIMEOUT;
        let outcome = loop {
            match self.write(&options, first.clone()).await {
                // The cluster elects its first leader, which can be replaced before it is sure of its quorum.
                Err(ClusterError::NoQuorum { .. }) if Instant::now() < end => {}
                written => break written?,
            }
        };
        if let Reply::Refused(why) = &outcome.reply {
            return Err(ClusterError::refused(why.to_string()));
        }
        self.inner.wait_until_applied(&outcome).await?;
        if operator.is_none_or(|id| self.inner.store.operator(&id).is_some()) {
            Ok(())
        } else {
            let why = "the cluster was initialised by another call at the same time";
            Err(ClusterError::refused(why))
        }
    }
}

impl Inner {
    async fn form_cluster(&self, addresses: &BTreeMap<u64, String>) -> Result<(), ClusterError> {
        let found = addresses.iter().map(|(&id, address)| async move {
            let found = self.find_node(id, address).await;
            found
                .map(|node| (id, node))
                .map_err(|why| format!("node {id} at `{address}`: {why}"))
        });
        let nodes = all_or_errors(join_all(found).await)?;
        let own_id = self.cluster_id.get().map(String::as_str);
        let cluster_id = choose_cluster_id(self.node_id, own_id, &nodes)?;
        // This node stores the id first: if it stops now, the next attempt uses the same id.
        self.join(&cluster_id).await.map_err(ClusterError::Refused)?;
        let others = nodes.iter().filter(|(id, _)| *id != self.node_id);
        let joined = others.map(|(id, node)| self.join_node(*id, &node.member, &cluster_id));
        all_or_errors(join_all(joined).await)?;
        let members = nodes.into_iter().map(|(id, node)| (id, node.member)).collect();
        Ok(self.raft.initialize(members).await?)
    }

    /// Asks the node at an address for its identity. Fails if it has another id.
    pub(super) async fn find_node(&self, id: u64, address: &str) -> Result<FoundNode, String> {
        let hello = self.peers.hello(address, HELLO_TIMEOUT).await;
        let hello = hello.map_err(|error| error.to_string())?;
        if hello.node_id != id {
            return Err(format!("node {} has this address", hello.node_id));
        }
        Ok(FoundNode {
            member: Member {
                peer_address: address.to_owned(),
                api_address: hello.api_address,
                incarnation: hello.incarnation,
            },
            cluster_id: hello.cluster_id,
        })
    }

    /// Makes another node part of the cluster.
    pub(super) async fn join_node(&self, id: u64, member: &Member, cluster_id: &str) -> Result<(), String> {
        let joined = self.peers.join(&member.peer_node(id), cluster_id, HELLO_TIMEOUT).await;
        joined.map_err(|error| error.to_string())
    }

    async fn wait_until_applied(&self, outcome: &Outcome) -> Result<(), ClusterError> {
        let mut applied = self.applied.clone();
        let applied = applied.wait_for(|applied| *applied >= outcome.revision);
        match timeout(self.settings.write_timeout(), applied).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(ClusterError::Deadline(format!(
                "revision {} on this node",
                outcome.revision
            ))),
        }
    }
}

/// All values, or one error with all messages.
fn all_or_errors<T>(results: Vec<Result<T, String>>) -> Result<Vec<T>, ClusterError> {
    let (mut values, mut errors) = (Vec::new(), Vec::new());
    for result in results {
        match result {
            Ok(value) => values.push(value),
            Err(error) => errors.push(error),
        }
    }
    if errors.is_empty() {
        Ok(values)
    } else {
        Err(ClusterError::Refused(errors.join("; ")))
    }
}

/// The configured addresses by node id. This node must be among them.
fn initial_nodes(configured: &BTreeMap<String, String>, own_id: u64) -> Result<BTreeMap<u64, String>, ClusterError> {
    let mut addresses = BTreeMap::new();
    for (id, address) in configured {
        match id.parse() {
            Ok(number) if number != 0 => drop(addresses.insert(number, address.clone())),
            _ => {
                let why = format!("`{id}` in `cluster.initial_nodes` is not a node id");
                return Err(ClusterError::Refused(why));
            }
        }
    }
    if !addresses.contains_key(&own_id) {
        let why = format!("`cluster.initial_nodes` does not contain this node, {own_id}");
        return Err(ClusterError::Refused(why));
    }
    Ok(addresses)
}

/// A new id, or the one that an earlier attempt on this node has stored. No other node can belong to another cluster.
fn choose_cluster_id(own_node: u64, own_id: Option<&str>, nodes: &[(u64, FoundNode)]) -> Result<String, ClusterError> {
    let is_foreign = |id: &str| !id.is_empty() && Some(id) != own_id;
    let foreign = nodes
        .iter()
        .find(|(id, node)| *id != own_node && is_foreign(&node.cluster_id));
    if let Some((id, _)) = foreign {
        return Err(ClusterError::Refused(format!(
            "node {id} already belongs to a cluster; if that is from a failed `cluster init`, run it again on the node where it began"
        )));
    }
    Ok(own_id.map_or_else(|| uuid::Uuid::new_v4().to_string(), str::to_owned))
}

#[cfg(test)]
mod tests {
    use super::{FoundNode, Member, choose_cluster_id, initial_nodes};

    fn nodes(ids: &[(u64, &str)]) -> Vec<(u64, FoundNode)> {
        let node = |&(id, cluster): &(u64, &str)| {
            let node = FoundNode {
                member: Member::default(),
                cluster_id: cluster.to_owned(),
            };
            (id, node)
        };
        ids.iter().map(node).collect()
    }

    #[test]
    fn nodes_without_a_cluster_get_a_new_id() {
        let new = nodes(&[(1, ""), (2, "")]);
        let id = choose_cluster_id(1, None, &new).unwrap();
        assert_eq!(id.len(), 36);
        assert_ne!(choose_cluster_id(1, None, &new).unwrap(), id);
    }

    #[test]
    fn a_repeated_init_keeps_the_cluster_id() {
        let nodes = nodes(&[(1, "c"), (2, "c"), (3, "")]);
        assert_eq!(choose_cluster_id(1, Some("c"), &nodes).unwrap(), "c");
    }

    #[test]
    fn a_node_of_another_cluster_is_named_in_the_error() {
        for own_id in [None, Some("c")] {
            let error = choose_cluster_id(1, own_id, &nodes(&[(1, ""), (2, "d")])).unwrap_err();
            assert!(error.to_string().starts_with("node 2 "), "{error}");
        }
    }

    #[test]
    fn the_initial_nodes_contain_this_node_and_have_numbers_as_ids() {
        let check = |ids: &[&str]| {
            let configured = ids.iter().map(|&id| (id.to_owned(), "h:1".to_owned()));
            initial_nodes(&configured.collect(), 1)
        };
        assert_eq!(check(&["1", "2"]).unwrap().len(), 2);
        assert!(check(&["2"]).is_err());
        assert!(check(&[]).is_err());
        assert!(check(&["1", "x"]).unwrap_err().to_string().contains("`x`"));
    }
}
