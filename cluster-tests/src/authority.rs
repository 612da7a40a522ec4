//! A certificate authority for one test run, with certificates for servers and clients.

use std::io;
use std::sync::Arc;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{RootCertStore, ServerConfig};

/// A certificate and its private key, both as PEM.
#[derive(Clone, Debug)]
pub struct CertifiedKey {
    pub certificate: String,
    pub key: String,
}

/// A certificate authority that only the test trusts.
#[derive(Debug)]
pub struct Authority {
    /// The certificate of the authority, as PEM.
    pub certificate: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    /// Creates an authority with this name.
    pub fn new(name: &str) -> io::Result<Self> {
        Self::from_params(named(name, Vec::new())?)
    }

    /// Creates an authority whose certificate expires at this time.
    pub fn until(name: &str, end: jiff::Timestamp) -> io::Result<Self> {
        Self::from_params(ending_at(end, named(name, Vec::new())?))
    }

    fn from_params(mut params: CertificateParams) -> io::Result<Self> {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = new_key()?;
        let certificate = params.self_signed(&key).map_err(io::Error::other)?.pem();
        Ok(Self {
            certificate,
            issuer: Issuer::new(params, key),
        })
    }

    /// Issues a client certificate.
    pub fn client(&self, name: &str) -> io::Result<CertifiedKey> {
        self.sign(name, named(name, Vec::new())?, ExtendedKeyUsagePurpose::ClientAuth)
    }

    /// Issues a certificate for a server with these names or addresses.
    pub fn server(&self, names: &[&str]) -> io::Result<CertifiedKey> {
        let name = names.first().copied().unwrap_or_default();
        let names = names.iter().map(ToString::to_string).collect();
        self.sign(name, named(name, names)?, ExtendedKeyUsagePurpose::ServerAuth)
    }

    /// Issues a certificate for `localhost` that expires at this time.
    pub fn server_until(&self, end: jiff::Timestamp) -> io::Result<CertifiedKey> {
        let params = ending_at(end, named("localhost", vec!["localhost".to_owned()])?);
        self.sign("localhost", params, ExtendedKeyUsagePurpose::ServerAuth)
    }

    /// A list of revoked certificates as PEM. A certificate is identified by its name.
    pub fn revocation_list(&self, name: &str) -> io::Result<String> {
        let (from, until) = (rcgen::date_time_ymd(2020, 1, 1), rcgen::date_time_ymd(2200, 1, 1));
        let list = rcgen::CertificateRevocationListParams {
            this_update: from,
            next_update: until,
            crl_number: 1.into(),
            issuing_distribution_point: None,
            key_identifier_method: rcgen::KeyIdMethod::Sha256,
            revoked_certs: vec![rcgen::RevokedCertParams {
                serial_number: serial_number(name),
                revocation_time: from,
                reason_code: None,
                invalidity_date: None,
            }],
        };
        list.signed_by(&self.issuer)
            .and_then(|list| list.pem())
            .map_err(io::Error::other)
    }

    /// TLS settings for a server. With `clients`, it requires a client certificate from that authority.
    pub fn acceptor(&self, name: &str, clients: Option<&Self>) -> io::Result<TlsAcceptor> {
        let CertifiedKey { certificate, key } = self.server(&[name])?;
        let provider = Arc::new(default_provider());
        let config = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?;
        let config = match clients {
            None => config.with_no_client_auth(),
            Some(trusted) => {
                let mut roots = RootCertStore::empty();
                roots.add(der(&trusted.certificate)?).map_err(io::Error::other)?;
                let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
                config.with_client_cert_verifier(verifier.build().map_err(io::Error::other)?)
            }
        };
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(io::Error::other)?;
        let config = config
            .with_single_cert(vec![der(&certificate)?], key)
            .map_err(io::Error::other)?;
        Ok(TlsAcceptor::from(Arc::new(config)))
    }

    fn sign(
        &self,
        name: &str,
        mut params: CertificateParams,
        purpose: ExtendedKeyUsagePurpose,
    ) -> io::Result<CertifiedKey> {
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.serial_number = Some(serial_number(name));
        params.extended_key_usages = vec![purpose];
        let key = new_key()?;
        let certificate = params.signed_by(&key, &self.issuer).map_err(io::Error::other)?;
        Ok(CertifiedKey {
            certificate: certificate.pem(),
            key: key.serialize_pem(),
        })
    }
}

/// The certificates of unrelated authorities as PEM, each as large as a public root with RSA 4096.
pub fn rsa_authorities(count: usize) -> io::Result<String> {
    // They share a key, because generating one takes a second.
    let key = KeyPair::generate_rsa_for(&rcgen::PKCS_RSA_SHA512, rcgen::RsaKeySize::_4096).map_err(io::Error::other)?;
    let certificate = |number| {
        let name = format!("Example Trust Services Global Root Certification Authority {number}");
        let mut params = named(&name, Vec::new())?;
        params
            .distinguished_name
            .push(DnType::OrganizationName, "Example Trust Services International Limited");
        params
            .distinguished_name
            .push(DnType::OrganizationalUnitName, "For authorized use only");
        params.serial_number = Some(serial_number(&format!("{number} root")));
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Ok(params.self_signed(&key).map_err(io::Error::other)?.pem())
    };
    (0..count).map(certificate).collect()
}

fn named(common_name: &str, names: Vec<String>) -> io::Result<CertificateParams> {
    let mut params = CertificateParams::new(names).map_err(io::Error::other)?;
    params.distinguished_name.push(DnType::CommonName, common_name);
    Ok(params)
}

fn serial_number(name: &str) -> rcgen::SerialNumber {
    name.bytes().take(16).collect::<Vec<_>>().into()
}

fn new_key() -> io::Result<KeyPair> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(io::Error::other)
}

fn der(pem: &str) -> io::Result<CertificateDer<'static>> {
    CertificateDer::from_pem_slice(pem.as_bytes()).map_err(io::Error::other)
}

fn ending_at(end: jiff::Timestamp, mut params: CertificateParams) -> CertificateParams {
    params.not_after =
        rcgen::date_time_ymd(1970, 1, 1) + std::time::Duration::from_secs(end.as_second().unsigned_abs());
    params
}
