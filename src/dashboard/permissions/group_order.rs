//! Keeps a group that denies topics from standing behind rules that allow them.

use portcullis_model::auth::{AclRule, RuleSetKind};
use portcullis_server::admin::{ChainName, User, op};

use crate::web::request::Session;

/// The first choice for the place of a group, and its help.
pub(crate) const AUTOMATIC_PLACE: (&str, &str) = ("auto", "Automatic");
pub(crate) const PLACE_HELP: &str = "Automatic puts a group first if it only denies, and otherwise last.";

fn rules_of_group(session: &Session, user: &User, group: &str) -> Vec<AclRule> {
    let owner = user.key.owner();
    let call = session.form_call(op::ListRuleSets, ChainName(owner.chain().to_owned()));
    let set = call.and_then(|call| {
        session
            .admin()
            .get_rule_set(&call, owner.namespace(), RuleSetKind::Group, group)
    });
    set.map(|set| set.acl).unwrap_or_default()
}

pub(super) fn only_denies(session: &Session, user: &User, group: &str) -> bool {
    let rules = rules_of_group(session, user, group);
    !rules.is_empty() && !rules.iter().any(AclRule::allows)
}

/// A warning if a member keeps a topic that this group denies.
pub(super) fn override_warning(session: &Session, user: &User, group: &str) -> Option<String> {
    let place = user.groups.iter().position(|other| other == group)?;
    let mut denying = rules_of_group(session, user, group);
    denying.retain(|rule| !rule.allows());
    if denying.is_empty() {
        return None;
    }
    let name = &user.key.user_id;
    if user.is_superuser {
        return Some(format!("But {name} is a superuser, so no rule denies it a topic."));
    }
    let overrides = |acl: &[AclRule]| {
        acl.iter()
            .any(|earlier| denying.iter().any(|rule| earlier.can_override(rule)))
    };
    if overrides(&user.acl) {
        return Some(format!(
            "But the own rules of {name} come first, and allow topics that {group} denies."
        ));
    }
    let earlier = user
        .groups
        .iter()
        .take(place)
        .find(|earlier| overrides(&rules_of_group(session, user, earlier)))?;
    Some(format!(
        "But {earlier} comes first for {name}, and allows topics that {group} denies."
    ))
}
