//! Which API keys a colleague has seen, and so could still use after leaving.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use portcullis_model::auth::{Feature, Timestamp};
use portcullis_store::{AccountRecord, Actor, Colleague, KeyHandover, OperatorRecord, SeenBy};

use super::api_keys::is_generated_key_id;
use super::makers::handover_at;
use crate::admin::access::{Call, Operation, op};
use crate::admin::error::AdminError;
use crate::admin::handle::{Admin, Caller};

/// The nodes that have created an account and its first key can have clocks that differ by this much.
const CLOCK_MARGIN: Duration = Duration::from_secs(60);
/// A guess follows this many keys that have made each other. Two keys can have rotated each other.
pub(super) const MAX_GUESSED_STEPS: usize = 100;

/// The API keys whose present secret a colleague has seen.
#[derive(Default)]
pub struct SeenKeys(Vec<(Arc<OperatorRecord>, Colleague)>);

impl SeenKeys {
    /// The name of the account that has seen the key with this id.
    pub fn account_behind(&self, id: &str) -> Option<&str> {
        let (_, colleague) = self.0.iter().find(|(key, _)| key.id == id)?;
        Some(&colleague.account)
    }

    pub fn of_account(&self, account: &AccountRecord) -> Vec<Arc<OperatorRecord>> {
        let own = self.0.iter().filter(|(_, colleague)| colleague.owns(account));
        own.map(|(key, _)| Arc::clone(key)).collect()
    }

    /// The keys of the colleagues who have none of these accounts, by the name of their former account in lower case.
    pub fn of_former_accounts(&self, accounts: &[Arc<AccountRecord>]) -> BTreeMap<String, Vec<Arc<OperatorRecord>>> {
        let mut former = BTreeMap::<_, Vec<_>>::new();
        for (key, colleague) in &self.0 {
            if !accounts.iter().any(|account| colleague.owns(account)) {
                let name = colleague.account.to_ascii_lowercase();
                former.entry(name).or_default().push(Arc::clone(key));
            }
        }
        former
    }
}

impl Admin {
    /// The result is empty unless the caller may list keys.
    pub fn seen_keys<O: Operation>(&self, call: &Call<O>) -> SeenKeys {
        if self.require_also(call, op::ListKeys).is_err() {
            return SeenKeys::default();
        }
        let with_colleague = |key: Arc<OperatorRecord>| self.colleague_behind(&key).map(|colleague| (key, colleague));
        SeenKeys(self.operators().into_iter().filter_map(with_colleague).collect())
    }

    /// The keys that the owner of an account has seen. If no account has that name, those of the deleted ones that had it.
    pub fn keys_of_account<O: Operation>(&self, call: &Call<O>, name: &str) -> Vec<Arc<OperatorRecord>> {
        let seen = self.seen_keys(call);
        if let Some(account) = self.store.account(name) {
            return seen.of_account(&account);
        }
        let mut former = seen.of_former_accounts(&self.accounts());
        former.remove(&name.to_ascii_lowercase()).unwrap_or_default()
    }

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
    pub(super) fn recordable(&self, colleague: Option<Colleague>) -> SeenBy {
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

    pub(super) fn colleague_behind_previous(&self, key: &OperatorRecord) -> Option<Colleague> {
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
