//! Lists the groups, user names, client IDs and namespaces that have rules, and the groups that have only members.

use std::collections::BTreeMap;

use axum::extract::Query;
use axum::response::Response;
use maud::html;
use portcullis_model::auth::RuleSetKind;
use portcullis_server::admin::{ChainName, chain_or_global, op};
use serde::Deserialize;

use crate::permissions::check::kept_query;
use crate::permissions::{members, page};
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{empty_state, format, icon, link, primary_link, table};
use crate::urls;
use crate::web::page_error::PageError;
use crate::web::request::Session;

const PAGE_SIZE: i32 = 50;
/// Each kind with its value in the URL and the title of its list.
const KINDS: [(RuleSetKind, &str, &str); 4] = [
    (RuleSetKind::Group, "", "Groups"),
    (RuleSetKind::Username, "username", "Usernames"),
    (RuleSetKind::ClientId, "client", "Client IDs"),
    (RuleSetKind::Namespace, "namespace", "Whole namespace"),
];

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct RuleSetQuery {
    chain: String,
    pub(crate) namespace: String,
    pub(crate) kind: String,
    pub(crate) name: String,
    after: String,
}

impl RuleSetQuery {
    /// The name of a namespace's own set can be that of the namespace.
    pub(crate) fn of(chain: &str, namespace: &str, kind: RuleSetKind, name: &str) -> Self {
        let entry = KINDS.iter().find(|(other, ..)| *other == kind);
        let mut query = Self {
            chain: chain.to_owned(),
            namespace: namespace.to_owned(),
            kind: entry.map_or("", |(_, value, _)| value).to_owned(),
            name: name.to_owned(),
            after: String::new(),
        };
        if kind == RuleSetKind::Namespace && !name.is_empty() {
            query.namespace = std::mem::take(&mut query.name);
        }
        query
    }

    pub(crate) fn page_url(&self) -> String {
        self.url("/groups/rules", &self.kind, &self.name)
    }

    pub(crate) fn list_url(&self) -> String {
        self.url("/groups", &self.kind, "")
    }

    pub(crate) fn list_title(&self) -> &'static str {
        let entry = KINDS.iter().find(|(kind, ..)| *kind == self.kind());
        entry.map_or("", |(.., title)| title)
    }

    pub(crate) fn permissions_url(&self) -> String {
        page::url(&self.chain, &self.namespace)
    }

    pub(crate) fn kind(&self) -> RuleSetKind {
        KINDS
            .iter()
            .find(|(_, value, _)| *value == self.kind)
            .map_or(RuleSetKind::Group, |(kind, ..)| *kind)
    }

    pub(crate) fn chain(&self) -> ChainName {
        ChainName(chain_or_global(&self.chain))
    }

    pub(crate) fn url(&self, path: &str, kind: &str, name: &str) -> String {
        urls::with(
            &urls::with_chain(path, &self.chain),
            &[("namespace", &self.namespace), ("kind", kind), ("name", name)],
        )
    }
}

/// `GET /groups`.
pub(crate) async fn list(session: Session, Query(mut query): Query<RuleSetQuery>) -> Result<Response, PageError> {
    let call = session.call(op::ListRuleSets, query.chain())?;
    query.namespace = call.namespace(&query.namespace)?;
    let sets = session
        .admin()
        .rules
        .list_rule_sets(&call, &query.namespace, query.kind(), PAGE_SIZE, &query.after)?
        .page;
    let is_groups = query.kind() == RuleSetKind::Group;
    let columns: &[&str] = if is_groups {
        &["Name", "Rules", "Members", "Changed"]
    } else {
        &["Name", "Rules", "Changed"]
    };
    let mut without_rules = BTreeMap::new();
    if is_groups && query.after.is_empty() {
        without_rules = session
            .admin()
            .applied_rules
            .groups_without_rules(&call, &query.namespace)?;
    }
    let rows = html! {
        @for (name, members) in &without_rules {
            tr {
                th scope="row" { a href=(query.url("/groups/rules", &query.kind, name)) { (name) } }
                td.deny { "No rules" }
                td { (format::count(*members)) }
                td {}
            }
        }
        @for (name, set) in &sets.items {
            tr {
                th scope="row" { a href=(query.url("/groups/rules", &query.kind, name)) { @if name.is_empty() { (query.namespace) } @else { (name) } } }
                td { (format::count_of(set.acl.len() as u64, "rule")) }
            @if is_groups { td { (format::count(members::count(&session, call.target().name(), &query.namespace, name))) } }
                td.muted { (format::ago(session.now(), set.updated_at)) }
            }
        }
    };
    let body = html! {
        div.stack {
            form.filters role="search" action="/groups/rules" {
              (kept_query(&query.list_url()))
              @if query.kind() != RuleSetKind::Namespace { div.with-button {
                input type="text" name="name" required aria-label="Open by name" placeholder="Open by name" autocomplete="off" spellcheck="false";
                button.plain.square aria-label="Open" { (icon("next")) }
              } }
              nav.segments aria-label="Kind" {
                    @for (kind, value, title) in KINDS {
                        @if kind != RuleSetKind::Namespace || !query.namespace.is_empty() {
                            a href=(query.url("/groups", value, "")) aria-current=[(kind == query.kind()).then_some("true")] { (title) }
                        }
                    }
                }
            }
            @if sets.items.is_empty() && without_rules.is_empty() {
                (empty_state("No rules yet", "They are checked after a client's own rules, and before those of the chain.", &html! {}))
            } @else { (table("Rules", columns, &rows)) }
            @if !sets.next_page_token.is_empty() { p { (link(&urls::with(&query.url("/groups", &query.kind, ""), &[("after", &sets.next_page_token)]), "Next")) } }
        }
    };
    let lead = html! { span { "Rules that several clients share" @if !query.namespace.is_empty() { ", in the namespace " strong { (query.namespace) } } "." } };
    let add = primary_link(
        &query.url("/groups/rules", &query.kind, ""),
        if is_groups { "Add group" } else { "Add rules" },
        session.why_disabled(op::SetRuleSets),
    );
    Ok(session.page(
        DashboardPage::new(Section::Permissions, query.list_title(), body)
            .breadcrumbs([(query.permissions_url(), "Permissions")])
            .lead(lead)
            .actions(add),
    ))
}
