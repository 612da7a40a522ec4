//! The section *Last changes* on the pages of one user and of one group.

use maud::{Markup, html};
use portcullis_model::auth::{RuleSetKind, UserOwner};
use portcullis_server::admin::{Call, WholeCluster, op};
use portcullis_server::audit::AuditEvent;
use portcullis_server::words::changes::{ValueChange, credential, is_switch, summary, value_changes};
use portcullis_store::{ChangeAction, ChangedValue};

use crate::ui::{format, section_head};
use crate::urls;
use crate::web::request::Session;

const MAX_ROWS: usize = 5;
/// Members that one operator adds or removes within this time share a row.
const SERIES_MS: u64 = 10 * 60_000;

struct ChangeRow {
    event: AuditEvent,
    /// What follows the name of the operator.
    sentence: String,
    details: Vec<String>,
}

impl ChangeRow {
    fn new(event: AuditEvent, sentence: &str) -> Self {
        Self {
            details: summary(&event, ""),
            sentence: sentence.to_owned(),
            event,
        }
    }

    fn of_value(event: AuditEvent, value: &ValueChange) -> Self {
        let sentence = match value.field.as_str() {
            "groups" => GroupMoves::of(&value.before, &value.after).sentence().to_owned(),
            "client_id" if value.after.is_empty() => "removed the client ID".to_owned(),
            "client_id" => "set the client ID".to_owned(),
            ChangedValue::EXPIRY => "changed the expiry".to_owned(),
            "overlap" => "ended the rotation".to_owned(),
            "password" | "certificate" | "attributes" => format!("changed the {}", value.field),
            rule if value.is_rule() => format!("{} {rule}", value.verb()),
            _ => return Self::new(event, "changed the user"),
        };
        let mut details = Vec::new();
        if value.remark().is_none() {
            details.push(value.transition());
        }
        Self {
            event,
            sentence,
            details,
        }
    }
}

/// The groups that a user has joined and left.
struct GroupMoves<'a> {
    joined: Vec<&'a str>,
    left: Vec<&'a str>,
}

impl<'a> GroupMoves<'a> {
    fn of(before: &'a str, after: &'a str) -> Self {
        Self {
            joined: Self::missing(after, before),
            left: Self::missing(before, after),
        }
    }

    /// The names of `list` that `other` lacks. A list that was cut proves no absence.
    fn missing(list: &'a str, other: &str) -> Vec<&'a str> {
        if other.ends_with('…') {
            return Vec::new();
        }
        let names = list.split_terminator(", ");
        names
            .filter(|name| !other.split(", ").any(|kept| kept == *name))
            .collect()
    }

    fn sentence(&self) -> &'static str {
        match (self.joined.len(), self.left.len()) {
            (1, 0) => "added a group",
            (0, 1) => "removed a group",
            _ => "changed the groups",
        }
    }
}

fn call(session: &Session) -> Option<Call<op::ListChanges>> {
    if !session.may(op::ListChanges) {
        return None;
    }
    session.form_call(op::ListChanges, WholeCluster).ok()
}

fn owner_of(event: &AuditEvent) -> UserOwner {
    UserOwner::from_stored(&event.chain, &event.authenticator)
}

/// The section is empty if the account may not see changes.
pub(crate) fn of_user(session: &Session, owner: &UserOwner, user_id: &str) -> Markup {
    let Some(call) = call(session) else {
        return html! {};
    };
    let admin = session.admin();
    let user_revision = admin.local_user(owner, user_id).map_or(0, |user| user.revision);
    let mut rows = Vec::new();
    let mut import = None;
    for event in admin
        .history
        .changes_containing(&call, &[user_id, ChangeAction::ImportedUsers.text()])
    {
        if ChangeAction::ImportedUsers.is(&event.action) {
            if import.is_none() && event.revision <= user_revision && can_include(&event, owner) {
                import = Some(event);
            }
        } else if event.name == user_id
            && let Some(row) = user_row(event, owner)
        {
            let is_creation = ChangeAction::CreatedUser.is(&row.event.action);
            rows.push(row);
            if is_creation || rows.len() == MAX_ROWS {
                break;
            }
        }
    }

    // Imports record no names, so one is shown only if the other changes do not explain the user.
    let has_creation = rows.iter().any(|row| ChangeAction::CreatedUser.is(&row.event.action));
    let has_last_change = rows.iter().any(|row| row.event.revision == user_revision);
    if let Some(event) = import
        && !(has_creation && has_last_change)
    {
        rows.push(import_row(event, user_revision));
        rows.sort_by_key(|row| std::cmp::Reverse(row.event.revision));
    }
    section(session, user_id, &rows)
}

/// An import without a namespace can have rows of every namespace.
fn can_include(import: &AuditEvent, owner: &UserOwner) -> bool {
    let target = owner_of(import);
    import.count > 0 && (target == *owner || target == UserOwner::from(owner.authenticator()))
}

fn import_row(event: AuditEvent, user_revision: u64) -> ChangeRow {
    let detail = if event.revision == user_revision {
        "Including this user"
    } else {
        "Possibly including this user"
    };
    ChangeRow {
        sentence: format!("imported {}", format::count_of(event.count, "user")),
        details: vec![detail.to_owned()],
        event,
    }
}

/// Returns `None` if the event is about something else with the name of the user.
fn user_row(event: AuditEvent, owner: &UserOwner) -> Option<ChangeRow> {
    let changed = owner_of(&event);
    let covers_namespace = ["", owner.namespace()].contains(&changed.namespace());
    let also_here = format!("also in {}", owner.stored_id());
    let is_also_here = changed.chain() == owner.chain() && event.detail.split(", ").any(|part| part == also_here);
    let sentence = match ChangeAction::of(&event.action)? {
        ChangeAction::BannedUserName if covers_namespace => "banned the name".to_owned(),
        ChangeAction::UnbannedUserName if covers_namespace => "lifted the ban".to_owned(),
        _ if changed != *owner && !is_also_here => return None,
        ChangeAction::ChangedUser if is_switch(&event) => format!("{} the user", event.detail),
        ChangeAction::ChangedUser => match value_changes(&event.differences).as_slice() {
            [value] => return Some(ChangeRow::of_value(event, value)),
            _ => "changed the user".to_owned(),
        },
        ChangeAction::RotatedUser => format!("rotated the {}", credential(&event)),
        ChangeAction::CreatedUser => "created the user".to_owned(),
        ChangeAction::DeletedUser => "deleted the user".to_owned(),
        ChangeAction::RestoredUser => "restored the user".to_owned(),
        _ => return None,
    };
    Some(ChangeRow::new(event, &sentence))
}

struct GroupName<'a> {
    chain: &'a str,
    namespace: &'a str,
    name: &'a str,
}

/// The section is empty if the account may not see changes.
pub(crate) fn of_group(session: &Session, chain: &str, namespace: &str, name: &str) -> Markup {
    let Some(call) = call(session) else {
        return html! {};
    };
    let group = GroupName { chain, namespace, name };
    let texts = [name];
    let mut events = session.admin().history.changes_containing(&call, &texts).peekable();
    let mut rows = Vec::new();
    while rows.len() < MAX_ROWS
        && let Some(event) = events.next()
    {
        let Some(verb) = group.member_verb(&event) else {
            rows.extend(group.rules_row(event));
            continue;
        };
        let continues = |older: &AuditEvent| {
            older.actor == event.actor
                && event.at().0.saturating_sub(older.at().0) <= SERIES_MS
                && group.member_verb(older) == Some(verb)
        };
        let mut others = 0;
        while events.next_if(continues).is_some() {
            others += 1;
        }
        let mut names = event.name.clone();
        if others > 0 {
            names += &format!(" and {} more", format::count(others));
        }
        rows.push(ChangeRow {
            sentence: format!("{verb} {}", format::count_of(others + 1, "member")),
            details: vec![names],
            event,
        });
    }
    section(session, name, &rows)
}

impl GroupName<'_> {
    fn shares_scope_with(&self, event: &AuditEvent) -> bool {
        event.chain == self.chain && owner_of(event).namespace() == self.namespace
    }

    /// Says whether the event has added its user to this group, or removed it.
    fn member_verb(&self, event: &AuditEvent) -> Option<&'static str> {
        if !self.shares_scope_with(event) {
            return None;
        }
        let groups = event.differences.iter().find(|value| value.field == "groups")?;
        let moves = GroupMoves::of(&groups.before, &groups.after);
        if moves.joined.contains(&self.name) {
            return Some("added");
        }
        moves.left.contains(&self.name).then_some("removed")
    }

    /// Returns `None` unless the event has changed the rules of this group.
    fn rules_row(&self, mut event: AuditEvent) -> Option<ChangeRow> {
        let is_named = ChangeAction::ChangedPermissionsOfGroup.is(&event.action)
            && event.name == self.name
            && self.shares_scope_with(&event);
        let object = ChangedValue::rule_set_name(self.chain, self.namespace, RuleSetKind::Group, self.name);
        event
            .differences
            .retain_mut(|value| match value.field.rsplit_once(": ") {
                Some((name, field)) if name == object => {
                    value.field = field.to_owned();
                    true
                }
                Some(_) => false,
                None => is_named,
            });
        // The detail is about the other objects of the change.
        event.detail.clear();
        match value_changes(&event.differences).as_slice() {
            [] if !is_named => None,
            [value] if value.is_rule() => Some(ChangeRow::of_value(event, value)),
            _ => Some(ChangeRow::new(event, "changed the rules")),
        }
    }
}

fn section(session: &Session, name: &str, rows: &[ChangeRow]) -> Markup {
    html! {
        section id="last-changes" {
            (section_head("Last changes", &urls::with("/changes", &[("object", name)]), "All changes"))
            ul.rows role="list" {
                @for ChangeRow { event, sentence, details } in rows.iter().take(MAX_ROWS) {
                    li {
                        a.quiet href={ "/changes/" (event.revision) } { strong { (event.actor) } " " (sentence) }
                        span.small.muted { (format::ago(session.now(), event.at())) }
                        div.small.muted { @for line in details { div { (line) } } }
                    }
                }
                @if rows.is_empty() { li.muted { "No recent changes." } }
            }
        }
    }
}
