//! Verifies certificates that are identified by their fingerprint or their key, and not by a name.

use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};

use super::peer_tls::MemberKeys;

/// Checks that the other side has the private key of its certificate. Its user must still check which certificate that is.
#[derive(Debug)]
pub(super) struct KeyVerifier {
    algorithms: WebPkiSupportedAlgorithms,
    /// If set, the certificate must also come from one of these authorities.
    roots: Option<RootCertStore>,
    /// Whether a client needs a certificate.
    is_mandatory: bool,
    members: MemberKeys,
}

impl KeyVerifier {
    pub(super) fn mandatory(roots: Option<RootCertStore>) -> Self {
        Self {
            algorithms: default_provider().signature_verification_algorithms,
            roots,
            is_mandatory: true,
            members: MemberKeys::default(),
        }
    }

    /// Ignores the dates in the certificates of members. A member can announce a renewed certificate only with its old one, and
    /// only while consensus works. Its key is pinned, so removing the node is what ends the trust.
    pub(super) fn sparing(self, members: MemberKeys) -> Self {
        Self { members, ..self }
    }

    fn check_peer(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let mut result = self.check_chain(certificate, intermediates, now);
        if result.is_ok() || !self.members.contains(certificate) {
            return result;
        }
        // Each error names the dates of one certificate in the chain.
        for _ in 0..=intermediates.len() {
            let Err(Error::InvalidCertificate(
                CertificateError::ExpiredContext {
                    not_after: valid_at, ..
                }
                | CertificateError::NotValidYetContext {
                    not_before: valid_at, ..
                },
            )) = result
            else {
                break;
            };
            result = self.check_chain(certificate, intermediates, valid_at);
        }
        result
    }

    pub(super) fn optional() -> Self {
        Self {
            is_mandatory: false,
            ..Self::mandatory(None)
        }
    }

    /// A node uses one certificate as a server and as a client, so both sides check it as that of a server.
    pub(super) fn check_chain(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let Some(roots) = &self.roots else { return Ok(()) };
        verify_server_cert_signed_by_trust_anchor(
            &certificate.try_into()?,
            roots,
            intermediates,
            now,
            self.algorithms.all,
        )
    }
}

/// Returns when a certificate expires, in seconds since 1970. rustls reveals the date only in the error for an expired certificate.
pub(super) fn expiry_of(certificate: &CertificateDer<'_>) -> Option<u64> {
    let verifier = KeyVerifier::mandatory(Some(RootCertStore::empty()));
    match verifier.check_chain(certificate, &[], UnixTime::since_unix_epoch(Duration::MAX)) {
        Err(Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. })) => Some(not_after.as_secs()),
        _ => None,
    }
}

impl ClientCertVerifier for KeyVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check_peer(certificate, intermediates, now)
            .map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ServerCertVerifier for KeyVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check_peer(certificate, intermediates, now)
            .map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
