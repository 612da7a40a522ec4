//! What the limits on guesses say about one login.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use crate::auth::logins::provider::{ProviderError, Rejection, Verdict};
use crate::auth::logins::reason::Reason;

/// Why an authenticator must not admit a login.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GuessRefusal {
    /// The position of the authenticator in the chain.
    pub link: usize,
    /// `Locked`, `RateLimited`, or `Overloaded` if other checks of the name did not end in time.
    pub reason: Reason,
    pub retry_after: Duration,
}

impl GuessRefusal {
    pub(in crate::auth) fn rejection(self) -> Rejection {
        let scope = match self.reason {
            Reason::Locked => "for this name",
            Reason::RateLimited => "from this address",
            reason => return Rejection::new(reason, "other logins with this name have not ended"),
        };
        let seconds = self.retry_after.as_millis().div_ceil(1000);
        let detail = format!("too many wrong passwords {scope}; the next one is checked in {seconds} s");
        Rejection::new(self.reason, detail)
    }

    pub(in crate::auth) fn verdict(self) -> Result<Verdict, ProviderError> {
        let rejection = self.rejection();
        if self.reason.is_guess_limit() {
            Ok(Verdict::Deny(rejection))
        } else {
            Err(ProviderError::new(self.reason, rejection.detail))
        }
    }
}

/// What the limits know about one login.
#[derive(Debug, Default)]
pub struct GuessStanding {
    /// The client has logged in with this name before. Its password is hashed before those of unknown clients.
    pub is_known: bool,
    /// A number that is equal for all logins with the same name; `None` without one.
    pub name: Option<u64>,
    /// The login ends at this authenticator, which is not asked.
    pub refusal: Option<GuessRefusal>,
    /// These authenticators are asked, so that they can deny the login or pass it on. They cannot allow it.
    pub pass_only: Vec<GuessRefusal>,
    /// The authenticator that is being asked has compared the password.
    is_compared: AtomicBool,
    /// Has a bit for each earlier authenticator that has done so.
    compared_links: AtomicU64,
}

impl GuessStanding {
    /// Authenticators call this before they compare the password with a hash or a cache. From then on, even an error tells the
    /// client that its password is not the remembered one.
    pub fn mark_compared(&self) {
        self.is_compared.store(true, Ordering::Relaxed);
    }

    /// The chain calls this when the authenticator at this position has answered.
    pub(in crate::auth) fn end_link(&self, link: usize) {
        if self.is_compared.swap(false, Ordering::Relaxed) {
            self.compared_links.fetch_or(bit_of(link), Ordering::Relaxed);
        }
    }

    pub fn was_compared_at(&self, link: usize) -> bool {
        self.compared_links.load(Ordering::Relaxed) & bit_of(link) != 0
    }

    /// When the client may try again, if the limits have denied it for this reason.
    pub fn retry_after(&self, reason: Reason) -> Option<Duration> {
        if !reason.is_guess_limit() {
            return None;
        }
        let mut refusals = self.refusal.iter().chain(&self.pass_only);
        let refusal = refusals.find(|refusal| refusal.reason == reason)?;
        Some(refusal.retry_after)
    }
}

/// The authenticators of a very long chain share the last bit.
fn bit_of(link: usize) -> u64 {
    1 << link.min(63)
}

impl Clone for GuessStanding {
    fn clone(&self) -> Self {
        Self {
            pass_only: self.pass_only.clone(),
            is_compared: self.is_compared.load(Ordering::Relaxed).into(),
            compared_links: self.compared_links.load(Ordering::Relaxed).into(),
            ..*self
        }
    }
}

/// Changes the verdicts of the authenticators that the limits on guesses forbid to allow a login.
///
/// A right password and an unknown user then look the same, also in their time, so the client learns nothing about its guess.
pub(in crate::auth) struct PassOnly<'a> {
    refusals: &'a [GuessRefusal],
    pub(in crate::auth) first_passed: Option<GuessRefusal>,
    /// Set once such an authenticator has recognised the client. A later one must not admit it with other rights.
    withheld_allow: Option<GuessRefusal>,
}

impl<'a> PassOnly<'a> {
    pub(in crate::auth) const fn new(refusals: &'a [GuessRefusal]) -> Self {
        Self {
            refusals,
            first_passed: None,
            withheld_allow: None,
        }
    }

    pub(in crate::auth) fn limit(&mut self, link: usize, verdict: Verdict) -> Result<Verdict, ProviderError> {
        let Some(&refusal) = self.refusals.iter().find(|refusal| refusal.link == link) else {
            return match (verdict, self.withheld_allow) {
                (Verdict::Allow(_), Some(earlier)) => earlier.verdict(),
                (verdict, _) => Ok(verdict),
            };
        };
        match verdict {
            Verdict::Allow(_) => self.withheld_allow = Some(refusal),
            Verdict::Ignore(_) => {}
            Verdict::Deny(_) | Verdict::Continue(_) => return Ok(verdict),
        }
        self.first_passed.get_or_insert(refusal);
        Ok(Verdict::Ignore(refusal.rejection()))
    }
}
