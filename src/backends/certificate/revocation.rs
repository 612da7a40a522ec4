//! Checks the certificates of a path against the revocation lists.
//!
//! OpenSSL's own check would verify the signature of a whole list at each login, and has no grace period.

use std::time::Duration;

use portcullis_model::auth::{Reason, Rejection, Timestamp};
use x509_cert::ext::pkix::crl::dp::ReasonFlags;

use super::authorities::Authorities;
use super::list::RevocationList;
use super::list_scope::all_reasons;
use super::names::short_name;
use super::x509::{Certificate, shown_time};

/// A certificate of a path that is revoked, or that no list speaks for.
pub(super) struct StatusFault<'a> {
    pub(super) certificate: &'a Certificate,
    pub(super) rejection: Rejection,
}

/// The complete lists of the CAs, with the changes of their delta lists.
pub(super) struct RevocationLists {
    lists: Vec<RevocationList>,
    /// How long an overdue list still applies. Denying a whole fleet at once would be worse than missing a new revocation.
    grace_period: Duration,
}

impl RevocationLists {
    /// The error continues the name of the setting.
    pub(super) fn read(
        sections: &[pem::Pem],
        authorities: &Authorities,
        grace_period: Duration,
    ) -> Result<Self, String> {
        let mut lists = Vec::new();
        let mut deltas = Vec::new();
        for (number, section) in (1..).zip(sections) {
            match RevocationList::read(section.contents(), authorities) {
                Ok(list) if list.base_number.is_some() => deltas.push(list),
                Ok(list) => lists.push(list),
                Err(why) => return Err(format!("has a list (number {number}) that {why}")),
            }
        }

        deltas.sort_by(|one, other| one.number.cmp(&other.number));
        for delta in &deltas {
            if !lists.iter().any(|list| list.is_base_of(delta)) {
                let name = short_name(&delta.issuer);
                return Err(format!(
                    "has a delta list of the CA `{name}` without its base: add the CA's current complete list"
                ));
            }
            for list in lists.iter_mut().filter(|list| list.is_base_of(delta)) {
                list.update(delta);
            }
        }

        let lists = Self { lists, grace_period };
        // This check also refuses a refresh that drops a list, so that the old lists stay.
        for authority in lists.authorities_without_list(authorities) {
            let has_namesake_with_list = lists.for_clients().any(|list| list.has_name_of(authority));
            if !has_namesake_with_list {
                let name = authority.name();
                return Err(format!(
                    "has no list of the CA `{name}` for its clients: add one, even if it is empty"
                ));
            }
        }
        Ok(lists)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.lists.is_empty()
    }

    /// The times at which the lists are overdue, and their grace period is over.
    pub(super) fn ends(&self) -> impl Iterator<Item = Timestamp> {
        let dues = self.lists.iter().filter_map(RevocationList::due);
        dues.map(|due| due.plus(self.grace_period))
    }

    fn for_clients(&self) -> impl Iterator<Item = &RevocationList> {
        self.lists.iter().filter(|list| list.scope.includes_clients())
    }

    /// The CAs whose clients are denied for lack of a list. A revoked CA needs none, nor does a CA that issues other CAs.
    pub(super) fn authorities_without_list<'a>(&self, authorities: &'a Authorities) -> Vec<&'a Certificate> {
        if self.is_empty() {
            return Vec::new();
        }
        let lacks_list = |authority: &&Certificate| {
            let has_list = self.for_clients().any(|list| list.is_from(authority));
            let has_subordinate = authorities
                .iter()
                .any(|other| authority.is_named_by(other) && !other.is_self_issued());
            !has_list && !has_subordinate && self.find_revoked(&authorities.signers(authority)).is_none()
        };
        authorities.iter().filter(lacks_list).collect()
    }

    /// The path begins with the certificate of the client. Without any list, nothing is checked.
    pub(super) fn check<'a>(&self, path: &[&'a Certificate], now: Timestamp) -> Result<(), StatusFault<'a>> {
        if self.is_empty() {
            return Ok(());
        }
        let is_own = |certificate: &Certificate| path.first().is_some_and(|own| own.is(certificate));
        let subject = |certificate: &Certificate| {
            if is_own(certificate) {
                "the certificate".to_owned()
            } else {
                format!("the CA `{}`", certificate.name())
            }
        };
        if let Some(certificate) = self.find_revoked(path) {
            let serial = hex::encode_upper(&certificate.serial);
            let why = format!("a revocation list names {} (serial {serial})", subject(certificate));
            let rejection = Rejection::new(Reason::CertificateRevoked, why);
            return Err(StatusFault { certificate, rejection });
        }
        for &[certificate, issuer] in path.array_windows() {
            let lists: Vec<_> = self.lists.iter().filter(|list| list.is_from(issuer)).collect();
            // Many offline roots publish no list of the CAs below them.
            if !is_own(certificate) && !lists.iter().any(|list| list.scope.includes_authorities()) {
                continue;
            }
            if let Some(gap) = self.find_gap(&lists, certificate, now) {
                let why = format!("{} may be revoked: {gap}", subject(certificate));
                let rejection = Rejection::new(Reason::CertificateUntrusted, why);
                return Err(StatusFault { certificate, rejection });
            }
        }
        Ok(())
    }

    /// A list that names a certificate revokes it, whatever the scope and the age of that list.
    fn find_revoked<'a>(&self, path: &[&'a Certificate]) -> Option<&'a Certificate> {
        for &[certificate, issuer] in path.array_windows() {
            if self
                .lists
                .iter()
                .any(|list| list.revokes(certificate) && list.is_from(issuer))
            {
                return Some(certificate);
            }
        }
        None
    }

    /// Says why the lists of its issuer do not prove that a certificate is still good.
    fn find_gap(&self, lists: &[&RevocationList], certificate: &Certificate, now: Timestamp) -> Option<String> {
        let mut covered = ReasonFlags::default();
        let mut overdue = None;
        for list in lists {
            match list.due() {
                Some(due) if due.plus(self.grace_period) < now => overdue = Some(due),
                _ => covered |= list.scope.reasons_for(certificate),
            }
        }
        if covered.contains(all_reasons()) {
            return None;
        }
        let issuer = short_name(certificate.x509.issuer_name());
        if lists.is_empty() {
            return Some(format!(
                "`crlfile` has no list that is signed with the key of its CA `{issuer}`"
            ));
        }
        if let Some(due) = overdue {
            let due = shown_time(due);
            return Some(format!(
                "the list of `{issuer}` was due for an update at {due}, and `crl_grace_period` is over"
            ));
        }
        Some(format!(
            "the lists of `{issuer}` cover only other distribution points, kinds of certificates or reasons"
        ))
    }

    /// Describes the list that has been overdue for the longest time.
    pub(super) fn warning(&self, now: Timestamp) -> Option<String> {
        let list = self
            .lists
            .iter()
            .filter(|list| list.due().is_some())
            .min_by_key(|list| list.due())?;
        let due = list.due().filter(|due| *due < now)?;
        Some(format!(
            "the revocation list of `{}` was due for an update at {}, and admits no client after {}: renew `crlfile`",
            short_name(&list.issuer),
            shown_time(due),
            shown_time(due.plus(self.grace_period)),
        ))
    }
}
