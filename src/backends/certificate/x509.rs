//! A decoded certificate, and the certificates that a client presents.

use openssl::asn1::{Asn1Time, Asn1TimeRef};
use openssl::x509::X509;
use portcullis_model::auth::{Reason, Rejection, Timestamp};
use portcullis_model::text::PemKind;
use sha2::{Digest as _, Sha256};
use x509_cert::der::oid::db::rfc5280;
use x509_cert::ext::pkix::{BasicConstraints, KeyUsage, KeyUsages};

use super::encoding::{CertificateFields, Extensions, sections};
use super::names::{is_same_name, short_name};

/// The most certificates that a client may send after its own.
pub(super) const MAX_SENT_INTERMEDIATES: usize = 8;

pub(super) struct Certificate {
    pub(super) x509: X509,
    /// The SHA-256 of the certificate, in hexadecimal digits.
    pub(super) fingerprint: String,
    pub(super) serial: Vec<u8>,
    /// The encoded public key, which tells CAs of one name apart.
    pub(super) key: Vec<u8>,
    pub(super) start: Timestamp,
    pub(super) end: Timestamp,
    pub(super) extensions: Extensions,
}

impl Certificate {
    /// Returns `None` if the bytes are no X.509 certificate in DER.
    pub(super) fn read(der: &[u8]) -> Option<Self> {
        let fields = CertificateFields::read(der).ok()?;
        let x509 = X509::from_der(der).ok()?;
        Some(Self {
            fingerprint: hex::encode(Sha256::digest(der)),
            serial: fields.serial.value().to_vec(),
            key: fields.key.value().to_vec(),
            start: timestamp(x509.not_before())?,
            end: timestamp(x509.not_after())?,
            extensions: fields.extensions,
            x509,
        })
    }

    /// The name of the subject, for a message.
    pub(super) fn name(&self) -> String {
        short_name(self.x509.subject_name())
    }

    pub(super) fn is(&self, other: &Self) -> bool {
        self.fingerprint == other.fingerprint
    }

    pub(super) fn has_subject_of(&self, other: &Self) -> bool {
        is_same_name(self.x509.subject_name(), other.x509.subject_name())
    }

    /// Whether `other` names this subject as its issuer. The signature is not checked.
    pub(super) fn is_named_by(&self, other: &Self) -> bool {
        is_same_name(self.x509.subject_name(), other.x509.issuer_name())
    }

    pub(super) fn is_self_issued(&self) -> bool {
        self.is_named_by(self)
    }

    pub(super) fn has_signed(&self, other: &Self) -> bool {
        if !self.is_named_by(other) {
            return false;
        }
        let verified = self.x509.public_key().and_then(|key| other.x509.verify(&key));
        matches!(verified, Ok(true))
    }

    /// A root from before the basic constraints counts too, as it does for OpenSSL.
    pub(super) fn is_ca(&self) -> bool {
        match self
            .extensions
            .get::<BasicConstraints>(rfc5280::ID_CE_BASIC_CONSTRAINTS)
        {
            Ok(Some(constraints)) => constraints.ca,
            Ok(None) => {
                let is_version_1 = self.x509.version() == 0;
                let signs_certificates =
                    self.extensions.has(rfc5280::ID_CE_KEY_USAGE) && self.allows(KeyUsages::KeyCertSign);
                self.is_self_issued() && (is_version_1 || signs_certificates)
            }
            Err(_) => false,
        }
    }

    /// A certificate without a key usage allows every use.
    pub(super) fn allows(&self, wanted: KeyUsages) -> bool {
        match self.extensions.get::<KeyUsage>(rfc5280::ID_CE_KEY_USAGE) {
            Ok(Some(usage)) => usage.0.contains(wanted),
            Ok(None) => true,
            Err(_) => false,
        }
    }

    pub(super) fn check_dates(&self, now: Timestamp) -> Result<(), Rejection> {
        if now < self.start {
            let why = format!("the certificate is valid from {}", shown_time(self.start));
            return Err(Rejection::new(Reason::CertificateNotYetValid, why));
        }
        if self.end <= now {
            let why = format!("the certificate was valid until {}", shown_time(self.end));
            return Err(Rejection::new(Reason::CertificateExpired, why));
        }
        Ok(())
    }
}

/// The certificates that the broker passes on for a client.
pub(super) struct SentCertificates {
    pub(super) own: Certificate,
    /// These certificates can complete a path. They are never trusted by themselves.
    pub(super) intermediates: Vec<Certificate>,
}

impl SentCertificates {
    pub(super) fn read(sent: &[u8]) -> Result<Self, String> {
        let sections = sections(sent, PemKind::Certificates).map_err(|why| format!("the certificate {why}"))?;
        if sections.len() > 1 + MAX_SENT_INTERMEDIATES {
            return Err(format!(
                "the client sends more than {MAX_SENT_INTERMEDIATES} certificates after its own"
            ));
        }
        let mut certificates = sections.iter().map(|section| Certificate::read(section.contents()));
        let own = certificates.next().flatten().ok_or("the certificate is not X.509")?;
        let intermediates = certificates.flatten().collect();
        Ok(Self { own, intermediates })
    }
}

/// A time before 1970 becomes the start of that year.
pub(super) fn timestamp(time: &Asn1TimeRef) -> Option<Timestamp> {
    let since_epoch = Asn1Time::from_unix(0).ok()?.diff(time).ok()?;
    let seconds = i64::from(since_epoch.days) * 86_400 + i64::from(since_epoch.secs);
    Some(Timestamp(u64::try_from(seconds * 1000).unwrap_or(0)))
}

pub(super) fn shown_time(time: Timestamp) -> String {
    let seconds = i64::try_from(time.0 / 1000).unwrap_or(i64::MAX);
    let time = jiff::Timestamp::from_second(seconds).unwrap_or(jiff::Timestamp::MAX);
    format!("{time:.0}")
}
