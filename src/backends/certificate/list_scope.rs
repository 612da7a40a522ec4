//! Decides which certificates a revocation list speaks for (RFC 5280, sections 5.2.5 and 6.3.3).

use x509_cert::der::Decode as _;
use x509_cert::der::oid::db::rfc5280;
use x509_cert::ext::pkix::crl::dp::{ReasonFlags, Reasons};
use x509_cert::ext::pkix::name::{DistributionPointName, GeneralName};
use x509_cert::ext::pkix::{CrlDistributionPoints, IssuingDistributionPoint};
use x509_cert::name::{Name, RdnSequence};

use super::x509::Certificate;

/// A certificate counts as not revoked only if its lists together cover all of these.
pub(super) fn all_reasons() -> ReasonFlags {
    ReasonFlags::full() - Reasons::Unused
}

/// A list without an issuing distribution point speaks for all certificates of its CA.
#[derive(PartialEq, Eq)]
pub(super) struct ListScope(pub(super) Option<IssuingDistributionPoint>);

impl ListScope {
    pub(super) fn includes_clients(&self) -> bool {
        self.0
            .as_ref()
            .is_none_or(|scope| !scope.only_contains_ca_certs && !scope.only_contains_attribute_certs)
    }

    pub(super) fn includes_authorities(&self) -> bool {
        self.0
            .as_ref()
            .is_none_or(|scope| !scope.only_contains_user_certs && !scope.only_contains_attribute_certs)
    }

    /// The reasons for which the list would name the certificate.
    pub(super) fn reasons_for(&self, certificate: &Certificate) -> ReasonFlags {
        let Some(scope) = &self.0 else {
            return all_reasons();
        };
        let includes_kind = if certificate.is_ca() {
            self.includes_authorities()
        } else {
            self.includes_clients()
        };
        if !includes_kind {
            return ReasonFlags::default();
        }
        let reasons = scope.only_some_reasons.unwrap_or_else(all_reasons);
        match &scope.distribution_point {
            Some(partition) => reasons & reasons_in_partition(certificate, partition).unwrap_or_default(),
            None => reasons,
        }
    }
}

/// The reasons for which the certificate points to this partition. Returns `None` if it has no readable distribution points.
fn reasons_in_partition(certificate: &Certificate, partition: &DistributionPointName) -> Option<ReasonFlags> {
    let issuer = Name::from_der(&certificate.x509.issuer_name().to_der().ok()?).ok()?;
    let names = full_names(partition, &issuer);
    // Every certificate has its issuer as an implied distribution point.
    if names.contains(&GeneralName::DirectoryName(issuer.clone())) {
        return Some(all_reasons());
    }
    let CrlDistributionPoints(points) = certificate
        .extensions
        .get(rfc5280::ID_CE_CRL_DISTRIBUTION_POINTS)
        .ok()??;
    let mut reasons = ReasonFlags::default();
    for point in points {
        if point.crl_issuer.is_none()
            && let Some(name) = &point.distribution_point
            && full_names(name, &issuer).iter().any(|name| names.contains(name))
        {
            reasons |= point.reasons.unwrap_or_else(all_reasons);
        }
    }
    Some(reasons)
}

fn full_names(point: &DistributionPointName, issuer: &Name) -> Vec<GeneralName> {
    match point {
        DistributionPointName::FullName(names) => names.clone(),
        DistributionPointName::NameRelativeToCRLIssuer(last_part) => {
            let mut parts = RdnSequence::from(issuer.clone());
            parts.push(last_part.clone());
            vec![GeneralName::DirectoryName(Name::hazmat_from_rdn_sequence(parts))]
        }
    }
}
