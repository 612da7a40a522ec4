//! TLS between nodes. Each node has a key of its own, and the others know it by that key.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::{fmt, fs, io};

use arc_swap::ArcSwap;
use hyper_util::rt::TokioIo;
use portcullis_model::text::pem_error;
use portcullis_store::disk::{read_or_create, write_private};
use rustls::client::Resumption;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::version::TLS13;
use rustls::{CertificateError, ClientConfig, CommonState, ServerConfig};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use zeroize::Zeroizing;

use super::tls::{HTTP_2, PemIdentity, TlsSettings};
use super::verifier::{KeyVerifier, expiry_of};

/// The certificate and key in use. Those of `peer.tls` are copied, because a node needs its old key to announce a new one.
const CURRENT: &str = "current.pem";
/// The certificate and key that a rotation has created.
const NEXT: &str = "next.pem";

/// The SHA-256 of a node's public key. An extension of each request on the peer port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NodeKey(pub [u8; 32]);

impl NodeKey {
    /// The key of the other side of a connection.
    pub(super) fn of_peer(connection: &CommonState) -> Option<Self> {
        Self::of_certificate(connection.peer_certificates()?.first()?).ok()
    }

    fn of_certificate(certificate: &CertificateDer<'_>) -> Result<Self, rustls::Error> {
        let public_key = ParsedCertificate::try_from(certificate)?.subject_public_key_info();
        Ok(Self(Sha256::digest(public_key).into()))
    }
}

type KeyCheck = Box<dyn Fn(NodeKey) -> bool + Send + Sync>;

/// The keys of the cluster's members. There are none until the cluster has started.
#[derive(Clone, Default)]
pub(super) struct MemberKeys(Arc<OnceLock<KeyCheck>>);

impl MemberKeys {
    pub(super) fn contains(&self, certificate: &CertificateDer<'_>) -> bool {
        self.0
            .get()
            .is_some_and(|is_member| NodeKey::of_certificate(certificate).is_ok_and(is_member))
    }
}

impl fmt::Debug for MemberKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MemberKeys")
    }
}

/// A certificate with its private key, ready for use.
pub struct NodeCertificate {
    pub key: NodeKey,
    /// When the first certificate of its chain expires, in seconds since 1970.
    expires_at: Option<u64>,
    pem: Zeroizing<String>,
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
}

/// The identity of this node on the peer port. Only [`Self::connect`] is async; the methods that can fail use files.
pub struct PeerTls {
    folder: PathBuf,
    settings: TlsSettings,
    members: MemberKeys,
    current: ArcSwap<NodeCertificate>,
}

impl PeerTls {
    /// Creates a key in the folder at the first start, unless the settings name a certificate.
    pub fn open(folder: &Path, settings: &TlsSettings) -> io::Result<Self> {
        let pem = read_or_create(&folder.join(CURRENT), || match configured(settings, None)? {
            Some(pem) => Ok(pem),
            None => generate(),
        })?;
        let members = MemberKeys::default();
        let current = ArcSwap::from_pointee(NodeCertificate::new(pem, settings, members.clone())?);
        Ok(Self {
            folder: folder.into(),
            settings: settings.clone(),
            members,
            current,
        })
    }

    /// The file with the key of the node, if it can be read but holds no certificate with its key.
    pub fn damaged_file(folder: &Path) -> Option<PathBuf> {
        let file = folder.join(CURRENT);
        let bytes = Zeroizing::new(fs::read(&file).ok()?);
        let pem = Zeroizing::new(str::from_utf8(&bytes).unwrap_or_default().to_owned());
        NodeCertificate::new(pem, &TlsSettings::default(), MemberKeys::default())
            .is_err()
            .then_some(file)
    }

    pub fn folder(&self) -> &Path {
        &self.folder
    }

    pub fn key(&self) -> NodeKey {
        self.current.load().key
    }

    /// When the certificate of `peer.tls` that is in use expires, in seconds since 1970.
    pub fn expires_at(&self) -> Option<u64> {
        if !self.settings.is_enabled() {
            return None;
        }
        self.current.load().expires_at
    }

    pub(crate) fn set_members(&self, is_member: impl Fn(NodeKey) -> bool + Send + Sync + 'static) {
        self.members.0.get_or_init(|| Box::new(is_member));
    }

    /// Creates the key that [`Self::wanted`] returns from now on.
    pub fn begin_rotation(&self) -> io::Result<()> {
        if self.settings.is_enabled() {
            return Err(io::Error::other(
                "its key comes from `peer.tls`: replace these files instead",
            ));
        }
        write_private(&self.folder.join(NEXT), generate()?.as_bytes())
    }

    /// The certificate that this node should use, as the files have it now.
    pub fn wanted(&self) -> io::Result<NodeCertificate> {
        let pem = if let Some(configured) = configured(&self.settings, Some(&self.current.load().pem))? {
            Zeroizing::new(configured)
        } else if let Ok(next) = fs::read_to_string(self.folder.join(NEXT)) {
            Zeroizing::new(next)
        } else {
            self.current.load().pem.clone()
        };
        NodeCertificate::new(pem, &self.settings, self.members.clone())
    }

    /// Uses a certificate for all new connections. The other nodes must know its key.
    pub fn switch_to(&self, certificate: NodeCertificate) -> io::Result<()> {
        if certificate.pem.trim() != self.current.load().pem.trim() {
            write_private(&self.folder.join(CURRENT), certificate.pem.as_bytes())?;
            let _missing = fs::remove_file(self.folder.join(NEXT));
            tracing::info!(key = hex::encode(certificate.key.0), "node certificate changed");
        }
        self.current.store(Arc::new(certificate));
        Ok(())
    }

    pub(super) fn server(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current.load().server)
    }

    /// Connects to any node. The caller must check its key before it sends anything.
    pub async fn connect(&self, address: &str) -> io::Result<(NodeKey, TokioIo<TlsStream<TcpStream>>)> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let connector = TlsConnector::from(Arc::clone(&self.current.load().client));
        let connected = connector.connect(stream.peer_addr()?.ip().into(), stream).await;
        let stream = connected.map_err(explain_other_protocol)?;
        let (_, session) = stream.get_ref();
        let key = NodeKey::of_peer(session).ok_or(io::ErrorKind::InvalidData)?;
        Ok((key, TokioIo::new(stream)))
    }
}

/// The API port is easily given instead of the peer port.
fn explain_other_protocol(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(rustls::Error::InvalidMessage(_)) => io::Error::new(
            error.kind(),
            "it does not answer with TLS, so this is no peer port (`peer.listen`)",
        ),
        _ => error,
    }
}

impl NodeCertificate {
    fn new(pem: Zeroizing<String>, settings: &TlsSettings, members: MemberKeys) -> io::Result<Self> {
        Self::build(pem, settings, members).map_err(io::Error::other)
    }

    fn build(
        pem: Zeroizing<String>,
        settings: &TlsSettings,
        members: MemberKeys,
    ) -> Result<Self, Box<dyn std::error::Error + Send + Sync>> {
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
        let chain = chain.map_err(|error| pem_error(&error))?;
        let key = NodeKey::of_certificate(chain.first().ok_or("there is no certificate")?)?;
        let expires_at = chain.iter().filter_map(expiry_of).min();
        let private_key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|error| pem_error(&error))?;

        let provider = Arc::new(default_provider());
        let verifier = Arc::new(KeyVerifier::mandatory(settings.roots()?).sparing(members));
        let mut server = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(verifier.clone())
            .with_single_cert(chain.clone(), private_key.clone_key())?;
        let mut client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_client_auth_cert(chain, private_key)?;

        server.alpn_protocols.push(HTTP_2.to_vec());
        client.alpn_protocols.push(HTTP_2.to_vec());
        // A resumed session would keep the keys of an earlier one.
        server.send_tls13_tickets = 0;
        client.resumption = Resumption::disabled();
        Ok(Self {
            key,
            expires_at,
            pem,
            server: Arc::new(server),
            client: Arc::new(client),
        })
    }
}

/// The certificate and key of `peer.tls`. Fails if the other nodes would refuse them. The one `in_use` may have expired.
fn configured(settings: &TlsSettings, in_use: Option<&str>) -> io::Result<Option<String>> {
    let Some(PemIdentity { chain, key }) = settings.identity().map_err(io::Error::other)? else {
        return Ok(None);
    };
    let pem = format!("{chain}\n{key}");
    NodeCertificate::new(pem.clone().into(), settings, MemberKeys::default())?;
    let chain: Vec<_> = CertificateDer::pem_slice_iter(chain.as_bytes()).flatten().collect();
    if let Some((own, intermediates)) = chain.split_first() {
        let verifier = KeyVerifier::mandatory(settings.roots().map_err(io::Error::other)?);
        let is_in_use = in_use.is_some_and(|in_use| in_use.trim() == pem.trim());
        match verifier.check_chain(own, intermediates, UnixTime::now()) {
            Err(rustls::Error::InvalidCertificate(CertificateError::ExpiredContext { .. })) if is_in_use => {}
            Err(rustls::Error::InvalidCertificate(CertificateError::ExpiredContext { .. })) => {
                let file = settings.cert.display();
                return Err(io::Error::other(format!(
                    "a certificate in `{file}` has expired: renew it"
                )));
            }
            checked => checked.map_err(io::Error::other)?,
        }
    }
    Ok(Some(pem))
}

/// A self-signed certificate for a new ECDSA P-256 key. Its name and its dates play no role.
fn generate() -> io::Result<String> {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(io::Error::other)?;
    let parameters = rcgen::CertificateParams::new(["portcullis".to_owned()]).map_err(io::Error::other)?;
    let certificate = parameters.self_signed(&key).map_err(io::Error::other)?;
    Ok([certificate.pem(), key.serialize_pem()].concat())
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_node_gets_a_p_256_key_whatever_the_default_of_the_library() {
        let pem = super::generate().unwrap();
        let key = &pem[pem.find("-----BEGIN PRIVATE KEY").unwrap()..];
        assert_eq!(
            rcgen::KeyPair::from_pem(key).unwrap().algorithm(),
            &rcgen::PKCS_ECDSA_P256_SHA256
        );
    }
}
