//! Messages per second through Mosquitto with our plugin, compared to its own `acl_file`.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use cluster_tests::mqtt::{Connect, Messages, MqttClient};
use cluster_tests::wait_for;
use futures_util::future::{try_join, try_join_all};

use crate::brokers::{Brokers, SERVICE, device_name};
use crate::rate::per_second;
use crate::table::Table;

const MAX_DEVICES: u64 = 500;
const MAX_ON_ONE_TOPIC: u64 = 100_000;
/// The number of topics of each device, and that of the news.
const TOPICS: u64 = 20;
const PAYLOAD: &[u8] = br#"{"temperature":21.5}"#;

#[derive(Clone, Copy)]
enum Traffic {
    OneTopic,
    /// Without a subscriber the broker does least, so the plugin weighs most.
    Unread,
    ManyTopics,
    Retained,
    ManySubscribers,
}

/// The connections to one broker.
struct Clients {
    devices: Vec<MqttClient>,
    service: MqttClient,
    on_one_topic: u64,
    /// Each pass has new topics, because real devices repeat a topic too seldom for a cache.
    pass: u64,
}

/// Messages that have arrived, and the time that they took.
#[derive(Default)]
struct Deliveries {
    count: u64,
    took: Duration,
}

pub(crate) async fn measure(table: &mut Table, span: Duration, users: u64) -> Result<()> {
    let devices = users.clamp(1, MAX_DEVICES);
    let on_one_topic = users.clamp(1, MAX_ON_ONE_TOPIC);
    let brokers = Brokers::start(devices).await?;
    let mut with_plugin = Clients::connect(brokers.with_plugin.address(), devices, on_one_topic).await?;
    let mut with_files = Clients::connect(brokers.with_files.address(), devices, on_one_topic).await?;
    for _ in table.rounds() {
        for traffic in Traffic::ALL {
            let mut measured = Deliveries::default();
            let mut reference = Deliveries::default();
            // A pass can take only milliseconds, so the brokers take several turns in a round.
            let started = Instant::now();
            while measured.count == 0 || started.elapsed() < 2 * span {
                measured.add(&with_plugin.send(traffic).await?);
                reference.add(&with_files.send(traffic).await?);
            }
            let what = format!("{}, beside Mosquitto's acl_file", traffic.name());
            table.compare(&what, "1/s", measured.rate(), reference.rate(), traffic.aim());
        }
    }
    brokers.cluster.passed()
}

impl Traffic {
    const ALL: [Self; 5] = [
        Self::OneTopic,
        Self::Unread,
        Self::ManyTopics,
        Self::Retained,
        Self::ManySubscribers,
    ];

    const fn aim(self) -> &'static str {
        match self {
            Self::OneTopic | Self::Unread => "≥ 0.95",
            Self::ManyTopics | Self::Retained | Self::ManySubscribers => "≥ 0.9",
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::OneTopic => "messages on one topic",
            Self::Unread => "messages on one topic without a subscriber",
            Self::ManyTopics => "messages of many devices",
            Self::Retained => "retained messages",
            Self::ManySubscribers => "messages to many subscribers",
        }
    }
}

impl Deliveries {
    fn since(started: Instant, count: u64) -> Self {
        Self {
            count,
            took: started.elapsed(),
        }
    }

    fn add(&mut self, more: &Self) {
        self.count += more.count;
        self.took += more.took;
    }

    fn rate(&self) -> f64 {
        per_second(self.count, self.took)
    }
}

impl Clients {
    async fn connect(broker: SocketAddr, count: u64, on_one_topic: u64) -> Result<Self> {
        let mut devices = Vec::new();
        for device in 0..count {
            devices.push(subscriber(broker, &device_name(device), "news/#").await?);
        }
        let service = subscriber(broker, SERVICE, "devices/+/live/#").await?;
        Ok(Self {
            devices,
            service,
            on_one_topic,
            pass: 0,
        })
    }

    async fn send(&mut self, traffic: Traffic) -> Result<Deliveries> {
        self.pass += 1;
        match traffic {
            Traffic::OneTopic => {
                let messages = self.on_one_topic_below("live");
                self.send_to_service(&[messages]).await
            }
            Traffic::ManyTopics => {
                let messages = self.of_each_device("live", Messages::add);
                self.send_to_service(&messages).await
            }
            Traffic::Unread => self.send_unread().await,
            Traffic::Retained => self.read_retained().await,
            Traffic::ManySubscribers => self.send_news().await,
        }
    }

    /// The messages of the first device.
    fn on_one_topic_below(&self, level: &str) -> Messages {
        let topic = format!("devices/{}/{level}/{}", device_name(0), self.pass);
        let mut messages = Messages::default();
        for _ in 0..self.on_one_topic {
            messages.add(&topic, PAYLOAD);
        }
        messages
    }

    /// The broker answers the ping after it has read all messages.
    async fn send_unread(&mut self) -> Result<Deliveries> {
        let messages = self.on_one_topic_below("unread");
        let device = self.devices.first_mut().context("there is no device")?;
        let started = Instant::now();
        device.send_all(&messages).await?;
        device.ping().await?;
        Ok(Deliveries::since(started, messages.count()))
    }

    /// Each device gets one message for each of its topics below `level`.
    fn of_each_device(&self, level: &str, add: fn(&mut Messages, &str, &[u8])) -> Vec<Messages> {
        let mut all = Vec::new();
        for name in (0..).map(device_name).take(self.devices.len()) {
            let mut messages = Messages::default();
            for topic in 0..TOPICS {
                add(
                    &mut messages,
                    &format!("devices/{name}/{level}/{}/{topic}", self.pass),
                    PAYLOAD,
                );
            }
            all.push(messages);
        }
        all
    }

    async fn send_to_service(&mut self, of_devices: &[Messages]) -> Result<Deliveries> {
        let count = of_devices.iter().map(Messages::count).sum();
        let started = Instant::now();
        let senders = self.devices.iter_mut().zip(of_devices);
        let sent = try_join_all(senders.map(|(device, messages)| device.send_all(messages)));
        try_join(sent, self.service.skip_messages(count)).await?;
        Ok(Deliveries::since(started, count))
    }

    /// Only the subscription is timed.
    async fn read_retained(&mut self) -> Result<Deliveries> {
        let of_devices = self.of_each_device("kept", Messages::add_retained);
        for (device, messages) in self.devices.iter_mut().zip(&of_devices) {
            device.send_all(messages).await?;
        }
        try_join_all(self.devices.iter_mut().map(MqttClient::ping)).await?;
        let count = of_devices.iter().map(Messages::count).sum();
        let started = Instant::now();
        self.service
            .subscribe(&format!("devices/+/kept/{}/#", self.pass))
            .await?;
        self.service.skip_messages(count).await?;
        Ok(Deliveries::since(started, count))
    }

    async fn send_news(&mut self) -> Result<Deliveries> {
        let mut news = Messages::default();
        for topic in 0..TOPICS {
            news.add(&format!("news/{}/{topic}", self.pass), PAYLOAD);
        }
        let started = Instant::now();
        self.service.send_all(&news).await?;
        try_join_all(self.devices.iter_mut().map(|device| device.skip_messages(TOPICS))).await?;
        Ok(Deliveries::since(started, TOPICS * self.devices.len() as u64))
    }
}

async fn subscriber(broker: SocketAddr, name: &str, filter: &str) -> Result<MqttClient> {
    let attempt = async || Connect::new(name, name).attempt(broker).await;
    let client = wait_for("the broker to accept a client", attempt).await?;
    let mut client = client.for_many_messages()?;
    client.subscribe(filter).await?;
    Ok(client)
}
