//! TLS for MySQL.
//!
//! The driver accepts neither a rustls configuration nor a stream, and its own TLS refuses the certificates of MySQL's manual. So it
//! connects to a socket of this process, and a task relays its packets over TLS.

use std::io;

use mysql_async::{Conn, Error, Opts, OptsBuilder};
use portcullis_model::text::deepest_cause;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, copy, split};
use tokio::net::{TcpStream, UnixListener, UnixStream};
use tokio_util::task::AbortOnDropHandle;

use crate::connections::address::Address;
use crate::connections::ssl::{TlsClient, explain_tls_error};

/// Longest packet during the login, in bytes.
const MAX_LOGIN_PACKET: usize = 64 << 10;
/// The flag `CLIENT_SSL`, in the second byte of the capabilities.
const SSL_FLAG: u8 = 0x08;
/// A request for TLS consists of the first bytes of the login request.
const SSL_REQUEST_LENGTH: usize = 32;
/// First bytes of the packets that end the login.
const OK: u8 = 0x00;
const ERR: u8 = 0xff;

struct MySqlPacket {
    sequence: u8,
    payload: Vec<u8>,
}

/// Connects and logs in.
pub(super) async fn connect(address: &Address, tls: &TlsClient, options: Opts) -> Result<Conn, String> {
    let server = address.connect().await.map_err(|error| error.to_string())?;
    // The socket has an abstract name, which needs no file system.
    let name = format!("\0portcullis-mysql-{}", uuid::Uuid::new_v4());
    let listener = UnixListener::bind(&name).map_err(|error| error.to_string())?;
    let tls = tls.clone();
    let host = address.host.clone();
    let relay = AbortOnDropHandle::new(tokio::spawn(async move {
        relay(accept_driver(listener).await?, server, &tls, &host).await
    }));
    match Conn::new(OptsBuilder::from_opts(options).socket(Some(name))).await {
        Ok(connection) => {
            // The relay ends when the driver closes its socket.
            relay.detach();
            Ok(connection)
        }
        // The relay has closed the socket, and knows why.
        Err(error @ Error::Io(_)) => match relay.await {
            Ok(Err(cause)) => Err(explain_tls_error(deepest_cause(&cause))),
            _ => Err(deepest_cause(&error)),
        },
        Err(error) => Err(deepest_cause(&error)),
    }
}

/// Other processes can connect to an abstract name. They must not get a connection with this node's client certificate.
async fn accept_driver(listener: UnixListener) -> io::Result<UnixStream> {
    loop {
        let (stream, _) = listener.accept().await?;
        if stream.peer_cred()?.pid() == Some(std::process::id().cast_signed()) {
            return Ok(stream);
        }
    }
}

/// The request for TLS takes one sequence number that the driver does not know of, so the numbers differ until the login ends.
async fn relay(mut driver: UnixStream, mut server: TcpStream, tls: &TlsClient, host: &str) -> io::Result<()> {
    let greeting = MySqlPacket::read(&mut server).await?;
    if greeting.payload.first() == Some(&ERR) {
        return greeting.write(&mut driver).await;
    }
    if !offers_tls(&greeting.payload) {
        return Err(io::Error::other(
            "the server does not offer TLS: enable it there, or turn off `ssl.enable`",
        ));
    }
    greeting.write(&mut driver).await?;

    let mut login = MySqlPacket::read(&mut driver).await?;
    if let Some(flags) = login.payload.get_mut(1) {
        *flags |= SSL_FLAG;
    }
    let request = MySqlPacket {
        sequence: login.sequence,
        payload: login.payload.iter().copied().take(SSL_REQUEST_LENGTH).collect(),
    };
    request.write(&mut server).await?;

    let (from_server, to_server) = split(tls.connect(host, server).await?);
    let (from_driver, to_driver) = driver.split();
    tokio::select! {
        ended = relay_requests(login, from_driver, to_server) => ended,
        ended = relay_responses(from_server, to_driver) => ended,
    }
}

async fn relay_requests(
    login: MySqlPacket,
    mut driver: impl AsyncRead + Unpin,
    mut server: impl AsyncWrite + Unpin,
) -> io::Result<()> {
    let mut packet = login;
    // The first command after the login has the number 0.
    while packet.sequence != 0 {
        packet.sequence = packet.sequence.wrapping_add(1);
        packet.write(&mut server).await?;
        packet = MySqlPacket::read(&mut driver).await?;
    }
    packet.write(&mut server).await?;
    copy(&mut driver, &mut server).await?;
    server.shutdown().await
}

async fn relay_responses(mut server: impl AsyncRead + Unpin, mut driver: impl AsyncWrite + Unpin) -> io::Result<()> {
    loop {
        let mut packet = MySqlPacket::read(&mut server).await?;
        packet.sequence = packet.sequence.wrapping_sub(1);
        packet.write(&mut driver).await?;
        if matches!(packet.payload.first(), Some(&(OK | ERR))) {
            break;
        }
    }
    copy(&mut server, &mut driver).await?;
    Ok(())
}

/// After the versions and their final NUL come the connection ID (4 bytes), a nonce (8), a filler (1) and the capabilities.
fn offers_tls(greeting: &[u8]) -> bool {
    let flags = greeting.iter().skip_while(|byte| **byte != 0).nth(15);
    flags.is_some_and(|flags| flags & SSL_FLAG != 0)
}

impl MySqlPacket {
    async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Self> {
        let [low, middle, high, sequence] = stream.read_u32_le().await?.to_le_bytes();
        let length = u32::from_le_bytes([low, middle, high, 0]) as usize;
        if length > MAX_LOGIN_PACKET {
            return Err(io::Error::other("the server does not speak MySQL's protocol"));
        }
        let mut payload = vec![0; length];
        stream.read_exact(&mut payload).await?;
        Ok(Self { sequence, payload })
    }

    async fn write(&self, stream: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        let [low, middle, high, ..] = self.payload.len().to_le_bytes();
        let bytes = [&[low, middle, high, self.sequence][..], &self.payload].concat();
        stream.write_all(&bytes).await?;
        stream.flush().await
    }
}
