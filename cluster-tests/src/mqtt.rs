//! A small MQTT client, for logins that Mosquitto's own clients cannot time or interrupt.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, bail, ensure};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

use crate::{TIMEOUT, wait_for};

const CONNECT: u8 = 0x10;
pub(crate) const CONNACK: u8 = 0x20;
pub(crate) const PUBLISH: u8 = 0x30;
pub(crate) const SUBSCRIBE: u8 = 0x82;
const UNSUBSCRIBE: u8 = 0xa2;
pub(crate) const PINGREQ: u8 = 0xc0;
pub(crate) const DISCONNECT: u8 = 0xe0;
pub(crate) const AUTH: u8 = 0xf0;
const PASSWORD_FLAG: u8 = 0x40;
const RETAIN_FLAG: u8 = 0x01;
const SESSION_EXPIRY_PROPERTY: u8 = 0x11;
pub(crate) const AUTH_METHOD_PROPERTY: u8 = 0x15;
pub(crate) const AUTH_DATA_PROPERTY: u8 = 0x16;
/// This client sends no pings by itself, and a test can leave it idle for minutes.
const KEEP_ALIVE_SECONDS: u16 = 3600;

/// A CONNECT packet.
#[derive(Clone, Copy, Debug, Default)]
pub struct Connect<'a> {
    /// Otherwise 3.1.1.
    pub is_mqtt_5: bool,
    pub client_id: &'a str,
    pub username: &'a str,
    pub password: &'a str,
    pub will_topic: Option<&'a str>,
    pub retains_will: bool,
    /// MQTT 5 only.
    pub auth_method: Option<&'a str>,
    /// The first message of `auth_method`.
    pub auth_data: Option<&'a str>,
    /// The seconds for which the session outlasts the connection. MQTT 5 only.
    pub session_expiry: Option<u32>,
    /// Only MQTT 5 allows a password without a user name.
    pub omits_username: bool,
    /// In MQTT 3.1.1, the session then outlasts the connection.
    pub keeps_session: bool,
}

impl<'a> Connect<'a> {
    /// An MQTT 3.1.1 client whose ID is its user name.
    pub fn new(username: &'a str, password: &'a str) -> Self {
        Self {
            client_id: username,
            username,
            password,
            ..Self::default()
        }
    }

    /// A client without a user name and a password.
    pub fn anonymous(client_id: &'a str) -> Self {
        Self {
            client_id,
            omits_username: true,
            ..Self::new("", "")
        }
    }

    /// Does not wait for the response.
    pub async fn send(self, broker: SocketAddr) -> Result<MqttClient> {
        self.send_on(TcpStream::connect(broker).await?).await
    }

    /// The same on a connection that is open, such as one with TLS.
    pub async fn send_on<S: AsyncRead + AsyncWrite + Unpin>(self, stream: S) -> Result<MqttClient<S>> {
        let mut client = MqttClient(BufReader::with_capacity(256, stream));
        client.send_bytes(&self.packet()).await?;
        Ok(client)
    }

    pub(crate) fn packet(self) -> Vec<u8> {
        let properties = |bytes: Vec<u8>| {
            if self.is_mqtt_5 {
                with_length(&bytes)
            } else {
                Vec::new()
            }
        };
        let will = self
            .will_topic
            .map(|topic| [properties(Vec::new()), text(topic), text("")].concat());
        let (version, will_flag) = (4 + u8::from(self.is_mqtt_5), u8::from(will.is_some()) << 2);
        let retain_flag = u8::from(self.retains_will) << 5;
        let username_flag = u8::from(!self.omits_username) << 7;
        let is_anonymous = self.omits_username && self.password.is_empty();
        let password_flag = if is_anonymous { 0 } else { PASSWORD_FLAG };
        let clean_flag = u8::from(!self.keeps_session) << 1;
        let parts = [
            text("MQTT"),
            vec![
                version,
                username_flag | password_flag | will_flag | retain_flag | clean_flag,
            ],
            KEEP_ALIVE_SECONDS.to_be_bytes().to_vec(),
            properties(self.properties()),
            text(self.client_id),
            will.unwrap_or_default(),
            if self.omits_username {
                Vec::new()
            } else {
                text(self.username)
            },
            if is_anonymous { Vec::new() } else { text(self.password) },
        ];
        [vec![CONNECT], with_length(&parts.concat())].concat()
    }

    fn properties(self) -> Vec<u8> {
        let mut bytes = Vec::new();
        if let Some(seconds) = self.session_expiry {
            bytes.push(SESSION_EXPIRY_PROPERTY);
            bytes.extend(seconds.to_be_bytes());
        }
        for (property, value) in [
            (AUTH_METHOD_PROPERTY, self.auth_method),
            (AUTH_DATA_PROPERTY, self.auth_data),
        ] {
            if let Some(value) = value {
                bytes.push(property);
                bytes.extend(text(value));
            }
        }
        bytes
    }

    /// Returns `None` if the broker closes the connection without a response. A denial is an error.
    pub async fn attempt(self, broker: SocketAddr) -> Result<Option<MqttClient>> {
        let mut client = self.send(broker).await?;
        match client.reason_code().await? {
            Some(0) => Ok(Some(client)),
            Some(code) => bail!("`{}` got the reason code {code}", self.username),
            None => Ok(None),
        }
    }

    /// Tries again while the broker closes the connection without a response, as it does if a node answers late.
    pub async fn is_denied(self, broker: SocketAddr) -> Result<bool> {
        let response = async || self.send(broker).await?.reason_code().await;
        Ok(wait_for("a decision of the broker", response).await? != 0)
    }
}

/// PUBLISH packets of MQTT 3.1.1 with QoS 0, which a client sends in one piece.
#[derive(Debug, Default)]
pub struct Messages {
    bytes: Vec<u8>,
    count: u64,
}

impl Messages {
    pub fn add(&mut self, topic: &str, payload: &[u8]) {
        self.add_packet(PUBLISH, topic, payload);
    }

    pub fn add_retained(&mut self, topic: &str, payload: &[u8]) {
        self.add_packet(PUBLISH | RETAIN_FLAG, topic, payload);
    }

    pub fn count(&self) -> u64 {
        self.count
    }

    fn add_packet(&mut self, kind: u8, topic: &str, payload: &[u8]) {
        self.bytes.push(kind);
        self.bytes.extend(with_length(&[&text(topic), payload].concat()));
        self.count += 1;
    }
}

/// A connection to a broker. Dropping it closes the connection without a DISCONNECT.
#[derive(Debug)]
pub struct MqttClient<S = TcpStream>(BufReader<S>);

impl MqttClient {
    /// Gives a new connection a large buffer and turns off Nagle's algorithm, so that the broker alone limits its rate.
    pub fn for_many_messages(self) -> Result<Self> {
        ensure!(self.0.buffer().is_empty(), "the broker has sent a packet");
        let stream = self.0.into_inner();
        stream.set_nodelay(true)?;
        Ok(Self(BufReader::with_capacity(16 << 10, stream)))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> MqttClient<S> {
    /// The code of the next CONNACK or AUTH; `None` if the broker closes the connection instead.
    pub async fn reason_code(&mut self) -> Result<Option<u8>> {
        match self.receive().await? {
            Some((CONNACK, body)) => Ok(body.get(1).copied()),
            Some((AUTH, body)) => Ok(body.first().copied()),
            Some((kind, _)) => bail!("unexpected packet {kind:#x}"),
            None => Ok(None),
        }
    }

    /// Returns when the broker has responded.
    pub async fn ping(&mut self) -> Result<()> {
        self.request(PINGREQ, &[]).await
    }

    /// MQTT 3.1.1 only.
    pub async fn subscribe(&mut self, filter: &str) -> Result<()> {
        self.request(SUBSCRIBE, &[vec![0, 1], text(filter), vec![0]].concat())
            .await
    }

    /// MQTT 3.1.1 only.
    pub async fn unsubscribe(&mut self, filter: &str) -> Result<()> {
        self.request(UNSUBSCRIBE, &[vec![0, 1], text(filter)].concat()).await
    }

    /// Returns whether the broker accepts the subscription. MQTT 3.1.1 only.
    pub async fn may_subscribe(&mut self, filter: &str) -> Result<bool> {
        self.send(SUBSCRIBE, &[vec![0, 1], text(filter), vec![0]].concat())
            .await?;
        let (_, body) = self.receive().await?.context("the broker has closed the connection")?;
        Ok(body.last() == Some(&0))
    }

    /// Sends a message without a payload, and returns when the broker has handled it. MQTT 3.1.1 only.
    pub async fn publish(&mut self, topic: &str) -> Result<()> {
        self.send(PUBLISH, &text(topic)).await?;
        self.ping().await
    }

    /// Sends any bytes, such as a part of a packet.
    pub async fn send_bytes(&mut self, bytes: &[u8]) -> Result<()> {
        self.0.write_all(bytes).await?;
        Ok(self.0.flush().await?)
    }

    /// Does not wait for the broker.
    pub async fn send_all(&mut self, messages: &Messages) -> Result<()> {
        self.send_bytes(&messages.bytes).await
    }

    /// Returns when this many messages have arrived.
    pub async fn skip_messages(&mut self, count: u64) -> Result<()> {
        for _ in 0..count {
            let (kind, _) = self.receive().await?.context("the broker has closed the connection")?;
            ensure!(kind & !RETAIN_FLAG == PUBLISH, "unexpected packet {kind:#x}");
        }
        Ok(())
    }

    /// The topics of the messages that the broker has sent so far.
    pub async fn received_topics(&mut self) -> Result<Vec<String>> {
        self.send(PINGREQ, &[]).await?;
        let mut topics = Vec::new();
        loop {
            let (kind, body) = self.receive().await?.context("the broker has closed the connection")?;
            if kind & !RETAIN_FLAG != PUBLISH {
                return Ok(topics);
            }
            let (length, rest) = body.split_first_chunk().context("the message has no topic")?;
            let topic = rest
                .get(..u16::from_be_bytes(*length).into())
                .context("the topic is cut short")?;
            topics.push(String::from_utf8_lossy(topic).into_owned());
        }
    }

    /// The topic of the next message. It must have no payload, like the wills of this client.
    pub async fn next_topic(&mut self) -> Result<String> {
        let (kind, body) = self.receive().await?.context("the broker has closed the connection")?;
        ensure!(kind == PUBLISH, "unexpected packet {kind:#x}");
        Ok(String::from_utf8_lossy(body.get(2..).unwrap_or_default()).into_owned())
    }

    /// Returns when the broker has closed the connection.
    pub async fn disconnect(mut self) -> Result<()> {
        self.send(DISCONNECT, &[]).await?;
        self.closed().await
    }

    /// The same without a DISCONNECT, so the will applies.
    pub async fn vanish(mut self) -> Result<()> {
        self.0.shutdown().await?;
        self.closed().await
    }

    /// Returns when the broker has closed the connection.
    pub async fn closed(mut self) -> Result<()> {
        ensure!(self.receive().await?.is_none(), "the broker has sent a packet");
        Ok(())
    }

    async fn request(&mut self, kind: u8, body: &[u8]) -> Result<()> {
        self.send(kind, body).await?;
        let (response, _) = self.receive().await?.context("the broker has closed the connection")?;
        ensure!(response >> 4 == (kind >> 4) + 1, "unexpected packet {response:#x}");
        Ok(())
    }

    async fn send(&mut self, kind: u8, body: &[u8]) -> Result<()> {
        self.send_bytes(&[vec![kind], with_length(body)].concat()).await
    }

    async fn receive(&mut self) -> Result<Option<(u8, Vec<u8>)>> {
        let first = tokio::time::timeout(TIMEOUT, self.0.read_u8()).await;
        let Ok(kind) = first.context("the broker does not respond")? else {
            return Ok(None);
        };
        let length = self.0.read_u8().await?;
        ensure!(length < 0x80, "the packet is too long for this client");
        let mut body = vec![0; length.into()];
        self.0.read_exact(&mut body).await?;
        Ok(Some((kind, body)))
    }
}

pub(crate) fn text(text: &str) -> Vec<u8> {
    [&(text.len() as u16).to_be_bytes()[..], text.as_bytes()].concat()
}

/// MQTT's variable byte integer is protobuf's varint.
pub(crate) fn with_length(bytes: &[u8]) -> Vec<u8> {
    let mut encoded = Vec::new();
    prost::encoding::encode_varint(bytes.len() as u64, &mut encoded);
    encoded.extend(bytes);
    encoded
}
