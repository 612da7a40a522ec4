//! Changes the rules of groups, names and namespaces.

use portcullis_model::auth::{AclRule, RuleSet, RuleSetKind, UserOwner};
use serde::{Deserialize, Serialize, Serializer};

use super::rules::check_chain;
use super::{ApplyResult, Definition, Secrets, check_namespace, check_note};
use crate::history::action::ChangeAction;
use crate::history::changes::ChangeSummary;
use crate::operators::records::Role;
use crate::revocations::validity;
use crate::state::key;
use crate::state::transaction::{ApplyError, Transaction};
use crate::writes::reply::{Refusal, Reply};

/// The new content of one set. The log stores it as a tuple.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct NewRuleSet {
    pub kind: RuleSetKind,
    pub name: String,
    /// An empty list deletes the set.
    pub acl: Vec<AclRule>,
}

impl Serialize for NewRuleSet {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { kind, name, acl } = self;
        (kind, name, acl).serialize(serializer)
    }
}

/// Replaces the rules of all sets or of none. A set without rules is deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetRuleSets {
    pub chain: String,
    pub namespace: String,
    pub sets: Vec<NewRuleSet>,
    /// Refuses sets that exist.
    pub only_new: bool,
}

impl Definition for SetRuleSets {
    const SINCE: u32 = 2;
    const ROLE: Option<Role> = Some(Role::Editor);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        let (NewRuleSet { kind, name, .. }, others) = self.sets.split_first()?;
        let owner = UserOwner::from_stored(&self.chain, "").in_namespace(&self.namespace);
        let more = (!others.is_empty()).then(|| format!("and {} more", others.len()));
        let action = match kind {
            RuleSetKind::Username => ChangeAction::ChangedPermissionsOfUserName,
            RuleSetKind::ClientId => ChangeAction::ChangedPermissionsOfClientId,
            RuleSetKind::Group => ChangeAction::ChangedPermissionsOfGroup,
            RuleSetKind::Namespace => ChangeAction::ChangedPermissionsOfNamespace,
        };
        Some(ChangeSummary::new(action, owner, name).with_detail([more]))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        check_namespace(&self.namespace)?;
        for NewRuleSet { kind, name, acl } in &self.sets {
            check_note("name", name)?;
            let key = key::rule_set(&self.chain, &self.namespace, *kind, name);
            let old: Option<RuleSet> = tx.get(&key)?;
            if self.only_new && old.is_some() {
                return Err(Refusal::already_exists("rule set", name).into());
            }
            // The sets of a chain that was deleted can still be removed.
            if old.is_none() || !acl.is_empty() {
                check_chain(tx, &self.chain)?;
            }
            tx.check_revision("rule set", name, old.as_ref().map_or(0, |old| old.revision))?;
            if !acl.is_empty() {
                if old.is_none() && kind.is_declarable() {
                    tx.remove(key::deleted_rule_set(&key));
                }
                validity::create_namespace(tx, &self.namespace)?;
                tx.put("acl", key, &written_now(tx, acl.clone()))?;
            } else if old.is_some() {
                remove(tx, *kind, key)?;
            }
        }
        Ok(Reply::Done)
    }
}

/// Deletes a set that exists. Leaves a note, so that `apply` does not bring it back in silence.
pub(super) fn remove(tx: &mut Transaction<'_>, kind: RuleSetKind, key: Vec<u8>) -> Result<(), ApplyError> {
    if kind.is_declarable() {
        tx.put("acl", key::deleted_rule_set(&key), &written_now(tx, Vec::new()))?;
    }
    tx.remove(key);
    Ok(())
}

fn written_now(tx: &Transaction<'_>, acl: Vec<AclRule>) -> RuleSet {
    RuleSet {
        acl,
        revision: tx.index,
        updated_at: tx.at,
        updated_by: tx.author().to_owned(),
    }
}
