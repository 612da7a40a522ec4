//! Goes on while one node is bad. tonic reads no service config, so this file chooses the node itself.

use std::error::Error;
use std::time::{Duration, Instant};
use std::{env, fs};

use tokio::task::JoinSet;
use tokio::time::{interval, timeout};
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint};
use tonic::{Code, Request, Response, Status};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

const DEADLINE: Duration = Duration::from_secs(10);
/// An attempt that hangs leaves time for other nodes. Raise this for a slow backend.
const ATTEMPT_TIME: Duration = Duration::from_secs(3);
const CHECK_TIME: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(100);

pub(crate) struct Cluster {
    nodes: Vec<Channel>,
    bearer: AsciiMetadataValue,
}

impl Cluster {
    pub(crate) fn from_environment() -> Result<Self, Box<dyn Error>> {
        let api_key = env::var("PORTCULLIS_API_KEY").map_err(|_| "set PORTCULLIS_API_KEY")?;
        let urls = env::var("PORTCULLIS_ENDPOINT").unwrap_or_else(|_| "http://127.0.0.1:7600".to_owned());
        let tls = match env::var_os("PORTCULLIS_CA_FILE") {
            Some(file) => ClientTlsConfig::new().ca_certificate(Certificate::from_pem(fs::read(file)?)),
            None => ClientTlsConfig::new().with_native_roots(),
        };
        let mut nodes = Vec::new();
        for url in urls.split(',') {
            let endpoint = Endpoint::from_shared(url.trim().to_owned())?.connect_timeout(ATTEMPT_TIME);
            nodes.push(endpoint.tls_config(tls.clone().timeout(ATTEMPT_TIME))?.connect_lazy());
        }
        let bearer = format!("Bearer {api_key}").parse()?;
        Ok(Self { nodes, bearer })
    }

    /// Repeats a call at one node after the other until its deadline, so a write needs a `request_id`.
    pub(crate) async fn call<M: Clone, R>(
        &self,
        message: M,
        send: impl AsyncFn(Channel, Request<M>) -> Result<Response<R>, Status>,
    ) -> Result<R, Status> {
        let started = Instant::now();
        let mut error = Status::deadline_exceeded("no node has answered");
        let mut pauses = interval(PAUSE);
        // Logins go on while no node has a quorum.
        let first = timeout(CHECK_TIME, self.node_with_quorum())
            .await
            .ok()
            .flatten()
            .unwrap_or(0);
        for node in self.nodes.iter().cycle().skip(first) {
            pauses.tick().await;
            let Some(left) = DEADLINE.checked_sub(started.elapsed()) else {
                break;
            };
            let mut request = Request::new(message.clone());
            request.metadata_mut().insert("authorization", self.bearer.clone());
            match timeout(left.min(ATTEMPT_TIME), send(node.clone(), request)).await {
                Ok(Err(status)) if is_temporary(&status) => error = status,
                Ok(result) => return result.map(Response::into_inner),
                Err(_elapsed) => {}
            }
        }
        Err(error)
    }

    /// The quickest node with a quorum. A busy service would keep the result for a second.
    async fn node_with_quorum(&self) -> Option<usize> {
        let mut checks = JoinSet::new();
        for (index, node) in self.nodes.iter().cloned().enumerate() {
            checks.spawn(async move {
                let service = "portcullis.quorum".to_owned();
                let health = HealthClient::new(node)
                    .check(HealthCheckRequest { service })
                    .await
                    .ok()?;
                (health.get_ref().status() == ServingStatus::Serving).then_some(index)
            });
        }
        loop {
            if let Ok(Some(index)) = checks.join_next().await? {
                return Some(index);
            }
        }
    }
}

/// A status with a source comes from a broken connection.
fn is_temporary(status: &Status) -> bool {
    status.source().is_some()
        || matches!(
            status.code(),
            Code::Unavailable | Code::DeadlineExceeded | Code::ResourceExhausted
        )
}
