//! Keeps a client from gaining rights when its login is forgotten.
//!
//! An expired login with denials stays in the table, and denies everything to a client with its names. A full table drops it, and
//! stores a *mark* for its API key instead. The mark denies all forgotten clients of that key. It is an ordinary entry, so it is
//! copied and saved like the logins.

use portcullis_model::auth::{CacheTag, GROUPS_ATTRIBUTE, LoginEntry, LoginEntryKey, Timestamp};

use super::client::Source;
use super::question::{Asker, ExpiryCheck, Question};
use super::remembered::{LoginPlace, client_in, operator_digest};
use super::table::LoginTable;

const MARK: CacheTag = *b"dropped a login.";

/// The restrictions of a login that the store does not know.
#[derive(Clone, Copy, Default)]
pub(super) struct LoginLimits {
    /// Groups count too, because they can get denials at any time.
    pub(super) has_denials: bool,
    expires_at: Option<Timestamp>,
}

impl LoginLimits {
    /// Reads the bytes of any entry.
    pub(super) fn of(entry: &[u8]) -> Self {
        let Some(Source::Backend(rights)) = client_in(entry).map(|client| client.source) else {
            return Self::default();
        };
        Self {
            has_denials: rights.acl.iter().any(|rule| !rule.allows())
                || rights.attributes.contains_key(GROUPS_ATTRIBUTE),
            expires_at: rights.expires_at,
        }
    }

    /// Whether dropping the login needs a mark. A client that has expired and is long idle counts as gone.
    pub(super) fn need_mark(self, was_used_lately: bool, now: Timestamp) -> bool {
        if was_used_lately {
            return self.has_denials || self.expires_at.is_some();
        }
        self.has_denials && self.expires_at.is_none_or(|end| now < end)
    }
}

pub(super) const fn mark(operator: u64) -> LoginEntry {
    LoginEntry {
        key: LoginEntryKey {
            names: MARK,
            operator,
            client: 0,
        },
        bytes: Vec::new(),
        written_at: Timestamp(0),
        kept_until: Timestamp::NEVER,
    }
}

impl LoginTable {
    /// Whether the API key with this id has a mark.
    pub(crate) fn has_dropped_limits_of(&self, operator: &str) -> bool {
        !self
            .find(MARK, Some(operator_digest(operator)), Timestamp(0))
            .is_empty()
    }

    /// Whether a client that is not remembered can have had a login with limits.
    pub(super) fn can_have_dropped(&self, question: Question<'_>) -> bool {
        let has_had_no_login = question.past.keeps_tickets && question.expiry == ExpiryCheck::Exact;
        // A watcher would disconnect the clients that a broker admits by itself, again and again.
        if has_had_no_login || question.asker == Asker::Watcher {
            return false;
        }
        let operator = (question.asker == Asker::Broker).then(|| operator_digest(question.operator));
        self.has_expired_denials(LoginPlace::of(question).tag(), operator, question.view.now)
            || self.has_dropped_limits_of(question.operator)
    }
}
