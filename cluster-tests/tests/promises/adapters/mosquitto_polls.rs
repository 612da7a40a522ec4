//! One poll of the plugin names many clients. None of them may spoil it for the others.

use std::fs;

use anyhow::Result;
use cluster_tests::auth_server::{AuthServer, Reply, Request};
use cluster_tests::authority::CertifiedKey;
use cluster_tests::mqtt::Connect;
use cluster_tests::servers::{Mosquitto, find};
use cluster_tests::wait_for;
use serde_json::{Value, json};
use tokio::process::Command;

use super::fleets::plugin_lines;
use super::setup::{ADA, AdapterTest, output_of};
use super::transports::TlsListener;
use crate::command_line::shell::Shell;

/// What a node reads of a request.
const MAX_REQUEST_BYTES: usize = 1 << 20;

/// A self-signed certificate whose name is in Latin-1, as older CAs write it.
async fn latin_1_certificate(test: &AdapterTest) -> Result<CertifiedKey> {
    test.write(
        "old.cnf",
        "[req]\nstring_mask = default\ndistinguished_name = names\n[names]\n",
    )?;
    let arguments = "req -x509 -config old.cnf -utf8 -subj /CN=Zähler -addext keyUsage=digitalSignature,keyCertSign \
        -newkey ed25519 -noenc -keyout old.key";
    let mut openssl = Command::new(find("openssl", "openssl")?);
    let certificate = output_of(openssl.args(arguments.split(' ')).current_dir(&test.folder)).await?;
    Ok(CertifiedKey {
        certificate,
        key: fs::read_to_string(test.folder.path().join("old.key"))?,
    })
}

/// Mosquitto refuses such a name by itself from 2.0.16 on.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_name_that_is_not_utf_8_is_refused_and_stops_no_disconnect() -> Result<()> {
    let mut test = AdapterTest::start().await?;
    let certificate = latin_1_certificate(&test).await?;
    let listener = TlsListener::prepare(&mut test, &certificate.certificate)?;
    let lines = [&plugin_lines(&test)?, &listener.lines, "use_identity_as_username true"].concat();
    let broker = Mosquitto::start(&lines).await?;
    let login = Connect::new(ADA.0, ADA.1);
    let stolen = wait_for("a login", async || login.attempt(broker.address()).await).await?;

    let stream = listener.connect(&certificate).await?;
    let mut odd = Connect::anonymous("odd").send_on(stream).await?;
    if odd.reason_code().await? == Some(0) {
        assert!(odd.publish("devices/a").await.is_err(), "the client is still connected");
        assert!(broker.log().contains("client odd is refused"), "{}", broker.log());
    }
    Shell::new(&test.cluster, 1)?.text("ban add --username ada").await?;
    stolen.closed().await?;
    broker.stop().await?;
    test.passed()
}

/// The released plugins send such names.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_revokes_a_client_whose_name_is_not_utf_8_and_checks_the_others() -> Result<()> {
    let test = AdapterTest::start().await?;
    Shell::new(&test.cluster, 1)?.text("ban add --username stolen").await?;
    let clients = ["ada", "Z?hler", "stolen", "Z\u{fffd}hler"].map(|name| json!({"username": name, "client_id": "a"}));
    let poll = json!({"clients": clients, "leases": clients, "wants_lease": true}).to_string();
    let body: Vec<_> = poll
        .bytes()
        .map(|byte| if byte == b'?' { 0xe4 } else { byte })
        .collect();
    let request = reqwest::Client::new().post(test.url("/mosquitto/revocations"));
    let response = request.bearer_auth(&test.key).body(body).send().await?.text().await?;
    let fields: Value = serde_json::from_str(&response)?;
    assert_eq!(fields["revoked"], json!([1, 2]), "{response}");
    assert!(fields["leases"][0].is_object(), "{response}");
    assert_eq!(fields["leases"].get(1), Some(&Value::Null), "{response}");
    test.passed()
}

fn is_poll(request: &Request) -> bool {
    request.line().contains("/mosquitto/revocations")
}

/// The stand-in for a node admits everybody. A new revision makes each client a suspect, and ends each lease.
fn answer_at(revision: u64) -> impl Fn(&Request) -> Reply {
    move |request| {
        if is_poll(request) {
            return Reply::json(json!({"revision": revision, "everybody": true, "changes": {"epoch": "e"}}));
        }
        let lease = json!({"list": "", "revision": revision, "epoch": "e", "renewable_ms": 3_600_000});
        Reply::json(json!({"result": "allow", "session": revision.to_string(), "lease": lease}))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn names_that_grow_in_json_do_not_make_a_poll_too_large() -> Result<()> {
    const CLIENTS: usize = 40;
    let node = AuthServer::start(answer_at(1)).await?;
    let broker = Mosquitto::with_plugin(&[&format!("url {}", node.url()), "api_key none", "timeout_ms 20000"]).await?;
    let name = "\"".repeat(16_000);
    let mut clients = Vec::new();
    for number in 0..CLIENTS {
        let client_id = format!("client-{number}");
        let login = Connect {
            client_id: &client_id,
            ..Connect::new(&name, "pw")
        };
        clients.push(wait_for("a login", async || login.attempt(broker.address()).await).await?);
    }

    let earlier = node.requests().len();
    node.decide(answer_at(2));
    wait_for("a check of each client", async || {
        let mut checked = 0;
        for poll in node.requests().iter().skip(earlier).filter(|request| is_poll(request)) {
            assert!(
                poll.body.len() <= MAX_REQUEST_BYTES,
                "a poll has {} bytes",
                poll.body.len()
            );
            let fields: Value = serde_json::from_slice(&poll.body)?;
            checked += fields["clients"].as_array().map_or(0, Vec::len);
        }
        Ok((checked >= CLIENTS).then_some(()))
    })
    .await?;
    broker.stop().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_poll_is_logged() -> Result<()> {
    let node = AuthServer::start(|request| {
        if is_poll(request) {
            return Reply::status("403 Forbidden");
        }
        Reply::json(json!({"result": "allow"}))
    })
    .await?;
    let broker = Mosquitto::with_plugin(&[&format!("url {}", node.url()), "api_key none", "timeout_ms 20000"]).await?;
    let login = Connect::new(ADA.0, ADA.1);
    let _client = wait_for("a login", async || login.attempt(broker.address()).await).await?;
    wait_for("a warning", async || {
        Ok(broker
            .log()
            .contains("reports no revocations (status 403)")
            .then_some(()))
    })
    .await?;
    broker.stop().await
}
