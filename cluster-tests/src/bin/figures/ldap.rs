//! Logins per second, compared to simple binds at OpenLDAP with the same users and hashes.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use cluster_tests::servers::OpenLdap;
use portcullis::wire::pb::v1;
use sha2::{Digest as _, Sha256};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::Mutex;

use crate::fleet::{Fleet, PASSWORD, name, patient_client, salt, start_nodes};
use crate::logins::{CONNECTIONS, IN_FLIGHT, Measured, measure_server, streamed_each, unary_each};
use crate::table::Table;

/// A BindResponse to message 1 with the result `success` (RFC 4511, section 4.2.2).
const SUCCESS: [u8; 14] = [0x30, 12, 0x02, 1, 1, 0x61, 7, 0x0a, 1, 0, 0x04, 0, 0x04, 0];

/// Both have 64 requests in flight. A bind needs a connection to itself, so OpenLDAP gets 64 of them.
pub(crate) async fn measure(table: &mut Table, span: Duration, users: u64) -> Result<()> {
    let fleet = Fleet::of_at_most(users);
    let cluster = start_nodes(1).await?;
    let (client, node) = (patient_client(&cluster).await?, cluster.pid(1)?);
    let stored = |user| {
        Ok(format!(
            "$sha256$suffix${}${}",
            STANDARD_NO_PAD.encode(salt(user)),
            hex::encode(digest(user))
        ))
    };
    fleet.import(&client, v1::ImportUsersHeader::default(), stored).await?;
    fleet.log_in_once(&client).await?;
    let server = OpenLdap::start_plain(&entries(fleet)?).await?;

    let mut clients = Vec::new();
    for _ in 0..CONNECTIONS {
        clients.push(cluster.client(1).await?);
    }
    let login = move |number| fleet.login(number);
    for _ in table.rounds() {
        let streamed = streamed_each(&client, login, node, span).await?;
        let reference = binds(&server, fleet, span).await?;
        let unary = unary_each(clients.clone(), node, span, login).await?;
        report(table, "streamed", &streamed, &reference, "≥ 3.5");
        report(table, "unary", &unary, &reference, "≥ 1.25");
    }
    cluster.passed()
}

fn report(table: &mut Table, kind: &str, measured: &Measured, reference: &Measured, aim: &str) {
    let what = format!("{kind} logins, beside OpenLDAP's simple binds");
    table.compare(&what, "1/s", measured.per_second, reference.per_second, aim);
    let what = "  processor time of the server";
    table.compare(what, "µs", measured.micros_each, reference.micros_each, "");
}

fn digest(user: u64) -> [u8; 32] {
    Sha256::digest(format!("{PASSWORD}{}", salt(user))).into()
}

fn entries(fleet: Fleet) -> Result<String> {
    let mut entries = String::new();
    for user in 0..fleet.size() {
        let (name, hash) = (
            name(user),
            STANDARD.encode([&digest(user), salt(user).as_bytes()].concat()),
        );
        let classes = "objectClass: account\nobjectClass: simpleSecurityObject";
        writeln!(
            entries,
            "\ndn: uid={name},dc=test\n{classes}\nuid: {name}\nuserPassword: {{SSHA256}}{hash}"
        )?;
    }
    Ok(entries)
}

async fn binds(server: &OpenLdap, fleet: Fleet, span: Duration) -> Result<Measured> {
    let mut connections = Vec::new();
    for _ in 0..IN_FLIGHT {
        let connection = TcpStream::connect(server.address()).await?;
        connection.set_nodelay(true)?;
        connections.push(Mutex::new(connection));
    }
    let connections = Arc::new(connections);
    measure_server(server.pid()?, span, move |task, turn| {
        let connections = Arc::clone(&connections);
        async move {
            let mut connection = connections.get(task as usize).context("no connection")?.lock().await;
            connection
                .write_all(&bind_request(fleet.user(turn * IN_FLIGHT + task)))
                .await?;
            let mut response = [0; SUCCESS.len()];
            connection.read_exact(&mut response).await?;
            ensure!(response == SUCCESS, "a bind has failed: {response:02x?}");
            Ok(())
        }
    })
    .await
}

/// In BER. Each part is shorter than 128 bytes, so its length takes one byte.
fn bind_request(user: u64) -> Vec<u8> {
    let part = |tag: u8, content: &[u8]| [&[tag, content.len() as u8], content].concat();
    let dn = format!("uid={},dc=test", name(user));
    let bind = [
        part(0x02, &[3]),
        part(0x04, dn.as_bytes()),
        part(0x80, PASSWORD.as_bytes()),
    ];
    part(0x30, &[part(0x02, &[1]), part(0x60, &bind.concat())].concat())
}
