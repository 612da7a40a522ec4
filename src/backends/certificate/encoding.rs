//! Finds the parts of certificates and revocation lists that the bindings of OpenSSL do not show.
//!
//! `x509_cert` decodes only single extensions here. For a whole object it is too strict: it refuses lists of version 1, dates
//! before 1970 and long serial numbers.

use portcullis_model::text::{PemError, PemKind, repair_pem};
use x509_cert::der;
use x509_cert::der::asn1::AnyRef;
use x509_cert::der::oid::ObjectIdentifier;
use x509_cert::der::{Decode, ErrorKind, Reader as _, SliceReader, Tagged as _};

pub(super) const LIST_LABEL: &str = "X509 CRL";
/// OpenSSL's label for a certificate that is followed by the uses for which it is trusted.
pub(super) const TRUSTED_LABEL: &str = "TRUSTED CERTIFICATE";

/// The sections of a PEM text. A file in DER is its only section, and has no label.
pub(super) fn sections(bytes: &[u8], kind: PemKind) -> Result<Vec<pem::Pem>, String> {
    match repair_pem(bytes, kind) {
        Ok(text) => pem::parse_many(text.as_bytes()).map_err(|_| "is not valid PEM".to_owned()),
        Err(PemError::Der(_)) => Ok(vec![pem::Pem::new("", bytes)]),
        Err(error) => Err(error.to_string()),
    }
}

/// The values that follow each other in these bytes, such as the content of a sequence.
pub(super) fn values(bytes: &[u8]) -> der::Result<Vec<AnyRef<'_>>> {
    let mut reader = SliceReader::new(bytes)?;
    let mut values = Vec::new();
    while !reader.is_finished() {
        values.push(reader.decode()?);
    }
    Ok(values)
}

/// The fields that the signature of a certificate or a list covers.
pub(super) fn signed_fields(bytes: &[u8]) -> der::Result<Vec<AnyRef<'_>>> {
    let parts = values(AnyRef::from_der(bytes)?.value())?;
    let content = parts.first().ok_or(ErrorKind::Failed)?;
    values(content.value())
}

/// The field that ASN.1 writes as `[number]`.
pub(super) fn numbered_field<'a>(fields: &[AnyRef<'a>], number: u32) -> Option<AnyRef<'a>> {
    let has_number = |field: &AnyRef<'_>| field.tag().is_context_specific() && field.tag().number().value() == number;
    fields.iter().copied().find(has_number)
}

/// Some fields of a `TBSCertificate` (RFC 5280, section 4.1).
pub(super) struct CertificateFields<'a> {
    pub(super) serial: AnyRef<'a>,
    pub(super) subject: AnyRef<'a>,
    pub(super) key: AnyRef<'a>,
    pub(super) extensions: Extensions,
}

impl<'a> CertificateFields<'a> {
    pub(super) fn read(bytes: &'a [u8]) -> der::Result<Self> {
        let mut fields = signed_fields(bytes)?;
        let extensions = Extensions::in_numbered_field(&fields, 3)?;
        // All optional fields are numbered.
        fields.retain(|field| !field.tag().is_context_specific());
        let &[serial, _algorithm, _issuer, _validity, subject, key] = fields.as_slice() else {
            return Err(ErrorKind::Failed.into());
        };
        Ok(Self {
            serial,
            subject,
            key,
            extensions,
        })
    }
}

struct Extension {
    /// The identifier stays encoded, because `ObjectIdentifier` cannot hold one that contains a UUID.
    id: Vec<u8>,
    is_critical: bool,
    value: Vec<u8>,
}

/// The extensions of a certificate, of a list, or of an entry in a list.
#[derive(Default)]
pub(super) struct Extensions(Vec<Extension>);

impl Extensions {
    pub(super) fn read(sequence: AnyRef<'_>) -> der::Result<Self> {
        let mut extensions = Vec::new();
        for extension in values(sequence.value())? {
            let parts = values(extension.value())?;
            let [id, critical @ .., value] = parts.as_slice() else {
                return Err(ErrorKind::Failed.into());
            };
            extensions.push(Extension {
                id: id.value().to_vec(),
                is_critical: critical.iter().any(|flag| flag.value() != [0]),
                value: value.value().to_vec(),
            });
        }
        Ok(Self(extensions))
    }

    pub(super) fn in_numbered_field(fields: &[AnyRef<'_>], number: u32) -> der::Result<Self> {
        match numbered_field(fields, number) {
            Some(field) => Self::read(AnyRef::from_der(field.value())?),
            None => Ok(Self::default()),
        }
    }

    pub(super) fn has(&self, id: ObjectIdentifier) -> bool {
        self.0.iter().any(|extension| extension.id == id.as_bytes())
    }

    /// The caller names the identifier, because one type can be the value of several extensions.
    pub(super) fn get<'a, T: Decode<'a, Error = der::Error>>(&'a self, id: ObjectIdentifier) -> der::Result<Option<T>> {
        let found = self.0.iter().find(|extension| extension.id == id.as_bytes());
        found.map(|extension| T::from_der(&extension.value)).transpose()
    }

    /// Names the first critical extension that is none of the known ones.
    pub(super) fn unknown_critical(&self, known: &[ObjectIdentifier]) -> Option<String> {
        let is_known = |extension: &Extension| known.iter().any(|id| extension.id == id.as_bytes());
        let unknown = self
            .0
            .iter()
            .find(|extension| extension.is_critical && !is_known(extension))?;
        match ObjectIdentifier::from_bytes(&unknown.id) {
            Ok(id) => Some(id.to_string()),
            Err(_) => Some(format!("0x{:.80}", hex::encode(&unknown.id))),
        }
    }
}
