//! Changes the permission rules of a chain.

use std::collections::BTreeSet;

use portcullis_model::auth::{AclRule, AuthenticatorRecord, ChainRules, Feature, GLOBAL_CHAIN, Since, is_unset};
use serde::{Deserialize, Serialize};

use super::{ApplyResult, Definition, Secrets};
use crate::error::StoreError;
use crate::history::action::ChangeAction;
use crate::history::changes::{ChangeSummary, VersionedObject};
use crate::operators::records::Role;
use crate::state::transaction::Transaction;
use crate::state::{key, value};
use crate::writes::reply::{Refusal, Reply};

/// Changes the permission rules of a chain. `None` keeps a value.
///
/// The rules outlive the last authenticator of their chain, so that an operator can replace it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateChainRules {
    pub chain: String,
    pub acl: Option<Vec<AclRule>>,
    pub allows_no_match: Option<bool>,
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<3>")]
    pub denies_forgotten: Option<bool>,
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<3>")]
    pub client_id_prefix: Option<String>,
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<4>")]
    pub shares_tenant_topics: Option<bool>,
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<4>")]
    pub emqx_ignores_denials: Option<bool>,
}

impl UpdateChainRules {
    /// Leaves out the fields of later cluster versions that change nothing, so that an older cluster accepts the command.
    #[must_use]
    pub fn without_unchanged(self, present: &ChainRules) -> Self {
        Self {
            denies_forgotten: self.denies_forgotten.filter(|new| *new != present.denies_forgotten),
            client_id_prefix: self.client_id_prefix.filter(|new| *new != present.client_id_prefix),
            shares_tenant_topics: self
                .shares_tenant_topics
                .filter(|new| *new != present.shares_tenant_topics),
            emqx_ignores_denials: self
                .emqx_ignores_denials
                .filter(|new| *new != present.emqx_ignores_denials),
            ..self
        }
    }
}

impl Definition for UpdateChainRules {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Editor);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::of_chain(ChangeAction::ChangedPermissions, &self.chain))
    }

    fn versioned_objects(&self) -> Vec<VersionedObject> {
        vec![VersionedObject::Rules(self.chain.clone())]
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let Self {
            chain,
            acl,
            allows_no_match,
            denies_forgotten,
            client_id_prefix,
            shares_tenant_topics,
            emqx_ignores_denials,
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
            updated_by: tx.author().to_owned(),
            denies_forgotten: denies_forgotten.unwrap_or(old.denies_forgotten),
            client_id_prefix: client_id_prefix.clone().unwrap_or(old.client_id_prefix),
            shares_tenant_topics: shares_tenant_topics.unwrap_or(old.shares_tenant_topics),
            emqx_ignores_denials: emqx_ignores_denials.unwrap_or(old.emqx_ignores_denials),
        };
        tx.put("acl", key, &rules)?;
        Ok(Reply::Done)
    }

    fn reply(&self, tx: &Transaction<'_>) -> Result<Option<Self::Reply>, StoreError> {
        tx.get(&key::chain_rules(&self.chain))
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

/// Earlier releases have let tenants use every rule of a chain and its sources. A chain that can rely on this keeps doing so.
pub(super) fn keep_sharing_tenant_topics(tx: &mut Transaction<'_>) -> Result<(), StoreError> {
    let mut keys = BTreeSet::new();
    for (_, record) in tx.list::<AuthenticatorRecord>(key::AUTHENTICATORS)? {
        if record.is_rule_source() {
            keys.insert(key::chain_rules(&record.key.chain));
        }
    }
    for (key, rules) in tx.list::<ChainRules>(key::CHAIN_RULES)? {
        if rules.acl.iter().any(AclRule::trusts_tenants_names) {
            keys.insert(key);
        }
    }

    for key in keys {
        let mut rules: ChainRules = tx.get(&key)?.unwrap_or_default();
        rules.shares_tenant_topics = true;
        tx.set(key, Some(value::encode_for(Feature::TenantTopics.version(), &rules)?));
    }
    Ok(())
}
