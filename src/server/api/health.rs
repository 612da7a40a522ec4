//! The standard health service of gRPC. Each name says what this node can do.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use portcullis_client::QUORUM_HEALTH;
use portcullis_client::pb::v1::login_server;
use portcullis_cluster::Cluster;
use portcullis_cluster::net::ConnectionEnd;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::Health;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use super::convert::{MessageStream, RpcResult};
use super::server::PUBLIC_SERVICES;
use crate::admin::OwnCopyService;

/// A node loses its quorum, and the copy of a site expires, without any event.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// What a node can do. Each ability includes those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Ability {
    Nothing,
    /// The node is ready, but it belongs to a site that has no usable copy.
    Administration,
    Logins,
    LoginsWithQuorum,
}

impl Ability {
    /// The ability that a name stands for. The empty name is that of the whole server.
    fn named(name: &str) -> Result<Self, Status> {
        match name {
            QUORUM_HEALTH => Ok(Self::LoginsWithQuorum),
            "" | login_server::SERVICE_NAME => Ok(Self::Logins),
            _ if PUBLIC_SERVICES.contains(&name) => Ok(Self::Administration),
            _ => Err(Status::not_found("service not registered")),
        }
    }
}

#[derive(Clone)]
pub(super) struct HealthApi {
    own_copy: Arc<OwnCopyService>,
    cluster: Cluster,
    /// Wakes the open streams, so that none of them needs a timer.
    last_ability: watch::Sender<Ability>,
}

impl HealthApi {
    pub(super) fn new(own_copy: Arc<OwnCopyService>, cluster: Cluster) -> Self {
        Self {
            own_copy,
            cluster,
            last_ability: watch::Sender::new(Ability::Nothing),
        }
    }

    /// Finds out what this node can do now, and tells the open streams of a change.
    fn update(&self) -> Ability {
        let cluster = &self.cluster;
        let ability = if cluster.verdict().is_serving() {
            Ability::LoginsWithQuorum
        } else if self.own_copy.readiness().is_ok() {
            Ability::Logins
        } else if cluster.ready().is_ok() {
            Ability::Administration
        } else {
            Ability::Nothing
        };
        self.last_ability
            .send_if_modified(|last| std::mem::replace(last, ability) != ability);
        ability
    }

    pub(super) async fn keep_updating(self, shutdown: CancellationToken) {
        let mut ready = self.cluster.watch_ready();
        while !shutdown.is_cancelled() {
            self.update();
            let _unchanged = timeout(CHECK_INTERVAL, ready.changed()).await;
        }
    }

    fn response(&self, needed: Ability) -> HealthCheckResponse {
        let status = if self.update() >= needed {
            ServingStatus::Serving
        } else {
            ServingStatus::NotServing
        };
        HealthCheckResponse { status: status.into() }
    }
}

/// One stream of `Watch`.
struct Watcher {
    health: HealthApi,
    needed: Ability,
    sent: Option<HealthCheckResponse>,
    /// An endless stream would delay the stop of the node, and keep its connection beyond the maximum age.
    end: CancellationToken,
}

impl Watcher {
    async fn next_change(&mut self) -> Option<HealthCheckResponse> {
        let mut changes = self.health.last_ability.subscribe();
        loop {
            let is_last = self.end.is_cancelled();
            let response = self.health.response(self.needed);
            if self.sent.replace(response) != Some(response) {
                return Some(response);
            }
            if is_last {
                return None;
            }
            self.end.run_until_cancelled(changes.changed()).await;
        }
    }
}

#[tonic::async_trait]
impl Health for HealthApi {
    async fn check(&self, request: Request<HealthCheckRequest>) -> RpcResult<HealthCheckResponse> {
        Ok(self.response(Ability::named(&request.get_ref().service)?).into())
    }

    type WatchStream = MessageStream<HealthCheckResponse>;

    async fn watch(&self, request: Request<HealthCheckRequest>) -> RpcResult<Self::WatchStream> {
        let ConnectionEnd(end) = request.extensions().get::<ConnectionEnd>().cloned().unwrap_or_default();
        let watcher = Watcher {
            health: self.clone(),
            needed: Ability::named(&request.get_ref().service)?,
            sent: None,
            end,
        };
        let changes = stream::unfold(watcher, |mut watcher| async move {
            let response = watcher.next_change().await?;
            Some((Ok(response), watcher))
        });
        Ok(changes.boxed().into())
    }
}
