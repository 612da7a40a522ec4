//! The users of the login benchmarks. They are many, so that the processor's caches do not hold them.

use std::fmt::Write as _;
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use cluster_tests::calls::{credentials, import};
use cluster_tests::{Cluster, Options, wait_for};
use futures_util::TryStreamExt as _;
use portcullis::wire::pb::v1;
use portcullis::wire::pb::v1::import_users_header::{Format, PasswordType};
use portcullis::wire::{Client, Connection};

use crate::logins::require_allowed;
use crate::node_program;

const MAX_USERS: u64 = 100_000;
/// A prime, so that its multiples reach every user.
const STRIDE: u64 = 2_654_435_761;
pub(crate) const PASSWORD: &str = "secret";

/// Users with the numbers from 0.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fleet {
    size: u64,
}

impl Fleet {
    pub(crate) fn of_at_most(users: u64) -> Self {
        Self {
            size: users.clamp(1, MAX_USERS),
        }
    }

    pub(crate) const fn size(self) -> u64 {
        self.size
    }

    /// The user of the nth login. Each has its turn, in another order than that of the import.
    pub(crate) const fn user(self, login: u64) -> u64 {
        login % self.size * STRIDE % self.size
    }

    /// The nth login.
    pub(crate) fn login(self, login: u64) -> v1::AuthenticateRequest {
        let user = self.user(login);
        v1::AuthenticateRequest {
            client_id: client_id(user),
            peer_host: format!("10.{}.{}.{}", user >> 16, (user >> 8) & 0xff, user & 0xff),
            ..credentials(&name(user), PASSWORD)
        }
    }

    /// Imports the users into the authenticator of `header`. `hash` gets the number of a user.
    pub(crate) async fn import(
        self,
        client: &Client,
        mut header: v1::ImportUsersHeader,
        hash: impl Fn(u64) -> Result<String>,
    ) -> Result<()> {
        let mut rows = String::from("user_id,password_hash\n");
        for user in 0..self.size {
            writeln!(rows, "{},\"{}\"", name(user), hash(user)?)?;
        }
        header.set_format(Format::Csv);
        header.set_password_type(PasswordType::Hash);
        let done = import(client, header, Bytes::from(rows)).await?;
        ensure!(done.created == self.size, "{done:?}");
        Ok(())
    }

    /// Logs each user in and waits until that is recorded, so that the measured logins are those of returning devices.
    pub(crate) async fn log_in_once(self, client: &Client) -> Result<()> {
        let logins = tokio_stream::iter((0..self.size).map(move |login| self.login(login)));
        let mut responses = client.login().authenticate_stream(logins).await?.into_inner();
        while let Some(response) = responses.try_next().await? {
            require_allowed(&response)?;
        }
        let unused = v1::ListUsersRequest {
            unused_for: Some(Duration::from_millis(1).into()),
            page_size: 1,
            ..v1::ListUsersRequest::default()
        };
        wait_for("the last logins to be recorded", async || {
            Ok(client
                .users()
                .list(unused.clone())
                .await?
                .get_ref()
                .users
                .is_empty()
                .then_some(()))
        })
        .await
    }
}

pub(crate) fn name(user: u64) -> String {
    format!("user-{user:09}")
}

pub(crate) fn client_id(user: u64) -> String {
    format!("device-{user}")
}

/// 16 bytes that differ for each user.
pub(crate) fn salt(user: u64) -> String {
    format!("{:016x}", user.wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

/// Nodes with the shipped settings, except that [`Fleet::log_in_once`] need not wait minutes for them.
pub(crate) async fn start_nodes(nodes: u64) -> Result<Cluster> {
    let options = Options::as_shipped(node_program::path()?, nodes);
    options.set("admin", "last_login_interval_s", 1).start().await
}

/// A client with time for an import.
pub(crate) async fn patient_client(cluster: &Cluster) -> Result<Client> {
    let connection = Connection {
        timeout: Duration::from_secs(300),
        ..cluster.connection(1)?
    };
    Ok(Client::connect(&connection).await?)
}
