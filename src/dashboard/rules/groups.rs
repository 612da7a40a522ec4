//! The rules of groups, user names, client IDs and namespaces: their list, and the form of one.

use axum::extract::Query;
use axum::response::Response;
use maud::html;
use portcullis_model::auth::RuleSetKind;
use portcullis_server::admin::{AdminError, ChainName, User, chain_or_global, op};
use portcullis_store::command::NewRuleSet;
use serde::Deserialize;

use super::permissions::{read_rules, rule_lines, rules_field};
use crate::form::FormData;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Button, Field, FormErrors, empty_state, format, hidden, link, primary_link, table, text};
use crate::urls;
use crate::web::flash::Flash;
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
    namespace: String,
    kind: String,
    name: String,
    after: String,
}

impl RuleSetQuery {
    fn kind(&self) -> RuleSetKind {
        KINDS
            .iter()
            .find(|(_, value, _)| *value == self.kind)
            .map_or(RuleSetKind::Group, |(kind, ..)| *kind)
    }

    fn chain(&self) -> ChainName {
        ChainName(chain_or_global(&self.chain))
    }

    fn url(&self, path: &str, kind: &str, name: &str) -> String {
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
        .list_rule_sets(&call, &query.namespace, query.kind(), PAGE_SIZE, &query.after)?
        .page;
    let rows = html! {
        @for (name, set) in &sets.items {
            tr {
                th scope="row" { a href=(query.url("/groups/rules", &query.kind, name)) { @if name.is_empty() { (query.namespace) } @else { (name) } } }
                td { (format::count_of(set.acl.len() as u64, "rule")) }
                td.muted { (format::ago(session.now(), set.updated_at)) }
            }
        }
    };
    let body = html! {
        div.stack {
            div.filters {
                nav.segments aria-label="Kind" {
                    @for (kind, value, title) in KINDS {
                        @if kind != RuleSetKind::Namespace || !query.namespace.is_empty() {
                            a href=(query.url("/groups", value, "")) aria-current=[(kind == query.kind()).then_some("true")] { (title) }
                        }
                    }
                }
            }
            @if sets.items.is_empty() {
                (empty_state("No rules yet", "They are checked after a client's own rules, and before those of the chain.", &html! {}))
            } @else { (table("Rules", &["Name", "Rules", "Changed"], &rows)) }
            @if !sets.next_page_token.is_empty() { p { (link(&urls::with(&query.url("/groups", &query.kind, ""), &[("after", &sets.next_page_token)]), "Next")) } }
        }
    };
    let lead = html! { span { "Rules that several clients share" @if !query.namespace.is_empty() { ", in the namespace " strong { (query.namespace) } } "." } };
    let add = primary_link(
        &query.url("/groups/rules", &query.kind, ""),
        "Add rules",
        session.why_disabled(op::SetRuleSets),
    );
    Ok(session.page(
        DashboardPage::new(Section::Users, "Groups", body)
            .breadcrumbs([("/users", "Users")])
            .lead(lead)
            .actions(add),
    ))
}

/// `GET /groups/rules`.
pub(crate) async fn form(session: Session, Query(query): Query<RuleSetQuery>) -> Result<Response, PageError> {
    let call = session.call(op::ListRuleSets, query.chain())?;
    let set = match session
        .admin()
        .get_rule_set(&call, &query.namespace, query.kind(), &query.name)
    {
        Err(AdminError::NotFound { .. }) => Default::default(),
        set => set?,
    };
    Ok(page(
        &session,
        &query,
        set.revision,
        &FormData::new(&[("name", &query.name), ("rules", &rule_lines(&set.acl))]),
        &FormErrors::default(),
    ))
}

fn page(session: &Session, query: &RuleSetQuery, revision: u64, form: &FormData, errors: &FormErrors) -> Response {
    let why_disabled = session.why_disabled(op::SetRuleSets);
    let list = query.url("/groups", &query.kind, "");
    let errors = &errors.at_controls(&[("acl", "rules"), ("name", "name")]);
    let body = html! {
        (errors.summary())
        form.form method="post" action=(query.url("/groups/rules", &query.kind, &query.name)) data-guard {
            (hidden("revision", &revision.to_string()))
            @if query.name.is_empty() && query.kind() != RuleSetKind::Namespace {
                (text(Field::new("name", "Name").value(form.text("name")).required().errors(errors)))
            } @else { (hidden("name", &query.name)) }
            (rules_field(form, errors, why_disabled.is_some()))
            div.foot { (Button::primary("Save rules").disabled(why_disabled)) (link(&list, "Cancel")) }
        }
    };
    let name = if query.kind() == RuleSetKind::Namespace {
        &query.namespace
    } else {
        &query.name
    };
    let title = if name.is_empty() {
        format!("Rules of a {}", query.kind().noun())
    } else {
        format!("Rules of {name}")
    };
    session.page(
        DashboardPage::new(Section::Users, &title, body)
            .breadcrumbs([(list, "Groups")])
            .lead(html! { "To delete them, save an empty list." })
            .refused(!errors.is_empty()),
    )
}

/// `POST /groups/rules`.
pub(crate) async fn save(
    session: Session,
    Query(query): Query<RuleSetQuery>,
    input: FormData,
) -> Result<Response, PageError> {
    let mut revision = input.number("revision").unwrap_or_default();
    let mut errors = FormErrors::default();
    let call = session
        .call(op::SetRuleSets, query.chain())?
        .if_revision(Some(revision));
    let sets = vec![NewRuleSet {
        kind: query.kind(),
        name: input.text("name").to_owned(),
        acl: read_rules(&input, &mut errors),
    }];
    if errors.is_empty() {
        let flash = match session.admin().empty_group_hint(&call, &query.namespace, &sets).await {
            Some(hint) => Flash::warning(format!("Rules saved. {hint}")),
            None => Flash::new("Rules saved."),
        };
        errors = match session
            .admin()
            .set_rule_sets(&call, &query.namespace, sets, false)
            .await
        {
            Ok(_) => return Ok(flash.redirect(&query.url("/groups", &query.kind, ""))),
            Err(AdminError::RevisionMismatch { actual, .. }) => {
                revision = actual;
                FormErrors::general("This name has other rules by now. Save again to replace them.")
            }
            Err(error @ AdminError::Forbidden(_)) => return Err(error.into()),
            Err(error) => FormErrors::from(&error),
        };
    }
    Ok(page(&session, &query, revision, &input, &errors))
}

/// Adds a hint to the message about a saved user for each of its groups that has no rules.
pub(crate) fn warn_of_groups_without_rules(session: &Session, mut flash: Flash, user: &User) -> Flash {
    let owner = user.key.owner();
    let Ok(call) = session.call(op::ListRuleSets, ChainName(owner.chain().to_owned())) else {
        return flash;
    };
    for group in &user.groups {
        let rules = session
            .admin()
            .get_rule_set(&call, owner.namespace(), RuleSetKind::Group, group);
        if matches!(rules, Err(AdminError::NotFound { .. })) {
            flash.add_warning(&format!("The group “{group}” has no rules, so it has no effect."));
        }
    }
    flash
}
