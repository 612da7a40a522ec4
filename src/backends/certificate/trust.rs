//! Decides whether a client's certificate comes from one of the CAs, and whether it is valid now.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{CertificateError, RootCertStore};
use x509_cert::Certificate;
use x509_cert::certificate::Version;
use x509_cert::der::asn1::{AnyRef, BitStringRef};
use x509_cert::der::{self, Decode as _, Encode as _, Reader as _, SliceReader, Tag, Tagged as _};
use x509_cert::ext::pkix::{BasicConstraints, NameConstraints};
use x509_cert::name::Name;
use x509_cert::spki::AlgorithmIdentifierOwned;
use x509_cert::time::Time;

use crate::auth::{Reason, Rejection, Timestamp};
use crate::fields::Violation;
use crate::ssl::certificate::{SignatureAlgorithms, common_name, has_extension, has_issued, has_signed_with, parse};
use crate::text::{PemError, PemKind, repair_pem};

/// The DER of each section of a PEM text. A file in DER is its only section.
pub(super) fn sections(bytes: &[u8], kind: PemKind) -> Result<Vec<Vec<u8>>, String> {
    let text = match repair_pem(bytes, kind) {
        Err(PemError::Der(_)) => return Ok(vec![bytes.to_vec()]),
        text => text.map_err(|error| error.to_string())?,
    };
    let sections = pem::parse_many(text.as_bytes()).map_err(|_| "is not valid PEM")?;
    Ok(sections.into_iter().map(pem::Pem::into_contents).collect())
}

/// The certificate of a client. Those that it sends after it are ignored: most brokers do not pass them on.
pub(super) struct ClientCertificate {
    pub(super) der: Vec<u8>,
    pub(super) content: Certificate,
}

impl ClientCertificate {
    pub(super) fn read(sent: &[u8]) -> Result<Self, String> {
        let der = sections(sent, PemKind::Certificates)
            .map_err(|why| format!("the certificate {why}"))?
            .into_iter()
            .next()
            .unwrap_or_default();
        Ok(Self {
            content: parse(&der).map_err(|_| "the certificate is not X.509")?,
            der,
        })
    }

    pub(super) fn end(&self) -> Timestamp {
        validity(&self.content).1
    }
}

fn timestamp(time: Time) -> Timestamp {
    Timestamp(0).plus(time.to_unix_duration())
}

fn validity(certificate: &Certificate) -> (Timestamp, Timestamp) {
    let validity = certificate.tbs_certificate.validity;
    (timestamp(validity.not_before), timestamp(validity.not_after))
}

fn shown(time: Timestamp) -> String {
    let time = i64::try_from(time.0)
        .ok()
        .and_then(|millis| jiff::Timestamp::from_millisecond(millis).ok());
    time.map_or_else(String::new, |time| time.to_string())
}

/// A revocation list that one of the CAs has signed.
struct RevocationList {
    issuer: Name,
    serials: HashSet<Vec<u8>>,
    next_update: Option<Timestamp>,
}

impl RevocationList {
    /// Reads RFC 5280's `CertificateList` field by field, because the libraries refuse version 1, which `openssl ca` writes.
    fn read(
        bytes: &[u8],
        authorities: &[Certificate],
        algorithms: SignatureAlgorithms<'_>,
    ) -> der::Result<Option<Self>> {
        let mut outer = SliceReader::new(AnyRef::from_der(bytes)?.value())?;
        let (content, algorithm, signature): (AnyRef<'_>, AlgorithmIdentifierOwned, BitStringRef<'_>) =
            (outer.decode()?, outer.decode()?, outer.decode()?);
        let mut fields = SliceReader::new(content.value())?;
        let (_version, _, issuer, _issued): (Option<u8>, AnyRef<'_>, Name, Time) =
            (fields.decode()?, fields.decode()?, fields.decode()?, fields.decode()?);
        let next_update = fields.decode::<Option<Time>>()?.map(timestamp);
        let mut serials = HashSet::new();
        if !fields.is_finished()
            && let list = fields.decode::<AnyRef<'_>>()?
            && list.tag() == Tag::Sequence
        {
            let mut entries = SliceReader::new(list.value())?;
            while !entries.is_finished() {
                let serial: AnyRef<'_> = SliceReader::new(entries.decode::<AnyRef<'_>>()?.value())?.decode()?;
                serials.insert(serial.value().to_vec());
            }
        }
        let signed = content.to_der()?;
        let mut issuers = authorities
            .iter()
            .filter(|authority| authority.tbs_certificate.subject == issuer);
        let is_signed = issuers
            .any(|authority| has_signed_with(authority, &signed, (&algorithm, signature.raw_bytes()), algorithms));
        Ok(is_signed.then_some(Self {
            issuer,
            serials,
            next_update,
        }))
    }

    fn names(&self, certificate: &Certificate) -> bool {
        let content = &certificate.tbs_certificate;
        content.issuer == self.issuer && self.serials.contains(content.serial_number.as_bytes())
    }
}

/// The CAs and their revocation lists.
pub(super) struct Trust {
    authorities: Vec<Certificate>,
    /// `None` without a CA.
    verifier: Option<Arc<dyn ClientCertVerifier>>,
    lists: Vec<RevocationList>,
    /// The names of the CAs that are revoked, or that are below a revoked one.
    revoked_authorities: Vec<Name>,
    algorithms: SignatureAlgorithms<'static>,
}

impl Trust {
    pub(super) fn new(certificates: &[Vec<u8>], lists: &[Vec<u8>]) -> Result<Self, Violation> {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let (algorithms, mut roots, mut authorities) = (
            provider.signature_verification_algorithms.all,
            RootCertStore::empty(),
            Vec::new(),
        );
        for (number, der) in (1..).zip(certificates) {
            let invalid =
                |why: &str| Violation::new("cacertfile", format!("has a certificate (number {number}) that {why}"));
            let certificate = parse(der).map_err(|_| invalid("is not X.509"))?;
            let content = &certificate.tbs_certificate;
            // Otherwise the device that has this certificate could issue others.
            let is_ca = match content.get::<BasicConstraints>() {
                Ok(Some((_, constraints))) => constraints.ca,
                _ => content.version == Version::V1 && content.issuer == content.subject,
            };
            if !is_ca {
                return Err(invalid(
                    "is no CA. To admit a single certificate, pin it: `portcullis user create NAME --certificate FILE`",
                ));
            }
            roots
                .add(CertificateDer::from(der.clone()))
                .map_err(|_| invalid("cannot be used"))?;
            authorities.push(certificate);
        }
        let read = |(number, der): (usize, &Vec<u8>)| {
            let invalid = |why: &str| Violation::new("crlfile", format!("has a list (number {number}) that {why}"));
            RevocationList::read(der, &authorities, algorithms)
                .map_err(|_| invalid("is malformed"))?
                .ok_or_else(|| invalid("no CA of `cacertfile` has signed"))
        };
        let lists = (1..).zip(lists).map(read).collect::<Result<Vec<_>, _>>()?;
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider)
            .build()
            .ok();
        let mut trust = Self {
            authorities,
            verifier,
            lists,
            revoked_authorities: Vec::new(),
            algorithms,
        };
        while let Some(name) = trust
            .authorities
            .iter()
            .filter(|authority| trust.is_revoked(authority))
            .map(|authority| &authority.tbs_certificate.subject)
            .find(|name| !trust.revoked_authorities.contains(name))
            .cloned()
        {
            trust.revoked_authorities.push(name);
        }
        // So a refresh that drops a list is refused, and the old lists stay. A root that only issues CAs may have none.
        let has_subordinate = |name: &Name| {
            let mut others = trust.authorities.iter().map(|other| &other.tbs_certificate);
            others.any(|other| other.issuer == *name && other.subject != *name)
        };
        let mut names = trust
            .authorities
            .iter()
            .map(|authority| &authority.tbs_certificate.subject);
        if let Some(name) = names.find(|name| trust.lacks_list(name) && !has_subordinate(name)) {
            let name = common_name(name).unwrap_or_default();
            return Err(Violation::new(
                "crlfile",
                format!("has no list of the CA `{name}`: add one, even if it is empty"),
            ));
        }
        Ok(trust)
    }

    /// Whether `crlfile` is set but has no list of this trusted CA. A CA that is itself revoked needs none.
    fn lacks_list(&self, name: &Name) -> bool {
        !self.lists.is_empty()
            && self.lists.iter().all(|list| list.issuer != *name)
            && !self.revoked_authorities.contains(name)
            && self
                .authorities
                .iter()
                .any(|authority| authority.tbs_certificate.subject == *name)
    }

    fn is_revoked(&self, certificate: &Certificate) -> bool {
        self.revoked_authorities.contains(&certificate.tbs_certificate.issuer)
            || self.lists.iter().any(|list| list.names(certificate))
    }

    /// Checks that a valid CA has issued the certificate for a client. Its own dates do not count here.
    pub(super) fn check_issuer(&self, certificate: &ClientCertificate, now: Timestamp) -> Result<(), &'static str> {
        let content = &certificate.content.tbs_certificate;
        let unknown = "no CA of `cacertfile` has issued the certificate, and it is not pinned; an intermediate CA must be in that file too";
        let named: Vec<_> = self
            .authorities
            .iter()
            .filter(|authority| authority.tbs_certificate.subject == content.issuer)
            .collect();
        let (Some(verifier), false) = (&self.verifier, named.is_empty()) else {
            return Err(unknown);
        };
        let is_current = |authority: &&Certificate| {
            let (start, end) = validity(authority);
            start <= now && now <= end
        };
        let current: Vec<_> = named.iter().copied().filter(is_current).collect();
        let is_issued = || {
            current
                .iter()
                .any(|authority| has_issued(authority, &certificate.content, self.algorithms))
        };
        if current.is_empty() || current.len() < named.len() && !is_issued() {
            return Err("the certificate of its CA has expired, or is not valid yet");
        }
        if content.version != Version::V3 {
            // rustls reads only version 3, but `openssl x509 -req` writes version 1 unless it is given extensions.
            return (is_issued() && !self.authorities.iter().any(has_extension::<NameConstraints>))
                .then_some(())
                .ok_or(unknown);
        }
        let start = UnixTime::since_unix_epoch(Duration::from_millis(validity(&certificate.content).0.0));
        match verifier.verify_client_cert(&certificate.der.as_slice().into(), &[], start) {
            Ok(_) => Ok(()),
            Err(rustls::Error::InvalidCertificate(
                CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. },
            )) => Err("the certificate is not for clients: its extended key usage lacks `clientAuth`"),
            Err(_) if is_issued() => Err(
                "the certificate is that of a CA, has an unknown critical extension, or a name that its CA may not issue",
            ),
            Err(_) => Err(unknown),
        }
    }

    /// Checks the revocation lists and the dates.
    pub(super) fn check_status(&self, certificate: &ClientCertificate, now: Timestamp) -> Result<(), Rejection> {
        let (start, end) = validity(&certificate.content);
        if self.is_revoked(&certificate.content) {
            let serial = hex::encode_upper(certificate.content.tbs_certificate.serial_number.as_bytes());
            Err(Rejection::new(
                Reason::CertificateRevoked,
                format!("a revocation list names the certificate (serial {serial}) or its CA"),
            ))
        } else if self.lacks_list(&certificate.content.tbs_certificate.issuer) {
            Err(Rejection::new(
                Reason::CertificateUntrusted,
                "`crlfile` has no list of the certificate's CA, so it may be revoked",
            ))
        } else if now < start {
            Err(Rejection::new(
                Reason::CertificateNotYetValid,
                format!("the certificate is valid from {}", shown(start)),
            ))
        } else if end <= now {
            Err(Rejection::new(
                Reason::CertificateExpired,
                format!("the certificate was valid until {}", shown(end)),
            ))
        } else {
            Ok(())
        }
    }

    /// An outdated list still applies. Denying the whole fleet would be worse than missing a new revocation.
    pub(super) fn warning(&self, now: Timestamp) -> Option<String> {
        let (list, due) = self
            .lists
            .iter()
            .find_map(|list| Some((list, list.next_update.filter(|due| *due < now)?)))?;
        Some(format!(
            "the revocation list of `{}` was due for an update at {}",
            common_name(&list.issuer).unwrap_or_default(),
            shown(due)
        ))
    }
}
