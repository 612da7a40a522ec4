//! Reads and changes the rules of groups, user names, client IDs and namespaces.

use std::collections::{BTreeMap, BTreeSet};

use portcullis_model::auth::{AclRule, RuleSet, RuleSetKey, RuleSetKind, group_error};
use portcullis_model::fields::Violation;
use portcullis_model::rule_limits::check_rules;
use portcullis_store::command;

use super::access::{Call, op};
use super::error::AdminError;
use super::handle::Admin;
use super::paging::{ListPage, name_before, page_size, token_after};
use super::rules::check_rules_inside;
use crate::admin::users::prefixes::options_of_part;

/// In one request.
const MAX_SETS: usize = 1000;
const MAX_NAME_BYTES: usize = 512;

/// The new rules of one set. None delete it.
pub type NewRuleSet = (RuleSetKind, String, Vec<AclRule>);

impl Admin {
    /// A page of the sets of one kind, and their number, as this node has them.
    pub fn list_rule_sets(
        &self,
        call: &Call<op::ListRuleSets>,
        namespace: &str,
        kind: RuleSetKind,
        (size, token): (i32, &str),
    ) -> Result<(ListPage<(String, RuleSet)>, u64), AdminError> {
        let mut violations = Vec::new();
        let size = page_size(size, &mut violations);
        let name = name_before(token, &mut violations);
        AdminError::unless_empty(violations)?;
        let after = RuleSetKey {
            chain: call.target.name().to_owned(),
            namespace: call.namespace(namespace)?,
            kind,
            name,
        };
        let (mut sets, total) = self.store.rule_sets(&after, size + 1);
        let has_more = sets.len() > size;
        sets.truncate(size);
        let next_page_token = sets
            .last()
            .filter(|_| has_more)
            .map(|(key, _)| token_after(&key.name))
            .unwrap_or_default();
        Ok((
            ListPage {
                items: sets.into_iter().map(|(key, set)| (key.name, set)).collect(),
                next_page_token,
            },
            total,
        ))
    }

    /// As this node has it.
    pub fn get_rule_set(
        &self,
        call: &Call<op::ListRuleSets>,
        namespace: &str,
        kind: RuleSetKind,
        name: &str,
    ) -> Result<RuleSet, AdminError> {
        let namespace = call.namespace(namespace)?;
        let chain = call.target.name();
        let (own_namespace, own_name) = self.meant_name(chain, &namespace, kind, name);
        let set = self.store.rule_set(chain, &own_namespace, kind, &own_name);
        let set = set.or_else(|| self.store.rule_set(chain, &namespace, kind, name));
        set.ok_or_else(|| {
            AdminError::not_found(
                &format!("rule set of the {}", kind.noun()),
                if kind == RuleSetKind::Namespace {
                    &namespace
                } else {
                    name
                },
            )
        })
    }

    /// Returns the revision.
    pub async fn set_rule_sets(
        &self,
        call: &Call<op::SetRuleSets>,
        namespace: &str,
        sets: Vec<NewRuleSet>,
        only_new: bool,
    ) -> Result<u64, AdminError> {
        let namespace = call.namespace(namespace)?;
        AdminError::unless_empty(check_sets(call, &namespace, &sets))?;
        self.require_finalised("rules of groups, names and namespaces need")
            .await?;
        let chain = call.target.name();
        let mut by_namespace = BTreeMap::<String, Vec<NewRuleSet>>::new();
        for (kind, name, acl) in sets {
            let (own_namespace, own_name) = self.meant_name(chain, &namespace, kind, &name);
            // Earlier releases have stored such a name as a whole. Its rules can still be removed.
            let removes_whole_name = acl.is_empty() && self.store.rule_set(chain, &namespace, kind, &name).is_some();
            if removes_whole_name {
                by_namespace
                    .entry(namespace.clone())
                    .or_default()
                    .push((kind, name, acl));
            } else {
                by_namespace
                    .entry(own_namespace)
                    .or_default()
                    .push((kind, own_name, acl));
            }
        }
        let mut revision = 0;
        for (part, (namespace, sets)) in by_namespace.into_iter().enumerate() {
            let command = command::SetRuleSets {
                chain: chain.to_owned(),
                namespace,
                sets,
                only_new,
            };
            revision = self
                .write(&options_of_part(&call.options, part), command)
                .await?
                .revision;
        }
        Ok(revision)
    }

    /// The namespace and the name under which clients find the rules. A user name can begin with its namespace.
    fn meant_name(&self, chain: &str, namespace: &str, kind: RuleSetKind, name: &str) -> (String, String) {
        let claimed = (kind == RuleSetKind::Username).then(|| self.claimed_user_in(Some(chain), namespace, name));
        match claimed.flatten() {
            Some(user) => (user.owner().namespace().to_owned(), user.user_id),
            None => (namespace.to_owned(), name.to_owned()),
        }
    }
}

pub(super) fn check_sets(call: &Call<op::SetRuleSets>, namespace: &str, sets: &[NewRuleSet]) -> Vec<Violation> {
    if sets.is_empty() || sets.len() > MAX_SETS {
        return vec![Violation::new("sets", format!("must have 1 to {MAX_SETS} entries"))];
    }
    let mut violations = Vec::new();
    let mut seen = BTreeSet::new();
    for (at, (kind, name, acl)) in sets.iter().enumerate() {
        let why = name_error(*kind, namespace, name).or((!seen.insert((kind, name))).then_some("is there twice"));
        let found = why
            .map(|why| Violation::new("name", why))
            .into_iter()
            .chain(check_rules(acl))
            .chain(check_rules_inside(&call.scope, acl));
        violations.extend(found.map(|violation| {
            if sets.len() == 1 {
                violation
            } else {
                violation.within(&format!("sets[{at}]"))
            }
        }));
    }
    violations
}

pub(super) fn name_error(kind: RuleSetKind, namespace: &str, name: &str) -> Option<&'static str> {
    match kind {
        RuleSetKind::Group => group_error(name),
        RuleSetKind::Namespace if namespace.is_empty() => {
            Some("needs a namespace: the rules for all clients are those of the chain")
        }
        RuleSetKind::Namespace => (!name.is_empty()).then_some("must be empty for the rules of a namespace"),
        _ if name.is_empty() || name.len() > MAX_NAME_BYTES => Some("must have 1 to 512 bytes"),
        _ => name
            .contains(char::is_control)
            .then_some("must not contain control characters"),
    }
}
