//! Goes on while one node is bad. tonic reads no service config, so this file chooses the node itself.

use std::error::Error;
use std::time::{Duration, Instant};
use std::{env, fs};

use tokio::sync::Mutex;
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
/// The calls of a busy service share the result of a health check for this time.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const PING_INTERVAL: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(100);

pub(crate) struct Cluster {
    nodes: Vec<Channel>,
    bearer: AsciiMetadataValue,
    last_check: Mutex<Option<Check>>,
}

#[derive(Clone, Copy)]
struct Check {
    first_node: usize,
    ended_at: Instant,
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
            // Pings end a dead connection. The next one resolves the name again, and so finds a node that has moved.
            let endpoint = Endpoint::from_shared(url.trim().to_owned())?
                .connect_timeout(ATTEMPT_TIME)
                .http2_keep_alive_interval(PING_INTERVAL)
                .keep_alive_timeout(ATTEMPT_TIME)
                .keep_alive_while_idle(true);
            nodes.push(endpoint.tls_config(tls.clone().timeout(ATTEMPT_TIME))?.connect_lazy());
        }
        let bearer = format!("Bearer {api_key}").parse()?;
        Ok(Self {
            nodes,
            bearer,
            last_check: Mutex::default(),
        })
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
        for node in self.nodes.iter().cycle().skip(self.first_node().await) {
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

    async fn first_node(&self) -> usize {
        let mut last_check = self.last_check.lock().await;
        if let Some(check) = *last_check
            && check.ended_at.elapsed() < CHECK_INTERVAL
        {
            return check.first_node;
        }
        let found = timeout(CHECK_TIME, self.node_with_quorum()).await;
        // Logins go on while no node has a quorum.
        let first_node = found.ok().flatten().unwrap_or(0);
        let ended_at = Instant::now();
        *last_check = Some(Check { first_node, ended_at });
        first_node
    }

    /// The quickest node with a quorum.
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
