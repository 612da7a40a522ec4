//! Reads and changes the rules of groups, user names, client IDs and namespaces.

use std::collections::{BTreeMap, BTreeSet};

use portcullis_client::pb::v1::SetRuleSetsResponse;
use portcullis_model::auth::{KeyScope, RuleSet, RuleSetKey, RuleSetKind, UserDirectory as _, UserName, group_error};
use portcullis_model::fields::Violation;
use portcullis_model::rule_limits::check_rules;
use portcullis_store::command::NewRuleSet;
use portcullis_store::{RuleSetPage, command};

use super::chain_rules::check_rules_inside;
use super::service::RuleService;
use crate::admin::access::{Call, op};
use crate::admin::context::handle::ReadFor;
use crate::admin::directory::prefixes::options_of_part;
use crate::admin::error::AdminError;
use crate::admin::paging::{ListPage, name_before, page_size, token_after};

/// One request changes at most this many sets.
const MAX_SETS: usize = 1000;
const MAX_NAME_BYTES: usize = 512;

pub struct RuleSetList {
    /// Each set stands behind its name.
    pub page: ListPage<(String, RuleSet)>,
    /// The number of sets on all pages.
    pub total_size: u64,
}

impl RuleService {
    /// A page of the sets of one kind, and their number, as this node has them.
    pub fn list_rule_sets(
        &self,
        call: &Call<op::ListRuleSets>,
        namespace: &str,
        kind: RuleSetKind,
        size: i32,
        token: &str,
    ) -> Result<RuleSetList, AdminError> {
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
        let RuleSetPage { mut sets, total } = self.context.store.rule_sets(&after, size + 1);
        let has_more = sets.len() > size;
        sets.truncate(size);
        let next_page_token = match sets.last() {
            Some((key, _)) if has_more => token_after(&key.name),
            _ => String::new(),
        };
        let items = sets.into_iter().map(|(key, set)| (key.name, set)).collect();
        Ok(RuleSetList {
            page: ListPage { items, next_page_token },
            total_size: total,
        })
    }

    /// The first sets for whole namespaces that the caller may see, each behind the name of its namespace.
    pub fn list_namespace_rule_sets(&self, call: &Call<op::ListRuleSets>, limit: usize) -> RuleSetList {
        let mut keys = self.context.store.rule_set_tables();
        keys.retain(|key| {
            key.kind == RuleSetKind::Namespace
                && key.chain == call.target.name()
                && call.scope.allows_namespace(&key.namespace)
        });
        let items = keys.iter().take(limit).filter_map(|key| {
            let set = self.context.store.rule_set(&key.chain, &key.namespace, key.kind, "")?;
            Some((key.namespace.clone(), set))
        });
        RuleSetList {
            page: ListPage {
                items: items.collect(),
                next_page_token: String::new(),
            },
            total_size: keys.len() as u64,
        }
    }

    /// Returns a set as this node has it.
    pub fn get_rule_set(
        &self,
        call: &Call<op::ListRuleSets>,
        namespace: &str,
        kind: RuleSetKind,
        name: &str,
    ) -> Result<RuleSet, AdminError> {
        let namespace = call.namespace(namespace)?;
        let chain = call.target.name();
        let meant = self.meant_set(chain, &namespace, kind, name);
        let set = self.context.store.rule_set(chain, &meant.namespace, kind, &meant.name);
        let set = set.or_else(|| self.context.store.rule_set(chain, &namespace, kind, name));
        let set = set.or_else(|| self.stored_split_set(chain, &namespace, kind, name).map(|(_, set)| set));
        let whole_name = self.stored_whole_name(&call.scope, chain, &namespace, kind, name);
        let set = whole_name
            .and_then(|whole| self.context.store.rule_set(chain, "", kind, &whole))
            .or(set);
        let shown_name = if kind == RuleSetKind::Namespace {
            &namespace
        } else {
            name
        };
        set.ok_or_else(|| AdminError::not_found(&format!("rule set of the {}", kind.noun()), shown_name))
    }

    /// Replaces sets, in one write for each namespace, and returns the last revision. `only_new` refuses sets that exist.
    pub async fn set_rule_sets(
        &self,
        call: &Call<op::SetRuleSets>,
        namespace: &str,
        sets: Vec<NewRuleSet>,
        only_new: bool,
    ) -> Result<SetRuleSetsResponse, AdminError> {
        let namespace = call.namespace(namespace)?;
        AdminError::unless_empty(check_sets(call, &namespace, &sets))?;
        self.context
            .require_finalised("rules of groups, names and namespaces need", ReadFor::Change)
            .await?;
        self.context.catch_up_for_warnings().await;
        let chain = call.target.name();
        let only_group = match sets.as_slice() {
            [set] if set.kind == RuleSetKind::Group && !set.acl.is_empty() => Some(RuleSetKey {
                chain: chain.to_owned(),
                namespace: namespace.clone(),
                kind: set.kind,
                name: set.name.clone(),
            }),
            _ => None,
        };
        let mut by_namespace = BTreeMap::<String, Vec<NewRuleSet>>::new();
        for set in sets {
            self.require_placeholders(&set.acl).await?;
            let mut places = self.places_of(chain, &namespace, &set);
            if let Some(whole) = self.stored_whole_name(&call.scope, chain, &namespace, set.kind, &set.name) {
                places.retain(|place| {
                    self.context
                        .store
                        .has_rule_set(chain, &place.namespace, set.kind, &place.name)
                });
                places.push(SetName::new("", &whole));
            }
            for SetName { namespace, name } in places {
                by_namespace
                    .entry(namespace)
                    .or_default()
                    .push(NewRuleSet { name, ..set.clone() });
            }
        }

        let mut revision = 0;
        let mut warnings = Vec::new();
        for (part, (namespace, sets)) in by_namespace.into_iter().enumerate() {
            let command = command::SetRuleSets {
                chain: chain.to_owned(),
                namespace,
                sets,
                only_new,
            };
            warnings.extend(self.safeguards.warnings_of(command.clone()));
            revision = self
                .context
                .write(&options_of_part(&call.options, part), command)
                .await?
                .revision;
        }
        if let Some(group) = only_group {
            warnings.extend(
                self.directory
                    .empty_group_hint(&group)
                    .or_else(|| self.safeguards.quarantine_warning(&group)),
            );
        }
        Ok(SetRuleSetsResponse { revision, warnings })
    }

    /// Where a set is written. A removal reaches each place at which any release can have stored the name.
    fn places_of(&self, chain: &str, namespace: &str, set: &NewRuleSet) -> Vec<SetName> {
        let mut stored = Vec::new();
        if set.acl.is_empty() {
            if self
                .context
                .store
                .rule_set(chain, namespace, set.kind, &set.name)
                .is_some()
            {
                stored.push(SetName::new(namespace, &set.name));
            }
            stored.extend(
                self.stored_split_set(chain, namespace, set.kind, &set.name)
                    .map(|(place, _)| place),
            );
        }
        if stored.is_empty() {
            return vec![self.meant_set(chain, namespace, set.kind, &set.name)];
        }
        stored
    }

    /// A name such as `acme:bob` is stored in the namespace with which it begins if that has such a user. Otherwise it stays whole,
    /// because it can be any name of a token or a backend. The clients of a tenant find both forms.
    fn meant_set(&self, chain: &str, namespace: &str, kind: RuleSetKind, name: &str) -> SetName {
        if kind == RuleSetKind::Username
            && let Some(user) = self.directory.claimed_user_in(Some(chain), namespace, name)
        {
            let has_user = self
                .context
                .store
                .has_user(&user.chain, &user.authenticator, &user.user_id);
            let is_of_tenant = self.context.store.has_users(&user.chain, &user.authenticator)
                && self.stored_split_set(chain, namespace, kind, name).is_some();
            if !namespace.is_empty() || has_user || is_of_tenant {
                return SetName::new(user.owner().namespace(), &user.user_id);
            }
        }
        SetName::new(namespace, name)
    }

    /// The name with its namespace in front, if a set is stored so. A tenant cannot reach it, because it can concern other clients.
    fn stored_whole_name(
        &self,
        scope: &KeyScope,
        chain: &str,
        namespace: &str,
        kind: RuleSetKind,
        name: &str,
    ) -> Option<String> {
        if kind != RuleSetKind::Username || namespace.is_empty() || scope.namespace.is_some() {
            return None;
        }
        let running = self.context.reconciler.chains().named(chain)?;
        let mut names = running.separators().map(|separator| {
            UserName {
                namespace,
                user_id: name,
            }
            .whole(separator)
        });
        names.find(|whole| self.context.store.has_rule_set(chain, "", kind, whole))
    }

    /// The set that is stored under the rest of a name, in the namespace with which the name begins.
    fn stored_split_set(
        &self,
        chain: &str,
        namespace: &str,
        kind: RuleSetKind,
        name: &str,
    ) -> Option<(SetName, RuleSet)> {
        if kind != RuleSetKind::Username {
            return None;
        }
        let user = self.directory.claimed_user_in(Some(chain), namespace, name)?;
        let place = SetName::new(user.owner().namespace(), &user.user_id);
        let set = self
            .context
            .store
            .rule_set(chain, &place.namespace, kind, &place.name)?;
        Some((place, set))
    }
}

struct SetName {
    namespace: String,
    name: String,
}

impl SetName {
    fn new(namespace: &str, name: &str) -> Self {
        Self {
            namespace: namespace.to_owned(),
            name: name.to_owned(),
        }
    }
}

pub(in crate::admin) fn check_sets(
    call: &Call<op::SetRuleSets>,
    namespace: &str,
    sets: &[NewRuleSet],
) -> Vec<Violation> {
    if sets.is_empty() || sets.len() > MAX_SETS {
        return vec![Violation::new("sets", format!("must have 1 to {MAX_SETS} entries"))];
    }
    let mut violations = Vec::new();
    let mut seen = BTreeSet::new();
    for (at, NewRuleSet { kind, name, acl }) in sets.iter().enumerate() {
        let is_repeated = !seen.insert((kind, name));
        let mut found = Vec::new();
        if let Some(why) = name_error(*kind, namespace, name) {
            found.push(Violation::new("name", why));
        } else if is_repeated {
            found.push(Violation::new("name", "is there twice"));
        }
        found.extend(check_rules(acl));
        found.extend(check_rules_inside(&call.scope, acl));
        violations.extend(found.into_iter().map(|violation| {
            if sets.len() == 1 {
                violation
            } else {
                violation.within(&format!("sets[{at}]"))
            }
        }));
    }
    violations
}

pub(in crate::admin) fn name_error(kind: RuleSetKind, namespace: &str, name: &str) -> Option<&'static str> {
    match kind {
        RuleSetKind::Group => group_error(name),
        RuleSetKind::Namespace if namespace.is_empty() => {
            Some("needs a namespace: the rules for all clients are those of the chain")
        }
        RuleSetKind::Namespace if name.is_empty() => None,
        RuleSetKind::Namespace => Some("must be empty for the rules of a namespace"),
        _ if name.is_empty() || name.len() > MAX_NAME_BYTES => Some("must have 1 to 512 bytes"),
        _ if name.contains(char::is_control) => Some("must not contain control characters"),
        _ => None,
    }
}
