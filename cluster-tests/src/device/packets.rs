//! Reads and writes the packets of a device, in MQTT 3.1.1 and 5.

use anyhow::{Context as _, Result, bail, ensure};
use bytes::{Buf as _, Bytes, BytesMut};
use prost::encoding::decode_varint;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use crate::mqtt::{
    AUTH, AUTH_DATA_PROPERTY, AUTH_METHOD_PROPERTY, CONNACK, DISCONNECT, PINGREQ, PUBLISH, SUBSCRIBE, text, with_length,
};

const PUBACK: u8 = 0x40;
const SUBACK: u8 = 0x90;
const PINGRESP: u8 = 0xd0;
const QOS_1_FLAG: u8 = 0x02;
const CONTINUE_AUTHENTICATION: u8 = 0x18;

pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// A packet from the broker.
#[derive(Debug)]
pub(super) enum Packet {
    LoginResult {
        has_session: bool,
        code: u8,
    },
    Challenge(String),
    /// A message with QoS 0 has no ID, and a will has no number.
    Message {
        id: Option<u16>,
        number: Option<u64>,
    },
    Acknowledgement(u16),
    /// The code of each filter.
    Subscriptions(Bytes),
    Pong,
}

pub(super) struct PacketStream {
    stream: Box<dyn Stream>,
    buffer: BytesMut,
    is_mqtt_5: bool,
}

impl PacketStream {
    pub(super) fn new(stream: Box<dyn Stream>, is_mqtt_5: bool) -> Self {
        Self {
            stream,
            buffer: BytesMut::new(),
            is_mqtt_5,
        }
    }

    /// Fails when the connection ends. Dropping the future loses nothing.
    pub(super) async fn next(&mut self) -> Result<Packet> {
        loop {
            if let Some((first_byte, body)) = self.take_packet() {
                return self.parse(first_byte, body);
            }
            let count = self.stream.read_buf(&mut self.buffer).await?;
            ensure!(count > 0, "the broker has closed the connection");
        }
    }

    pub(super) async fn publish(&mut self, id: u16, topic: &str, number: u64) -> Result<()> {
        let body = [
            &text(topic),
            &id.to_be_bytes()[..],
            self.no_properties(),
            number.to_string().as_bytes(),
        ]
        .concat();
        self.send(PUBLISH | QOS_1_FLAG, &body).await
    }

    pub(super) async fn acknowledge(&mut self, id: u16) -> Result<()> {
        self.send(PUBACK, &id.to_be_bytes()).await
    }

    pub(super) async fn subscribe(&mut self, filters: &[String]) -> Result<()> {
        let mut body = [&u16::MAX.to_be_bytes(), self.no_properties()].concat();
        for filter in filters {
            body.extend(text(filter));
            body.push(1);
        }
        self.send(SUBSCRIBE, &body).await
    }

    pub(super) async fn answer_challenge(&mut self, method: &str, data: &str) -> Result<()> {
        let properties = [
            vec![AUTH_METHOD_PROPERTY],
            text(method),
            vec![AUTH_DATA_PROPERTY],
            text(data),
        ]
        .concat();
        self.send(
            AUTH,
            &[vec![CONTINUE_AUTHENTICATION], with_length(&properties)].concat(),
        )
        .await
    }

    pub(super) async fn ping(&mut self) -> Result<()> {
        self.send(PINGREQ, &[]).await
    }

    /// Returns when the broker has closed the connection. Messages that arrive meanwhile are not acknowledged.
    pub(super) async fn disconnect(&mut self) -> Result<()> {
        self.send(DISCONNECT, &[]).await?;
        while self.next().await.is_ok() {}
        Ok(())
    }

    async fn send(&mut self, first_byte: u8, body: &[u8]) -> Result<()> {
        self.stream
            .write_all(&[vec![first_byte], with_length(body)].concat())
            .await?;
        Ok(self.stream.flush().await?)
    }

    fn no_properties(&self) -> &'static [u8] {
        if self.is_mqtt_5 { &[0] } else { &[] }
    }

    fn take_packet(&mut self) -> Option<(u8, Bytes)> {
        let (&first_byte, mut rest) = self.buffer.split_first()?;
        let length = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
        if rest.len() < length {
            return None;
        }
        let head_bytes = self.buffer.len() - rest.len();
        self.buffer.advance(head_bytes);
        Some((first_byte, self.buffer.split_to(length).freeze()))
    }

    fn parse(&self, first_byte: u8, mut body: Bytes) -> Result<Packet> {
        Ok(match first_byte & 0xf0 {
            CONNACK => Packet::LoginResult {
                has_session: body.try_get_u8()? == 1,
                code: body.try_get_u8()?,
            },
            AUTH => {
                body.try_get_u8()?;
                Packet::Challenge(auth_data(self.take_properties(&mut body)?)?)
            }
            PUBLISH => {
                take_text(&mut body)?;
                let id = if first_byte & QOS_1_FLAG == 0 {
                    None
                } else {
                    Some(body.try_get_u16()?)
                };
                self.take_properties(&mut body)?;
                Packet::Message {
                    id,
                    number: String::from_utf8_lossy(&body).parse().ok(),
                }
            }
            PUBACK => Packet::Acknowledgement(body.try_get_u16()?),
            SUBACK => {
                body.try_get_u16()?;
                self.take_properties(&mut body)?;
                Packet::Subscriptions(body)
            }
            PINGRESP => Packet::Pong,
            kind => bail!("the broker has ended the connection with the packet {kind:#x}"),
        })
    }

    fn take_properties(&self, body: &mut Bytes) -> Result<Bytes> {
        let length = if self.is_mqtt_5 { decode_varint(body)? } else { 0 };
        take(body, usize::try_from(length)?)
    }
}

fn take(bytes: &mut Bytes, count: usize) -> Result<Bytes> {
    ensure!(count <= bytes.len(), "the packet is cut short");
    Ok(bytes.split_to(count))
}

fn take_text(bytes: &mut Bytes) -> Result<Bytes> {
    let length = bytes.try_get_u16()?;
    take(bytes, length.into())
}

/// All properties of an AUTH packet from Mosquitto are texts.
fn auth_data(mut properties: Bytes) -> Result<String> {
    loop {
        let property = properties.try_get_u8().context("the challenge has no data")?;
        let value = take_text(&mut properties)?;
        if property == AUTH_DATA_PROPERTY {
            return Ok(String::from_utf8(value.to_vec())?);
        }
    }
}
