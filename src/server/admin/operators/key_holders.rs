//! Which API keys a colleague has seen, and so could still use after leaving.

use std::collections::BTreeMap;
use std::sync::Arc;

use portcullis_store::{AccountRecord, Colleague, OperatorRecord};

use super::service::OperatorService;
use crate::admin::access::{Call, Operation, op};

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

impl OperatorService {
    /// The result is empty unless the caller may list keys.
    pub fn seen_keys<O: Operation>(&self, call: &Call<O>) -> SeenKeys {
        if self.context.require_also(call, op::ListKeys).is_err() {
            return SeenKeys::default();
        }
        let with_colleague = |key: Arc<OperatorRecord>| {
            self.key_holders
                .colleague_behind(&key)
                .map(|colleague| (key, colleague))
        };
        SeenKeys(self.operators().into_iter().filter_map(with_colleague).collect())
    }

    /// The keys that the owner of an account has seen. If no account has that name, those of the deleted ones that had it.
    pub fn keys_of_account<O: Operation>(&self, call: &Call<O>, name: &str) -> Vec<Arc<OperatorRecord>> {
        let seen = self.seen_keys(call);
        if let Some(account) = self.context.store.account(name) {
            return seen.of_account(&account);
        }
        let mut former = seen.of_former_accounts(&self.accounts());
        former.remove(&name.to_ascii_lowercase()).unwrap_or_default()
    }
}
