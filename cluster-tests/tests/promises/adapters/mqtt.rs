//! What every MQTT broker must do with Portcullis, checked with Mosquitto's clients.

use std::net::SocketAddr;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::calls::message;
use cluster_tests::servers::find;
use cluster_tests::token_fixtures::hs256_token;
use cluster_tests::{TIMEOUT, wait_for};
use portcullis::wire::pb::v1::CreateUserRequest;
use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

use super::setup::{ADA, AdapterTest, LOGINS, Login, SUPERUSER, run};

fn client(
    program: &str,
    broker: SocketAddr,
    (name, password): Login<'_>,
    topic: &str,
    options: &str,
) -> Result<Command> {
    let mut command = Command::new("stdbuf");
    command.arg("-oL").arg(find(program, "mosquitto-clients")?);
    command.args([
        "-h",
        "127.0.0.1",
        "-p",
        &broker.port().to_string(),
        "-u",
        name,
        "-P",
        password,
        "-t",
        topic,
    ]);
    command.arg("-d").args(options.split_whitespace());
    if !options.contains("-i ") {
        command.args(["-i", &uuid::Uuid::new_v4().simple().to_string()[..16]]);
    }
    Ok(command)
}

/// Returns whether the login was accepted. MQTT 3 does not report a refused message.
pub(super) async fn publish(broker: SocketAddr, login: Login<'_>, topic: &str) -> Result<bool> {
    publish_with(broker, login, topic, "").await
}

/// `options` are further arguments of `mosquitto_pub`.
pub(super) async fn publish_with(broker: SocketAddr, login: Login<'_>, topic: &str, options: &str) -> Result<bool> {
    let output = run(client("mosquitto_pub", broker, login, topic, options)?.args(["-m", "x"])).await?;
    Ok(String::from_utf8_lossy(&output.stdout).contains("received CONNACK (0)"))
}

/// A user that is tied to a client ID connects with that one, and with no other.
pub(super) async fn check_client_id(test: &AdapterTest, broker: SocketAddr) -> Result<()> {
    let request = json!({"user": {"userId": "tied", "clientId": "pump"}, "password": {"password": "pencil"}});
    let client = test.cluster.client(1).await?;
    client.users().create(message::<CreateUserRequest>(request)?).await?;
    let connects = async |option| publish_with(broker, ("tied", "pencil"), "devices/tied/a", option).await;
    // The broker can ask a node that does not have the user yet.
    wait_for("the tied user", async || Ok(connects("-i pump").await?.then_some(()))).await?;
    ensure!(!connects("-i valve").await?, "another client ID is accepted");
    Ok(())
}

pub(super) struct Subscriber {
    process: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Subscriber {
    /// `None` if the broker refuses the subscription.
    pub(super) async fn start(broker: SocketAddr, login: Login<'_>, filter: &str) -> Result<Option<Self>> {
        Self::start_with(broker, login, filter, "").await
    }

    /// `options` are further arguments of `mosquitto_sub`.
    pub(super) async fn start_with(
        broker: SocketAddr,
        login: Login<'_>,
        filter: &str,
        options: &str,
    ) -> Result<Option<Self>> {
        let mut subscriber = Self::connect(broker, login, filter, options)?;
        subscriber
            .text_after(&["sending SUBSCRIBE"])
            .await?
            .context("the login was refused")?;
        // RabbitMQ closes the connection instead, and the client connects again.
        let code = subscriber
            .text_after(&["Subscribed (mid: 1): ", "sending CONNECT"])
            .await?;
        Ok(matches!(code.as_deref(), Some("0" | "1")).then_some(subscriber))
    }

    /// Does not wait for the subscription, because the messages of a resumed session can come first.
    pub(super) fn connect(broker: SocketAddr, login: Login<'_>, filter: &str, options: &str) -> Result<Self> {
        Self::spawn(client("mosquitto_sub", broker, login, filter, options)?.args(["-F", "message %t"]))
    }

    fn spawn(command: &mut Command) -> Result<Self> {
        let mut process = command
            .args(["-q", "1"])
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let lines = BufReader::new(process.stdout.take().context("no output")?).lines();
        Ok(Self { process, lines })
    }

    pub(super) async fn next_topic(&mut self) -> Result<String> {
        self.text_after(&["message "])
            .await?
            .context("the subscriber has ended")
    }

    async fn text_after(&mut self, marks: &[&str]) -> Result<Option<String>> {
        while let Some(line) = tokio::time::timeout(TIMEOUT, self.lines.next_line())
            .await
            .with_context(|| format!("no {marks:?}"))??
        {
            if let Some((_, rest)) = marks.iter().find_map(|mark| line.split_once(mark)) {
                return Ok(Some(rest.to_owned()));
            }
        }
        Ok(None)
    }
}

/// A client that stays connected, and publishes with QoS 1.
pub(super) struct Publisher(Subscriber);

impl Publisher {
    pub(super) async fn start(broker: SocketAddr, login: Login<'_>, topic: &str) -> Result<Self> {
        let mut client = Subscriber::spawn(client("mosquitto_pub", broker, login, topic, "-l")?.stdin(Stdio::piped()))?;
        client
            .text_after(&["received CONNACK (0)"])
            .await?
            .context("the login was refused")?;
        Ok(Self(client))
    }

    pub(super) async fn send(&mut self) -> Result<()> {
        self.0
            .process
            .stdin
            .as_mut()
            .context("no input")?
            .write_all(b"x\n")
            .await?;
        self.0
            .text_after(&["sending PUBLISH"])
            .await?
            .context("the publisher has ended")?;
        Ok(())
    }
}

pub(super) async fn check_broker(broker: SocketAddr) -> Result<()> {
    for login in LOGINS {
        ensure!(publish(broker, login, "other").await? == (login == ADA), "{login:?}");
    }
    let mut observer = Subscriber::start(broker, SUPERUSER, "devices/#")
        .await?
        .context("the superuser may not subscribe")?;
    let token = hs256_token(&json!({"acl": {"all": ["devices/from-token"]}}));
    for (login, topic) in [(ADA, "devices/ada/state"), (("joe", &token), "devices/from-token")] {
        ensure!(
            Subscriber::start(broker, login, "devices/bob/#").await?.is_none(),
            "a forbidden subscription works"
        );
        let mut own = Subscriber::start(broker, login, topic)
            .await?
            .with_context(|| format!("cannot subscribe to {topic}"))?;
        publish(broker, login, "devices/bob/state").await?;
        publish(broker, login, topic).await?;
        assert_eq!([own.next_topic().await?, observer.next_topic().await?], [topic; 2]);
    }
    Ok(())
}
