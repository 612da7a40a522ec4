//! Reads the names in a certificate, whichever string type they have.

use std::cmp::Ordering;

use openssl::nid::Nid;
use openssl::x509::{GeneralNameRef, X509Name, X509NameRef, X509Ref};
use portcullis_model::auth::Credentials;
use portcullis_model::text::PemKind;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use x509_cert::der::Encode as _;

use super::encoding::{CertificateFields, sections};

const SHOWN_NAME_CHARS: usize = 100;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(extend("x-labels" = {
    "common_name": "Common name",
    "dns": "DNS name",
    "email": "Email address",
    "uri": "URI",
    "serialNumber": "Serial number in the subject",
}))]
pub(super) enum NameSource {
    #[default]
    CommonName,
    Dns,
    Email,
    Uri,
    // The attribute of the subject in which IEEE 802.1AR names a device. It is not the serial number of the certificate.
    #[serde(rename = "serialNumber")]
    SerialNumber,
}

impl NameSource {
    pub(super) const fn label(self) -> &'static str {
        match self {
            Self::CommonName => "common name",
            Self::Dns => "DNS name",
            Self::Email => "email address",
            Self::Uri => "URI",
            Self::SerialNumber => "`serialNumber` in its subject",
        }
    }

    /// Leaves out names with control characters, with which one name could pass for another.
    pub(super) fn names(self, certificate: &X509Ref) -> Vec<String> {
        let in_subject = |kind| Vec::from_iter(last_attribute(certificate.subject_name(), kind));
        let mut names = match self {
            Self::CommonName => in_subject(Nid::COMMONNAME),
            Self::SerialNumber => in_subject(Nid::SERIALNUMBER),
            Self::Dns => alternative_names(certificate, GeneralNameRef::dnsname),
            Self::Email => alternative_names(certificate, GeneralNameRef::email),
            Self::Uri => alternative_names(certificate, GeneralNameRef::uri),
        };
        if self == Self::Email && names.is_empty() {
            names = in_subject(Nid::PKCS9_EMAILADDRESS);
        }
        names.retain(|name| is_usable(name));
        names
    }
}

fn is_usable(name: &str) -> bool {
    !name.is_empty() && !name.contains(char::is_control)
}

fn alternative_names(certificate: &X509Ref, text_of: fn(&GeneralNameRef) -> Option<&str>) -> Vec<String> {
    let Some(names) = certificate.subject_alt_names() else {
        return Vec::new();
    };
    names.iter().filter_map(text_of).map(str::to_owned).collect()
}

/// The last attribute is the most specific one: Active Directory writes `/CN=Users/CN=sensor-1`.
fn last_attribute(name: &X509NameRef, kind: Nid) -> Option<String> {
    name.entries_by_nid(kind).last()?.data().to_string().ok()
}

fn common_name(name: &X509NameRef) -> Option<String> {
    last_attribute(name, Nid::COMMONNAME).filter(|name| is_usable(name))
}

/// Compares without regard to string type, case and repeated spaces (RFC 5280, section 7.1).
pub(super) fn is_same_name(one: &X509NameRef, other: &X509NameRef) -> bool {
    matches!(one.try_cmp(other), Ok(Ordering::Equal))
}

/// The common name, or else the whole name, for a message.
pub(super) fn short_name(name: &X509NameRef) -> String {
    let text = common_name(name).unwrap_or_else(|| distinguished_name(name));
    text.chars().take(SHOWN_NAME_CHARS).collect()
}

/// Writes the last attribute first, as RFC 4514 and EMQX do: `CN=gw-1,O=Acme`.
pub(super) fn distinguished_name(name: &X509NameRef) -> String {
    let mut attributes = Vec::new();
    for entry in name.entries() {
        let kind = match entry.object().nid() {
            Nid::UNDEF => entry.object().to_string(),
            known => known.short_name().unwrap_or_default().to_owned(),
        };
        let value = match entry.data().to_string() {
            Ok(text) => escaped(&text),
            Err(_) => format!("#{}", hex::encode(entry.data().as_slice())),
        };
        attributes.push(format!("{kind}={value}"));
    }
    attributes.reverse();
    attributes.join(",")
}

/// Escapes a value (RFC 4514, section 2.4). That includes `=`, so that no value can satisfy `cert_subject.contains('O=Acme')`.
fn escaped(value: &str) -> String {
    let mut text = String::new();
    for (at, letter) in value.char_indices() {
        if letter.is_control() {
            for byte in letter.to_string().bytes() {
                text.push_str(&format!("\\{byte:02X}"));
            }
            continue;
        }
        let needs_backslash = match letter {
            '"' | '+' | ',' | ';' | '<' | '=' | '>' | '\\' => true,
            '#' => at == 0,
            ' ' => at == 0 || at + 1 == value.len(),
            _ => false,
        };
        if needs_backslash {
            text.push('\\');
        }
        text.push(letter);
    }
    text
}

/// Decodes only the subject, which takes far less time than the public key.
fn sent_subject(sent: &[u8]) -> Option<X509Name> {
    let sections = sections(sent, PemKind::Certificates).ok()?;
    let fields = CertificateFields::read(sections.first()?.contents()).ok()?;
    X509Name::from_der(&fields.subject.to_der().ok()?).ok()
}

/// The common name that a certificate claims, for the report of a denial.
pub fn claimed_name(certificate: &[u8]) -> Option<String> {
    let subject = sent_subject(certificate)?;
    common_name(&subject)
}

/// Whether any `name_from` finds this name in a certificate in DER, alone or behind a namespace.
pub fn certificate_names_user(certificate: &[u8], user: &str) -> bool {
    use NameSource::{CommonName, Dns, Email, SerialNumber, Uri};

    let Ok(x509) = openssl::x509::X509::from_der(certificate) else {
        return false;
    };
    let sources = [CommonName, Dns, Email, Uri, SerialNumber];
    sources
        .iter()
        .flat_map(|source| source.names(&x509))
        .any(|name| name.ends_with(user))
}

/// Takes `cert_common_name` and `cert_subject` from the certificate, unless the broker has sent them.
pub fn fill_certificate_names(credentials: &mut Credentials) {
    if credentials.cert_pem.is_empty() {
        return;
    }
    let Some(subject) = sent_subject(&credentials.cert_pem) else {
        return;
    };
    if credentials.cert_common_name.is_empty() {
        credentials.cert_common_name = common_name(&subject).unwrap_or_default();
    }
    if credentials.cert_subject.is_empty() {
        credentials.cert_subject = distinguished_name(&subject);
    }
}
