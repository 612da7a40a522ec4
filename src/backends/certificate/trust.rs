//! Decides whether a client's certificate comes from one of the CAs, and whether it is valid now.

use std::time::Duration;

use portcullis_model::auth::{Reason, Rejection, Timestamp, TrustedAuthority, Verdict};

use super::authorities::{Authorities, PathCandidate};
use super::names::distinguished_name;
use super::path::check_path;
use super::revocation::RevocationLists;
use super::x509::{Certificate, SentCertificates, shown_time};

/// The most paths that one login tries among CAs of the same name.
const MAX_PATHS: usize = 8;
/// How long before the end of a CA the authenticator warns.
const EXPIRY_NOTICE: Duration = Duration::from_secs(90 * 86_400);
/// A certificate that ends on the last days of 9999 has no end (RFC 5280, section 4.1.2.5).
const NO_END: Timestamp = Timestamp(253_402_128_000_000);

/// The CAs and their revocation lists.
pub(super) struct Trust {
    authorities: Authorities,
    lists: RevocationLists,
    /// The name of a CA with several keys, one of which has no list.
    name_with_unlisted_key: Option<String>,
}

impl Trust {
    pub(super) fn new(authorities: Authorities, lists: RevocationLists) -> Self {
        let name_with_unlisted_key = lists
            .authorities_without_list(&authorities)
            .first()
            .map(|authority| authority.name());
        Self {
            authorities,
            lists,
            name_with_unlisted_key,
        }
    }

    /// A certificate without a valid path passes to the next authenticator, which can have its CA. Any other fault ends the login.
    /// `common_name` is set if it names the user.
    pub(super) fn check(
        &self,
        sent: &SentCertificates,
        common_name: Option<&str>,
        now: Timestamp,
    ) -> Result<(), Verdict> {
        let mut candidates = self.authorities.candidates(&sent.own, &sent.intermediates);
        let mut path_faults = Vec::new();
        let mut denial = None;
        // OpenSSL tries only the first issuer that fits, but a renewed CA has several certificates.
        for _ in 0..MAX_PATHS {
            let culprit = match check_path(&sent.own, common_name, &candidates, now) {
                Ok(path) => {
                    let Err(fault) = self.lists.check(&path, now) else {
                        return sent.own.check_dates(now).map_err(Verdict::Deny);
                    };
                    denial.get_or_insert(fault.rejection);
                    Some(fault.certificate)
                }
                Err(fault) => {
                    let culprit = fault.culprit;
                    path_faults.push(fault);
                    culprit
                }
            };
            match culprit {
                Some(culprit) if has_alternative(culprit, &candidates) => {
                    candidates.retain(|candidate| !candidate.certificate.is(culprit));
                }
                _ => break,
            }
        }
        if let Some(rejection) = denial {
            return Err(Verdict::Deny(rejection));
        }
        // A fault on the path through the real issuer says most.
        let fault = path_faults.into_iter().min_by_key(|fault| fault.is_wrong_issuer);
        let why = fault.map(|fault| fault.why).unwrap_or_default();
        Err(Verdict::Ignore(Rejection::new(Reason::CertificateUntrusted, why)))
    }

    /// A pinned certificate needs no valid path. If one of the CAs has signed it, the lists still apply.
    pub(super) fn check_pinned(&self, sent: &SentCertificates, now: Timestamp) -> Result<(), Verdict> {
        if !self.lists.is_empty()
            && let Err(fault) = self.lists.check(&self.authorities.signers(&sent.own), now)
        {
            // The path through a renewed certificate of the CA can be good.
            return self.check(sent, None, now).map_err(|_| Verdict::Deny(fault.rejection));
        }
        sent.own.check_dates(now).map_err(Verdict::Deny)
    }

    /// The next time at which a CA expires, or a revocation list admits no more clients.
    pub(super) fn next_end(&self, now: Timestamp) -> Timestamp {
        let of_authorities = self.authorities.iter().map(|authority| authority.end);
        let ends = of_authorities.chain(self.lists.ends());
        ends.filter(|end| *end >= now).min().unwrap_or(Timestamp::NEVER)
    }

    pub(super) fn authorities(&self) -> Vec<TrustedAuthority> {
        let describe = |authority: &Certificate| TrustedAuthority {
            subject: distinguished_name(authority.x509.subject_name()),
            expires_at: (authority.end < NO_END).then_some(authority.end),
            sha256: authority.fingerprint.clone(),
        };
        self.authorities.iter().map(describe).collect()
    }

    /// What the operator must mend, so that no client is denied.
    pub(super) fn warnings(&self, now: Timestamp) -> Vec<String> {
        let mut warnings = Vec::from_iter(self.lists.warning(now));
        if let Some(name) = &self.name_with_unlisted_key {
            warnings.push(format!(
                "one key of the CA `{name}` has no revocation list, so its clients are denied: add one to `crlfile`"
            ));
        }
        let mut ending: Vec<_> = self
            .authorities
            .iter()
            .filter(|one| self.needs_renewal(one, now))
            .collect();
        ending.sort_by_key(|authority| authority.end);
        if let Some(next) = ending.iter().find(|authority| now < authority.end) {
            warnings.push(format!(
                "the CA `{}` expires at {}, and its clients are denied then: renew it",
                next.name(),
                shown_time(next.end)
            ));
        }
        if let Some(last) = ending.iter().rfind(|authority| authority.end <= now) {
            warnings.push(format!(
                "the CA `{}` has expired at {}, so its clients are denied: renew or remove it",
                last.name(),
                shown_time(last.end)
            ));
        }
        warnings
    }

    fn needs_renewal(&self, authority: &Certificate, now: Timestamp) -> bool {
        let ends_soon = authority.end <= now.plus(EXPIRY_NOTICE);
        let is_renewal = |other: &Certificate| {
            other.end > authority.end && other.key == authority.key && other.has_subject_of(authority)
        };
        ends_soon && !self.authorities.iter().any(is_renewal)
    }
}

fn has_alternative(authority: &Certificate, candidates: &[PathCandidate<'_>]) -> bool {
    let mut others = candidates.iter().map(|candidate| candidate.certificate);
    others.any(|other| !other.is(authority) && other.has_subject_of(authority))
}
