//! Reference for writes: three etcd processes from the Debian package.

use std::net::SocketAddr;
use std::process::Stdio;

use anyhow::{Context as _, Result};
use cluster_tests::ports::PortBlock;
use cluster_tests::wait_for;
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tonic::transport::{Channel, Endpoint};

use self::pb::auth_client::AuthClient;
use self::pb::kv_client::KvClient;
use self::pb::maintenance_client::MaintenanceClient;

mod pb {
    #![allow(clippy::all, clippy::restriction, clippy::pedantic, unreachable_pub)]
    tonic::include_proto!("etcdserverpb");
}

/// An etcd cluster of three members.
#[derive(Debug)]
pub(crate) struct Etcd {
    clients: Vec<SocketAddr>,
    children: Vec<Child>,
    _folder: TempDir,
    _ports: PortBlock,
}

impl Etcd {
    pub(crate) fn start() -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("etcd-").tempdir()?;
        let mut ports = PortBlock::reserve()?;
        let mut members = Vec::new();
        for number in 1..=3 {
            members.push((format!("member-{number}"), ports.take()?, ports.take()?));
        }
        let all: Vec<_> = members
            .iter()
            .map(|(name, _, peer)| format!("{name}=http://{peer}"))
            .collect();
        let mut children = Vec::new();
        for (name, client, peer) in &members {
            let (client, peer) = (format!("http://{client}"), format!("http://{peer}"));
            let child = Command::new("etcd")
                .args([
                    "--name",
                    name,
                    "--initial-cluster",
                    &all.join(","),
                    "--initial-cluster-state",
                    "new",
                ])
                .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
                .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
                .arg("--data-dir")
                .arg(folder.path().join(name))
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .kill_on_drop(true)
                .spawn()
                .context("cannot run `etcd`; on Debian: apt-get install etcd-server")?;
            children.push(child);
        }
        let clients = members.into_iter().map(|(_, client, _)| client).collect();
        Ok(Self {
            clients,
            children,
            _folder: folder,
            _ports: ports,
        })
    }

    /// Connects to the leader, so that writes are not forwarded.
    pub(crate) async fn leader(&self) -> Result<EtcdWriter> {
        self.member(true).await
    }

    pub(crate) async fn follower(&self) -> Result<EtcdWriter> {
        self.member(false).await
    }

    async fn member(&self, leads: bool) -> Result<EtcdWriter> {
        wait_for("etcd to have a leader", async || {
            for (address, child) in self.clients.iter().zip(&self.children) {
                let endpoint = Endpoint::from_shared(format!("http://{address}"))?.tcp_nodelay(true);
                let channel = endpoint.connect().await?;
                let status = MaintenanceClient::new(channel.clone())
                    .status(pb::StatusRequest {})
                    .await?
                    .into_inner();
                if status.header.is_some_and(|header| header.member_id == status.leader) == leads {
                    return Ok(Some(EtcdWriter {
                        channel,
                        pid: child.id().context("etcd has ended")?.try_into()?,
                    }));
                }
            }
            Ok(None)
        })
        .await
    }
}

/// One connection for writes.
#[derive(Clone, Debug)]
pub(crate) struct EtcdWriter {
    channel: Channel,
    /// The process at the other end.
    pub(crate) pid: i32,
}

impl EtcdWriter {
    pub(crate) async fn put(&self, key: String, value: Vec<u8>) -> Result<()> {
        let key = key.into_bytes();
        let mut client = KvClient::new(self.channel.clone());
        client.put(pb::PutRequest { key, value }).await?;
        Ok(())
    }

    /// Stores all values in one transaction, unless the first key exists. Returns whether it has stored them.
    pub(crate) async fn put_all_if_absent(&self, values: [(String, Vec<u8>); 3]) -> Result<bool> {
        let [(first_key, _), ..] = &values;
        let is_absent = pb::Compare {
            key: first_key.clone().into_bytes(),
        };
        let puts = values.map(|(key, value)| pb::RequestOp {
            request_put: Some(pb::PutRequest {
                key: key.into_bytes(),
                value,
            }),
        });
        let request = pb::TxnRequest {
            compare: vec![is_absent],
            success: puts.into(),
        };
        let response = KvClient::new(self.channel.clone()).txn(request).await?;
        Ok(response.into_inner().succeeded)
    }

    /// Adds one of etcd's own users. It has no password, so etcd hashes nothing.
    pub(crate) async fn add_user(&self, name: String) -> Result<()> {
        let options = Some(pb::UserAddOptions { no_password: true });
        let mut client = AuthClient::new(self.channel.clone());
        client.user_add(pb::AuthUserAddRequest { name, options }).await?;
        Ok(())
    }

    pub(crate) async fn delete_user(&self, name: String) -> Result<()> {
        let mut client = AuthClient::new(self.channel.clone());
        client.user_delete(pb::AuthUserDeleteRequest { name }).await?;
        Ok(())
    }

    pub(crate) async fn user_names(&self) -> Result<Vec<String>> {
        let mut client = AuthClient::new(self.channel.clone());
        Ok(client.user_list(pb::AuthUserListRequest {}).await?.into_inner().users)
    }
}
