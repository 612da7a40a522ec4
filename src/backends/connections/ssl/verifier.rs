//! Verifies the certificates of backends.
//!
//! The system's CAs are used as browsers use them. With `cacertfile`, the certificates that the manuals of PostgreSQL and MySQL produce are
//! accepted too: self-signed, of version 1, or with the host only in the common name.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use x509_cert::der::Encode as _;
use x509_cert::ext::pkix::{NameConstraints, SubjectAltName};
use x509_cert::{Certificate, Version};

use super::Verify;
use super::certificate::{check_chain, check_dates, common_name, has_extension, has_signed, parse};

#[derive(Debug)]
pub(super) struct BackendVerifier {
    pub(super) verify: Verify,
    pub(super) roots: RootCertStore,
    /// The certificates of `cacertfile`. Empty if the system's are trusted, or if one cannot be read.
    pub(super) own_roots: Vec<Certificate>,
    /// Whether the operator has entered the expected name.
    pub(super) is_name_given: bool,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

/// The certificates that a server has sent.
struct ServerChain<'c> {
    der: &'c CertificateDer<'c>,
    intermediates: &'c [CertificateDer<'c>],
    /// `der`, parsed.
    certificate: Certificate,
    /// `intermediates`, parsed.
    issuers: Vec<Certificate>,
}

impl BackendVerifier {
    fn check(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        if !self.own_roots.is_empty()
            && let Ok(certificate) = parse(der)
            && let Some(issuers) = self.unconstrained_issuers(intermediates)
        {
            return self.check_with_own_roots(
                &ServerChain {
                    der,
                    intermediates,
                    certificate,
                    issuers,
                },
                name,
                now,
            );
        }
        let parsed = self.check_strictly(der, intermediates, now)?;
        if self.verify == Verify::VerifyCa {
            return Ok(());
        }
        verify_server_name(&parsed, name)
    }

    /// Parses the intermediates. Returns `None` if one cannot be read, or if any CA has name constraints. Only rustls checks those, and only
    /// for alternative names.
    fn unconstrained_issuers(&self, intermediates: &[CertificateDer<'_>]) -> Option<Vec<Certificate>> {
        let issuers: Vec<_> = intermediates.iter().map(|der| parse(der).ok()).collect::<Option<_>>()?;
        if issuers
            .iter()
            .chain(&self.own_roots)
            .any(has_extension::<NameConstraints>)
        {
            return None;
        }
        Some(issuers)
    }

    fn check_with_own_roots(&self, chain: &ServerChain<'_>, name: &ServerName<'_>, now: UnixTime) -> Result<(), Error> {
        let certificate = &chain.certificate;
        let is_pinned = self.own_roots.contains(certificate);
        let content = certificate.tbs_certificate();
        if is_pinned {
            check_dates(certificate, now)?;
        } else if content.version() == Version::V1 && content.extensions().is_none() {
            check_chain(certificate, &chain.issuers, &self.own_roots, self.algorithms.all, now)?;
        } else {
            self.check_strictly(chain.der, chain.intermediates, now)?;
        }

        // No other server has such a certificate, so its name proves nothing more.
        let is_unique = is_pinned || is_generated_by_mysql(certificate);
        if self.verify == Verify::VerifyCa || (is_unique && !self.is_name_given) {
            Ok(())
        } else if has_extension::<SubjectAltName>(certificate) {
            verify_server_name(&ParsedCertificate::try_from(chain.der)?, name)
        } else {
            check_common_name(certificate, name)
        }
    }

    /// Checks everything but the name.
    fn check_strictly<'c>(
        &self,
        der: &'c CertificateDer<'c>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ParsedCertificate<'c>, Error> {
        let parsed = ParsedCertificate::try_from(der)?;
        verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, intermediates, now, self.algorithms.all)?;
        Ok(parsed)
    }
}

/// At its first start, MySQL makes a CA and a certificate without a host name, for itself alone.
fn is_generated_by_mysql(certificate: &Certificate) -> bool {
    let is_named = |name, end: &str| {
        common_name(name).is_some_and(|name| name.starts_with("MySQL_Server_") && name.ends_with(end))
    };
    let content = certificate.tbs_certificate();
    is_named(content.subject(), "_Auto_Generated_Server_Certificate")
        && is_named(content.issuer(), "_Auto_Generated_CA_Certificate")
}

fn check_common_name(certificate: &Certificate, expected: &ServerName<'_>) -> Result<(), Error> {
    let host = expected.to_str();
    let name = common_name(certificate.tbs_certificate().subject());
    let is_match = name.is_some_and(|name| match (name.strip_prefix("*."), expected) {
        (Some(domain), ServerName::DnsName(_)) => host
            .split_once('.')
            .is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain)),
        _ => host.eq_ignore_ascii_case(name),
    });
    if is_match {
        return Ok(());
    }
    Err(Error::from(CertificateError::NotValidForNameContext {
        expected: expected.to_owned(),
        presented: name.map(|name| format!("{name:?}")).into_iter().collect(),
    }))
}

/// The public key of a certificate of any version.
pub(super) fn public_key(der: &CertificateDer<'_>) -> Result<SubjectPublicKeyInfoDer<'static>, Error> {
    if let Ok(parsed) = ParsedCertificate::try_from(der) {
        return Ok(parsed.subject_public_key_info());
    }
    let key = parse(der)?.tbs_certificate().subject_public_key_info().to_der();
    Ok(key.map_err(|_| CertificateError::BadEncoding)?.into())
}

impl ServerCertVerifier for BackendVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.verify != Verify::VerifyNone {
            self.check(end_entity, intermediates, name, now)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if ParsedCertificate::try_from(certificate).is_ok() {
            return verify_tls12_signature(message, certificate, signature, &self.algorithms);
        }
        let mut schemes = self.algorithms.mapping.iter();
        let scheme = schemes.find(|(scheme, _)| *scheme == signature.scheme);
        let algorithms = scheme.map_or(&[][..], |&(_, algorithms)| algorithms);
        if !has_signed(&parse(certificate)?, message, signature.signature(), algorithms) {
            return Err(CertificateError::BadSignature.into());
        }
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(message, &public_key(certificate)?, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
