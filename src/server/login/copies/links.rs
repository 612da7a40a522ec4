//! What copying needs of a cluster, so that a test can connect nodes in its process.

use std::time::Duration;

use portcullis_cluster::Cluster;
use portcullis_cluster::request::{self, TypedRequest};
use portcullis_model::auth::{BoxFuture, CopyPage, CopyRequest, Feature};
use portcullis_store::Store;

pub(crate) struct PageRequest {
    pub(crate) node: u64,
    pub(crate) request: CopyRequest,
    /// The asking node needs only what the other one has written itself. Older releases know no finer choice.
    pub(crate) has_copies: bool,
    pub(crate) timeout: Duration,
}

pub(in crate::login) trait Links: Sync {
    fn store(&self) -> &Store;

    fn own_id(&self) -> u64;

    /// The other members of the cluster.
    fn others(&self) -> Vec<u64>;

    fn read(&self, page: PageRequest) -> BoxFuture<'_, Result<CopyPage, String>>;
}

#[derive(Clone, Copy)]
pub(crate) struct ClusterLinks<'a> {
    pub(in crate::login) cluster: &'a Cluster,
    pub(crate) store: &'a Store,
}

impl ClusterLinks<'_> {
    pub(crate) async fn send<R: TypedRequest>(
        self,
        node: u64,
        request: R,
        timeout: Duration,
    ) -> Result<R::Response, String> {
        match self.cluster.send_to(Some(node), request, timeout).await.pop() {
            Some((_, response)) => response,
            None => Err("the node is no member".to_owned()),
        }
    }
}

impl Links for ClusterLinks<'_> {
    fn store(&self) -> &Store {
        self.store
    }

    fn own_id(&self) -> u64 {
        self.cluster.node_id()
    }

    fn others(&self) -> Vec<u64> {
        let members = self.cluster.membership().members;
        members.into_keys().filter(|id| *id != self.own_id()).collect()
    }

    fn read(&self, page: PageRequest) -> BoxFuture<'_, Result<CopyPage, String>> {
        if !self.store.has(Feature::SharedPages) {
            return Box::pin(self.read_released(page));
        }
        let request = Box::new(page.request);
        Box::pin(self.send(page.node, request::ReadCopies { request }, page.timeout))
    }
}
