//! The control socket in the data folder, and notifications for systemd.
//!
//! The socket needs no API key and no TLS. A caller that can open it can also read the data folder.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use futures_util::{StreamExt as _, stream};
use portcullis_cluster::Cluster;
use portcullis_server::admin::{NodeService, OwnCopyService};
use sd_notify::NotifyState;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::timeout;

use super::socket_path::SocketPath;

const MAX_CONNECTIONS: usize = 8;
const MAX_MESSAGE_BYTES: u64 = 4096;
const TIMEOUT: Duration = Duration::from_secs(15);
const INTERVAL: Duration = Duration::from_secs(1);

#[derive(Serialize, Deserialize)]
pub enum ControlRequest {
    IsLive,
    IsReady,
    RecoverAdmin,
}

/// Sends a request to the node with this data folder. Returns one line: the result or the error.
pub async fn send_request(data_dir: &Path, request: ControlRequest) -> io::Result<Result<String, String>> {
    let socket = SocketPath::new(data_dir)?;
    let mut stream = UnixStream::connect(socket.path()).await?;
    send(&mut stream, &request).await?;
    receive(&mut stream).await
}

/// Answers requests on the socket. The caller must hold the lock of the data folder.
pub(super) async fn serve(
    data_dir: PathBuf,
    nodes: Arc<NodeService>,
    own_copy: Arc<OwnCopyService>,
) -> Result<(), String> {
    let listener =
        bind(&data_dir).map_err(|error| format!("socket not opened, so `portcullis health` fails: {error}"))?;
    stream::poll_fn(|context| listener.poll_accept(context).map(Some))
        .for_each_concurrent(MAX_CONNECTIONS, |accepted| async {
            let Ok((stream, _)) = accepted else {
                #[expect(clippy::disallowed_methods, reason = "backoff: too many files are open")]
                tokio::time::sleep(INTERVAL).await;
                return;
            };
            let _ = timeout(TIMEOUT, answer(stream, &nodes, &own_copy)).await;
        })
        .await;
    Err("the socket accepts no more connections".to_owned())
}

fn bind(data_dir: &Path) -> io::Result<UnixListener> {
    let socket = SocketPath::new(data_dir)?;
    let _missing = fs::remove_file(socket.path());
    let listener = UnixListener::bind(socket.path())?;
    fs::set_permissions(socket.path(), Permissions::from_mode(0o600))?;
    Ok(listener)
}

async fn answer(mut stream: UnixStream, nodes: &NodeService, own_copy: &OwnCopyService) -> io::Result<()> {
    let response = match receive(&mut stream).await? {
        ControlRequest::IsLive => Ok("running".to_owned()),
        ControlRequest::IsReady => own_copy.readiness().map(|()| "ready".to_owned()),
        ControlRequest::RecoverAdmin => Box::pin(nodes.recover_admin()).await.map_err(|error| error.to_string()),
    };
    send(&mut stream, &response).await
}

fn readiness(cluster: &Cluster) -> Result<String, String> {
    cluster
        .ready()
        .map(|()| "ready".to_owned())
        .map_err(|error| error.to_string())
}

async fn send(stream: &mut UnixStream, message: &impl Serialize) -> io::Result<()> {
    stream.write_all(&serde_json::to_vec(message)?).await?;
    stream.shutdown().await
}

async fn receive<T: DeserializeOwned>(stream: &mut UnixStream) -> io::Result<T> {
    let mut bytes = Vec::new();
    stream.take(MAX_MESSAGE_BYTES).read_to_end(&mut bytes).await?;
    Ok(serde_json::from_slice(&bytes)?)
}

/// Tells systemd that the ports are open, and then every second that the node runs.
pub(super) async fn keep_notifying(cluster: Cluster) {
    notify(&[NotifyState::Ready]);
    let mut ticks = tokio::time::interval(INTERVAL);
    loop {
        ticks.tick().await;
        let (Ok(status) | Err(status)) = readiness(&cluster);
        notify(&[NotifyState::Watchdog, NotifyState::Status(&status)]);
    }
}

/// Notifies systemd, if it has started this process.
pub(super) fn notify(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::debug!(%error, "systemd not notified");
    }
}
