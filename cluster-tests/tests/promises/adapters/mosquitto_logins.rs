//! Logins for which Mosquitto cannot wait. `PORTCULLIS_TEST_MOSQUITTO` runs these tests with Mosquitto 2.1.

use anyhow::{Context as _, Result};
use axum::Router;
use axum::http::StatusCode;
use axum::routing::post;
use cluster_tests::auth_server::{AuthServer, Reply};
use cluster_tests::calls::{create_user, set_algorithm};
use cluster_tests::mqtt::{Connect, MqttClient};
use cluster_tests::servers::Mosquitto;
use cluster_tests::{Options, TIMEOUT, node_binary, wait_for};
use futures_util::FutureExt as _;
use futures_util::future::try_join_all;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};

use super::setup::{ADA, AdapterTest};

const NOT_AUTHORIZED_3: u8 = 5;
const NOT_AUTHORIZED: u8 = 0x87;
const SERVER_UNAVAILABLE: u8 = 0x88;
const SERVER_BUSY: u8 = 0x89;
const BANNED: u8 = 0x8a;
const CONNECTION_RATE_EXCEEDED: u8 = 0x9f;

/// The request of a login, which waits for the test's response. Without one it gets status 503.
struct HeldLogin(Value, oneshot::Sender<Value>);

impl HeldLogin {
    fn respond(self, response: Value) {
        self.1.send(response).expect("the plugin has given up");
    }
}

/// Stands in for a node, so that a test decides when a login ends. It allows all topics, and the user `observer`.
struct ManualNode {
    url: String,
    logins: mpsc::UnboundedReceiver<HeldLogin>,
}

impl ManualNode {
    async fn start() -> Result<Self> {
        let (sender, logins) = mpsc::unbounded_channel();
        let log_in = move |body: String| async move {
            let (request, (respond, response)) = (serde_json::from_str::<Value>(&body).unwrap(), oneshot::channel());
            if request["username"] == "observer" {
                return Ok(allow().to_string());
            }
            sender.send(HeldLogin(request, respond)).ok();
            let response = response.await.map_err(|_| StatusCode::SERVICE_UNAVAILABLE)?;
            Ok::<_, StatusCode>(response.to_string())
        };
        let routes = Router::new()
            .route("/mosquitto/login", post(log_in))
            .route("/mosquitto/authorize", post(async |_: String| allow().to_string()));
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}", listener.local_addr()?);
        tokio::spawn(axum::serve(listener, routes).into_future());
        Ok(Self { url, logins })
    }

    async fn broker(&self, timeout_ms: u32) -> Result<Mosquitto> {
        let (url, timeout) = (format!("url {}", self.url), format!("timeout_ms {timeout_ms}"));
        Mosquitto::with_plugin(&[&url, "api_key none", &timeout, "pause_ms 20000"]).await
    }

    async fn next_login(&mut self) -> Result<HeldLogin> {
        let login = tokio::time::timeout(TIMEOUT, self.logins.recv()).await;
        login.ok().flatten().context("no login has arrived")
    }
}

fn allow() -> Value {
    json!({"result": "allow"})
}

async fn admitted(broker: &Mosquitto, connect: Connect<'_>) -> Result<MqttClient> {
    wait_for("a login", async || connect.attempt(broker.address()).await).await
}

async fn observe_wills(broker: &Mosquitto) -> Result<MqttClient> {
    let mut observer = admitted(broker, Connect::new("observer", "pw")).await?;
    observer.subscribe("#").await?;
    Ok(observer)
}

/// Sends the will of an admitted client, and checks that no other one has come before it.
async fn assert_no_will(broker: &Mosquitto, observer: &mut MqttClient) -> Result<()> {
    let witness = Connect {
        client_id: "witness",
        will_topic: Some("witness"),
        ..Connect::new("observer", "pw")
    };
    admitted(broker, witness).await?.vanish().await?;
    assert_eq!(observer.next_topic().await?, "witness");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_logins_do_not_hold_up_connected_clients() -> Result<()> {
    let mut test = AdapterTest::start_with(Options::new(node_binary!(), 1).set("hash", "threads", 1)).await?;
    let client = test.cluster.client(1).await?;
    set_algorithm(&client, json!({"name": "argon2id"})).await?;
    let names: Vec<_> = (0..60).map(|number| format!("device-{number}")).collect();
    for name in &names {
        create_user(&client, name, name).await?;
    }
    // A restart empties the cache of verified passwords.
    test.stop_nodes().await?;
    test.cluster.start_all()?;
    test.cluster.ready().await?;
    let (url, key) = (format!("url {}", test.url("")), format!("api_key {}", test.key));
    let broker = Mosquitto::with_plugin(&[&url, &key]).await?;
    let mut connected = admitted(&broker, Connect::new(ADA.0, ADA.1)).await?;

    let mut first_attempts = Vec::new();
    for name in &names {
        first_attempts.push(Connect::new(name, name).send(broker.address()).await?);
    }
    // Each ping needs a turn of the broker's loop. A broker that waits for every hash has admitted all clients by then.
    for _ in 0..names.len() {
        connected.ping().await?;
    }
    let mut waiting = Vec::new();
    for (name, mut attempt) in names.iter().zip(first_attempts) {
        let code = attempt.reason_code().now_or_never();
        if !matches!(code, Some(Ok(Some(0)))) {
            waiting.push((name, attempt));
        }
    }
    assert!(!waiting.is_empty(), "the pings have waited for all logins");

    if Mosquitto::is_2_0()? {
        try_join_all(
            waiting
                .iter()
                .map(|(name, _)| admitted(&broker, Connect::new(name, name))),
        )
        .await?;
    } else {
        for (name, mut attempt) in waiting {
            assert_eq!(attempt.reason_code().await?, Some(0), "{name}");
        }
    }
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn denials_and_failures_have_their_reason_codes() -> Result<()> {
    let mut node = ManualNode::start().await?;
    let (broker, is_2_0) = (node.broker(20_000).await?, Mosquitto::is_2_0()?);
    for (response, code_of_2_1) in [
        (Some(json!({"result": "deny"})), NOT_AUTHORIZED),
        (Some(json!({"result": "deny", "reason": "LOCKED"})), BANNED),
        (
            Some(json!({"result": "deny", "reason": "RATE_LIMITED"})),
            CONNECTION_RATE_EXCEEDED,
        ),
        (None, SERVER_UNAVAILABLE),
    ] {
        for is_mqtt_5 in [false, true] {
            let connect = Connect {
                is_mqtt_5,
                ..Connect::new("ada", "pw")
            };
            let mut client = connect.send(broker.address()).await?;
            let login = node.next_login().await?;
            assert_eq!(login.0["peer_host"], "127.0.0.1");
            match response.clone() {
                Some(response) => login.respond(response),
                None => drop(login),
            }
            let expected = match (is_mqtt_5, is_2_0) {
                (true, false) => Some(code_of_2_1),
                (true, true) => response.is_some().then_some(NOT_AUTHORIZED),
                (false, _) => response.is_some().then_some(NOT_AUTHORIZED_3),
            };
            assert_eq!(client.reason_code().await?, expected, "{response:?} {connect:?}");
        }
    }

    // A client that leaves in the middle of an exchange has only claimed its name.
    let mut observer = observe_wills(&broker).await?;
    let impostor = Connect {
        is_mqtt_5: true,
        auth_method: Some("SCRAM-SHA-256"),
        will_topic: Some("impostor"),
        ..Connect::new("root", "")
    };
    let mut impostor = impostor.send(broker.address()).await?;
    let challenge = json!({"result": "continue", "auth_data": "eA==", "exchange": "eA=="});
    node.next_login().await?.respond(challenge);
    assert_eq!(impostor.reason_code().await?, Some(0x18));
    impostor.vanish().await?;
    assert_no_will(&broker, &mut observer).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_response_admits_only_its_own_connection() -> Result<()> {
    let mut node = ManualNode::start().await?;
    let (broker, is_2_0) = (node.broker(100).await?, Mosquitto::is_2_0()?);
    let mut observer = observe_wills(&broker).await?;
    let owner = Connect {
        will_topic: Some("owner"),
        ..Connect::new("ada", "right")
    };

    // The owner leaves before its response, and another client takes its ID.
    let (first, first_login) = (owner.send(broker.address()).await?, node.next_login().await?);
    first.vanish().await?;
    assert_no_will(&broker, &mut observer).await?;
    let mut second = Connect::new("ada", "wrong").send(broker.address()).await?;
    let second_login = node.next_login().await?;
    first_login.respond(allow());
    assert_no_will(&broker, &mut observer).await?;
    second_login.respond(json!({"result": "deny"}));
    let code = second.reason_code().await?;
    assert!(code == Some(NOT_AUTHORIZED_3) || is_2_0 && code.is_none(), "{code:?}");

    // MQTT 5 is never delayed.
    let mqtt_5 = Connect {
        is_mqtt_5: true,
        ..owner
    };
    let code = mqtt_5.send(broker.address()).await?.reason_code().await?;
    assert_eq!(code, (!is_2_0).then_some(SERVER_BUSY));
    node.next_login().await?.respond(allow());

    if is_2_0 {
        return Ok(());
    }

    // A delayed login outlasts a failure, and takes over the earlier connection only once it is allowed.
    let mut earlier: Option<MqttClient> = None;
    for _ in 0..2 {
        let (mut client, login) = (owner.send(broker.address()).await?, node.next_login().await?);
        observer.ping().await?;
        drop(login);
        let retry = node.next_login().await?;
        if let Some(earlier) = &mut earlier {
            earlier.ping().await?;
        }
        retry.respond(allow());
        assert_eq!(client.reason_code().await?, Some(0));
        if let Some(mut earlier) = earlier.replace(client) {
            assert_eq!(earlier.reason_code().await?, None);
            assert_eq!(observer.next_topic().await?, "owner");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn logins_in_the_background_are_limited_and_known_clients_pass_them() -> Result<()> {
    const QUEUED: usize = 1024;
    const SENT: usize = QUEUED + 256;
    let mut node = ManualNode::start().await?;
    let broker = node.broker(100).await?;
    let known = Connect::new("observer", "pw");
    admitted(&broker, known).await?;
    let refuse = async |name: &str| {
        let connect = Connect {
            is_mqtt_5: true,
            ..Connect::new(name, "pw")
        };
        let code = connect.send(broker.address()).await?.reason_code().await?;
        assert!(
            matches!(code, None | Some(SERVER_BUSY | SERVER_UNAVAILABLE)),
            "{code:?}"
        );
        anyhow::Ok(())
    };
    for number in 0..SENT {
        refuse(&number.to_string()).await?;
    }
    let mut connected = admitted(&broker, known).await?;

    let mut deny_next = async || {
        // 2.0 has a tick after each packet.
        connected.ping().await?;
        let login = node.next_login().await?;
        login.1.send(json!({"result": "deny"})).ok();
        anyhow::Ok(login.0)
    };
    for _ in 0..QUEUED {
        deny_next().await?;
    }

    // The queue keeps its order, so a further client marks its end. Now and then one login passes the queue with its
    // whole time, but never two in a row. So there are two such clients.
    let mut markers = vec!["last-1", "last-2"];
    for marker in &markers {
        refuse(marker).await?;
    }
    let mut received = QUEUED;
    while !markers.is_empty() {
        let request = deny_next().await?;
        match markers.iter().position(|marker| request["username"] == *marker) {
            Some(index) => _ = markers.remove(index),
            None => received += 1,
        }
    }
    assert!(received < SENT, "{received}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn logins_leave_a_node_that_hangs() -> Result<()> {
    let (hanging, mut node) = (AuthServer::start(|_| Reply::Silence).await?, ManualNode::start().await?);
    let urls = format!("url {} {}", hanging.url(), node.url);
    let broker = Mosquitto::with_plugin(&[&urls, "api_key none"]).await?;
    let _client = Connect::new("ada", "pw").send(broker.address()).await?;
    assert_eq!(node.next_login().await?.0["username"], "ada");
    let requests = hanging.requests();
    let mut lines: Vec<_> = requests
        .iter()
        .filter_map(|request| request.line().split('?').next())
        .collect();
    lines.retain(|line| *line != "POST /mosquitto/revocations");
    assert_eq!(lines, ["POST /mosquitto/login", "POST /mosquitto/probe"]);
    admitted(&broker, Connect::new("observer", "pw")).await.map(drop)
}
