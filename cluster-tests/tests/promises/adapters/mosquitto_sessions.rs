//! The plugin disconnects only live connections, and leaves the sessions of Mosquitto intact.
//!
//! Mosquitto 2.0 corrupts its list of expiring sessions if it disconnects an offline session again.

use std::net::SocketAddr;

use anyhow::{Context as _, Result};
use cluster_tests::calls::{create_scram_with_user, create_user};
use cluster_tests::mqtt::{Connect, Messages, MqttClient};
use cluster_tests::servers::Mosquitto;
use cluster_tests::wait_for;
use tokio::io::DuplexStream;

use super::fleets::plugin_lines;
use super::setup::{ADA, AdapterTest, SUPERUSER};
use super::transports::{TlsListener, open_websocket};
use crate::command_line::shell::Shell;

const CONTINUE_AUTHENTICATION: u8 = 0x18;
/// The broker logs each revoked client and each expired session at this level.
const NOTICES: &str = "log_type notice\n";

async fn admitted(broker: &Mosquitto, connect: Connect<'_>) -> Result<MqttClient> {
    wait_for("a login", async || connect.attempt(broker.address()).await).await
}

/// A login of Ada whose session outlasts its connection.
fn with_session(client_id: &str) -> Connect<'_> {
    Connect {
        is_mqtt_5: true,
        client_id,
        session_expiry: Some(3600),
        ..Connect::new(ADA.0, ADA.1)
    }
}

/// Returns when the plugin has handled the ban. For that, this function opens one connection of Ada.
async fn ban_ada(test: &AdapterTest, broker: &Mosquitto) -> Result<()> {
    let mut bystander = admitted(broker, Connect::new(SUPERUSER.0, SUPERUSER.1)).await?;
    let connected = admitted(broker, Connect::new(ADA.0, ADA.1)).await?;
    Shell::new(&test.cluster, 1)?.text("ban add --username ada").await?;
    connected.closed().await?;
    // The broker answers only after the tick in which the plugin has handled all clients with this name.
    bystander.ping().await
}

/// Fails if the plugin disconnects anything but the connection of [`ban_ada`].
async fn check_ban(test: &AdapterTest, broker: Mosquitto) -> Result<()> {
    ban_ada(test, &broker).await?;
    let log = broker.log();
    let revoked: Vec<_> = log.lines().filter(|line| line.ends_with("is revoked")).collect();
    assert!(revoked.len() == 1 && revoked[0].contains("client ada "), "{revoked:?}");
    broker.stop().await
}

/// From 2.0.13 on, Mosquitto asks about the will after the end of the connection, while that still has its certificate.
async fn check_dropped_devices(listener_option: &str) -> Result<()> {
    let mut test = AdapterTest::start().await?;
    let listener = TlsListener::prepare(&mut test, "")?;
    let lines = [NOTICES, &plugin_lines(&test)?, &listener.lines, listener_option].concat();
    let broker = Mosquitto::start(&lines).await?;
    let mut observer = admitted(&broker, Connect::new(SUPERUSER.0, SUPERUSER.1)).await?;
    observer.subscribe("devices/#").await?;
    let certificate = listener.authority.client(ADA.0)?;
    for client_id in ["device-1", "device-2", "device-3"] {
        let login = Connect {
            will_topic: Some("devices/ada/gone"),
            ..with_session(client_id)
        };
        let mut device = login.send_on(listener.connect(&certificate).await?).await?;
        assert_eq!(device.reason_code().await?, Some(0));
        drop(device);
        assert!(observer.next_topic().await?.starts_with("devices/ada/gone"));
    }
    drop(observer);
    check_ban(&test, broker).await?;
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_device_with_a_certificate_that_has_dropped_off_is_not_disconnected_again() -> Result<()> {
    check_dropped_devices("").await?;
    check_dropped_devices("use_identity_as_username true").await
}

/// Starts a broker that also has a listener for WebSockets, and returns the address of that.
async fn start_with_websockets(test: &mut AdapterTest, further_lines: &str) -> Result<(Mosquitto, SocketAddr)> {
    let address = test.ports.take()?;
    let listener = format!(
        "listener {} 127.0.0.1\nprotocol websockets\nsocket_domain ipv4\n",
        address.port()
    );
    let broker = Mosquitto::start(&[NOTICES, &plugin_lines(test)?, &listener, further_lines].concat()).await?;
    Ok((broker, address))
}

/// Logs Ada in with the client ID `device`, and a will.
async fn websocket_device(address: SocketAddr) -> Result<MqttClient<DuplexStream>> {
    let login = Connect {
        client_id: "device",
        will_topic: Some("devices/ada/gone"),
        ..Connect::new(ADA.0, ADA.1)
    };
    let stream = wait_for("a WebSocket", async || open_websocket(address).await.map(Some)).await?;
    let mut device = login.send_on(stream).await?;
    assert_eq!(device.reason_code().await?, Some(0));
    Ok(device)
}

/// Sends the device more than the buffers of its connection hold.
///
/// Mosquitto 2.0 reports the end of a WebSocket only when it can write to it. Until then, its client ID means the successor.
async fn stall(broker: &Mosquitto, device: &mut MqttClient<DuplexStream>) -> Result<()> {
    device.subscribe("devices/ada/#").await?;
    let mut flood = Messages::default();
    for _ in 0..200 {
        flood.add("devices/ada/large", &vec![0; 100_000]);
    }
    let mut publisher = admitted(broker, Connect::new(SUPERUSER.0, SUPERUSER.1)).await?;
    publisher.send_all(&flood).await?;
    // Mosquitto writes to a WebSocket once in each round of its loop.
    for _ in 0..200 {
        publisher.ping().await?;
    }
    publisher.disconnect().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_successor_of_a_stalled_websocket_is_not_disconnected_in_its_place() -> Result<()> {
    let mut test = AdapterTest::start().await?;
    let (broker, websockets) = start_with_websockets(&mut test, "").await?;
    let mut device = websocket_device(websockets).await?;
    stall(&broker, &mut device).await?;
    admitted(&broker, with_session("device")).await?.vanish().await?;
    check_ban(&test, broker).await?;
    test.passed()
}

/// The plugin hears nothing of a client that has its name from a certificate, and leaves before its first topic.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unseen_successor_of_a_stalled_websocket_does_not_end_twice() -> Result<()> {
    let mut test = AdapterTest::start().await?;
    let listener = TlsListener::prepare(&mut test, "")?;
    let lines = listener.lines.clone() + "use_identity_as_username true";
    let (broker, websockets) = start_with_websockets(&mut test, &lines).await?;
    let mut device = websocket_device(websockets).await?;
    stall(&broker, &mut device).await?;
    let stream = listener.connect(&listener.authority.client("other")?).await?;
    let mut successor = with_session("device").send_on(stream).await?;
    assert_eq!(successor.reason_code().await?, Some(0));
    successor.vanish().await?;

    ban_ada(&test, &broker).await?;
    let log = broker.log();
    let is_kick = |line: &str| line.contains("Client device ") && line.contains("administrative action");
    assert!(!log.lines().any(is_kick), "{log}");
    broker.stop().await?;
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revoked_client_of_a_websocket_is_disconnected_without_its_will() -> Result<()> {
    let mut test = AdapterTest::start().await?;
    let (broker, websockets) = start_with_websockets(&mut test, "").await?;
    let mut observer = admitted(&broker, Connect::new(SUPERUSER.0, SUPERUSER.1)).await?;
    observer.subscribe("devices/#").await?;
    let device = websocket_device(websockets).await?;
    Shell::new(&test.cluster, 1)?
        .text("user rotate ada --generate --overlap 0s")
        .await?;
    device.closed().await?;
    assert_eq!(observer.received_topics().await?, [""; 0]);
    broker.stop().await?;
    test.passed()
}

/// The will of a stalled WebSocket is due only when its successor connects. By then, the nodes allow its names again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_later_login_does_not_release_the_will_of_a_revoked_websocket() -> Result<()> {
    let mut test = AdapterTest::start().await?;
    let (broker, websockets) = start_with_websockets(&mut test, "").await?;
    let mut device = websocket_device(websockets).await?;
    stall(&broker, &mut device).await?;
    let login = Connect {
        client_id: "observer",
        ..Connect::new(SUPERUSER.0, SUPERUSER.1)
    };
    let mut observer = admitted(&broker, login).await?;
    observer.subscribe("devices/ada/gone").await?;
    ban_ada(&test, &broker).await?;
    Shell::new(&test.cluster, 1)?.text("ban remove --username ada").await?;

    let mut successor = websocket_device(websockets).await?;
    successor.subscribe("devices/ada/#").await?;
    assert_eq!(observer.received_topics().await?, [""; 0]);
    broker.stop().await?;
    test.passed()
}

/// Up to 2.0.12, Mosquitto takes the session of the claimed client ID out of its table when such a connection ends.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scram_login_that_breaks_off_leaves_the_session_of_its_client_id() -> Result<()> {
    let test = AdapterTest::start().await?;
    let client = test.cluster.client(1).await?;
    create_scram_with_user(&client, "sam", "pencil").await?;
    create_user(&client, "owner", "pw").await?;
    let owner = Connect {
        keeps_session: true,
        ..Connect::new("owner", "pw")
    };
    let stranger = Connect {
        is_mqtt_5: true,
        auth_method: Some("SCRAM-SHA-256"),
        auth_data: Some("n,,n=sam,r=0123456789abcdef"),
        ..Connect::anonymous("owner")
    };
    let break_off = async |broker: &Mosquitto| {
        let mut connection = stranger.send(broker.address()).await?;
        assert_eq!(connection.reason_code().await?, Some(CONTINUE_AUTHENTICATION));
        connection.vanish().await
    };

    let mut last = None;
    for per_listener in [true, false] {
        let lines = format!("per_listener_settings {per_listener}\n{}", plugin_lines(&test)?);
        let broker = Mosquitto::start(&lines).await?;
        let mut first = admitted(&broker, owner).await?;
        first.subscribe("devices/owner/#").await?;
        first.disconnect().await?;
        break_off(&broker).await?;
        let mut second = admitted(&broker, owner).await?;
        let mut publisher = admitted(&broker, Connect::new(SUPERUSER.0, SUPERUSER.1)).await?;
        publisher.publish("devices/owner/a").await?;
        assert_eq!(second.received_topics().await?, ["devices/owner/a"]);
        last = Some((broker, second));
    }

    let (broker, connected) = last.context("no broker has run")?;
    break_off(&broker).await?;
    Shell::new(&test.cluster, 1)?.text("ban add --username owner").await?;
    connected.closed().await?;
    broker.stop().await?;
    test.passed()
}
