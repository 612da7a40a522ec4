//! The rules of chains and of rule sets.

use portcullis_model::auth::{AclRule, RuleSetKey, RuleSetKind};

use super::*;

pub(super) fn group_key(name: &str) -> RuleSetKey {
    RuleSetKey {
        chain: "global".into(),
        namespace: String::new(),
        kind: RuleSetKind::Group,
        name: name.into(),
    }
}

pub(super) fn set_groups(names: &[&str]) -> command::SetRuleSets {
    let sets = names.iter().map(|name| command::NewRuleSet {
        kind: RuleSetKind::Group,
        name: (*name).into(),
        acl: some_rules(),
    });
    command::SetRuleSets {
        chain: "global".into(),
        namespace: String::new(),
        sets: sets.collect(),
        only_new: false,
    }
}

fn some_rules() -> Vec<AclRule> {
    AclRule::parse_lines("allow all data/#").unwrap()
}

#[test]
fn rule_sets_are_written_together_or_not_at_all() {
    let (_dir, store) = finalised_store();
    accept(&store, set_groups(&["a", "b", "c"]));
    let only_new = command::SetRuleSets {
        only_new: true,
        ..set_groups(&["d", "a"])
    };
    assert_eq!(refusal_of(&store, only_new), Refusal::already_exists("rule set", "a"));

    let page = store.rule_sets(&group_key("a"), 1);
    assert_eq!(page.total, 3);
    let (key, set) = &page.sets[0];
    assert_eq!(*key, group_key("b"));
    assert_eq!(set.acl, some_rules());
}

#[test]
fn a_deleted_group_leaves_a_note_until_it_gets_rules_again() {
    let (_dir, store) = finalised_store();
    accept(&store, set_groups(&["a"]));
    let mut deletion = set_groups(&["a"]);
    deletion.sets[0].acl.clear();
    let revision = accept(&store, deletion);
    assert!(!store.has_rule_sets());
    assert_eq!(store.deleted_rule_set(&group_key("a")).unwrap().revision, revision);

    accept(&store, set_groups(&["a"]));
    assert!(store.deleted_rule_set(&group_key("a")).is_none());
}

#[test]
fn an_update_of_chain_rules_keeps_the_other_fields_and_needs_the_chain() {
    let (_dir, store) = finalised_store();
    let update = |chain: &str| command::UpdateChainRules {
        chain: chain.into(),
        ..Default::default()
    };
    accept(
        &store,
        command::UpdateChainRules {
            acl: Some(some_rules()),
            ..update("global")
        },
    );
    accept(
        &store,
        command::UpdateChainRules {
            denies_forgotten: Some(true),
            ..update("global")
        },
    );
    let rules = store.chain_rules("global");
    assert_eq!(rules.acl, some_rules());
    assert!(rules.denies_forgotten);
    assert_eq!(
        refusal_of(&store, update("other")),
        Refusal::not_found("chain", "other")
    );
}

#[test]
fn finalising_lets_tenants_keep_the_topics_of_their_names() {
    for (rule, shares) in [
        ("allow all status/${username}", true),
        ("allow all ${namespace}/${username}", false),
    ] {
        let (_dir, store) = new_store();
        accept(&store, command::SetClusterVersion(3));
        accept(
            &store,
            command::UpdateChainRules {
                chain: "global".into(),
                acl: Some(vec![rule.parse().unwrap()]),
                ..Default::default()
            },
        );
        accept(&store, command::SetClusterVersion(4));
        assert_eq!(store.chain_rules("global").shares_tenant_topics, shares, "{rule}");
    }
}
