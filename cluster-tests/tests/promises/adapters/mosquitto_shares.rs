//! A member of a shared subscription that loses its right loses its share too, and the others get all messages.

use std::process::Stdio;
use std::time::Duration;

use anyhow::Result;
use cluster_tests::auth_server::{AuthServer, Reply};
use cluster_tests::calls::{create_authenticator, create_user};
use cluster_tests::device::{Credential, Device, DeviceSettings};
use cluster_tests::servers::{Mosquitto, find};
use cluster_tests::{let_pass, wait_for};
use jiff::{SignedDuration, Timestamp};
use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;

use super::fleets::plugin_lines;
use super::mosquitto_undecided::{BrokerTest, PASSWORD, wait_for_logins};

pub(super) const SHARE: &str = "$share/workers/data/jobs";
const NOTICES: &str = "log_type notice\n";

pub(super) async fn wait_for_log(broker: &Mosquitto, text: &str) -> Result<()> {
    wait_for(text, async || Ok(broker.log().contains(text).then_some(()))).await
}

/// `app` keeps its right, and `other` is to lose it.
async fn start_members(test: &BrokerTest) -> Result<[Device; 2]> {
    let app = test.device("app").subscribing_to(SHARE).connect().await?;
    let other = test
        .device("other")
        .subscribing_to(SHARE)
        .subscribing_to("data/own")
        .connect()
        .await?;
    Ok([app, other])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_takes_the_share_of_a_connected_member_and_leaves_its_other_subscriptions() -> Result<()> {
    let test = BrokerTest::with("").await?;
    let root = test.root().connect().await?;
    let [app, other] = start_members(&test).await?;
    test.shell
        .script("user update other --rule 'deny all data/jobs'")
        .await?;
    wait_for_logins(&other, 2).await?;
    root.publish_all("data/jobs", 0..20).await?;
    app.receive_all(0..20).await?;
    root.publish_all("data/own", 20..21).await?;
    other.receive_all(20..21).await?;
    assert_eq!(other.record().logins.len(), 2);
    test.passed().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_offline_member_loses_its_share_by_a_rule_and_by_a_ban() -> Result<()> {
    for change in ["user update other --rule 'deny all #'", "ban add --username other"] {
        let test = BrokerTest::with(NOTICES).await?;
        let root = test.root().connect().await?;
        let [app, other] = start_members(&test).await?;
        other.leave().await?;
        test.shell.script(change).await?;
        wait_for_log(&test.broker, "client other has lost the right to a shared subscription").await?;
        root.publish_all("data/jobs", 0..20).await?;
        app.receive_all(0..20).await?;
        test.passed().await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_keeps_its_share_after_a_new_password_and_loses_it_when_it_is_disabled() -> Result<()> {
    let test = BrokerTest::with("").await?;
    let root = test.root().connect().await?;
    let [app, other] = start_members(&test).await?;
    other.set_credential(Credential::Password("another-one".to_owned()));
    test.shell
        .script("user update other --password-stdin <<< another-one")
        .await?;
    wait_for_logins(&other, 2).await?;
    root.publish_all("data/jobs", 0..20).await?;
    other
        .wait_until("its share", |record| record.received.len() == 10)
        .await?;

    test.shell.script("user disable other").await?;
    other
        .wait_until("its disconnect", |record| !record.is_connected)
        .await?;
    root.publish_all("data/jobs", 20..40).await?;
    app.receive_all(20..40).await?;
    test.passed().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_cannot_return_loses_the_shares_that_others_can_take() -> Result<()> {
    let test = BrokerTest::with(NOTICES).await?;
    let root = test.root().connect().await?;
    let [app, _other] = start_members(&test).await?;
    let offline = test
        .device("meter")
        .subscribing_to(SHARE)
        .subscribing_to("$share/alone/data/own");
    let offline = offline.connect().await?;
    offline.leave().await?;
    let visitor = DeviceSettings {
        client_id: None,
        is_mqtt_5: true,
        keeps_session: false,
        ..test.root()
    };
    visitor
        .subscribing_to("$share/alone/data/own")
        .connect()
        .await?
        .leave()
        .await?;
    for name in ["other", "meter"] {
        test.shell
            .text(&format!("user rotate {name} --overlap 0s --password-stdin <<< new"))
            .await?;
    }
    for name in ["other", "meter"] {
        wait_for_log(&test.broker, &format!("client {name} has lost the right to a shared")).await?;
    }
    root.publish_all("data/jobs", 0..20).await?;
    app.receive_all(0..20).await?;

    root.publish_all("data/own", 20..21).await?;
    offline.set_credential(Credential::Password("new".to_owned()));
    offline.come_back();
    offline.receive_all(20..21).await?;
    test.passed().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_expiry_of_a_member_costs_its_group_no_message() -> Result<()> {
    let test = BrokerTest::with("").await?;
    let root = test.root().connect().await?;
    let [app, _other] = start_members(&test).await?;
    test.device("meter")
        .subscribing_to(SHARE)
        .connect()
        .await?
        .leave()
        .await?;
    let end = Timestamp::now() + SignedDuration::from_secs(8);
    for name in ["other", "meter"] {
        test.shell
            .text(&format!("user update {name} --expires-at {end}"))
            .await?;
    }
    let_pass(Timestamp::now().duration_until(end).unsigned_abs()).await;
    root.publish_all("data/jobs", 0..20).await?;
    app.receive_all(0..20).await?;
    test.passed().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_keep_shares_and_queues_when_their_users_move_to_another_authenticator() -> Result<()> {
    let test = BrokerTest::with("").await?;
    let client = test.test.cluster.client(1).await?;
    let service = AuthServer::start(|_| Reply::json(json!({"result": "allow"}))).await?;
    let settings = json!({"method": "post", "url": service.url()});
    let backend = json!({"id": "old", "mechanism": "password_based", "backend": "http", "settings": settings});
    create_authenticator(&client, backend).await?;
    let root = test.root().connect().await?;
    let worker = test.device("worker").subscribing_to(SHARE).connect().await?;
    let sleeper = test.device("sleeper").subscribing_to("data/jobs").connect().await?;
    sleeper.leave().await?;
    for name in ["worker", "sleeper"] {
        create_user(&client, name, PASSWORD).await?;
    }
    test.shell.text("authenticator delete old --yes").await?;
    wait_for_logins(&worker, 2).await?;
    root.publish_all("data/jobs", 0..3).await?;
    worker.receive_all(0..3).await?;
    sleeper.come_back();
    sleeper.receive_all(0..3).await?;
    test.passed().await
}

/// Mosquitto takes the name of such a client from its key, so the plugin sees neither a login nor a certificate.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_banned_client_with_a_pre_shared_key_is_disconnected() -> Result<()> {
    const KEY: &str = "00112233445566778899aabbccddeeff";
    let mut ports = cluster_tests::ports::PortBlock::reserve()?;
    let port = ports.take()?.port().to_string();
    let test = BrokerTest::start(1, |test| {
        test.write("keys", &format!("meter:{KEY}\n"))?;
        let keys = test.folder.path().join("keys");
        let listener = format!("listener {port} 127.0.0.1\npsk_hint hint\nuse_identity_as_username true\n");
        Ok(format!(
            "{NOTICES}psk_file {}\n{}{listener}",
            keys.display(),
            plugin_lines(test)?
        ))
    })
    .await?;
    let mut device = Command::new("stdbuf")
        .arg("-oL")
        .arg(find("mosquitto_sub", "mosquitto-clients")?)
        .args(["-h", "127.0.0.1", "-p", &port, "--psk", KEY, "--psk-identity", "meter"])
        .args(["-i", "device", "-t", "data/#", "-d"])
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut lines = BufReader::new(device.stdout.take().unwrap()).lines();
    let subscribed = async {
        while lines
            .next_line()
            .await?
            .is_some_and(|line| !line.starts_with("Subscribed"))
        {}
        anyhow::Ok(())
    };
    tokio::time::timeout(Duration::from_secs(30), subscribed).await??;
    test.shell.script("ban add --username meter").await?;
    wait_for_log(&test.broker, "client device is revoked").await?;
    test.passed().await
}
