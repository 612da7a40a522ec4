//! Warns about new groups and rules of a user that have less effect than the operator expects.

use portcullis_client::Client;
use portcullis_client::pb::v1::{AclRule, GetRuleSetRequest, ListRuleSetsRequest, User};
use portcullis_model::auth;
use portcullis_model::fields::closest;
use tonic::Code;

use crate::cli::output::warn;

/// A misspelt name is compared with this many groups.
const COMPARED_GROUPS: i32 = 200;

pub(super) fn rule_text(rule: &AclRule) -> String {
    auth::AclRule::from(rule.clone()).to_string()
}

/// Returns `None` if the rules cannot be read. The user is stored by now, so that must not fail the command.
async fn rules_of_group(client: &Client, user: &User, group: &str) -> Option<Vec<AclRule>> {
    let request = GetRuleSetRequest {
        chain: user.chain.clone(),
        namespace: user.namespace.clone(),
        name: group.to_owned(),
        ..GetRuleSetRequest::default()
    };
    match client.rule_sets().get(request).await {
        Ok(set) => Some(set.into_inner().acl),
        Err(status) if status.code() == Code::NotFound => Some(Vec::new()),
        Err(_) => None,
    }
}

async fn similar_group(client: &Client, user: &User, group: &str) -> Option<String> {
    let request = ListRuleSetsRequest {
        chain: user.chain.clone(),
        namespace: user.namespace.clone(),
        page_size: COMPARED_GROUPS,
        ..ListRuleSetsRequest::default()
    };
    let sets = client.rule_sets().list(request).await.ok()?.into_inner().sets;
    let names: Vec<_> = sets.iter().map(|set| set.name.as_str()).collect();
    closest(group, &names).map(str::to_owned)
}

pub(super) async fn warn_of_groups_without_rules(client: &Client, user: &User, groups: &[String]) {
    for group in groups {
        if rules_of_group(client, user, group).await != Some(Vec::new()) {
            continue;
        }
        let advice = match similar_group(client, user, group).await {
            Some(similar) => format!("Did you mean `{similar}`?"),
            None if user.namespace.is_empty() => "Add some with `portcullis rules set --group`.".to_owned(),
            None => format!("The namespace `{}` has its own groups.", user.namespace),
        };
        warn(&[format!(
            "the group `{group}` has no rules, so it has no effect. {advice}"
        )]);
    }
}

pub(super) fn warn_of_overridden_rules(user: &User, added: &[AclRule]) {
    for rule in added {
        let mut earlier_rules = user.acl.iter().take_while(|earlier| *earlier != rule);
        if let Some(earlier) = earlier_rules.find(|earlier| !added.contains(earlier) && can_override(earlier, rule)) {
            warn(&[format!(
                "`{}` is checked before `{}`. To change that, repeat the command with --first.",
                rule_text(earlier),
                rule_text(rule)
            )]);
        }
    }
}

/// Warns if the user keeps a permission that an added group denies.
pub(super) async fn warn_of_overridden_groups(client: &Client, user: &User, added: &[String]) {
    if added.is_empty() {
        return;
    }
    let mut earlier_rules = Vec::new();
    for group in &user.groups {
        let mut rules = rules_of_group(client, user, group).await.unwrap_or_default();
        if !added.contains(group) {
            earlier_rules.append(&mut rules);
            continue;
        }
        rules.retain(|rule| rule.permission == "deny");
        let overrides = |earlier: &&AclRule| rules.iter().any(|rule| can_override(earlier, rule));
        if let Some(own) = user.acl.iter().find(overrides).map(rule_text) {
            warn(&[format!(
                "the user's own rule `{own}` is checked before the deny rules of `{group}`"
            )]);
        }
        if let Some(earlier) = earlier_rules.iter().find(overrides).map(rule_text) {
            warn(&[format!(
                "`{earlier}` of an earlier group is checked before the deny rules of `{group}`. \
                To change that, repeat the command with --first."
            )]);
        }
    }
}

fn can_override(earlier: &AclRule, later: &AclRule) -> bool {
    auth::AclRule::from(earlier.clone()).can_override(&later.clone().into())
}
