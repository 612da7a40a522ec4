//! Has OpenSSL build and check the path from a client's certificate to a trusted CA, and says why it has failed.

use openssl::error::ErrorStack;
use openssl::stack::Stack;
use openssl::x509::store::X509StoreBuilder;
use openssl::x509::verify::{X509VerifyFlags, X509VerifyParam};
use openssl::x509::{X509PurposeId, X509StoreContext, X509VerifyResult};
use openssl_sys as codes;
use portcullis_model::auth::Timestamp;
use x509_cert::der::oid::ObjectIdentifier;
use x509_cert::der::oid::db::rfc5280;
use x509_cert::ext::pkix::KeyUsages;

use super::authorities::PathCandidate;
use super::constraints::forbidding_authority;
use super::names::short_name;
use super::policies::check_policies;
use super::x509::{Certificate, shown_time};

/// The most CAs between the certificate of a client and the trusted CA.
const MAX_PATH_DEPTH: i32 = 8;
/// This level of OpenSSL 3 refuses signatures with SHA-1 and MD5. The next would also refuse the short keys of old devices.
const SECURITY_LEVEL: i32 = 1;
/// RSA with 2048 bits has this strength.
const MIN_CA_SECURITY_BITS: u32 = 112;
/// The extensions that may be critical. The list serves only to name another one in a message.
const KNOWN_EXTENSIONS: &[ObjectIdentifier] = &[
    rfc5280::ID_CE_BASIC_CONSTRAINTS,
    rfc5280::ID_CE_CERTIFICATE_POLICIES,
    rfc5280::ID_CE_CRL_DISTRIBUTION_POINTS,
    rfc5280::ID_CE_EXT_KEY_USAGE,
    rfc5280::ID_CE_INHIBIT_ANY_POLICY,
    rfc5280::ID_CE_KEY_USAGE,
    rfc5280::ID_CE_NAME_CONSTRAINTS,
    rfc5280::ID_CE_POLICY_CONSTRAINTS,
    rfc5280::ID_CE_POLICY_MAPPINGS,
    rfc5280::ID_CE_SUBJECT_ALT_NAME,
];

/// Why a path is not valid.
pub(super) struct PathFault<'a> {
    pub(super) why: String,
    /// The CA that caused the fault. Another certificate with its name may give a valid path.
    pub(super) culprit: Option<&'a Certificate>,
    /// Whether the culprit only has the name of the real issuer.
    pub(super) is_wrong_issuer: bool,
}

impl<'a> PathFault<'a> {
    fn new(why: impl Into<String>, culprit: Option<&'a Certificate>) -> Self {
        Self {
            why: why.into(),
            culprit,
            is_wrong_issuer: false,
        }
    }
}

/// Returns the path, which begins with `own` and ends with an anchor. The caller must check the dates of `own`, and revocations.
pub(super) fn check_path<'a>(
    own: &'a Certificate,
    common_name: Option<&str>,
    candidates: &[PathCandidate<'a>],
    now: Timestamp,
) -> Result<Vec<&'a Certificate>, PathFault<'a>> {
    let verification = verify(own, candidates, now)
        .map_err(|_| PathFault::new("the certificate has a key or a field that OpenSSL cannot read", None))?;
    // OpenSSL checks these dates after all signatures, so such a certificate is known to be from the CA.
    let is_only_out_of_date = verification.concerns_own_dates() && own.check_dates(now).is_err();
    if !verification.is_valid && !is_only_out_of_date {
        return Err(verification.fault(own, candidates));
    }

    let path = verification.path;
    if path.len() < 2 {
        return Err(PathFault::new(
            "the certificate is that of the CA itself: issue one for the client, or pin it",
            None,
        ));
    }
    for authority in path.iter().skip(1) {
        let strength = authority.x509.public_key().map_or(0, |key| key.security_bits());
        if strength < MIN_CA_SECURITY_BITS {
            let why = format!("the CA `{}` {}", authority.name(), short_key(authority));
            return Err(PathFault::new(why, Some(authority)));
        }
    }
    if let Some(authority) = common_name.and_then(|name| forbidding_authority(&path, name)) {
        let why = format!(
            "the common name is outside the name constraints of the CA `{}`: issue one within them, or set `name_from` to `dns`",
            authority.name()
        );
        return Err(PathFault::new(why, Some(authority)));
    }
    check_policies(&path).map_err(|why| PathFault::new(why, None))?;
    Ok(path)
}

/// The answer of OpenSSL.
struct Verification<'a> {
    is_valid: bool,
    /// The path as far as it was built.
    path: Vec<&'a Certificate>,
    error: X509VerifyResult,
    /// The position of the faulty certificate in the path.
    depth: usize,
}

fn verify<'a>(
    own: &'a Certificate,
    candidates: &[PathCandidate<'a>],
    now: Timestamp,
) -> Result<Verification<'a>, ErrorStack> {
    let mut parameters = X509VerifyParam::new()?;
    parameters.set_time((now.0 / 1000).try_into().unwrap_or_default());
    parameters.set_depth(MAX_PATH_DEPTH);
    parameters.set_auth_level(SECURITY_LEVEL);
    parameters.set_purpose(X509PurposeId::SSL_CLIENT)?;
    // An anchor need not be self-signed.
    parameters.set_flags(X509VerifyFlags::PARTIAL_CHAIN)?;

    let mut anchors = X509StoreBuilder::new()?;
    anchors.set_param(&parameters)?;
    let mut intermediates = Stack::new()?;
    for candidate in candidates {
        let x509 = candidate.certificate.x509.clone();
        if candidate.is_anchor {
            anchors.add_cert(x509)?;
        } else {
            intermediates.push(x509)?;
        }
    }

    X509StoreContext::new()?.init(&anchors.build(), &own.x509, &intermediates, |context| {
        let is_valid = context.verify_cert()?;
        let mut path = vec![own];
        for x509 in context.chain().into_iter().flatten().skip(1) {
            let known = candidates.iter().find(|one| *one.certificate.x509 == *x509);
            path.push(known.ok_or_else(ErrorStack::get)?.certificate);
        }
        Ok(Verification {
            is_valid,
            path,
            error: context.error(),
            depth: context.error_depth() as usize,
        })
    })
}

impl<'a> Verification<'a> {
    fn concerns_own_dates(&self) -> bool {
        let dates = [codes::X509_V_ERR_CERT_HAS_EXPIRED, codes::X509_V_ERR_CERT_NOT_YET_VALID];
        self.depth == 0 && dates.contains(&self.error.as_raw())
    }

    fn fault(&self, own: &'a Certificate, candidates: &[PathCandidate<'a>]) -> PathFault<'a> {
        let faulty = self.path.get(self.depth).copied().unwrap_or(own);
        let issuer = self.path.get(self.depth + 1).copied();
        let subject = if self.depth == 0 {
            "the certificate".to_owned()
        } else {
            format!("the CA `{}`", faulty.name())
        };
        let is_wrong_issuer = self.error.as_raw() == codes::X509_V_ERR_CERT_SIGNATURE_FAILURE;
        let culprit = if is_wrong_issuer || self.depth == 0 {
            issuer
        } else {
            Some(faulty)
        };
        let why = match self.error.as_raw() {
            codes::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT
            | codes::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY
            | codes::X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE
            | codes::X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT
            | codes::X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN => missing_issuer(&subject, faulty, candidates),
            _ => format!("{subject} {}", self.cause(faulty)),
        };
        PathFault {
            why,
            culprit,
            is_wrong_issuer,
        }
    }

    /// Continues a sentence whose subject is the faulty certificate.
    fn cause(&self, faulty: &Certificate) -> String {
        let algorithm = faulty.x509.signature_algorithm().object();
        match self.error.as_raw() {
            codes::X509_V_ERR_CERT_SIGNATURE_FAILURE => {
                let issuer = short_name(faulty.x509.issuer_name());
                format!("has a signature (`{algorithm}`) that the key of the CA `{issuer}` does not verify")
            }
            codes::X509_V_ERR_CA_MD_TOO_WEAK => {
                format!("is signed with `{algorithm}`, which is too weak or unknown: issue it again with SHA-256")
            }
            codes::X509_V_ERR_EE_KEY_TOO_SMALL | codes::X509_V_ERR_CA_KEY_TOO_SMALL => short_key(faulty),
            codes::X509_V_ERR_CERT_HAS_EXPIRED => format!("has expired at {}", shown_time(faulty.end)),
            codes::X509_V_ERR_CERT_NOT_YET_VALID => format!("is not valid before {}", shown_time(faulty.start)),
            codes::X509_V_ERR_INVALID_PURPOSE => {
                let can_prove_key =
                    faulty.allows(KeyUsages::DigitalSignature) || faulty.allows(KeyUsages::KeyAgreement);
                if self.depth == 0 && !can_prove_key {
                    "is not for clients: its key usage lacks `digitalSignature`".to_owned()
                } else if faulty.extensions.has(rfc5280::ID_CE_EXT_KEY_USAGE) {
                    "is not for clients: its extended key usage lacks `clientAuth`".to_owned()
                } else {
                    "is not for clients: its `nsCertType` excludes them".to_owned()
                }
            }
            codes::X509_V_ERR_INVALID_CA | codes::X509_V_ERR_KEYUSAGE_NO_CERTSIGN => {
                "may not issue certificates: it needs `CA:TRUE` and the key usage `keyCertSign`".to_owned()
            }
            codes::X509_V_ERR_PATH_LENGTH_EXCEEDED => "has more CAs below it than its `pathlen` allows".to_owned(),
            codes::X509_V_ERR_PERMITTED_VIOLATION | codes::X509_V_ERR_EXCLUDED_VIOLATION => {
                "has a name that the name constraints of a CA above it forbid".to_owned()
            }
            codes::X509_V_ERR_UNHANDLED_CRITICAL_EXTENSION => {
                let id = faulty.extensions.unknown_critical(KNOWN_EXTENSIONS).unwrap_or_default();
                format!("has the critical extension {id}, which cannot be checked")
            }
            _ => format!("is not valid: {}", self.error.error_string()),
        }
    }
}

fn missing_issuer(subject: &str, certificate: &Certificate, candidates: &[PathCandidate<'_>]) -> String {
    let issuer = short_name(certificate.x509.issuer_name());
    // Only the keys of anchors are tried, because a client could send keys that are slow to use.
    let is_signed = candidates
        .iter()
        .any(|one| one.is_anchor && one.certificate.has_signed(certificate));
    if is_signed && certificate.is_self_issued() {
        return format!("{subject} has the same subject as its CA: issue it again with a name of its own");
    }
    if is_signed {
        return format!(
            "{subject} has a malformed extension, or its `authorityKeyIdentifier` names another certificate of the CA `{issuer}`"
        );
    }
    format!("no CA of `cacertfile` has issued {subject}: add its issuer `{issuer}` there, or pin the certificate")
}

fn short_key(certificate: &Certificate) -> String {
    match certificate.x509.public_key() {
        Ok(key) => format!(
            "has a key of {} bits, which is too short: use RSA 2048, P-256 or stronger",
            key.bits()
        ),
        Err(_) => "has a kind of key that OpenSSL does not know".to_owned(),
    }
}
