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
