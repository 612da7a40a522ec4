//! TLS from PEM files.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use portcullis_model::text::{PemKind, deepest_cause, pem_error, read_pem_file, shown_path};
use rustls::client::verify_server_name;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer, ServerName};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, ClientConfig, RootCertStore, ServerConfig};
use serde::{Deserialize, Serialize};
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint};

use super::verifier::KeyVerifier;

/// Timeout of TLS handshakes.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// ALPN names of the HTTP versions.
pub(super) const HTTP_2: &[u8] = b"h2";
const HTTP_1: &[u8] = b"http/1.1";

/// TLS of one port. All paths are PEM files.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TlsSettings {
    /// Certificate chain; empty: no TLS.
    pub cert: PathBuf,
    /// Private key.
    pub key: PathBuf,
    /// CA certificates for the other side. On a server, clients must then present a certificate.
    pub ca: PathBuf,
    /// Revocation lists for the certificates of clients.
    pub crl: PathBuf,
}

/// What a TLS server offers besides HTTP/2.
#[derive(Clone, Copy, Default)]
pub(super) struct ServerOptions {
    pub(super) has_http_1: bool,
    /// Whether clients may present any certificate if no CA is set.
    pub(super) accepts_any_certificate: bool,
}

/// A certificate chain and its private key, as PEM.
pub(super) struct PemIdentity {
    pub(super) chain: String,
    pub(super) key: String,
}

/// An unusable TLS file.
#[derive(Debug, thiserror::Error)]
#[error("`{file}`: {why}")]
pub struct TlsError {
    /// Path of the file.
    pub file: String,
    pub why: String,
}

impl TlsSettings {
    pub fn is_enabled(&self) -> bool {
        is_given(&self.cert)
    }

    /// The first certificate in `cert`.
    pub(super) fn own_certificate(&self) -> Option<CertificateDer<'static>> {
        CertificateDer::from_pem_slice(read_pem(&self.cert, PemKind::Certificates).ok()?.as_bytes()).ok()
    }

    /// Whether the certificate in `cert` has no subject alternative name. rustls lists the names only in the error for a wrong one.
    pub fn lacks_alternative_names(&self) -> bool {
        let Some(certificate) = self.own_certificate() else {
            return false;
        };
        let no_host = ServerName::from(Ipv4Addr::UNSPECIFIED);
        let result = ParsedCertificate::try_from(&certificate).and_then(|parsed| verify_server_name(&parsed, &no_host));
        match result {
            Err(rustls::Error::InvalidCertificate(CertificateError::NotValidForNameContext { presented, .. })) => {
                presented.is_empty()
            }
            _ => false,
        }
    }

    /// When the certificate expires, in seconds since 1970.
    pub fn expires_at(&self) -> Option<u64> {
        super::verifier::expiry_of(&self.own_certificate()?)
    }

    /// The authorities in `ca`, if it is set.
    pub(super) fn roots(&self) -> Result<Option<RootCertStore>, TlsError> {
        if !is_given(&self.ca) {
            return Ok(None);
        }
        let mut roots = RootCertStore::empty();
        for authority in certificates(&read_pem(&self.ca, PemKind::Certificates)?, &self.ca)? {
            roots.add(authority).map_err(|e| error(&self.ca, e))?;
        }
        Ok(Some(roots))
    }

    fn revocation_lists(&self) -> Result<Vec<CertificateRevocationListDer<'static>>, TlsError> {
        if !is_given(&self.crl) {
            return Ok(Vec::new());
        }
        let pem = read_pem(&self.crl, PemKind::RevocationLists)?;
        let lists: Result<_, _> = CertificateRevocationListDer::pem_slice_iter(pem.as_bytes()).collect();
        lists.map_err(|e| error(&self.crl, pem_error(&e)))
    }

    /// Reads the files as a server does at its start.
    pub fn check(&self) -> Result<(), TlsError> {
        self.server(ServerOptions::default()).map(drop)
    }

    /// TLS configuration of a server with HTTP/2 and optionally HTTP/1.1. `None` without a certificate.
    pub(super) fn server(&self, options: ServerOptions) -> Result<Option<Arc<ServerConfig>>, TlsError> {
        let Some(PemIdentity { chain, key }) = self.identity()? else {
            return Ok(None);
        };
        let provider = Arc::new(default_provider());
        let config = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .map_err(|e| error(&self.cert, e))?;
        let config = if let Some(roots) = self.roots()? {
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider)
                .with_crls(self.revocation_lists()?)
                .only_check_end_entity_revocation()
                .build();
            config.with_client_cert_verifier(verifier.map_err(|e| error(&self.ca, e))?)
        } else if options.accepts_any_certificate {
            config.with_client_cert_verifier(Arc::new(KeyVerifier::optional()))
        } else {
            config.with_no_client_auth()
        };

        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(|e| error(&self.key, pem_error(&e)))?;
        let chain = certificates(&chain, &self.cert)?;
        let mut config = config.with_single_cert(chain, key).map_err(|e| match e {
            rustls::Error::InconsistentKeys(_) => {
                error(&self.key, "it is not the key of the first certificate in `cert`")
            }
            rustls::Error::General(_) => error(&self.key, "it is not a usable RSA, ECDSA or Ed25519 key"),
            // rustls has no variant for this error of its parser.
            other if other.to_string().contains("UnsupportedCertVersion") => error(
                &self.cert,
                "it is a certificate of version 1. Issue it again with the host name or address of this node as its \
                 subject alternative name",
            ),
            other => error(&self.cert, other),
        })?;
        config.alpn_protocols.push(HTTP_2.to_vec());
        if options.has_http_1 {
            config.alpn_protocols.push(HTTP_1.to_vec());
        }
        Ok(Some(Arc::new(config)))
    }

    /// Reads the certificate and its key. One without the other is an error, and must not disable TLS.
    pub(super) fn identity(&self) -> Result<Option<PemIdentity>, TlsError> {
        if !is_given(&self.cert) {
            if is_given(&self.key) {
                return Err(error(&self.key, "the key needs a certificate"));
            }
            if is_given(&self.ca) {
                return Err(error(&self.ca, "the CA needs a certificate and a key"));
            }
            return Ok(None);
        }
        if !is_given(&self.key) {
            return Err(error(&self.cert, "the certificate needs a key"));
        }
        Ok(Some(PemIdentity {
            chain: read_pem(&self.cert, PemKind::Certificates)?,
            key: read_pem(&self.key, PemKind::PrivateKey)?,
        }))
    }
}

/// TLS configuration of a client without a certificate. An empty path means the system's CA certificates.
pub fn trusting_client(ca: &Path) -> Result<ClientTlsConfig, TlsError> {
    let config = ClientTlsConfig::new().timeout(HANDSHAKE_TIMEOUT);
    let config = if is_given(ca) {
        config.ca_certificate(Certificate::from_pem(read_pem(ca, PemKind::Certificates)?))
    } else {
        config.with_native_roots()
    };
    check_client(&config, ca)?;
    Ok(config)
}

/// TLS configuration for a library that would misread the file `ca`. `None` if rustls finds all its certificates by itself.
pub fn repaired_client(ca: &Path) -> Result<Option<ClientConfig>, TlsError> {
    let all = certificates(&read_pem(ca, PemKind::Certificates)?, ca)?;
    let found = CertificateDer::pem_file_iter(ca).and_then(|found| found.collect::<Result<Vec<_>, _>>());
    if found.is_ok_and(|found| found == all) {
        return Ok(None);
    }
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(all);
    let config = ClientConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|e| error(ca, e))?;
    Ok(Some(config.with_root_certificates(roots).with_no_client_auth()))
}

fn certificates(pem: &str, file: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    CertificateDer::pem_slice_iter(pem.as_bytes())
        .collect::<Result<_, _>>()
        .map_err(|e| error(file, pem_error(&e)))
}

fn is_given(path: &Path) -> bool {
    !path.as_os_str().is_empty()
}

/// Reads a PEM file and checks its type, so that swapped files cause a clear error.
fn read_pem(path: &Path, kind: PemKind) -> Result<String, TlsError> {
    Ok(read_pem_file(path, kind).map_err(|e| error(path, e))?.to_string())
}

/// Tonic parses certificates when connecting. Parsing them here reports errors at start.
fn check_client(config: &ClientTlsConfig, file: &Path) -> Result<(), TlsError> {
    Endpoint::from_static("https://localhost")
        .tls_config(config.clone())
        .map(drop)
        .map_err(|e| error(file, deepest_cause(&e)))
}

fn error(file: &Path, why: impl ToString) -> TlsError {
    TlsError {
        file: shown_path(file),
        why: why.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{ServerOptions, TlsSettings};

    #[test]
    fn without_a_certificate_there_is_no_tls() {
        let settings = TlsSettings::default();
        assert!(settings.server(ServerOptions::default()).unwrap().is_none());
    }

    #[test]
    fn files_are_repaired_and_a_key_is_never_part_of_an_error() {
        let folder = tempfile::tempdir().unwrap();
        let own = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let settings = TlsSettings {
            cert: folder.path().join("cert"),
            key: folder.path().join("key"),
            ..TlsSettings::default()
        };
        let key = own.signing_key.serialize_pem();
        fs::write(&settings.cert, own.cert.pem()).unwrap();
        assert!(super::repaired_client(&settings.cert).unwrap().is_none());
        fs::write(&settings.cert, format!("\u{feff}{}", own.cert.pem())).unwrap();
        assert!(super::repaired_client(&settings.cert).unwrap().is_some());
        assert_eq!(settings.own_certificate().as_ref(), Some(own.cert.der()));
        for line_end in [" ", "\\n", "\r\n    "] {
            fs::write(&settings.key, key.replace('\n', line_end)).unwrap();
            assert!(settings.server(ServerOptions::default()).unwrap().is_some());
            assert!(crate::net::PeerTls::open(tempfile::tempdir().unwrap().path(), &settings).is_ok());
        }

        let cut = key.replace('\n', " ").replace("-----END", "");
        fs::write(&settings.key, cut).unwrap();
        let of_port = settings.server(ServerOptions::default()).unwrap_err().to_string();
        let of_node = crate::net::PeerTls::open(folder.path(), &settings).err().unwrap();
        for error in [of_port, of_node.to_string()] {
            assert!(
                error.ends_with("`: it is incomplete: a section has no line `-----END …-----`"),
                "{error}"
            );
        }
        let inline = TlsSettings {
            key: key.into(),
            ..settings
        };
        let error = inline.server(ServerOptions::default()).unwrap_err().to_string();
        assert!(
            error.starts_with("`****** (a secret in place of a file name)`: "),
            "{error}"
        );
    }

    #[test]
    fn a_wrong_key_is_named_and_not_its_certificate() {
        let folder = tempfile::tempdir().unwrap();
        let own = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let settings = TlsSettings {
            cert: folder.path().join("node.pem"),
            key: folder.path().join("node.key"),
            ..TlsSettings::default()
        };
        fs::write(&settings.cert, own.cert.pem()).unwrap();
        let other = rcgen::KeyPair::generate().unwrap().serialize_pem();
        let damaged = format!("-----BEGIN {0}-----\nAAAA\n-----END {0}-----\n", "PRIVATE KEY");
        for (key, expected) in [(other, "not the key of"), (damaged, "not a usable")] {
            fs::write(&settings.key, key).unwrap();
            let error = settings.check().unwrap_err().to_string();
            assert!(error.contains("node.key") && error.contains(expected), "{error}");
        }
    }

    #[test]
    fn a_missing_file_is_named() {
        let settings = TlsSettings {
            cert: "/no/such/cert.pem".into(),
            key: "/no/such/key.pem".into(),
            ..TlsSettings::default()
        };
        assert!(
            settings
                .server(ServerOptions::default())
                .unwrap_err()
                .to_string()
                .starts_with("`/no/such/cert.pem`: ")
        );
    }

    #[test]
    fn a_certificate_without_its_key_is_refused() {
        let settings = TlsSettings {
            cert: "cert.pem".into(),
            ..TlsSettings::default()
        };
        assert_eq!(settings.server(ServerOptions::default()).unwrap_err().file, "cert.pem");
    }

    #[test]
    fn a_ca_without_a_certificate_does_not_disable_tls() {
        let settings = TlsSettings {
            ca: "ca.pem".into(),
            ..TlsSettings::default()
        };
        assert_eq!(settings.server(ServerOptions::default()).unwrap_err().file, "ca.pem");
    }

    #[test]
    fn a_file_of_another_kind_is_named() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("cert.pem");
        fs::write(&path, "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n").unwrap();
        let settings = TlsSettings {
            cert: path.clone(),
            key: path.clone(),
            ..TlsSettings::default()
        };
        let error = settings.server(ServerOptions::default()).unwrap_err();
        assert_eq!(error.file, path.display().to_string());
        assert!(error.why.contains("CERTIFICATE"), "{error}");
    }
}
