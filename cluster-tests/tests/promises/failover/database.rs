//! A PostgreSQL that one node can lose, although all nodes have the same settings.

use std::fs;
use std::net::SocketAddr;

use anyhow::Result;
use cluster_tests::calls::create_authenticator;
use cluster_tests::conformance::{Server as _, User};
use cluster_tests::proxy::Proxy;
use cluster_tests::servers::PostgreSql;
use portcullis::wire::Client;
use serde_json::json;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};

use super::callers::PASSWORD;

pub(super) const POSTGRESQL: &str = "password_based:postgresql";
const USERS: usize = 10;

pub(super) fn database_user(number: usize) -> String {
    format!("row-{}", number % USERS)
}

/// Fills the table and creates the authenticator. Returns the proxy through which only the process `victim` connects.
pub(super) async fn connect_nodes(server: &PostgreSql, client: &Client, victim: i32) -> Result<Proxy> {
    for number in 0..USERS {
        server.put(&User::new(database_user(number), PASSWORD)).await?;
    }
    let direct = server.address();
    let proxy = Proxy::open(direct).await?;
    let detour = proxy.address();
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let own = listener.local_addr()?;
    tokio::spawn(async move {
        while let Ok((mut node, from)) = listener.accept().await {
            let target = if has_connection(victim, from, own) {
                detour
            } else {
                direct
            };
            tokio::spawn(async move { copy_bidirectional(&mut node, &mut TcpStream::connect(target).await?).await });
        }
    });
    let mut settings = server.settings_at(own);
    settings["password_hash_algorithm"] = json!({"name": "plain", "salt_position": "disable"});
    let authenticator = json!({"mechanism": "password_based", "backend": "postgresql", "settings": settings});
    create_authenticator(client, authenticator).await?;
    Ok(proxy)
}

/// Whether a process has opened the TCP connection between two addresses on loopback.
fn has_connection(process: i32, from: SocketAddr, to: SocketAddr) -> bool {
    const INODE_COLUMN: usize = 9;
    let ends = format!(":{:04X} 0100007F:{:04X} ", from.port(), to.port());
    let table = fs::read_to_string("/proc/net/tcp").unwrap();
    let row = table.lines().find(|row| row.contains(&ends)).unwrap_or_default();
    let socket = format!(
        "socket:[{}]",
        row.split_whitespace().nth(INODE_COLUMN).unwrap_or_default()
    );
    let mut files = fs::read_dir(format!("/proc/{process}/fd"))
        .into_iter()
        .flatten()
        .flatten();
    files.any(|file| fs::read_link(file.path()).is_ok_and(|target| target.as_os_str() == &*socket))
}
