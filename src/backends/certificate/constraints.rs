//! Holds a common name that names a user to the DNS name constraints of its CAs.
//!
//! OpenSSL does so only if the name looks like a host, and the certificate has no DNS name.

use x509_cert::der::oid::db::rfc5280;
use x509_cert::ext::pkix::NameConstraints;
use x509_cert::ext::pkix::constraints::name::GeneralSubtrees;
use x509_cert::ext::pkix::name::GeneralName;

use super::x509::Certificate;

/// The first CA on the path whose constraints forbid this name. The path begins with the client's certificate.
pub(super) fn forbidding_authority<'a>(path: &[&'a Certificate], name: &str) -> Option<&'a Certificate> {
    path.iter().skip(1).copied().find(|authority| !permits(authority, name))
}

fn permits(authority: &Certificate, name: &str) -> bool {
    let constraints = match authority
        .extensions
        .get::<NameConstraints>(rfc5280::ID_CE_NAME_CONSTRAINTS)
    {
        Ok(Some(constraints)) => constraints,
        Ok(None) => return true,
        Err(_) => return false,
    };
    let permitted = domains(constraints.permitted_subtrees);
    let excluded = domains(constraints.excluded_subtrees);
    let is_in = |domain: &String| is_in_domain(name, domain);
    // An empty exclusion forbids DNS names as such, which is how a CA for clients only is made.
    (permitted.is_empty() || permitted.iter().any(is_in))
        && !excluded.iter().any(|domain| !domain.is_empty() && is_in(domain))
}

fn domains(subtrees: Option<GeneralSubtrees>) -> Vec<String> {
    let domain = |base| match base {
        GeneralName::DnsName(domain) => Some(domain.as_str().to_ascii_lowercase()),
        _ => None,
    };
    subtrees
        .into_iter()
        .flatten()
        .filter_map(|subtree| domain(subtree.base))
        .collect()
}

/// A name is in a domain if it only adds labels on the left (RFC 5280, section 4.2.1.10).
fn is_in_domain(name: &str, domain: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let Some(labels) = name.strip_suffix(domain) else {
        return false;
    };
    domain.is_empty() || domain.starts_with('.') || labels.is_empty() || labels.ends_with('.')
}
