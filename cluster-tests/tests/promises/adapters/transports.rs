//! Connections to a broker with TLS or WebSockets, for [`cluster_tests::mqtt::Connect::send_on`].

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Result, ensure};
use cluster_tests::authority::{Authority, CertifiedKey};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader, DuplexStream, split};
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use super::setup::AdapterTest;

/// A listener of Mosquitto that demands a client certificate.
pub(super) struct TlsListener {
    pub(super) authority: Authority,
    pub(super) address: SocketAddr,
    /// Its lines in `mosquitto.conf`.
    pub(super) lines: String,
}

impl TlsListener {
    /// The listener trusts its own authority, and the certificates in `further_authorities`.
    pub(super) fn prepare(test: &mut AdapterTest, further_authorities: &str) -> Result<Self> {
        let authority = Authority::new("broker")?;
        let address = test.ports.take()?;
        let folder = test.folder.path();
        let (certificate, key) = authority.local_server()?.write(folder, "broker")?;
        test.write("clients.pem", &(authority.certificate.clone() + further_authorities))?;
        let lines = format!(
            "listener {} 127.0.0.1\ncafile {}/clients.pem\ncertfile {}\nkeyfile {}\nrequire_certificate true\n",
            address.port(),
            folder.display(),
            certificate.display(),
            key.display()
        );
        Ok(Self {
            authority,
            address,
            lines,
        })
    }

    pub(super) fn client_config(&self, client: &CertifiedKey) -> Result<Arc<ClientConfig>> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(self.authority.certificate.as_bytes())?)?;
        let chain = vec![CertificateDer::from_pem_slice(client.certificate.as_bytes())?];
        let config = ClientConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_client_auth_cert(chain, PrivateKeyDer::from_pem_slice(client.key.as_bytes())?)?;
        Ok(Arc::new(config))
    }

    pub(super) async fn connect(&self, client: &CertifiedKey) -> Result<TlsStream<TcpStream>> {
        let stream = TcpStream::connect(self.address).await?;
        let connector = TlsConnector::from(self.client_config(client)?);
        Ok(connector.connect("localhost".try_into()?, stream).await?)
    }
}

/// Opens a WebSocket (RFC 6455) for short packets. While the test does not read, the connection stalls.
pub(super) async fn open_websocket(broker: SocketAddr) -> Result<DuplexStream> {
    const BINARY_FRAME: u8 = 0x82;
    const MASKED: u8 = 0x80;
    const MAX_SHORT_FRAME: u8 = 125;

    let socket = TcpSocket::new_v4()?;
    socket.set_recv_buffer_size(4096)?;
    let (from_broker, mut to_broker) = socket.connect(broker).await?.into_split();
    let request = "GET /mqtt HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\
        Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Protocol: mqtt\r\n\r\n";
    to_broker.write_all(request.as_bytes()).await?;
    let mut from_broker = BufReader::new(from_broker);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        ensure!(from_broker.read_line(&mut head).await? > 0, "no WebSocket: {head}");
    }

    let (client, pump) = tokio::io::duplex(MAX_SHORT_FRAME.into());
    let (mut from_client, mut to_client) = split(pump);
    tokio::spawn(async move {
        let mut bytes = [0; MAX_SHORT_FRAME as usize];
        while let length @ 1.. = from_client.read(&mut bytes).await? {
            // A mask of zeros leaves the bytes as they are.
            let head = [BINARY_FRAME, MASKED | length as u8, 0, 0, 0, 0];
            to_broker.write_all(&[&head, &bytes[..length]].concat()).await?;
        }
        anyhow::Ok(())
    });
    tokio::spawn(async move {
        while let Ok(BINARY_FRAME) = from_broker.read_u8().await {
            let mut bytes = vec![0; from_broker.read_u8().await?.into()];
            from_broker.read_exact(&mut bytes).await?;
            // The broker's socket must stay open and unread after a long frame.
            if bytes.len() > MAX_SHORT_FRAME.into() {
                std::future::pending::<()>().await;
            }
            to_client.write_all(&bytes).await?;
        }
        to_client.shutdown().await
    });
    Ok(client)
}
