//! The CAs of `cacertfile`, and which of them end a path.

use x509_cert::der::asn1::AnyRef;
use x509_cert::der::oid::db::rfc5280;
use x509_cert::der::{self, Encode as _, Tag, Tagged as _};

use super::encoding::{numbered_field, values};
use super::x509::Certificate;

/// A CA that the operator has named.
struct NamedAuthority {
    certificate: Certificate,
    is_anchor: bool,
}

/// A certificate that can be a part of a path.
#[derive(Clone, Copy)]
pub(super) struct PathCandidate<'a> {
    pub(super) certificate: &'a Certificate,
    /// Whether a path may end here. Every other CA is an intermediate, and is bound by the limits of those above it.
    pub(super) is_anchor: bool,
}

pub(super) struct Authorities(Vec<NamedAuthority>);

impl Authorities {
    /// The error continues the name of the setting.
    pub(super) fn read(sections: &[pem::Pem]) -> Result<Self, String> {
        let mut certificates = Vec::new();
        for (number, section) in (1..).zip(sections) {
            match read_authority(section.contents()) {
                Ok(certificate) => certificates.push(certificate),
                Err(why) => return Err(format!("has a certificate (number {number}) that {why}")),
            }
        }
        let anchors: Vec<_> = certificates.iter().map(|one| is_anchor(one, &certificates)).collect();
        let mut authorities = Vec::new();
        for (certificate, is_anchor) in certificates.into_iter().zip(anchors) {
            authorities.push(NamedAuthority { certificate, is_anchor });
        }
        Ok(Self(authorities))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Certificate> {
        self.0.iter().map(|authority| &authority.certificate)
    }

    /// The CAs, named or sent, to which the names of issuers lead from a certificate.
    pub(super) fn candidates<'a>(&'a self, start: &'a Certificate, sent: &'a [Certificate]) -> Vec<PathCandidate<'a>> {
        let mut all = Vec::new();
        for authority in &self.0 {
            all.push(PathCandidate {
                certificate: &authority.certificate,
                is_anchor: authority.is_anchor,
            });
        }
        for certificate in sent {
            all.push(PathCandidate {
                certificate,
                is_anchor: false,
            });
        }

        let mut found: Vec<PathCandidate<'a>> = Vec::new();
        let mut pending = vec![start];
        while let Some(below) = pending.pop() {
            for candidate in all.iter().filter(|one| one.certificate.is_named_by(below)) {
                if !found.iter().any(|known| known.certificate.is(candidate.certificate)) {
                    found.push(*candidate);
                    pending.push(candidate.certificate);
                }
            }
        }
        found
    }

    /// A certificate, the CA that has signed it, and so on. Only the signatures are checked, so this is no proof of trust.
    pub(super) fn signers<'a>(&'a self, start: &'a Certificate) -> Vec<&'a Certificate> {
        let mut chain = vec![start];
        let mut current = start;
        loop {
            let is_new = |authority: &Certificate| !chain.iter().any(|known| known.is(authority));
            let Some(signer) = self.iter().find(|one| is_new(one) && one.has_signed(current)) else {
                return chain;
            };
            chain.push(signer);
            current = signer;
        }
    }
}

/// A root is an anchor, and so is a CA whose issuer the operator has left out.
///
/// The signature does not decide who the issuer is. Otherwise a bad signature would make an anchor of an intermediate.
fn is_anchor(certificate: &Certificate, all: &[Certificate]) -> bool {
    let is_issuer = |other: &Certificate| {
        let is_other_key = match (certificate.x509.authority_key_id(), other.x509.subject_key_id()) {
            (Some(wanted), Some(found)) => wanted.as_slice() != found.as_slice(),
            _ => false,
        };
        !other.is(certificate) && other.is_named_by(certificate) && (!is_other_key || other.has_signed(certificate))
    };
    !all.iter().any(is_issuer) || certificate.has_signed(certificate)
}

fn read_authority(bytes: &[u8]) -> Result<Certificate, &'static str> {
    const MALFORMED: &str = "is not X.509";

    let parts = values(bytes).map_err(|_| MALFORMED)?;
    let (content, trust_settings) = parts.split_first().ok_or(MALFORMED)?;
    let der = content.to_der().map_err(|_| MALFORMED)?;
    let certificate = Certificate::read(&der).ok_or(MALFORMED)?;
    // Otherwise the device that has this certificate could issue others.
    if !certificate.is_ca() {
        return Err(
            "is no CA. To admit a single certificate, pin it: `portcullis user create NAME --certificate FILE`",
        );
    }
    for settings in trust_settings {
        if !is_trusted_for_clients(*settings).map_err(|_| MALFORMED)? {
            return Err("is marked as not trusted for `clientAuth`: remove it");
        }
    }
    Ok(certificate)
}

/// Reads the uses that `openssl x509 -addtrust` and `-addreject` append to a certificate.
fn is_trusted_for_clients(settings: AnyRef<'_>) -> der::Result<bool> {
    let fields = values(settings.value())?;
    if let Some(rejected) = numbered_field(&fields, 0)
        && includes_clients(rejected)?
    {
        return Ok(false);
    }
    match fields.iter().find(|field| field.tag() == Tag::Sequence) {
        Some(trusted) => includes_clients(*trusted),
        None => Ok(true),
    }
}

fn includes_clients(uses: AnyRef<'_>) -> der::Result<bool> {
    let wanted = [rfc5280::ID_KP_CLIENT_AUTH, rfc5280::ANY_EXTENDED_KEY_USAGE];
    let uses = values(uses.value())?;
    Ok(uses
        .iter()
        .any(|found| wanted.iter().any(|id| found.value() == id.as_bytes())))
}
