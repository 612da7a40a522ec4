//! Changes the permission rules of a chain.

use super::ApplyResult;
use crate::auth::{AclRule, ChainRules, GLOBAL_CHAIN};
use crate::store::command::{Refusal, Reply};
use crate::store::key;
use crate::store::transaction::Transaction;

/// The rules outlive the last authenticator of their chain, so that an operator can replace it.
pub(super) fn update(
    tx: &mut Transaction<'_>,
    chain: &str,
    acl: Option<Vec<AclRule>>,
    allows_no_match: Option<bool>,
) -> ApplyResult {
    check_chain(tx, chain)?;
    let key = key::chain_rules(chain);
    let old: ChainRules = tx.get(&key)?.unwrap_or_default();
    tx.check_revision("rule list", chain, old.revision)?;
    let rules = ChainRules {
        acl: acl.unwrap_or(old.acl),
        allows_no_match: allows_no_match.unwrap_or(old.allows_no_match),
        revision: tx.index,
        updated_at: tx.at,
        updated_by: tx.options.by.clone(),
    };
    tx.put("acl", key, &rules)?;
    Ok(Reply::Done)
}

/// Refuses a chain that does not exist.
pub(super) fn check_chain(tx: &Transaction<'_>, chain: &str) -> Result<(), Refusal> {
    if chain == GLOBAL_CHAIN || tx.exists(&key::chain(chain)) {
        Ok(())
    } else {
        Err(Refusal::not_found("chain", chain))
    }
}
