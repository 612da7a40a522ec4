//! An MQTT device that behaves as common client libraries do.
//!
//! It reconnects after each failure, and sends unacknowledged messages again. It subscribes only if the broker has no session for it, and
//! takes a refused subscription as final. Each message has QoS 1, and a number as its payload.

mod connection;
mod packets;
mod scram;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_rustls::rustls::ClientConfig;

use self::connection::{Command, DeviceTask};
use crate::wait_for;

#[derive(Clone)]
pub enum Credential {
    Password(String),
    /// The device makes a new token for each attempt.
    Token(Arc<dyn Fn() -> String + Send + Sync>),
    /// SCRAM-SHA-256 with this password. It needs MQTT 5.
    Scram(String),
    Certificate(Arc<ClientConfig>),
}

#[derive(Clone)]
pub struct DeviceSettings {
    pub broker: SocketAddr,
    pub username: String,
    /// Without an ID, the device takes a new one for each attempt.
    pub client_id: Option<String>,
    pub credential: Credential,
    pub is_mqtt_5: bool,
    pub keeps_session: bool,
    /// The first login of MQTT 5 has Clean Start, as is usual. Mosquitto 2.0 does not save such a session when it stops.
    pub starts_clean: bool,
    pub filters: Vec<String>,
    pub will_topic: Option<String>,
    /// The device waits between one and three times this long before it connects again.
    pub retry_interval: Duration,
}

impl DeviceSettings {
    /// A device of MQTT 3.1.1 with a session, whose ID is its user name.
    pub fn new(broker: SocketAddr, username: &str, password: &str) -> Self {
        Self {
            broker,
            username: username.to_owned(),
            client_id: Some(username.to_owned()),
            credential: Credential::Password(password.to_owned()),
            is_mqtt_5: false,
            keeps_session: true,
            starts_clean: false,
            filters: Vec::new(),
            will_topic: None,
            retry_interval: Duration::from_millis(100),
        }
    }

    #[must_use]
    pub fn subscribing_to(mut self, filter: &str) -> Self {
        self.filters.push(filter.to_owned());
        self
    }

    pub fn start(self) -> Device {
        let record = SharedRecord::default();
        let (commands, receiver) = mpsc::unbounded_channel();
        Device {
            name: self.username.clone(),
            task: tokio::spawn(DeviceTask::new(self, record.clone(), receiver).run()),
            commands,
            record,
        }
    }

    /// Returns when the device is connected and has subscribed.
    pub async fn connect(self) -> Result<Device> {
        let device = self.start();
        device.ready().await?;
        Ok(device)
    }
}

/// A message that has arrived, or that the broker has acknowledged. A will has the number `u64::MAX`.
#[derive(Clone, Copy, Debug)]
pub struct MessageEvent {
    pub number: u64,
    pub at: Instant,
}

/// What has happened to a device.
#[derive(Clone, Debug, Default)]
pub struct DeviceRecord {
    pub is_connected: bool,
    /// The device is connected, and the broker has answered its subscriptions.
    pub is_ready: bool,
    pub logins: Vec<Instant>,
    /// The logins that the broker has denied. A closed connection, and a busy or unavailable broker, are no denials.
    pub denials: Vec<Instant>,
    pub refused_filters: Vec<String>,
    /// With MQTT 5, this includes the messages that the broker has refused.
    pub acknowledged: Vec<MessageEvent>,
    pub received: Vec<MessageEvent>,
}

#[derive(Clone, Default)]
struct SharedRecord(Arc<Mutex<DeviceRecord>>);

impl SharedRecord {
    fn lock(&self) -> MutexGuard<'_, DeviceRecord> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A running device. Dropping it closes its connection without a DISCONNECT.
pub struct Device {
    pub name: String,
    commands: mpsc::UnboundedSender<Command>,
    record: SharedRecord,
    task: JoinHandle<()>,
}

impl Device {
    pub fn record(&self) -> MutexGuard<'_, DeviceRecord> {
        self.record.lock()
    }

    /// Sends a message as soon as the device is connected, and again until the broker has acknowledged it.
    pub fn publish(&self, topic: &str, number: u64) {
        self.send(Command::Publish(topic.to_owned(), number));
    }

    /// Sends messages with these numbers, and returns when the broker has acknowledged them all.
    pub async fn publish_all(&self, topic: &str, numbers: std::ops::Range<u64>) -> Result<()> {
        numbers.clone().for_each(|number| self.publish(topic, number));
        self.wait_until("its acknowledgements", |record| {
            has_all(&record.acknowledged, numbers.clone())
        })
        .await
    }

    /// The next login uses this credential.
    pub fn set_credential(&self, credential: Credential) {
        self.send(Command::SetCredential(credential));
    }

    /// Disconnects, and stays away until [`Self::come_back`].
    pub fn go_away(&self) {
        self.send(Command::Leave);
    }

    /// Like [`Self::go_away`], and returns when the broker has closed the connection.
    pub async fn leave(&self) -> Result<()> {
        self.go_away();
        self.wait_until("the end of its connection", |record| !record.is_connected)
            .await
    }

    pub fn come_back(&self) {
        self.send(Command::ComeBack);
    }

    pub async fn ready(&self) -> Result<()> {
        self.wait_until("its login and its subscriptions", |record| record.is_ready)
            .await
    }

    /// Returns when the messages with these numbers have arrived.
    pub async fn receive_all(&self, numbers: std::ops::Range<u64>) -> Result<()> {
        let arrived = self
            .wait_until("its messages", |record| has_all(&record.received, numbers.clone()))
            .await;
        arrived.with_context(|| format!("of {numbers:?}, it has {:?}", self.received_numbers()))
    }

    pub fn received_numbers(&self) -> BTreeSet<u64> {
        self.record().received.iter().map(|event| event.number).collect()
    }

    pub async fn wait_until(&self, what: &str, condition: impl Fn(&DeviceRecord) -> bool) -> Result<()> {
        let what = format!("{}: {what}", self.name);
        wait_for(&what, async || Ok(condition(&self.record()).then_some(()))).await
    }

    fn send(&self, command: Command) {
        // The task ends only when this value is dropped.
        let _running = self.commands.send(command);
    }
}

impl Drop for Device {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn has_all(events: &[MessageEvent], mut numbers: std::ops::Range<u64>) -> bool {
    let known: BTreeSet<_> = events.iter().map(|event| event.number).collect();
    numbers.all(|number| known.contains(&number))
}
