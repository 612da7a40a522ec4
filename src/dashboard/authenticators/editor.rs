//! Adds and edits authenticators with one form: test, try a login, save.

use std::collections::HashMap;
use std::sync::Arc;

use axum::extract::{FromRequestParts, Path, Query};
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use maud::{Markup, html};
use portcullis_backends::BackendInfo;
use portcullis_model::auth::{AuthenticatorKey, AuthenticatorRecord};
use portcullis_server::admin::{AdminError, AuthenticatorDraft, Call, NodeTest, Policy, op, test_warnings};
use portcullis_server::words;
use portcullis_store::VersionedObject;
use serde_json::Value;

use super::backend_status::{AuthenticatorDetails, node_line, on_node};
use super::details::Tab;
use super::drafts::Draft;
use super::settings_form::{AuthenticatorForm, draft_patch, read_draft, stored_draft};
use super::types::{chain_lead, is_in_use};
use super::{drafts, warnings};
use crate::app_state::AppState;
use crate::changes::versions::difference_table;
use crate::form::FormData;
use crate::logins::try_login;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Button, FormErrors, Tone, backend_icon, banner, format, hidden, link, with_code};
use crate::urls;
use crate::urls::ChainQuery;
use crate::web::flash::Flash;
use crate::web::page_error::PageError;
use crate::web::request::Session;

/// The form of `/authenticators/new/{mechanism}/{backend}` or `/authenticators/{id}/settings`.
pub(crate) struct Editor {
    session: Session,
    kind: &'static BackendInfo,
    chain: String,
    stored: Option<AuthenticatorDetails>,
}

/// What the form shows.
#[derive(Default)]
struct EditorState {
    draft: Draft,
    errors: FormErrors,
    tests: Vec<NodeTest>,
    /// The operator must confirm these warnings before the draft is saved.
    warnings: Vec<String>,
    /// What another operator has changed since the form was opened.
    conflict: Option<Markup>,
    /// The id of the last attempt to save, if its outcome is unknown.
    request_id: Option<String>,
}

/// The button that has submitted the form.
#[derive(Clone, Copy, PartialEq, Eq)]
enum EditorAction {
    Edit,
    Test,
    TryLogin,
    Save,
    SaveAnyway,
    SaveSwitchedOff,
}

impl EditorAction {
    fn read(input: &FormData) -> Self {
        match input.text("action") {
            drafts::EDIT => Self::Edit,
            "test" => Self::Test,
            "try" => Self::TryLogin,
            "save-anyway" => Self::SaveAnyway,
            "save-off" => Self::SaveSwitchedOff,
            _ => Self::Save,
        }
    }
}

/// A submitted form.
struct Submission {
    state: EditorState,
    /// Whether the operator has confirmed the warnings about this draft.
    is_confirmed: bool,
    request_id: String,
}

impl FromRequestParts<Arc<AppState>> for Editor {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, app: &Arc<AppState>) -> Result<Self, Response> {
        let (session, Path(path), Query(query)) =
            <(_, Path<_>, Query<ChainQuery>)>::from_request_parts(parts, app).await?;
        Self::new(session, &path, query.name().to_owned()).map_err(IntoResponse::into_response)
    }
}

/// Shows the form, with the draft in the query if there is one.
pub(crate) async fn form(editor: Editor, Query(query): Query<FormData>) -> Result<Response, PageError> {
    editor.open(query.text("draft"))
}

/// Tests, tries or saves the submitted form.
pub(crate) async fn submit(editor: Editor, input: FormData) -> Result<Response, PageError> {
    let session = &editor.session;
    session.require(editor.operation())?;
    let action = EditorAction::read(&input);
    if action == EditorAction::Edit {
        return editor.open(input.text("draft"));
    }

    let Submission {
        mut state,
        is_confirmed,
        request_id,
    } = editor.read(&input, action);
    if !state.errors.is_empty() {
        return editor.show_again(&state);
    }

    let error = match action {
        EditorAction::Test => editor.test(&mut state).await.err(),
        EditorAction::TryLogin => match session
            .admin()
            .authenticators
            .check_authenticator(state.draft.wanted.clone())
        {
            Ok(()) => return Ok(try_login::go_to_form(session, &session.seal_draft(&state.draft)?)),
            Err(error) => Some(error),
        },
        _ => match editor.save(&mut state, request_id.clone(), is_confirmed).await {
            Ok(Some(saved)) => return Ok(saved),
            Ok(None) => None,
            Err(error) => Some(error),
        },
    };
    if let Some(error) = error {
        editor.show_error(&mut state, &error, request_id);
    }
    editor.show_again(&state)
}

impl Editor {
    fn new(session: Session, path: &HashMap<String, String>, chain: String) -> Result<Self, PageError> {
        let stored = match path.get("id") {
            Some(id) => {
                let key = AuthenticatorKey {
                    chain: chain.clone(),
                    id: id.clone(),
                };
                Some(session.authenticator(&key)?)
            }
            None => {
                session.require(op::CreateAuthenticator)?;
                None
            }
        };
        let segment = |name| {
            path.get(name)
                .filter(|text| *text != urls::NO_BACKEND)
                .map_or("", String::as_str)
        };
        let kind = match &stored {
            Some(stored) => portcullis_backends::kind(&stored.view.record.mechanism, &stored.view.record.backend),
            None => portcullis_backends::kind(segment("mechanism"), segment("backend")),
        };
        Ok(Self {
            kind: kind.ok_or_else(PageError::no_such_page)?,
            session,
            chain,
            stored,
        })
    }

    /// The stored authenticator; `None` for a new one.
    fn record(&self) -> Option<&AuthenticatorRecord> {
        Some(&self.stored.as_ref()?.view.record)
    }

    /// The operation that saves the form.
    fn operation(&self) -> Policy {
        match self.stored {
            Some(_) => op::UpdateAuthenticator.into(),
            None => op::CreateAuthenticator.into(),
        }
    }

    fn url(&self) -> String {
        match &self.stored {
            Some(stored) => urls::authenticator(stored.key(), "/settings"),
            None => urls::new_of_type(&self.chain, self.kind.mechanism, self.kind.backend),
        }
    }

    fn key(&self, id: &str) -> AuthenticatorKey {
        AuthenticatorKey {
            chain: self.chain.clone(),
            id: id.to_owned(),
        }
    }

    fn open(&self, sealed: &str) -> Result<Response, PageError> {
        let draft = match self.session.open_draft(sealed) {
            Some(draft) => draft,
            None if sealed.is_empty() => self.initial_draft(),
            None => return Ok(Flash::warning("The draft has expired. Nothing was saved.").redirect(&self.url())),
        };
        let state = EditorState {
            draft,
            ..EditorState::default()
        };
        Ok(self.page(&state, sealed))
    }

    fn show_again(&self, state: &EditorState) -> Result<Response, PageError> {
        Ok(self.page(state, &self.session.seal_draft(&state.draft)?))
    }

    fn read(&self, input: &FormData, action: EditorAction) -> Submission {
        let shown = self.session.open_draft(input.text("draft"));
        let stored = self.record();
        let id = stored.map_or(input.text("id").trim(), |record| &record.key.id);
        let earlier_request_id = input.text("request_id");
        let mut errors = FormErrors::default();
        let mut wanted = read_draft(input, self.kind, self.key(id), shown.as_ref(), stored, &mut errors);
        // After an unknown outcome, the other authenticator may be this one.
        if id.is_empty() && earlier_request_id.is_empty() && self.needs_name() {
            errors.add("id", "is required, because this chain already has one of this type");
        }

        // A confirmation and a request id hold only for the draft that the page has shown.
        let is_as_shown = shown.is_some_and(|shown| shown.wanted == wanted);
        let request_id = if is_as_shown && !earlier_request_id.is_empty() {
            earlier_request_id.to_owned()
        } else {
            uuid::Uuid::new_v4().to_string()
        };

        if action == EditorAction::SaveSwitchedOff {
            wanted.enabled = Some(false);
        }
        let base = stored.map(|record| input.number("revision").unwrap_or(record.revision));
        Submission {
            state: EditorState {
                draft: Draft { wanted, base },
                errors,
                ..EditorState::default()
            },
            is_confirmed: is_as_shown && action == EditorAction::SaveAnyway,
            request_id,
        }
    }

    fn needs_name(&self) -> bool {
        self.stored.is_none() && is_in_use(self.session.admin(), &self.chain, self.kind)
    }

    fn initial_draft(&self) -> Draft {
        if let Some(record) = self.record() {
            return Draft {
                wanted: stored_draft(record),
                base: Some(record.revision),
            };
        }
        let settings = self.kind.schema.get("x-initial").and_then(Value::as_object);
        let wanted = AuthenticatorDraft {
            settings: settings.cloned().unwrap_or_default(),
            ..AuthenticatorDraft::default()
        };
        Draft { wanted, base: None }
    }

    async fn test(&self, state: &mut EditorState) -> Result<(), AdminError> {
        let wanted = state.draft.wanted.clone();
        let call = self.session.form_call(op::TestAuthenticator, wanted.key())?;
        state.tests = self
            .session
            .admin()
            .authenticators
            .test_authenticator(&call, wanted)
            .await?;
        Ok(())
    }

    /// Saves the draft. Returns `None` if the operator must first see a conflict or confirm warnings.
    async fn save(
        &self,
        state: &mut EditorState,
        request_id: String,
        is_confirmed: bool,
    ) -> Result<Option<Response>, AdminError> {
        let Some(record) = self.record() else {
            if !is_confirmed && self.find_warnings(state).await? {
                return Ok(None);
            }
            return self.create(state.draft.wanted.clone(), request_id).await.map(Some);
        };
        if Some(record.revision) > state.draft.base {
            self.show_conflict(state, record.revision);
            return Ok(None);
        }

        let call = self.session.form_call(op::UpdateAuthenticator, record.key.clone())?;
        if self
            .session
            .admin()
            .authenticators
            .is_unchanged_by(&call, draft_patch(&state.draft.wanted))
        {
            let flash = Flash::new("Nothing has changed, so nothing was saved.");
            return Ok(Some(flash.redirect(&urls::authenticator(call.target(), ""))));
        }
        if !is_confirmed && self.find_warnings(state).await? {
            return Ok(None);
        }

        let call = call.request_id(request_id).if_revision(state.draft.base);
        self.update(&call, record, &state.draft.wanted).await.map(Some)
    }

    async fn create(&self, wanted: AuthenticatorDraft, request_id: String) -> Result<Response, AdminError> {
        let call = self.session.form_call(op::CreateAuthenticator, wanted.key())?;
        let call = call.request_id(request_id);
        let created = self
            .session
            .admin()
            .authenticators
            .create_authenticator(&call, wanted)
            .await?;

        let name = words::authenticator(&created.record.key.id);
        let switched_off = if created.record.enabled {
            ""
        } else {
            " and switched off"
        };
        let as_sentence = |warning: &String| words::sentence(&words::with_labels(warning));
        let warnings: Vec<_> = created.warnings.iter().map(as_sentence).collect();
        let flash = Flash::new(format!("{name} is added{switched_off}.")).with_warnings(&warnings);
        Ok(flash.redirect(&urls::chain(&self.chain)))
    }

    async fn update(
        &self,
        call: &Call<op::UpdateAuthenticator>,
        before: &AuthenticatorRecord,
        wanted: &AuthenticatorDraft,
    ) -> Result<Response, AdminError> {
        let admin = self.session.admin();
        let after = admin
            .authenticators
            .update_authenticator(call, draft_patch(wanted))
            .await?
            .record;

        let undo = format!("/changes/{}/restore/{}", after.revision, before.revision);
        let flash = Flash::new(format!("{} is saved.", words::authenticator(&before.key.id))).with_undo(undo, &[]);
        Ok(flash.redirect(&urls::authenticator(&before.key, "")))
    }

    /// Tests the draft, and puts its warnings into `state`. Returns whether there are any.
    async fn find_warnings(&self, state: &mut EditorState) -> Result<bool, AdminError> {
        let admin = self.session.admin();
        let is_enabled = match self.record() {
            Some(record) => record.enabled,
            None => state.draft.wanted.enabled != Some(false),
        };
        // Changes go on while the audit files refuse tests.
        if is_enabled && !admin.context.audit.refuses_calls() {
            self.test(state).await?;
        }

        let wanted = &state.draft.wanted;
        let key = self.key(&wanted.id);
        state
            .warnings
            .extend(warnings::of_tests(admin, &key, wanted, &state.tests));
        state.warnings.extend(test_warnings(&state.tests));
        if let Some(stored) = &self.stored {
            state.warnings.extend(warnings::of_change(admin, stored, wanted));
        }
        Ok(!state.warnings.is_empty())
    }

    fn show_error(&self, state: &mut EditorState, error: &AdminError, request_id: String) {
        match error {
            AdminError::RevisionMismatch { actual, .. } => self.show_conflict(state, *actual),
            AdminError::AlreadyExists { .. } => state.errors.add("id", "is already used in this chain"),
            AdminError::Unavailable { unknown: true, .. } => {
                state.errors = FormErrors::from(error);
                state.request_id = Some(request_id);
            }
            _ => state.errors = FormErrors::from(error),
        }
    }

    /// The form keeps this operator's values. The next save replaces the revision `actual`.
    fn show_conflict(&self, state: &mut EditorState, actual: u64) {
        let object = VersionedObject::Authenticator(self.key(&state.draft.wanted.id));
        let opened_at = state.draft.base.replace(actual);
        let versions = self.session.admin().versions(&object, opened_at);
        let theirs = versions.unwrap_or_default().into_iter().next().unwrap_or_default();
        let text = html! { "This authenticator has changed since you opened it. Save again to replace these changes with your form." };
        state.conflict = Some(html! {
            div.stack tabindex="-1" data-focus { (banner(Tone::Warn, &text, Some(link(&self.url(), "Discard mine")))) (difference_table(&theirs.differences)) }
        });
    }

    fn page(&self, state: &EditorState, sealed: &str) -> Response {
        let session = &self.session;
        let record = self.record();
        let why_disabled = session.why_disabled(self.operation());
        let button = |button: Button<'static>, action| button.value("action", action).disabled(why_disabled);
        let form = AuthenticatorForm {
            kind: self.kind,
            draft: &state.draft.wanted,
            errors: &state.errors,
            stored: record,
            needs_name: self.needs_name(),
            is_read_only: why_disabled.is_some(),
        };
        let test = html! {
            section.test aria-label="Test" tabindex="-1" data-focus[!state.tests.is_empty() && state.warnings.is_empty()] {
                div.actions { (button(Button::new("Test on all nodes"), "test")) @if !self.kind.is_rule_source() { (button(Button::new("Try a login"), "try")) } }
                ul.node-list role="list" { @for test in &state.tests {
                    @match &test.result {
                        Ok((health, took)) => (node_line(test.node, on_node(Some(health)), &format::latency(*took))),
                        Err(_) => (node_line(test.node, on_node(None), "")),
                    }
                } }
            }
        };
        let body = html! {
            @if let Some(conflict) = &state.conflict { (conflict) }
            // After a request whose result is unknown, the form has its id.
            @if !state.errors.is_empty() && state.request_id.is_none() { p { strong { "Not saved." } } }
            form.editor method="post" action=(self.url()) data-guard {
                (hidden("draft", sealed)) (hidden("request_id", state.request_id.as_deref().unwrap_or_default())) (hidden("revision", &state.draft.base.unwrap_or(0).to_string()))
                (form.render(&test))
                div.actions {
                    (button(Button::primary(if record.is_some() { "Save settings" } else if self.kind.is_rule_source() { "Create source" } else { "Create authenticator" }), "save"))
                    (link(&urls::chain(&self.chain), "Cancel"))
                    @if let Some(why) = why_disabled { span.muted { (why) } }
                }
                // Below the first button, so that a double click confirms nothing.
                @if !state.warnings.is_empty() {
                    div.stack tabindex="-1" data-focus {
                        p { strong { "Not saved yet." } }
                        @for warning in &state.warnings { (banner(Tone::Warn, &with_code(&words::with_labels(warning)), None)) }
                        div.actions {
                            (button(Button::new(if record.is_some() { "Save anyway" } else { "Create anyway" }), "save-anyway"))
                            @if record.is_none() { (button(Button::new("Create switched off"), "save-off")) }
                        }
                    }
                }
            }
        };

        let title = format!("Add {}", self.kind.title);
        let page = match &self.stored {
            Some(stored) => stored.page(session, Tab::Settings, stored.name(), &body),
            None => DashboardPage::new(Section::Authenticators, &title, body)
                .title_icon(backend_icon(self.kind.mechanism, self.kind.backend))
                .lead(chain_lead(session.admin(), &self.chain))
                .breadcrumbs([
                    (urls::chain(&self.chain), "Authenticators"),
                    super::types::page_of(&self.chain, self.kind),
                ]),
        };
        session.page(page.refused(!state.errors.is_empty() || !state.warnings.is_empty() || state.conflict.is_some()))
    }
}
