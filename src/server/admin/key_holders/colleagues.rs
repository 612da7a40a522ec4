//! Finds the person who has seen the secret of an API key.

use std::time::Duration;

use portcullis_model::auth::{Feature, Timestamp};
use portcullis_store::{Actor, Colleague, KeyHandover, OperatorRecord, SeenBy};

use super::service::KeyHolderService;
use crate::admin::access::caller::Caller;
use crate::admin::error::AdminError;

/// The nodes that have created an account and its first key can have clocks that differ by this much.
const CLOCK_MARGIN: Duration = Duration::from_secs(60);
/// A guess follows this many keys that have made each other. Two keys can have rotated each other.
pub(in crate::admin) const MAX_GUESSED_STEPS: usize = 100;
pub(in crate::admin) const ID_BYTES: usize = 6;

/// Who had made the secret that a key had at this time, as far as its record says.
pub(in crate::admin) fn handover_at(key: &OperatorRecord, time: Timestamp) -> KeyHandover {
    let earlier_rotation = key.rotation.clone().filter(|rotation| rotation.at <= time);
    earlier_rotation.unwrap_or_else(|| key.creation())
}

impl KeyHolderService {
    /// Who sees the secrets that a caller makes: the person with the account, or the one who has seen the secret of the call.
    pub(in crate::admin) fn who_sees_secrets_of(&self, caller: &Caller) -> Result<SeenBy, AdminError> {
        let Some(hash) = caller.key_hash() else {
            let account = self.store.account(&caller.id);
            return Ok(self.recordable(account.as_deref().map(Colleague::of)));
        };
        let colleague = match self.store.operator(&caller.id) {
            Some(key) if key.secret_hash == hash => self.colleague_behind(&key),
            Some(key) if key.previous_secret.is_some_and(|(previous, _)| previous == hash) => {
                self.colleague_behind_previous(&key)
            }
            Some(_) => return Err(AdminError::Forbidden("the API key was rotated during this call".into())),
            // The store refuses each write of a deleted key.
            None => None,
        };
        Ok(self.recordable(colleague))
    }

    /// An older cluster cannot store who has seen a secret.
    pub(in crate::admin) fn recordable(&self, colleague: Option<Colleague>) -> SeenBy {
        if !self.store.has(Feature::SeenSecrets) {
            return SeenBy::NotRecorded;
        }
        colleague.into()
    }

    /// The person who has seen the present secret of a key.
    pub(crate) fn colleague_behind(&self, key: &OperatorRecord) -> Option<Colleague> {
        // A certificate has no secret that its creator would have seen.
        if key.certificate.is_some() {
            return None;
        }
        self.recorded_or_guessed(&key.seen_by, key.handover())
    }

    pub(in crate::admin) fn colleague_behind_previous(&self, key: &OperatorRecord) -> Option<Colleague> {
        self.recorded_or_guessed(&key.previous_seen_by, key.creation())
    }

    /// Without a record, this follows the keys that have made each other, as far as they still exist.
    fn recorded_or_guessed(&self, seen_by: &SeenBy, mut handover: KeyHandover) -> Option<Colleague> {
        if *seen_by != SeenBy::NotRecorded {
            return seen_by.colleague().cloned();
        }
        for _ in 0..MAX_GUESSED_STEPS {
            let Some(maker) = self.store.operator(&handover.to) else {
                return self.colleague_at(handover);
            };
            handover = handover_at(&maker, handover.at);
        }
        None
    }

    /// The person who had the account with this name at that time.
    fn colleague_at(&self, handover: KeyHandover) -> Option<Colleague> {
        let KeyHandover { to: name, at } = handover;
        if let Some(account) = self.store.account(&name)
            && account.created_at <= at.plus(CLOCK_MARGIN)
        {
            return Some(Colleague::of(&account));
        }
        if name.is_empty() || name == Actor::SYSTEM_NAME || is_generated_key_id(&name) {
            return None;
        }
        Some(Colleague {
            account: name,
            account_created_at: Timestamp::default(),
            provider: None,
            with_password: Vec::new(),
        })
    }
}

pub(in crate::admin) fn is_generated_key_id(text: &str) -> bool {
    text.len() == 2 * ID_BYTES && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}
