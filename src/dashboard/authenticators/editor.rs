//! Adds and edits authenticators with one form: test, try a login, save.

use std::collections::HashMap;
use std::sync::Arc;

use axum::extract::{FromRequestParts, Path, Query};
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use maud::{Markup, html};
use portcullis_backends::BackendInfo;
use portcullis_model::auth::{AuthenticatorKey, OnFailure};
use portcullis_server::admin::{AdminError, AuthenticatorDraft, EffectiveChain, NodeTest, Policy, op};
use portcullis_server::words;
use portcullis_store::VersionedObject;
use serde_json::Value;

use super::backend_status::{node_line, on_node};
use super::details::{AuthenticatorDetails, Tab};
use super::drafts;
use super::drafts::Draft;
use super::settings_form::{AuthenticatorForm, draft_patch, read_draft, stored_draft};
use super::types::{chain_lead, is_in_use};
use crate::app_state::AppState;
use crate::changes::versions::difference_table;
use crate::form::FormData;
use crate::logins::try_login;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Button, FormErrors, Tone, backend_icon, banner, format, hidden, link, node_names, with_code};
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
    /// The operator must confirm these before the draft is saved.
    warnings: Vec<String>,
    /// What another operator has changed since the form was opened.
    conflict: Option<Markup>,
    /// Set after an attempt with an unknown outcome.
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

/// `GET`, also with a draft.
pub(crate) async fn form(editor: Editor, Query(query): Query<FormData>) -> Result<Response, PageError> {
    editor.open(query.text("draft"))
}

/// `POST`.
pub(crate) async fn submit(editor: Editor, input: FormData) -> Result<Response, PageError> {
    let session = &editor.session;
    let action = input.text("action");
    session.require(editor.operation())?;
    if action == drafts::EDIT {
        return editor.open(input.text("draft"));
    }
    let before = session.open_draft(input.text("draft"));
    let stored = editor.stored.as_ref().map(|stored| &stored.view.record);
    let id = stored.map_or(input.text("id").trim(), |record| &record.key.id);
    let (mut wanted, mut errors) = read_draft(&input, editor.kind, (&editor.chain, id), before.as_ref(), stored);
    // After an unknown outcome, the other authenticator may be this one.
    if id.is_empty() && input.text("request_id").is_empty() && editor.needs_name() {
        errors.add("id", "is required, because this chain already has one of this type");
    }
    // A confirmation and a request id hold only for the draft that the page has shown.
    let is_same = before.is_some_and(|before| before.wanted == wanted);
    if action == "save-off" {
        wanted.enabled = Some(false);
    }
    let base = stored.map(|record| input.number("revision").unwrap_or(record.revision));
    let mut state = EditorState {
        draft: Draft { wanted, base },
        errors,
        ..EditorState::default()
    };
    let request_id = Some(input.text("request_id")).filter(|id| is_same && !id.is_empty());
    let request_id = request_id.map_or_else(|| uuid::Uuid::new_v4().to_string(), str::to_owned);
    let result = match action {
        _ if !state.errors.is_empty() => Ok(None),
        "test" => editor.test(&mut state).await.map(|()| None),
        "try" => match session.admin().check_authenticator(state.draft.wanted.clone()) {
            Ok(()) => return Ok(try_login::go_to_form(session, &session.seal_draft(&state.draft)?)),
            Err(error) => Err(error),
        },
        _ => {
            editor
                .save(&mut state, request_id.clone(), is_same && action == "save-anyway")
                .await
        }
    };
    match result {
        Ok(Some(saved)) => return Ok(saved),
        Ok(None) => {}
        Err(AdminError::RevisionMismatch { actual, .. }) => editor.show_conflict(&mut state, actual),
        Err(AdminError::AlreadyExists { .. }) => state.errors.add("id", "is already used in this chain"),
        Err(error) => {
            state.errors = FormErrors::from(&error);
            if matches!(error, AdminError::Unavailable { unknown: true, .. }) {
                state.request_id = request_id;
            }
        }
    }
    Ok(editor.page(&state, &session.seal_draft(&state.draft)?))
}

impl Editor {
    fn new(session: Session, path: &HashMap<String, String>, chain: String) -> Result<Self, PageError> {
        let stored = path
            .get("id")
            .map(|id| {
                session.authenticator(&AuthenticatorKey {
                    chain: chain.clone(),
                    id: id.clone(),
                })
            })
            .transpose()?;
        let segment = |name| {
            path.get(name)
                .filter(|text| *text != urls::NO_BACKEND)
                .map_or("", String::as_str)
        };
        let kind = match &stored {
            Some(stored) => portcullis_backends::kind(&stored.view.record.mechanism, &stored.view.record.backend),
            None => session
                .require(op::CreateAuthenticator)
                .map(|()| portcullis_backends::kind(segment("mechanism"), segment("backend")))?,
        };
        Ok(Self {
            kind: kind.ok_or_else(PageError::no_such_page)?,
            session,
            chain,
            stored,
        })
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
        let draft = match (self.session.open_draft(sealed), &self.stored) {
            (Some(draft), _) => draft,
            (None, _) if !sealed.is_empty() => {
                return Ok(Flash::warning("The draft has expired. Nothing was saved.").redirect(&self.url()));
            }
            (None, Some(stored)) => Draft {
                wanted: stored_draft(&stored.view.record),
                base: Some(stored.view.record.revision),
            },
            (None, None) => Draft {
                wanted: self.initial_draft(),
                base: None,
            },
        };
        Ok(self.page(
            &EditorState {
                draft,
                ..EditorState::default()
            },
            sealed,
        ))
    }

    fn needs_name(&self) -> bool {
        self.stored.is_none() && is_in_use(self.session.admin(), &self.chain, self.kind)
    }

    fn initial_draft(&self) -> AuthenticatorDraft {
        AuthenticatorDraft {
            settings: self
                .kind
                .schema
                .get("x-initial")
                .and_then(Value::as_object)
                .cloned()
                .unwrap_or_default(),
            ..AuthenticatorDraft::default()
        }
    }

    async fn test(&self, state: &mut EditorState) -> Result<(), AdminError> {
        let wanted = state.draft.wanted.clone();
        let call = self.session.form_call(op::TestAuthenticator, wanted.key())?;
        state.tests = self.session.admin().test_authenticator(&call, wanted).await?;
        Ok(())
    }

    /// `None` if the operator must confirm first.
    async fn save(
        &self,
        state: &mut EditorState,
        request_id: String,
        is_confirmed: bool,
    ) -> Result<Option<Response>, AdminError> {
        let admin = self.session.admin();
        let wanted = state.draft.wanted.clone();
        let record = self.stored.as_ref().map(|stored| &stored.view.record);
        if let Some(record) = record.filter(|record| Some(record.revision) > state.draft.base) {
            self.show_conflict(state, record.revision);
            return Ok(None);
        }
        let update = record
            .map(|record| self.session.form_call(op::UpdateAuthenticator, record.key.clone()))
            .transpose()?;
        if let Some(call) = update
            .as_ref()
            .filter(|call| admin.is_unchanged_by(call, draft_patch(&wanted)))
        {
            let flash = Flash::new("Nothing has changed, so nothing was saved.");
            return Ok(Some(flash.redirect(&urls::authenticator(call.target(), ""))));
        }
        if !is_confirmed {
            // Changes go on while the audit files refuse tests.
            if record.map_or(wanted.enabled != Some(false), |record| record.enabled) && !admin.audit.refuses_calls() {
                self.test(state).await?;
            }
            state.warnings = self.warnings(&wanted, &state.tests);
            if !state.warnings.is_empty() {
                return Ok(None);
            }
        }
        let Some((before, call)) = record.zip(update) else {
            let call = self.session.form_call(op::CreateAuthenticator, wanted.key())?;
            let record = admin
                .create_authenticator(&call.request_id(request_id), wanted)
                .await?
                .record;
            let text = format!(
                "{} is added{}.",
                words::authenticator(&record.key.id),
                if record.enabled { "" } else { " and switched off" }
            );
            return Ok(Some(Flash::new(text).redirect(&urls::chain(&self.chain))));
        };
        let call = call.request_id(request_id).if_revision(state.draft.base);
        let after = admin.update_authenticator(&call, draft_patch(&wanted)).await?.record;
        let undo = format!("/changes/{}/restore/{}", after.revision, before.revision);
        let flash = Flash::new(format!("{} is saved.", words::authenticator(&before.key.id))).with_undo(undo, &[]);
        Ok(Some(flash.redirect(&urls::authenticator(&before.key, ""))))
    }

    fn warnings(&self, wanted: &AuthenticatorDraft, tests: &[NodeTest]) -> Vec<String> {
        let admin = self.session.admin();
        let mut warnings = Vec::new();
        let failed: Vec<_> = tests
            .iter()
            .filter(|test| test.has_failed())
            .map(|test| test.node)
            .collect();
        if !failed.is_empty() {
            let effect = match wanted.on_failure {
                _ if admin.effective_chain_if_disabled(&self.key(&wanted.id)) != EffectiveChain::Own => {
                    "no client can log in"
                }
                OnFailure::Deny => "clients that reach it are denied",
                OnFailure::Next => "it is skipped",
            };
            warnings.push(format!(
                "The test failed on {}. Until it works, {effect}.",
                node_names(failed)
            ));
        }
        let Some(stored) = &self.stored else { return warnings };
        warnings.extend(
            admin
                .draft_warnings(wanted.clone())
                .into_iter()
                .filter(|warning| !stored.view.warnings.contains(warning)),
        );
        let users = admin.count_users(stored.key());
        let before = stored_draft(&stored.view.record).settings;
        let after = wanted.settings_with_defaults();
        for (setting, effect) in [
            (
                "password_hash_algorithm",
                "will keep their hash until the next login. Only a stronger hash replaces it.",
            ),
            (
                "user_id_type",
                "will be looked up by another identifier. Most will not be found.",
            ),
        ] {
            if users > 0 && before.get(setting) != after.get(setting) {
                warnings.push(format!("{} {effect}", format::count_of(users, "user")));
            }
        }
        warnings
    }

    /// The form keeps this operator's values. The next save replaces the revision `actual`.
    fn show_conflict(&self, state: &mut EditorState, actual: u64) {
        let object = VersionedObject::Authenticator(self.key(&state.draft.wanted.id));
        let versions = self.session.admin().versions(&object, state.draft.base.replace(actual));
        let theirs = versions.unwrap_or_default().into_iter().next().unwrap_or_default();
        let text = html! { "This authenticator has changed since you opened it. Save again to replace these changes with your form." };
        state.conflict = Some(html! {
            div.stack tabindex="-1" data-focus { (banner(Tone::Warn, &text, Some(link(&self.url(), "Discard mine")))) (difference_table(&theirs.differences)) }
        });
    }

    fn page(&self, state: &EditorState, sealed: &str) -> Response {
        let session = &self.session;
        let record = self.stored.as_ref().map(|stored| &stored.view.record);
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
                div.actions { (button(Button::new("Test on all nodes"), "test")) (button(Button::new("Try a login"), "try")) }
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
            form.editor method="post" action=(self.url()) data-guard {
                (hidden("draft", sealed)) (hidden("request_id", &state.request_id)) (hidden("revision", &state.draft.base.unwrap_or(0).to_string()))
                (form.render(&test))
                div.actions {
                    (button(Button::primary(if record.is_some() { "Save settings" } else { "Create authenticator" }), "save"))
                    (link(&urls::chain(&self.chain), "Cancel"))
                    @if let Some(why) = why_disabled { span.muted { (why) } }
                }
                // Below the first button, so that a double click confirms nothing.
                @if !state.warnings.is_empty() {
                    div.stack tabindex="-1" data-focus {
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
                    (urls::new_authenticator(&self.chain, ""), "Add authenticator"),
                ]),
        };
        session.page(page.refused(!state.errors.is_empty() || !state.warnings.is_empty() || state.conflict.is_some()))
    }
}
