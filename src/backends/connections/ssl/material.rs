//! TLS clients with certificates and keys.

use std::io;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use portcullis_model::text::pem_error;
use reqwest::{Certificate, ClientBuilder, Identity};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::verifier::{BackendVerifier, public_key};
use super::{Verify, certificate};

/// Certificates and key, as this node has read them. All texts are PEM.
#[derive(Clone)]
pub(crate) struct TlsMaterial {
    pub(super) verify: Verify,
    /// The name expected in the server's certificate; empty: the host of the address.
    pub(super) server_name: String,
    /// Trusted CA certificates; empty: the system's.
    pub(super) authorities: String,
    /// Certificate of the client; empty: none.
    pub(crate) certificate: String,
    pub(crate) key: String,
}

impl TlsMaterial {
    /// Configures rustls. The driver must connect with [`Self::valid_server_name`], if there is one. May read the system's CA
    /// certificates: must not be called on async threads.
    pub(crate) fn client_config(&self) -> Result<ClientConfig, String> {
        let provider = Arc::new(aws_lc_rs::default_provider());
        let config = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(self.verifier(&provider)?));
        if self.certificate.is_empty() {
            return Ok(config.with_no_client_auth());
        }
        let identity = SingleCertAndKey::from(self.identity(&provider)?);
        Ok(config.with_client_cert_resolver(Arc::new(identity)))
    }

    /// The name to send instead of the host.
    pub(crate) fn valid_server_name(&self) -> Option<&str> {
        Some(self.server_name.as_str()).filter(|name| ServerName::try_from(*name).is_ok())
    }

    pub(super) fn verifier(&self, provider: &CryptoProvider) -> Result<BackendVerifier, String> {
        let mut verifier = BackendVerifier {
            verify: self.verify,
            roots: RootCertStore::empty(),
            own_roots: Vec::new(),
            is_name_given: !self.server_name.is_empty(),
            algorithms: provider.signature_verification_algorithms,
        };
        if self.verify == Verify::VerifyNone {
            return Ok(verifier);
        }
        if verifier.is_name_given && self.valid_server_name().is_none() {
            return Err("`server_name_indication` is not a host name".to_owned());
        }
        if self.verify == Verify::VerifyCa && self.authorities.is_empty() {
            return Err("`cacertfile` is empty, but `verify_ca` needs it".to_owned());
        }
        verifier.roots = self.roots()?;
        if verifier.roots.is_empty() {
            return Err("there is no CA certificate: put one into `cacertfile`".to_owned());
        }
        let own = certificates(&self.authorities)?;
        let own: Result<_, _> = own.iter().map(|der| certificate::parse(der)).collect();
        verifier.own_roots = own.unwrap_or_default();
        Ok(verifier)
    }

    /// Compares the keys itself, because rustls would refuse a certificate of version 1.
    fn identity(&self, provider: &CryptoProvider) -> Result<CertifiedKey, String> {
        let chain = certificates(&self.certificate)?;
        if self.key.is_empty() {
            return Err("`keyfile` is empty".to_owned());
        }
        let key = PrivateKeyDer::from_pem_slice(self.key.as_bytes()).map_err(|error| pem_error(&error))?;
        let key = provider.key_provider.load_private_key(key);
        let key = key.map_err(|_| "`keyfile` is not a usable RSA, ECDSA or Ed25519 key")?;
        let certified = public_key(chain.first().ok_or("`certfile` has no certificate")?);
        let certified = certified.map_err(|_| "`certfile` is not an X.509 certificate")?;
        if key.public_key().is_some_and(|own| own != certified) {
            return Err("`keyfile` is not the key of `certfile`".to_owned());
        }
        Ok(CertifiedKey::new(chain, key))
    }

    /// Trusted CA certificates, for drivers that accept only PEM. Must not be called on async threads.
    pub(crate) fn trusted_pem(&self) -> Result<String, String> {
        let mut pem = String::new();
        for certificate in self.trusted()? {
            let text = STANDARD.encode(certificate);
            pem.push_str(&["-----BEGIN CERTIFICATE-----\n", &text, "\n-----END CERTIFICATE-----\n"].concat());
        }
        Ok(pem)
    }

    fn roots(&self) -> Result<RootCertStore, String> {
        let mut roots = RootCertStore::empty();
        for certificate in self.trusted()? {
            roots.add(certificate).map_err(|error| error.to_string())?;
        }
        Ok(roots)
    }

    /// Trusted CA certificates. Must not be called on async threads.
    fn trusted(&self) -> Result<Vec<CertificateDer<'static>>, String> {
        if !self.authorities.is_empty() {
            return certificates(&self.authorities);
        }
        // The system may have certificates that rustls refuses.
        let mut found = rustls_native_certs::load_native_certs().certs;
        found.retain(|certificate| RootCertStore::empty().add(certificate.clone()).is_ok());
        Ok(found)
    }

    /// Sets up an HTTP client.
    pub(crate) fn apply(&self, client: ClientBuilder) -> reqwest::Result<ClientBuilder> {
        let trusts_anyone = self.verify == Verify::VerifyNone;
        // If the certificates cannot be used, reqwest says why.
        if (trusts_anyone || !self.authorities.is_empty())
            && let Ok(mut config) = self.client_config()
        {
            config.alpn_protocols = vec![b"h2".into(), b"http/1.1".into()];
            return Ok(client.tls_backend_preconfigured(config));
        }
        let mut client = client.tls_danger_accept_invalid_certs(trusts_anyone);
        if !self.authorities.is_empty() {
            client = client.tls_certs_only(Certificate::from_pem_bundle(self.authorities.as_bytes())?);
        }
        if !self.certificate.is_empty() {
            let certificate_and_key = [self.certificate.as_str(), &self.key].concat();
            client = client.identity(Identity::from_pem(certificate_and_key.as_bytes())?);
        }
        Ok(client)
    }
}

pub(super) fn certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    CertificateDer::pem_slice_iter(pem.as_bytes())
        .collect::<Result<_, _>>()
        .map_err(|error| pem_error(&error).to_owned())
}

/// Starts TLS on the connections of one backend.
#[derive(Clone)]
pub(crate) struct TlsClient {
    connector: TlsConnector,
    server_name: Option<String>,
}

impl TlsClient {
    pub(super) fn new(material: &TlsMaterial) -> Result<Self, String> {
        Ok(Self {
            connector: Arc::new(material.client_config()?).into(),
            server_name: material.valid_server_name().map(str::to_owned),
        })
    }

    pub(crate) async fn connect<S>(&self, host: &str, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let name = self.server_name.as_deref().unwrap_or(host).to_owned();
        let name = ServerName::try_from(name).map_err(io::Error::other)?;
        self.connector.connect(name, stream).await
    }
}

#[cfg(test)]
mod tests {
    use super::{TlsMaterial, Verify};

    #[test]
    fn an_expected_name_matters_only_if_certificates_are_verified() {
        let mut material = TlsMaterial {
            verify: Verify::VerifyNone,
            server_name: "*.example.com".to_owned(),
            authorities: String::new(),
            certificate: String::new(),
            key: String::new(),
        };
        assert!(material.client_config().is_ok());
        material.verify = Verify::VerifyPeer;
        assert!(material.client_config().is_err());
    }
}
