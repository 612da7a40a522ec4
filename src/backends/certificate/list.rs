//! Reads one revocation list, and finds the CA that has signed it.

use std::collections::HashSet;

use openssl::bn::BigNum;
use openssl::error::ErrorStack;
use openssl::x509::{X509Crl, X509Name};
use portcullis_model::auth::Timestamp;
use x509_cert::der;
use x509_cert::der::asn1::{AnyRef, UintRef};
use x509_cert::der::oid::ObjectIdentifier;
use x509_cert::der::oid::db::rfc5280;
use x509_cert::der::{Tag, Tagged as _};
use x509_cert::ext::pkix::{CrlReason, KeyUsages};

use super::authorities::Authorities;
use super::encoding::{Extensions, signed_fields, values};
use super::list_scope::ListScope;
use super::names::{is_same_name, short_name};
use super::x509::{Certificate, timestamp};

const KNOWN_EXTENSIONS: &[ObjectIdentifier] = &[
    rfc5280::ID_CE_AUTHORITY_KEY_IDENTIFIER,
    rfc5280::ID_CE_CRL_NUMBER,
    rfc5280::ID_CE_DELTA_CRL_INDICATOR,
    rfc5280::ID_CE_ISSUING_DISTRIBUTION_POINT,
];

/// Why a list cannot be used. The text continues "a list that".
#[derive(Debug, thiserror::Error)]
pub(super) enum ListError {
    #[error("is malformed")]
    Malformed,
    #[error("no CA of `cacertfile` has signed: add its issuer `{0}` there")]
    UnknownIssuer(String),
    #[error("no CA of `cacertfile` has signed: the CA `{0}` there has another key, or the list is damaged")]
    BadSignature(String),
    #[error("the CA `{0}` may not sign: its key usage lacks `cRLSign`")]
    ForbiddenSigner(String),
    #[error("has the critical extension {0}, which cannot be checked")]
    UnknownExtension(String),
    #[error("names the certificates of another CA (an indirect list): use a list of each CA")]
    Indirect,
}

impl From<der::Error> for ListError {
    fn from(_: der::Error) -> Self {
        Self::Malformed
    }
}

impl From<ErrorStack> for ListError {
    fn from(_: ErrorStack) -> Self {
        Self::Malformed
    }
}

pub(super) struct RevocationList {
    pub(super) issuer: X509Name,
    /// The keys of the CA whose certificates the list names.
    keys: Vec<Vec<u8>>,
    pub(super) scope: ListScope,
    pub(super) number: Option<BigNum>,
    /// A delta list has the number of the oldest complete list that it can update.
    pub(super) base_number: Option<BigNum>,
    next_update: Option<Timestamp>,
    next_delta: Option<Timestamp>,
    revoked: HashSet<Vec<u8>>,
    /// The serial numbers whose hold has been lifted.
    released: HashSet<Vec<u8>>,
}

impl RevocationList {
    pub(super) fn read(bytes: &[u8], authorities: &Authorities) -> Result<Self, ListError> {
        let decoded = X509Crl::from_der(bytes)?;
        let signer = find_signer(&decoded, authorities)?;
        let fields = signed_fields(bytes)?;
        let extensions = Extensions::in_numbered_field(&fields, 0)?;
        if let Some(id) = extensions.unknown_critical(KNOWN_EXTENSIONS) {
            return Err(ListError::UnknownExtension(id));
        }
        let next_update = match decoded.next_update() {
            Some(time) => Some(timestamp(time).ok_or(ListError::Malformed)?),
            None => None,
        };
        let mut list = Self {
            issuer: decoded.issuer_name().to_owned()?,
            keys: keys_of(signer, authorities),
            scope: ListScope(extensions.get(rfc5280::ID_CE_ISSUING_DISTRIBUTION_POINT)?),
            number: read_number(&extensions, rfc5280::ID_CE_CRL_NUMBER)?,
            base_number: read_number(&extensions, rfc5280::ID_CE_DELTA_CRL_INDICATOR)?,
            next_update,
            next_delta: None,
            revoked: HashSet::new(),
            released: HashSet::new(),
        };
        // The sequences before the entries are the algorithm and the issuer.
        if let Some(entries) = fields.iter().filter(|field| field.tag() == Tag::Sequence).nth(2) {
            for entry in values(entries.value())? {
                list.add_entry(entry)?;
            }
        }
        Ok(list)
    }

    fn add_entry(&mut self, entry: AnyRef<'_>) -> Result<(), ListError> {
        let fields = values(entry.value())?;
        let serial = fields.first().ok_or(ListError::Malformed)?.value().to_vec();
        let extensions = match fields.as_slice() {
            [_serial, _date, extensions] => Extensions::read(*extensions)?,
            _ => Extensions::default(),
        };
        if extensions.has(rfc5280::ID_CE_CERTIFICATE_ISSUER) {
            return Err(ListError::Indirect);
        }
        if let Some(id) = extensions.unknown_critical(&[rfc5280::ID_CE_CRL_REASONS]) {
            return Err(ListError::UnknownExtension(id));
        }
        let is_released = matches!(
            extensions.get(rfc5280::ID_CE_CRL_REASONS),
            Ok(Some(CrlReason::RemoveFromCRL))
        );
        if is_released && self.base_number.is_some() {
            self.released.insert(serial);
        } else {
            self.revoked.insert(serial);
        }
        Ok(())
    }

    pub(super) fn has_name_of(&self, authority: &Certificate) -> bool {
        is_same_name(&self.issuer, authority.x509.subject_name())
    }

    pub(super) fn is_from(&self, authority: &Certificate) -> bool {
        self.keys.contains(&authority.key) && self.has_name_of(authority)
    }

    /// The caller has checked that the list is from the issuer of the certificate.
    pub(super) fn revokes(&self, certificate: &Certificate) -> bool {
        self.revoked.contains(&certificate.serial)
    }

    /// When the CA has promised the next list.
    pub(super) fn due(&self) -> Option<Timestamp> {
        self.next_update.into_iter().chain(self.next_delta).min()
    }

    /// Whether a delta list belongs to this complete list (RFC 5280, section 5.2.4).
    pub(super) fn is_base_of(&self, delta: &Self) -> bool {
        is_same_name(&self.issuer, &delta.issuer)
            && self.keys == delta.keys
            && self.scope == delta.scope
            && self.number >= delta.base_number
    }

    /// Adds the changes of a delta list, unless this list is newer.
    pub(super) fn update(&mut self, delta: &Self) {
        if delta.number.is_some() && delta.number < self.number {
            return;
        }
        self.revoked.retain(|serial| !delta.released.contains(serial));
        self.revoked.extend(delta.revoked.iter().cloned());
        self.next_delta = delta.next_update;
    }
}

fn read_number(extensions: &Extensions, id: ObjectIdentifier) -> Result<Option<BigNum>, ListError> {
    match extensions.get::<UintRef<'_>>(id)? {
        Some(number) => Ok(Some(BigNum::from_slice(number.as_bytes())?)),
        None => Ok(None),
    }
}

fn find_signer<'a>(list: &X509Crl, authorities: &'a Authorities) -> Result<&'a Certificate, ListError> {
    let name = short_name(list.issuer_name());
    let mut signers: Vec<_> = authorities.iter().collect();
    signers.retain(|authority| is_same_name(authority.x509.subject_name(), list.issuer_name()));
    if signers.is_empty() {
        return Err(ListError::UnknownIssuer(name));
    }
    signers.retain(|authority| {
        let verified = authority.x509.public_key().and_then(|key| list.verify(&key));
        matches!(verified, Ok(true))
    });
    if signers.is_empty() {
        return Err(ListError::BadSignature(name));
    }
    let allowed = signers
        .into_iter()
        .find(|authority| authority.allows(KeyUsages::CRLSign));
    allowed.ok_or(ListError::ForbiddenSigner(name))
}

/// Two keys of one name are one CA only if one has certified the other. Otherwise each has its own serial numbers and lists.
fn keys_of(signer: &Certificate, authorities: &Authorities) -> Vec<Vec<u8>> {
    let mut keys = Vec::new();
    for other in authorities.iter().filter(|other| other.has_subject_of(signer)) {
        if other.is(signer) || other.has_signed(signer) || signer.has_signed(other) {
            keys.push(other.key.clone());
        }
    }
    keys
}
