//! The task of a device: it connects, serves the connection until that ends, waits, and connects again.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{interval_at, timeout, timeout_at};
use tokio_rustls::TlsConnector;

use super::packets::{Packet, PacketStream, Stream};
use super::{Credential, DeviceSettings, MessageEvent, SharedRecord, scram};
use crate::mqtt::Connect;

/// Eclipse Paho waits for its keepalive time, which is a minute by default.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(60);
const PING_INTERVAL: Duration = Duration::from_secs(30);
/// Mosquitto accepts 20 unacknowledged messages.
const MAX_IN_FLIGHT: usize = 10;
const SESSION_SECONDS: u32 = 24 * 3600;
/// The codes for an unavailable server in MQTT 3 and 5, and for a busy one.
const NOT_NOW_CODES: [u8; 3] = [3, 0x88, 0x89];
const FIRST_REFUSAL_CODE: u8 = 0x80;

pub(super) enum Command {
    Publish(String, u64),
    SetCredential(Credential),
    Leave,
    ComeBack,
}

struct OutgoingMessage {
    id: u16,
    topic: String,
    number: u64,
    /// Whether the present connection has sent it.
    is_sent: bool,
}

pub(super) struct DeviceTask {
    settings: DeviceSettings,
    record: SharedRecord,
    commands: UnboundedReceiver<Command>,
    unacknowledged: VecDeque<OutgoingMessage>,
    last_id: u16,
    is_away: bool,
    has_subscribed: bool,
}

impl DeviceTask {
    pub(super) fn new(settings: DeviceSettings, record: SharedRecord, commands: UnboundedReceiver<Command>) -> Self {
        Self {
            settings,
            record,
            commands,
            unacknowledged: VecDeque::new(),
            last_id: 0,
            is_away: false,
            has_subscribed: false,
        }
    }

    pub(super) async fn run(mut self) {
        loop {
            if let Ok(Ok(mut stream)) = timeout(LOGIN_TIMEOUT, self.log_in()).await {
                // A device does the same after each kind of end.
                let _end = self.serve(&mut stream).await;
                let mut record = self.record.lock();
                record.is_connected = false;
                record.is_ready = false;
            }
            self.pause().await;
        }
    }

    async fn pause(&mut self) {
        let [random, ..] = uuid::Uuid::new_v4().into_bytes();
        let pause = self.settings.retry_interval.mul_f64(1.0 + f64::from(random) / 128.0);
        let end = tokio::time::Instant::now() + pause;
        while let Ok(Some(command)) = timeout_at(end, self.commands.recv()).await {
            self.obey(command);
        }
        while self.is_away
            && let Some(command) = self.commands.recv().await
        {
            self.obey(command);
        }
    }

    fn obey(&mut self, command: Command) {
        match command {
            Command::Publish(topic, number) => {
                self.last_id = self.last_id % (u16::MAX - 1) + 1;
                self.unacknowledged.push_back(OutgoingMessage {
                    id: self.last_id,
                    topic,
                    number,
                    is_sent: false,
                });
            }
            Command::SetCredential(credential) => self.settings.credential = credential,
            Command::Leave => self.is_away = true,
            Command::ComeBack => self.is_away = false,
        }
    }

    fn connect_packet(&self, scram_start: &str) -> Vec<u8> {
        let settings = &self.settings;
        let password = match &settings.credential {
            Credential::Password(password) => password.clone(),
            Credential::Token(make) => make(),
            Credential::Scram(_) | Credential::Certificate(_) => String::new(),
        };
        let is_scram = matches!(settings.credential, Credential::Scram(_));
        let random_id = uuid::Uuid::new_v4().simple().to_string();
        let starts_clean = settings.starts_clean && self.record.lock().logins.is_empty();
        let connect = Connect {
            is_mqtt_5: settings.is_mqtt_5,
            client_id: settings.client_id.as_ref().unwrap_or(&random_id),
            will_topic: settings.will_topic.as_deref(),
            auth_method: is_scram.then_some(scram::METHOD),
            auth_data: is_scram.then_some(scram_start),
            session_expiry: settings.keeps_session.then_some(SESSION_SECONDS),
            keeps_session: settings.keeps_session && !starts_clean,
            ..Connect::new(&settings.username, &password)
        };
        connect.packet()
    }

    async fn open_stream(settings: &DeviceSettings) -> Result<Box<dyn Stream>> {
        let stream = TcpStream::connect(settings.broker).await?;
        stream.set_nodelay(true)?;
        let Credential::Certificate(config) = &settings.credential else {
            return Ok(Box::new(stream));
        };
        let connector = TlsConnector::from(Arc::clone(config));
        Ok(Box::new(connector.connect("localhost".try_into()?, stream).await?))
    }

    async fn log_in(&mut self) -> Result<PacketStream> {
        let mut stream = Self::open_stream(&self.settings).await?;
        let scram_start = scram::first_message(&self.settings.username);
        stream.write_all(&self.connect_packet(&scram_start)).await?;
        stream.flush().await?;
        let mut stream = PacketStream::new(stream, self.settings.is_mqtt_5);
        let mut response = stream.next().await?;
        if let (Packet::Challenge(challenge), Credential::Scram(password)) = (&response, &self.settings.credential) {
            let proof = scram::last_message(password, &scram_start, challenge)?;
            stream.answer_challenge(scram::METHOD, &proof).await?;
            response = stream.next().await?;
        }

        let Packet::LoginResult { has_session, code } = response else {
            bail!("unexpected packet {response:?}");
        };
        let mut record = self.record.lock();
        if code != 0 {
            if !NOT_NOW_CODES.contains(&code) {
                record.denials.push(Instant::now());
            }
            bail!("refused with the code {code}");
        }
        self.has_subscribed = self.has_subscribed && has_session || self.settings.filters.is_empty();
        record.logins.push(Instant::now());
        record.is_connected = true;
        record.is_ready = self.has_subscribed;
        Ok(stream)
    }

    async fn serve(&mut self, stream: &mut PacketStream) -> Result<()> {
        if !self.has_subscribed {
            stream.subscribe(&self.settings.filters).await?;
        }
        for message in &mut self.unacknowledged {
            message.is_sent = false;
        }
        let mut pings = interval_at(tokio::time::Instant::now() + PING_INTERVAL, PING_INTERVAL);
        while !self.is_away {
            for message in self.unacknowledged.iter_mut().take(MAX_IN_FLIGHT) {
                if !message.is_sent {
                    message.is_sent = true;
                    stream.publish(message.id, &message.topic, message.number).await?;
                }
            }
            tokio::select! {
                packet = stream.next() => self.handle(packet?, stream).await?,
                Some(command) = self.commands.recv() => self.obey(command),
                _ = pings.tick() => stream.ping().await?,
            }
        }
        stream.disconnect().await
    }

    async fn handle(&mut self, packet: Packet, stream: &mut PacketStream) -> Result<()> {
        let event = |number| MessageEvent {
            number,
            at: Instant::now(),
        };
        match packet {
            Packet::Message { id, number } => {
                self.record.lock().received.push(event(number.unwrap_or(u64::MAX)));
                if let Some(id) = id {
                    stream.acknowledge(id).await?;
                }
            }
            Packet::Acknowledgement(id) => {
                let position = self.unacknowledged.iter().position(|message| message.id == id);
                if let Some(message) = position.and_then(|position| self.unacknowledged.remove(position)) {
                    self.record.lock().acknowledged.push(event(message.number));
                }
            }
            Packet::Subscriptions(codes) => {
                let mut record = self.record.lock();
                for (filter, code) in self.settings.filters.iter().zip(codes) {
                    if code >= FIRST_REFUSAL_CODE {
                        record.refused_filters.push(filter.clone());
                    }
                }
                self.has_subscribed = true;
                record.is_ready = true;
            }
            Packet::Pong => {}
            Packet::LoginResult { .. } | Packet::Challenge(_) => bail!("unexpected packet {packet:?}"),
        }
        Ok(())
    }
}
