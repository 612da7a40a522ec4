//! The page of one group, user name, client ID or namespace.

use axum::extract::Query;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_model::auth::{RuleSet, RuleSetKind};
use portcullis_server::admin::{AdminError, Consequence, op};
use portcullis_store::command::NewRuleSet;

use super::members::{DatabaseChoice, MemberPage};
use super::rule_editor::{editor, mode_button, row_actions};
use super::shown::{heading, stored_rule};
use crate::changes::recent;
use crate::form::FormData;
use crate::rules::groups::RuleSetQuery;
use crate::rules::permissions::{read_rules, rule_lines};
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Button, Field, FormErrors, Tone, banner, format, hidden, link, menu, radio_buttons, text};
use crate::urls;
use crate::users::query::UserListQuery;
use crate::web::flash::{Flash, plain_warning};
use crate::web::page_error::PageError;
use crate::web::request::Session;

struct SetPage<'a> {
    session: &'a Session,
    query: RuleSetQuery,
    /// A name without rules has the empty set.
    set: RuleSet,
    /// Only a group has members.
    members: Option<MemberPage>,
}

/// `GET /groups/rules`.
pub(crate) async fn show(
    session: Session,
    Query(query): Query<RuleSetQuery>,
    Query(choice): Query<DatabaseChoice>,
    Query(list): Query<UserListQuery>,
) -> Result<Response, PageError> {
    let page = SetPage::load(&session, query, &choice, list).await?;
    let form = FormData::new(&[("rules", &rule_lines(&page.set.acl)), ("kind", &page.query.kind)]);
    Ok(page.render(page.set.revision, &form, &FormErrors::default()))
}

/// `POST /groups/rules`. An empty list deletes the rules.
pub(crate) async fn save(
    session: Session,
    Query(query): Query<RuleSetQuery>,
    input: FormData,
) -> Result<Response, PageError> {
    let mut revision = input.number("revision").unwrap_or_default();
    let call = session
        .call(op::SetRuleSets, query.chain())?
        .if_revision(Some(revision));
    let mut target = query.clone();
    target.name = input.text("name").to_owned();
    if let Some(kind) = input.filled("kind") {
        target.kind = kind.to_owned();
    }
    let mut errors = FormErrors::default();
    let acl = read_rules(&input, &mut errors);
    let deletes = acl.is_empty();
    if errors.is_empty() && deletes && revision == 0 {
        errors = FormErrors::general("Enter at least one rule.");
    }
    if errors.is_empty() {
        let sets = vec![NewRuleSet {
            kind: target.kind(),
            name: target.name.clone(),
            acl,
        }];
        if deletes && input.has("ask") {
            let consequences = session
                .admin()
                .previews
                .preview_rule_sets(&call, &query.namespace, sets)?;
            return Ok(confirm_deletion(&session, &target, revision, &consequences));
        }
        errors = match session
            .admin()
            .rules
            .set_rule_sets(&call, &query.namespace, sets, false)
            .await
        {
            Ok(_) if deletes => return Ok(Flash::new("Rules deleted.").redirect(&target.permissions_url())),
            Ok(saved) => {
                return Ok(Flash::new("Rules saved.")
                    .with_warnings(&saved.warnings)
                    .redirect(&target.page_url()));
            }
            Err(AdminError::RevisionMismatch { actual, .. }) => {
                revision = actual;
                FormErrors::general("This name has other rules by now. Save again to replace them.")
            }
            Err(error @ AdminError::Forbidden(_)) => return Err(error.into()),
            Err(error) => FormErrors::from(&error),
        };
    }
    let page = SetPage::load(&session, query, &DatabaseChoice::default(), UserListQuery::default()).await?;
    Ok(page.render(revision, &input, &errors))
}

/// The group, the name or the namespace. It is empty in the form for a new one.
fn subject(query: &RuleSetQuery) -> &str {
    if query.kind() == RuleSetKind::Namespace {
        &query.namespace
    } else {
        &query.name
    }
}

fn confirm_deletion(session: &Session, query: &RuleSetQuery, revision: u64, consequences: &[Consequence]) -> Response {
    let effect = html! {
        @for loss in consequences { strong { (plain_warning(&loss.to_string())) } " " }
        "The later rules then decide for its clients, also about the topics that these rules deny."
    };
    let body = html! {
        (banner(Tone::Warn, &effect, None))
        form.actions method="post" action=(query.page_url()) {
            (hidden("revision", &revision.to_string())) (hidden("name", &query.name))
            (Button::danger("Delete rules")) (link(&query.page_url(), "Cancel"))
        }
    };
    let title = format!("Delete the rules of {}?", subject(query));
    session.page(
        DashboardPage::new(Section::Permissions, &title, body).breadcrumbs([(query.permissions_url(), "Permissions")]),
    )
}

impl<'a> SetPage<'a> {
    async fn load(
        session: &'a Session,
        mut query: RuleSetQuery,
        choice: &DatabaseChoice,
        list: UserListQuery,
    ) -> Result<Self, PageError> {
        let call = session.call(op::ListRuleSets, query.chain())?;
        query.namespace = call.namespace(&query.namespace)?;
        let set = match session
            .admin()
            .rules
            .get_rule_set(&call, &query.namespace, query.kind(), &query.name)
        {
            Err(AdminError::NotFound { .. }) => RuleSet::default(),
            set => set?,
        };
        let mut members = None;
        if query.kind() == RuleSetKind::Group && !query.name.is_empty() {
            members = Some(MemberPage::load(session, &query, choice, list).await?);
        }
        Ok(Self {
            session,
            query,
            set,
            members,
        })
    }

    fn render(&self, revision: u64, form: &FormData, errors: &FormErrors) -> Response {
        let query = &self.query;
        let body = html! {
            (errors.at_controls(&[("acl", "rules"), ("name", "name")]).summary())
            @if self.session.may(op::SetRuleSets) { (self.rules_form(revision, form, errors)) } @else { (self.rules_to_read()) }
            @if let Some(members) = &self.members {
                div.columns {
                    (members.section(self.session, query))
                    div { (recent::of_group(self.session, query.chain().name(), &query.namespace, &query.name)) }
                }
            }
        };
        let title = match (subject(query), query.kind()) {
            ("", RuleSetKind::Group) => "Add a group",
            ("", _) => "Add rules for a name",
            (name, _) => name,
        };
        let mut page = DashboardPage::new(Section::Permissions, title, body)
            .breadcrumbs([
                (query.permissions_url(), "Permissions"),
                (query.list_url(), query.list_title()),
            ])
            .script("rules.mjs")
            .refused(!errors.is_empty());
        if !subject(query).is_empty() {
            page = page.lead(self.lead()).actions(self.actions());
        }
        self.session.page(page)
    }

    fn lead(&self) -> Markup {
        let query = &self.query;
        html! { span {
            (format::count_of(self.set.acl.len() as u64, "rule")) " for "
            @match &self.members {
                Some(members) => (format::count_of(members.total(), "member")),
                None => { "the clients with this " (query.kind().noun()) },
            }
            ", in the chain " (query.chain().name())
            @if !query.namespace.is_empty() && query.kind() != RuleSetKind::Namespace { " and the namespace " strong { (query.namespace) } }
            "."
        } }
    }

    fn actions(&self) -> Markup {
        let query = &self.query;
        let first_member = self.members.as_ref().and_then(MemberPage::first);
        let client = match (query.kind(), first_member) {
            (RuleSetKind::ClientId, _) => vec![("clientid", query.name.as_str())],
            (RuleSetKind::Username, _) => vec![("username", query.name.as_str())],
            (_, Some(member)) => vec![
                ("username", member.names.username),
                ("clientid", member.names.client_id),
            ],
            (_, None) => Vec::new(),
        };
        let delete = html! {
            form method="post" action=(query.page_url()) {
                (hidden("revision", &self.set.revision.to_string())) (hidden("name", &query.name)) (hidden("ask", "true"))
                (Button::new("Delete rules…").disabled(self.session.why_disabled(op::SetRuleSets)))
            }
        };
        html! {
            (link(&urls::with(&query.permissions_url(), &client), "Check a topic"))
            @if !self.set.acl.is_empty() { (menu(subject(query), &delete)) }
        }
    }

    fn rules_heading(action: &Markup) -> Markup {
        heading(
            "Rules",
            "The first match decides. A client’s own rules come before these.",
            action,
        )
    }

    fn rules_to_read(&self) -> Markup {
        html! { section {
            (Self::rules_heading(&html! {}))
            ol.rows role="list" { @for rule in &self.set.acl { li { (stored_rule(rule)) } } }
        } }
    }

    fn rules_form(&self, revision: u64, form: &FormData, errors: &FormErrors) -> Markup {
        let query = &self.query;
        let save = match self.members.as_ref().map_or(0, MemberPage::total) {
            0 => "Save rules".to_owned(),
            members => format!("Save for {}", format::count_of(members, "member")),
        };
        let kinds = [("username", "Username"), ("client", "Client ID")];
        html! {
            form id="rule-form" method="post" action=(query.page_url()) data-guard data-saved=(rule_lines(&self.set.acl)) {
                (hidden("revision", &revision.to_string())) (hidden("ask", "true"))
                @if subject(query).is_empty() {
                    div.fields {
                        @if query.kind() != RuleSetKind::Group { (radio_buttons(Field::new("kind", "Kind").value(form.text("kind")), &kinds)) }
                        (text(Field::new("name", "Name").value(form.text("name")).required().errors(errors)))
                    }
                } @else { (hidden("name", &query.name)) }
                (Self::rules_heading(&mode_button()))
                (editor(form, errors, self.members.as_ref().and_then(MemberPage::first)))
                div.actions {
                    (row_actions())
                    (Button::primary(&save).disabled(self.session.why_disabled(op::SetRuleSets)))
                }
            }
        }
    }
}
