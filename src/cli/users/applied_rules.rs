//! Shows a user, or the client of a check, with all rules that apply to it in their order.

use portcullis_client::pb::v1::applied_rule::Kind;
use portcullis_client::pb::v1::permission::Source;
use portcullis_client::pb::v1::user::Status;
use portcullis_client::pb::v1::{AppliedRule, AppliedRules, ClientGroup, User};
use portcullis_model::auth::{AclRule, RuleSetKind};
use portcullis_model::text::printable;
use portcullis_server::words::{self, RuleList};

use super::shown::user_details;
use crate::cli::terminal::output::{fields, note, pairs, table};

pub(super) fn user_with_rules(user: &User) -> String {
    // Nodes of earlier releases send only the user's own rules.
    let Some(applied) = &user.applied_rules else {
        return user_details(user);
    };
    for rule in user.acl.iter().cloned().map(AclRule::from) {
        if let Err(why) = rule.check() {
            note(&format!("warning: `{rule}`: {why}"));
        }
    }

    let details = user_details(&User {
        acl: Vec::new(),
        ..user.clone()
    });
    let mut text = format!("{details}\n\n{}", rule_table(applied));
    for group in applied.groups.iter().filter(|group| !group.has_rules) {
        text += &format!(
            "\n{}",
            printable(&format!(
                "The group `{}` has {}.",
                group.name,
                words::without_rules(&group.similar)
            ))
        );
    }
    if matches!(
        user.status(),
        Status::Banned | Status::Disabled | Status::Expired | Status::AuthenticatorOff
    ) {
        text += "\nWith its present status, the user may use no topic.";
    } else if user.is_superuser {
        text += "\nA superuser may use every topic, whatever these rules say.";
    }
    text
}

fn rule_table(applied: &AppliedRules) -> String {
    let rows = applied.rules.iter().map(|row| [rule_text(row), origin(row)]);
    table(["RULES", "FROM"], rows)
}

/// The groups, the attributes and the rules of a client, and the rule that came nearest to its topic.
pub(in crate::cli) fn explanation(applied: &AppliedRules) -> String {
    let group = |group: &ClientGroup| {
        if group.has_rules {
            return group.name.clone();
        }
        format!("{} ({})", group.name, words::without_rules(&group.similar))
    };
    let mut groups = applied.groups.iter().map(group).collect::<Vec<_>>().join(", ");
    if groups.is_empty() {
        groups.push_str("none");
    }
    let mut client = vec![("groups", groups)];
    if !applied.attributes.is_empty() {
        client.push(("attributes", pairs(&applied.attributes)));
    }
    let mut text = format!("{}\n\n{}", fields(client), rule_table(applied));
    if let Some(nearest) = applied.rules.iter().find(|row| !row.nearest_because.is_empty()) {
        let rule = format!("Nearest: {}", rule_text(nearest));
        text += &format!("\n\n{}\n{}", printable(&rule), printable(&nearest.nearest_because));
    }
    text
}

fn rule_text(row: &AppliedRule) -> String {
    let Some(rule) = row.rule.clone() else {
        let text = match row.kind() {
            Kind::AllowsRest => "allow everything else",
            Kind::DeniesRest => "deny everything else",
            Kind::Skipped => "(no rules for what is known of this client)",
            Kind::PerTopic => "(the source answers for each topic)",
            Kind::Unavailable => "(the source gives no answer now)",
            Kind::Hidden | Kind::Rule | Kind::Unspecified => "(this API key may not read the further rules)",
        };
        return text.to_owned();
    };
    let filled = AclRule {
        topic: row.filled_topic.clone(),
        ..rule.into()
    };
    if row.is_not_for_tenants {
        return format!("{filled} (not for tenants)");
    }
    if row.missing_values.is_empty() {
        return filled.to_string();
    }
    if filled.allows() && row.missing_values.iter().any(|name| name == "${namespace}") {
        return format!("{filled} (only for tenants)");
    }
    let effect = if filled.allows() {
        "allows nothing"
    } else {
        "denies any text there"
    };
    format!("{filled} (no value: {effect})")
}

fn origin(row: &AppliedRule) -> String {
    let name = &row.source_name;
    if row.kind() == Kind::Hidden {
        return format!("Chain {name}");
    }
    let list = match row.source() {
        Source::ClientRule => RuleList::Own,
        Source::NameRule if row.is_of_client_id => RuleList::Shared(RuleSetKind::ClientId, name),
        Source::NameRule => RuleList::Shared(RuleSetKind::Username, name),
        Source::GroupRule => RuleList::Shared(RuleSetKind::Group, name),
        Source::NamespaceRule => RuleList::Shared(RuleSetKind::Namespace, name),
        Source::RuleSource => RuleList::Source(name),
        Source::ChainRule => RuleList::Chain(name),
        _ => return words::NO_RULE_MATCHES.to_owned(),
    };
    words::rule_name(list, row.number as usize)
}
