//! Checks certificates that rustls cannot read, but OpenSSL and the clients of databases accept: version 1, and names in the subject.

use rustls::CertificateError;
use rustls::pki_types::{SignatureVerificationAlgorithm, UnixTime};
use x509_cert::Certificate;
use x509_cert::der::oid::AssociatedOid;
use x509_cert::der::oid::db::{rfc4519, rfc5280};
use x509_cert::der::{Decode as _, Encode as _, EncodeValue};
use x509_cert::ext::pkix::{BasicConstraints, ExtendedKeyUsage, KeyUsage};
use x509_cert::name::Name;

/// Certificates between that of the server and a trusted one.
const MAX_INTERMEDIATES: u8 = 4;

pub(super) type SignatureAlgorithms<'a> = &'a [&'static dyn SignatureVerificationAlgorithm];

pub(super) fn parse(der: &[u8]) -> Result<Certificate, CertificateError> {
    Certificate::from_der(der).map_err(|_| CertificateError::BadEncoding)
}

pub(super) fn has_extension<T: AssociatedOid>(certificate: &Certificate) -> bool {
    let mut extensions = certificate.tbs_certificate().extensions().into_iter().flatten();
    extensions.any(|extension| extension.extn_id == T::OID)
}

pub(super) fn common_name(name: &Name) -> Option<&str> {
    let mut attributes = name.iter();
    let attribute = attributes.find(|attribute| attribute.oid == rfc4519::CN)?;
    std::str::from_utf8(attribute.value.value()).ok()
}

pub(super) fn check_dates(certificate: &Certificate, now: UnixTime) -> Result<(), CertificateError> {
    let validity = certificate.tbs_certificate().validity();
    if now.as_secs() < validity.not_before.to_unix_duration().as_secs() {
        Err(CertificateError::NotValidYet)
    } else if now.as_secs() > validity.not_after.to_unix_duration().as_secs() {
        Err(CertificateError::Expired)
    } else {
        Ok(())
    }
}

/// Checks that a certificate without extensions is valid, and leads to a trusted one. The caller must rule out name constraints.
pub(super) fn check_chain(
    certificate: &Certificate,
    intermediates: &[Certificate],
    trusted: &[Certificate],
    algorithms: SignatureAlgorithms<'_>,
    now: UnixTime,
) -> Result<(), CertificateError> {
    let mut current = certificate;
    for below in 0..=MAX_INTERMEDIATES {
        check_dates(current, now)?;
        if trusted.iter().any(|issuer| has_issued(issuer, current, algorithms)) {
            return Ok(());
        }
        let mut issuers = intermediates.iter().take(2 * usize::from(MAX_INTERMEDIATES));
        let issuer = issuers.find(|issuer| may_issue(issuer, below) && has_issued(issuer, current, algorithms));
        current = issuer.ok_or(CertificateError::UnknownIssuer)?;
    }
    Err(CertificateError::UnknownIssuer)
}

/// Whether the key of a certificate has made a signature, with one of these algorithms.
pub(super) fn has_signed(
    certificate: &Certificate,
    message: &[u8],
    signature: &[u8],
    algorithms: SignatureAlgorithms<'_>,
) -> bool {
    let key = certificate.tbs_certificate().subject_public_key_info();
    algorithms.iter().any(|algorithm| {
        is_encoded_as(&key.algorithm, algorithm.public_key_alg_id().as_ref())
            && algorithm
                .verify_signature(key.subject_public_key.raw_bytes(), message, signature)
                .is_ok()
    })
}

fn has_issued(issuer: &Certificate, certificate: &Certificate, algorithms: SignatureAlgorithms<'_>) -> bool {
    let content = certificate.tbs_certificate();
    if content.issuer() != issuer.tbs_certificate().subject() {
        return false;
    }
    let Ok(signed) = content.to_der() else {
        return false;
    };
    // Only the algorithm that the certificate names may verify it.
    let mut algorithms = algorithms.to_vec();
    algorithms.retain(|algorithm| is_encoded_as(content.signature(), algorithm.signature_alg_id().as_ref()));
    has_signed(issuer, &signed, certificate.signature().raw_bytes(), &algorithms)
}

/// Whether a certificate is that of a CA for servers, with `below` other CAs under it (RFC 5280, section 6.1.4).
fn may_issue(certificate: &Certificate, below: u8) -> bool {
    let content = certificate.tbs_certificate();
    let Ok(Some((_, constraints))) = content.get_extension::<BasicConstraints>() else {
        return false;
    };
    let Ok(usage) = content.get_extension::<KeyUsage>() else {
        return false;
    };
    let Ok(purposes) = content.get_extension::<ExtendedKeyUsage>() else {
        return false;
    };

    let known = [BasicConstraints::OID, KeyUsage::OID, ExtendedKeyUsage::OID];
    let mut extensions = content.extensions().into_iter().flatten();
    constraints.ca
        && constraints.path_len_constraint.is_none_or(|most| below <= most)
        && usage.is_none_or(|(_, usage)| usage.key_cert_sign())
        && purposes.is_none_or(|(_, purposes)| purposes.0.contains(&rfc5280::ID_KP_SERVER_AUTH))
        && extensions.all(|extension| !extension.critical || known.contains(&extension.extn_id))
}

/// rustls names algorithms by the content of their DER sequence.
fn is_encoded_as(identifier: &impl EncodeValue, expected: &[u8]) -> bool {
    let mut content = Vec::new();
    identifier.encode_value(&mut content).is_ok() && content == expected
}
