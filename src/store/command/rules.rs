//! Changes the permission rules of a chain.

use serde::{Deserialize, Serialize};

use super::{ApplyResult, Definition, Secrets};
use crate::auth::{AclRule, ChainRules, GLOBAL_CHAIN};
use crate::error::StoreError;
use crate::history::{ChangeSummary, VersionedObject};
use crate::key;
use crate::operators::Role;
use crate::reply::{Refusal, Reply};
use crate::transaction::Transaction;

/// Changes the permission rules of a chain. `None` keeps a value.
///
/// The rules outlive the last authenticator of their chain, so that an operator can replace it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateChainRules {
    pub chain: String,
    pub acl: Option<Vec<AclRule>>,
    pub allows_no_match: Option<bool>,
}

impl Definition for UpdateChainRules {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Editor);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::of_chain("changed permissions", &self.chain))
    }

    fn versioned_objects(&self) -> Vec<VersionedObject> {
        vec![VersionedObject::Rules(self.chain.clone())]
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let Self {
            chain,
            acl,
            allows_no_match,
        } = self;
        check_chain(tx, chain)?;
        let key = key::chain_rules(chain);
        let old: ChainRules = tx.get(&key)?.unwrap_or_default();
        tx.check_revision("rule list", chain, old.revision)?;
        let rules = ChainRules {
            acl: acl.clone().unwrap_or(old.acl),
            allows_no_match: allows_no_match.unwrap_or(old.allows_no_match),
            revision: tx.index,
            updated_at: tx.at,
            updated_by: tx.options.by.clone(),
        };
        tx.put("acl", key, &rules)?;
        Ok(Reply::Done)
    }

    fn reply(&self, tx: &Transaction<'_>) -> Result<Option<Reply>, StoreError> {
        Ok(tx.get(&key::chain_rules(&self.chain))?.map(Reply::ChainRules))
    }
}

/// Refuses a chain that does not exist.
pub(super) fn check_chain(tx: &Transaction<'_>, chain: &str) -> Result<(), Refusal> {
    if chain == GLOBAL_CHAIN || tx.exists(&key::chain(chain)) {
        Ok(())
    } else {
        Err(Refusal::not_found("chain", chain))
    }
}
