//! nginx with the lines of one `server` block.

use std::fs;
use std::net::SocketAddr;

use anyhow::Result;
use tempfile::TempDir;
use tokio::net::TcpStream;

use super::server_process::{Launch, ServerProcess, find};

/// A running nginx. It stops when it is dropped.
#[derive(Debug)]
pub struct Nginx {
    _process: ServerProcess,
    _folder: TempDir,
}

impl Nginx {
    /// Starts nginx, and waits until it listens.
    pub async fn start(address: SocketAddr, lines: &str) -> Result<Self> {
        Self::launch(address, "", "", lines).await
    }

    /// Starts nginx as a load balancer. It answers with 502 or 504 if it reaches none of the servers.
    pub async fn balance(address: SocketAddr, servers: &[SocketAddr]) -> Result<Self> {
        let servers: String = servers
            .iter()
            .map(|server| format!("server {server} max_fails=0;"))
            .collect();
        let upstream = format!("upstream servers {{ {servers} keepalive 16; }}");
        let lines = "location / { proxy_pass http://servers; proxy_http_version 1.1; proxy_set_header Connection ''; \
                     proxy_read_timeout 4s; }";
        Self::launch(address, "", &upstream, lines).await
    }

    /// Starts nginx with its default limits. It passes each gRPC call to the next of the servers.
    pub async fn balance_grpc(address: SocketAddr, servers: &[SocketAddr]) -> Result<Self> {
        let servers: String = servers.iter().map(|server| format!("server {server};")).collect();
        let upstream = format!("upstream servers {{ {servers} }}");
        Self::launch(address, "http2", &upstream, "location / { grpc_pass grpc://servers; }").await
    }

    async fn launch(address: SocketAddr, protocol: &str, upstream: &str, lines: &str) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let temporary =
            ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|name| format!("{name}_temp_path temp;"));
        let temporary = temporary.concat();
        let process = "daemon off; master_process off; pid pid; error_log stderr; events {}";
        let text = format!(
            "{process} http {{ access_log off; {temporary} {upstream} server {{ listen {address} {protocol}; {lines} }} }}"
        );
        fs::write(folder.path().join("nginx.conf"), text)?;
        let launch = Launch {
            name: "nginx",
            program: find("nginx", "nginx")?,
            arguments: ["-p", ".", "-c", "nginx.conf"].map(str::to_owned).into(),
            folder: folder.path().into(),
            user: "root",
        };
        let listens = async || Ok(TcpStream::connect(address).await.map(drop)?);
        Ok(Self {
            _process: ServerProcess::start(launch, listens).await?,
            _folder: folder,
        })
    }
}
