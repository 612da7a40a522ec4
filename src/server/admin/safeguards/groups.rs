//! Finds the groups without rules, and the rules that are checked before the denials of a group.

use std::collections::BTreeSet;
use std::sync::Arc;

use portcullis_client::pb::v1::{Claim, UserWarning};
use portcullis_model::auth::{
    AclRule, NameKind, RuleSetKey, RuleSetKind, SourcePlace, UserKey, UserName, UserOwner, UserRecord, UserSource,
};

use super::check::UserCheck;
use super::gap::{Gap, Override};
use super::service::SafeguardService;
use crate::admin::access::{Call, ChainName, Target as _, op};

/// A call warns about this many groups without rules.
const MAX_NAMED_GROUPS: usize = 5;
/// An import can have a group for each row.
const MAX_CACHED_GROUPS: usize = 1000;
/// The rules of this many client IDs stand for those of all.
const READ_CLIENT_IDS: usize = 100;

impl SafeguardService {
    /// Where a group has no effect on these stored members.
    pub fn member_warnings(&self, call: &Call<op::ListUsers>, user_ids: Vec<String>, group: &str) -> Vec<String> {
        let owner = &call.target;
        let mut check = UserCheck::new(self, owner, &call.scope);
        check.check_group_has_rules(owner, group);
        if !check.rules_of_group(owner, group).iter().all(AclRule::allows) {
            let claim = Claim {
                user_ids,
                denying_groups: vec![group.to_owned()],
                ..Claim::default()
            };
            check.verify_stored(owner, &claim);
        }
        UserWarning::sentences(&check.finish())
    }

    /// Whether a group has rules, and all of them deny. Such a group belongs before the others.
    pub fn only_denies(&self, call: &Call<op::UpdateUser>, group: &str) -> bool {
        UserCheck::new(self, &call.target, &call.scope).only_denies(&call.target, group)
    }

    /// The added groups that only deny, and would follow a group that allows their topics.
    pub(in crate::admin) fn late_groups(
        &self,
        call: &Call<op::UpdateUser>,
        user_ids: &[String],
        added: &[String],
    ) -> Vec<String> {
        if added.is_empty() {
            return Vec::new();
        }
        let mut lists = BTreeSet::new();
        if user_ids.is_empty() {
            lists.insert((call.target.clone(), added.to_vec()));
        }
        for name in user_ids {
            if let Ok(key) = self.directory.meant_user(&call.target, name)
                && let Some(user) = self.directory.user_record(&key)
            {
                lists.insert((key.owner(), [&user.groups, added].concat()));
            }
        }
        let mut check = UserCheck::new(self, &call.target, &call.scope);
        let is_late = |group: &&String| {
            let mut lists = lists.iter();
            lists.any(|(owner, list)| {
                check.only_denies(owner, group) && check.earlier_group(owner, group, list).is_some()
            })
        };
        added.iter().filter(is_late).cloned().collect()
    }
}

impl UserCheck<'_> {
    fn rules_of_group(&mut self, owner: &UserOwner, group: &str) -> Arc<[AclRule]> {
        if self.known_groups.len() >= MAX_CACHED_GROUPS {
            self.known_groups.clear();
        }
        let name = [owner.namespace().to_owned(), group.to_owned()];
        if let Some(known) = self.known_groups.get(&name) {
            return known.clone();
        }
        let rules = self.rules_of(owner.chain(), owner.namespace(), RuleSetKind::Group, group);
        self.known_groups.entry(name).or_insert(rules.into()).clone()
    }

    fn rules_of(&self, chain: &str, namespace: &str, kind: RuleSetKind, name: &str) -> Vec<AclRule> {
        let planned = self.planned_rules.and_then(|planned| planned.of(namespace, kind, name));
        match planned {
            Some(rules) => rules.to_vec(),
            None => {
                self.service
                    .context
                    .store
                    .rule_set(chain, namespace, kind, name)
                    .unwrap_or_default()
                    .acl
            }
        }
    }

    /// Whether the operator expects this group to close topics. A group without rules can be a mere label, so it needs a sign of that.
    pub(in crate::admin) fn is_meant_to_deny(&mut self, owner: &UserOwner, group: &str, is_put_first: bool) -> bool {
        if !self.rules_of_group(owner, group).is_empty() {
            return self.only_denies(owner, group);
        }
        let name = [owner.namespace().to_owned(), group.to_owned()];
        if let Some(known) = self.like_denying_groups.get(&name) {
            return is_put_first || *known;
        }
        let is_like_denying = [owner.namespace(), ""].into_iter().any(|namespace| {
            let found = self.service.applied_rules.client_group(owner.chain(), namespace, group);
            self.only_denies(
                &UserOwner::new(&owner.authenticator(), namespace),
                found.similar.as_deref().unwrap_or(group),
            )
        });
        if self.like_denying_groups.len() >= MAX_CACHED_GROUPS {
            self.like_denying_groups.clear();
        }
        self.like_denying_groups.insert(name, is_like_denying);
        is_put_first || is_like_denying
    }

    pub(in crate::admin) fn only_denies(&mut self, owner: &UserOwner, group: &str) -> bool {
        let rules = self.rules_of_group(owner, group);
        !rules.is_empty() && !rules.iter().any(AclRule::allows)
    }

    pub(in crate::admin) fn check_group_has_rules(&mut self, owner: &UserOwner, group: &str) {
        if self.groups_without_rules.len() == MAX_NAMED_GROUPS
            || !self.rules_of_group(owner, group).is_empty()
            || !self.groups_without_rules.insert(group.to_owned())
        {
            return;
        }
        let mut similar = None;
        if ChainName(owner.chain().to_owned()).is_within(self.scope) {
            similar = self
                .service
                .applied_rules
                .client_group(owner.chain(), owner.namespace(), group)
                .similar;
        }
        let gap = Gap::GroupWithoutRules {
            group: group.to_owned(),
            namespace: owner.namespace().to_owned(),
            similar,
        };
        self.add_unnamed(&gap, 0);
    }

    /// `None` if all denials of the group hold for this user. `permissions/rules.rs` says which rules precede a group.
    pub(super) fn override_of(
        &mut self,
        group: &str,
        key: &UserKey,
        user: &UserRecord,
        source: UserSource,
    ) -> Option<Override> {
        let owner = key.owner();
        let rules = self.rules_of_group(&owner, group);
        let overrides = |earlier: &[AclRule]| overrides_denial(earlier, &rules);
        if rules.iter().all(AclRule::allows) {
            return Some(Override::NoDenial);
        }
        if !user.groups.iter().any(|name| name == group) {
            return Some(Override::NoMember);
        }
        if user.is_superuser {
            return Some(Override::Superuser);
        }
        if overrides(&user.acl) {
            return Some(Override::OwnRules);
        }
        if let Some(earlier) = self.earlier_group(&owner, group, &user.groups) {
            return Some(Override::EarlierGroup(earlier));
        }
        let chains = self.service.context.reconciler.chains();
        if !chains.skips_stored_rules(&key.chain) && overrides(&self.rules_of_names(key, user, source)) {
            return Some(Override::NameRules);
        }
        let chooses_client_id =
            user.client_id.is_empty() && source.id_type == NameKind::Username && !source.client_id_is_username;
        if chooses_client_id && !chains.skips_stored_rules(&key.chain) && overrides(self.rules_of_client_ids(&owner)) {
            return Some(Override::AnyClientId);
        }
        let sources = chains.source_steps(&key.chain, "", "");
        let planned = self.planned_rules.and_then(|planned| planned.has_first_source);
        let has_earlier_source =
            planned.unwrap_or_else(|| sources.iter().any(|step| step.link.place == SourcePlace::First));
        has_earlier_source.then_some(Override::RuleSource)
    }

    /// The first group of the list that precedes `group`, and allows a topic that it denies.
    fn earlier_group(&mut self, owner: &UserOwner, group: &str, list: &[String]) -> Option<String> {
        let rules = self.rules_of_group(owner, group);
        let mut earlier = list.iter().take_while(|name| *name != group);
        earlier
            .find(|name| overrides_denial(&self.rules_of_group(owner, name), &rules))
            .cloned()
    }

    fn rules_of_client_ids(&mut self, owner: &UserOwner) -> &[AclRule] {
        let read = || {
            let first = RuleSetKey {
                chain: owner.chain().to_owned(),
                namespace: owner.namespace().to_owned(),
                kind: RuleSetKind::ClientId,
                name: String::new(),
            };
            let sets = self.service.context.store.rule_sets(&first, READ_CLIENT_IDS).sets;
            let planned = self.planned_rules.into_iter();
            let planned = planned.flat_map(|planned| planned.of_client_ids(owner.namespace()).take(READ_CLIENT_IDS));
            let stored = sets.into_iter().flat_map(|(_, set)| set.acl);
            stored.chain(planned.flatten().cloned()).collect()
        };
        self.client_id_rules
            .entry(owner.namespace().to_owned())
            .or_insert_with(read)
    }

    /// The rules for the names of a user. A device without a tied client ID most often uses its user name as one.
    fn rules_of_names(&self, key: &UserKey, user: &UserRecord, source: UserSource) -> Vec<AclRule> {
        let owner = key.owner();
        let namespace = owner.namespace();
        let user_id = key.user_id.as_str();
        let mut spellings = vec![user_id.to_owned()];
        if let Some(separator) = source.separator
            && !namespace.is_empty()
        {
            spellings.push(UserName { namespace, user_id }.whole(separator));
        }

        let mut rules = Vec::new();
        let mut add = |kind: RuleSetKind, name: &str| {
            let find = |namespace: &str| self.rules_of(&key.chain, namespace, kind, name);
            rules.extend(find(namespace));
            // A name that has its namespace in it can have rules outside of that namespace too.
            if !namespace.is_empty() && name != user_id && name.contains(namespace) {
                rules.extend(find(""));
            }
        };
        for name in &spellings {
            add(RuleSetKind::Username, name);
            if user.client_id.is_empty() || source.id_type == NameKind::ClientId {
                add(RuleSetKind::ClientId, name);
            }
        }
        if !user.client_id.is_empty() {
            add(RuleSetKind::ClientId, &user.client_id);
        }
        rules
    }
}

fn overrides_denial(earlier: &[AclRule], later: &[AclRule]) -> bool {
    let mut denials = later.iter().filter(|rule| !rule.allows());
    denials.any(|denial| earlier.iter().any(|rule| rule.can_override(denial)))
}
