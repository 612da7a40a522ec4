//! The section of a user's page with its groups. Each chip changes one group.

use maud::{Markup, html};
use portcullis_model::auth::RuleSetKind;
use portcullis_server::admin::{AdminError, ChainName, User, op};

use super::page::url_of;
use crate::permissions::membership::{AUTOMATIC_PLACE, PLACE_HELP, change_url, member_value};
use crate::permissions::shown::heading;
use crate::rules::groups::RuleSetQuery;
use crate::ui::{Button, Field, Tone, hidden, icon, link_unless, pill, select};
use crate::web::request::Session;

/// The names of further groups must be typed in full.
const SUGGESTED_GROUPS: i32 = 200;

pub(super) fn section(session: &Session, user: &User) -> Result<Markup, AdminError> {
    let owner = user.key.owner();
    let namespace = owner.namespace();
    let admin = session.admin();
    let call = session.form_call(op::ListRuleSets, ChainName(owner.chain().to_owned()))?;
    let known = admin
        .rules
        .list_rule_sets(&call, namespace, RuleSetKind::Group, SUGGESTED_GROUPS, "")?;
    let suggestions = known
        .page
        .items
        .iter()
        .map(|(name, _)| name)
        .filter(|name| !user.groups.contains(name));
    let lacks_rules = |group: &&String| {
        admin
            .rules
            .get_rule_set(&call, namespace, RuleSetKind::Group, group)
            .is_err()
    };

    let why_disabled = session.why_disabled(op::UpdateUser);
    let action = change_url(owner.chain(), namespace);
    let member = html! { (hidden("member", &member_value(&user.key))) (hidden("back", &url_of(user, ""))) };
    Ok(html! {
        section.user-groups {
            (heading("Groups", "", &html! {}))
            form id="leave-group" method="post" action=(action) { (member) (hidden("place", "none")) }
            div.actions {
                @for group in &user.groups {
                    span.group-chip {
                        a.name href=(RuleSetQuery::of(owner.chain(), namespace, RuleSetKind::Group, group).page_url()) { (group) }
                        button.plain.square form="leave-group" name="group" value=(group) aria-label={ "Remove from " (group) }
                            disabled[why_disabled.is_some()] title=[why_disabled] { (icon("close")) }
                    }
                }
                @if why_disabled.is_some() { (link_unless("", "Add", why_disabled)) } @else {
                    details.menu {
                        summary.button aria-label="Add a group" { (icon("add")) "Add" }
                        form.popover.form.stacked method="post" action=(action) {
                            (member)
                            div.field {
                                label for="new-group" { "Group" }
                                input id="new-group" type="text" name="group" list="known-groups" required autocomplete="off" spellcheck="false" autocapitalize="none";
                                datalist id="known-groups" { @for name in suggestions { option value=(name) {} } }
                            }
                            @if !user.groups.is_empty() { (place_field(&user.groups)) }
                            div.actions { (Button::primary("Add to group")) }
                        }
                    }
                }
            }
            @if user.groups.len() > 1 { p.small.muted { "Their rules apply in this order." } }
            @for group in user.groups.iter().filter(lacks_rules) { p.small { (pill(Tone::Warn, &format!("{group} has no rules."))) } }
        }
    })
}

fn place_field(groups: &[String]) -> Markup {
    let before: Vec<_> = groups
        .iter()
        .enumerate()
        .map(|(index, group)| (index.to_string(), format!("Before {group}")))
        .collect();
    let mut choices = vec![AUTOMATIC_PLACE, ("last", "Last")];
    choices.extend(before.iter().map(|(value, label)| (value.as_str(), label.as_str())));
    select(Field::new("place", "Place").help(PLACE_HELP), &choices)
}
