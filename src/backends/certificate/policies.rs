//! Checks the certificate policies of a path, where one of its CAs requires a policy (RFC 5280, section 6.1).
//!
//! OpenSSL does so only for a caller that names the accepted policies, and its bindings cannot. Since we accept every policy, the
//! RFC's tree shrinks to one set: the policies that the next certificate can continue.

use std::collections::BTreeSet;

use x509_cert::der;
use x509_cert::der::oid::ObjectIdentifier;
use x509_cert::der::oid::db::rfc5280;
use x509_cert::ext::pkix::{CertificatePolicies, InhibitAnyPolicy, PolicyConstraints, PolicyMappings};

use super::x509::Certificate;

const ANY_POLICY: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.32.0");

#[derive(Debug, thiserror::Error)]
enum PolicyError {
    #[error("a CA requires a certificate policy, and the certificates of the path have none in common")]
    NoCommonPolicy,
    #[error("a CA maps a certificate policy from or to `anyPolicy`, which is not allowed")]
    MapsAnyPolicy,
    #[error("a CA restricts the certificate policies, and those of the path cannot be read")]
    Malformed(#[from] der::Error),
}

/// The path begins with the certificate of the client, and ends with the anchor.
pub(super) fn check_policies(path: &[&Certificate]) -> Result<(), String> {
    let has_rules = |certificate: &&Certificate| {
        certificate.extensions.has(rfc5280::ID_CE_POLICY_CONSTRAINTS)
            || certificate.extensions.has(rfc5280::ID_CE_POLICY_MAPPINGS)
    };
    match path {
        [own, intermediates @ .., _anchor] if path.iter().any(has_rules) => {
            follow_policies(own, intermediates).map_err(|error| error.to_string())
        }
        _ => Ok(()),
    }
}

fn follow_policies(own: &Certificate, intermediates: &[&Certificate]) -> Result<(), PolicyError> {
    let mut state = PolicyState {
        policies: BTreeSet::from([ANY_POLICY]),
        until_required: u32::MAX,
        until_no_mapping: u32::MAX,
        until_no_any_policy: u32::MAX,
    };
    for authority in intermediates.iter().rev() {
        let counts_any_policy = state.until_no_any_policy > 0 || authority.is_self_issued();
        state.narrow(authority, counts_any_policy)?;
        state.map(authority)?;
        if !authority.is_self_issued() {
            state.count_certificate();
        }
        state.constrain(authority)?;
    }
    state.narrow(own, state.until_no_any_policy > 0)?;
    state.count_certificate();
    state.constrain(own)?;
    if state.until_required == 0 && state.policies.is_empty() {
        return Err(PolicyError::NoCommonPolicy);
    }
    Ok(())
}

/// Each number says after how many further certificates a restriction applies.
struct PolicyState {
    policies: BTreeSet<ObjectIdentifier>,
    until_required: u32,
    until_no_mapping: u32,
    until_no_any_policy: u32,
}

impl PolicyState {
    fn accepts(&self, policy: &ObjectIdentifier) -> bool {
        self.policies.contains(policy) || self.policies.contains(&ANY_POLICY)
    }

    /// Keeps the policies that the certificate continues (section 6.1.3, d and e).
    fn narrow(&mut self, certificate: &Certificate, counts_any_policy: bool) -> Result<(), PolicyError> {
        let listed: Option<CertificatePolicies> = certificate.extensions.get(rfc5280::ID_CE_CERTIFICATE_POLICIES)?;
        let mut continued = BTreeSet::new();
        for policy in listed.iter().flat_map(|listed| &listed.0) {
            continued.insert(policy.policy_identifier);
        }
        let has_any_policy = continued.remove(&ANY_POLICY);
        continued.retain(|policy| self.accepts(policy));
        if has_any_policy && counts_any_policy {
            continued.append(&mut self.policies);
        }
        self.policies = continued;
        Ok(())
    }

    /// Replaces the policies that a CA maps to others (section 6.1.4, a and b).
    fn map(&mut self, authority: &Certificate) -> Result<(), PolicyError> {
        let Some(PolicyMappings(mappings)) = authority.extensions.get(rfc5280::ID_CE_POLICY_MAPPINGS)? else {
            return Ok(());
        };
        let mut replacements = BTreeSet::new();
        for mapping in &mappings {
            if mapping.issuer_domain_policy == ANY_POLICY || mapping.subject_domain_policy == ANY_POLICY {
                return Err(PolicyError::MapsAnyPolicy);
            }
            if self.until_no_mapping > 0 && self.accepts(&mapping.issuer_domain_policy) {
                replacements.insert(mapping.subject_domain_policy);
            }
        }
        for mapping in &mappings {
            self.policies.remove(&mapping.issuer_domain_policy);
        }
        self.policies.append(&mut replacements);
        Ok(())
    }

    fn count_certificate(&mut self) {
        self.until_required = self.until_required.saturating_sub(1);
        self.until_no_mapping = self.until_no_mapping.saturating_sub(1);
        self.until_no_any_policy = self.until_no_any_policy.saturating_sub(1);
    }

    /// Applies the constraints of a certificate (section 6.1.4, i and j).
    fn constrain(&mut self, certificate: &Certificate) -> Result<(), PolicyError> {
        let extensions = &certificate.extensions;
        if let Some(constraints) = extensions.get::<PolicyConstraints>(rfc5280::ID_CE_POLICY_CONSTRAINTS)? {
            if let Some(count) = constraints.require_explicit_policy {
                self.until_required = self.until_required.min(count);
            }
            if let Some(count) = constraints.inhibit_policy_mapping {
                self.until_no_mapping = self.until_no_mapping.min(count);
            }
        }
        if let Some(InhibitAnyPolicy(count)) = extensions.get(rfc5280::ID_CE_INHIBIT_ANY_POLICY)? {
            self.until_no_any_policy = self.until_no_any_policy.min(count);
        }
        Ok(())
    }
}
