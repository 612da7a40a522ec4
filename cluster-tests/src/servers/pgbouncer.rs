//! pgbouncer in front of PostgreSQL.

use std::fs;
use std::net::SocketAddr;

use anyhow::Result;
use tempfile::TempDir;
use tokio::net::TcpStream;

use super::postgresql::PASSWORD;
use super::{Launch, PostgreSql, ServerProcess, find};
use crate::conformance::Server as _;
use crate::ports::PortBlock;

/// A running pgbouncer.
#[derive(Debug)]
pub struct PgBouncer {
    _program: ServerProcess,
    pub address: SocketAddr,
    _folder: TempDir,
    _ports: PortBlock,
}

impl PgBouncer {
    /// Starts it with a pool of `connections` to the server, which it uses in turn. The database `postgres` is in
    /// transaction mode, and the same one as `statements` in statement mode.
    pub async fn before(server: &PostgreSql, connections: u32) -> Result<Self> {
        let mut ports = PortBlock::reserve()?;
        let address = ports.take()?;
        let folder = tempfile::Builder::new().prefix("portcullis-pgbouncer-").tempdir()?;
        let root = folder.path();
        let users = format!("\"portcullis\" \"{}\"\n", PASSWORD.replace('"', "\"\""));
        fs::write(root.join("users.txt"), users)?;
        let settings = format!(
            "[databases]\n* = host=127.0.0.1 port={server}\n\
             statements = host=127.0.0.1 port={server} dbname=postgres pool_mode=statement\n\
             [pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\n\
             auth_type = scram-sha-256\nauth_file = {root}/users.txt\npool_mode = transaction\n\
             default_pool_size = {connections}\nserver_round_robin = 1\n",
            server = server.address().port(),
            port = address.port(),
            root = root.display(),
        );
        fs::write(root.join("pgbouncer.ini"), settings)?;
        let launch = Launch {
            name: "pgbouncer",
            program: find("pgbouncer", "pgbouncer")?,
            arguments: vec!["pgbouncer.ini".into()],
            folder: root.into(),
            user: "postgres",
        };
        launch.change_owner()?;
        let ping = async || {
            TcpStream::connect(address).await?;
            Ok(())
        };
        Ok(Self {
            _program: ServerProcess::start(launch, ping).await?,
            address,
            _folder: folder,
            _ports: ports,
        })
    }
}
