//! Adds an authenticator in three steps, each with an address of its own: mechanism, backend, settings.

use axum::extract::{Path, Query};
use axum::response::Response;
use maud::{Markup, html};

use super::authenticator_form::{AuthenticatorForm, read_draft, test_results, test_warning};
use super::authenticator_settings::DraftQuery;
use super::authenticators::display_name;
use super::drafts::{self, Draft};
use super::flash::{Flash, redirect};
use super::form::FormData;
use super::mechanisms::{MECHANISMS, mechanism_title};
use super::page::{DashboardPage, Section};
use super::page_error::PageError;
use super::request::Session;
use super::ui::{Button, Field, FormErrors, Tone, banner, hidden, link, select, with_code};
use super::urls::{self, ChainQuery};
use super::{help, try_login};
use crate::admin::{
    self, AdminError, AuthenticatorDraft, AuthenticatorView, BackendInfo, NodeTest, Position, Role, WriteOptions,
};
use crate::auth::default_id;

/// JWT has no backend, and a path segment cannot be empty.
const NO_BACKEND: &str = "none";

/// Actions after a failed test.
const CREATE_DISABLED: &str = "create-disabled";
const CREATE_ANYWAY: &str = "create-anyway";

fn backends_of(mechanism: &str) -> impl Iterator<Item = &'static BackendInfo> {
    admin::kinds().iter().filter(move |kind| kind.mechanism == mechanism)
}

fn settings_step(kind: &BackendInfo) -> String {
    let backend = if kind.backend.is_empty() {
        NO_BACKEND
    } else {
        kind.backend
    };
    format!("/{}/{backend}", kind.mechanism)
}

/// `GET /authenticators/new`.
pub(super) async fn mechanisms(session: Session, Query(query): Query<ChainQuery>) -> Result<Response, PageError> {
    session.require(Role::Editor)?;
    let chain = query.name();
    let body = html! {
        h2 { "How do clients authenticate?" }
        div.choices {
            @for (name, title, description) in MECHANISMS {
                a href=(urls::wizard(chain, &format!("/{name}"))) { strong { (title) } span.muted { (description) } }
            }
        }
        p { (link(&urls::chain(chain), "Cancel")) }
    };
    Ok(session.page(
        DashboardPage::new(Section::Authenticators, "Add authenticator", body)
            .lead(html! { "Step 1 of 3" })
            .breadcrumbs([(urls::chain(chain), "Authenticators")]),
    ))
}

/// `GET /authenticators/new/{mechanism}`. Skipped if there is only one backend.
pub(super) async fn backends(
    session: Session,
    Path(mechanism): Path<String>,
    Query(query): Query<ChainQuery>,
) -> Result<Response, PageError> {
    session.require(Role::Editor)?;
    let chain = query.name();
    let kinds: Vec<_> = backends_of(&mechanism).collect();
    match kinds.as_slice() {
        [] => return Err(PageError::no_such_page()),
        [only] => return Ok(redirect(&urls::wizard(chain, &settings_step(only)))),
        _ => {}
    }
    let used = authenticator_ids(&session, chain);
    let body = html! {
        (selected_mechanism(chain, &mechanism))
        h2 { "Where are the credentials?" }
        div.choices {
            @for kind in kinds {
                @let is_used = used.contains(&default_id(kind.mechanism, kind.backend));
                a href=(urls::wizard(chain, &settings_step(kind))) {
                    strong { (kind.title) }
                    span.muted { (with_code(help::description(kind))) }
                    @if is_used { span.small { "Already added. Another one needs its own name." } }
                }
            }
        }
        p { (link(&urls::wizard(chain, ""), "Back")) }
    };
    Ok(session.page(
        DashboardPage::new(Section::Authenticators, "Add authenticator", body)
            .lead(html! { "Step 2 of 3" })
            .breadcrumbs([(urls::chain(chain), "Authenticators")]),
    ))
}

fn authenticator_ids(session: &Session, chain: &str) -> Vec<String> {
    let rows = session.admin().chain_status(chain);
    rows.into_iter().map(|(view, _)| view.record.key.id).collect()
}

fn selected_mechanism(chain: &str, mechanism: &str) -> Markup {
    html! {
        p { "✓ " (mechanism_title(mechanism)) " " a href=(urls::wizard(chain, "")) aria-label="Change the mechanism" { "Change" } }
    }
}

#[derive(Default)]
struct SettingsStep {
    draft: AuthenticatorDraft,
    position: String,
    /// The draft as the browser holds it.
    sealed: String,
    errors: FormErrors,
    test_results: Vec<NodeTest>,
    /// Whether a failed test has prevented the creation.
    has_failed_test: bool,
    /// Set after an attempt that can be repeated.
    request_id: String,
}

impl SettingsStep {
    fn is_refused(&self) -> bool {
        self.has_failed_test || !self.errors.is_empty()
    }
}

/// URL of the settings step for a draft.
pub(super) fn draft_url(wanted: &AuthenticatorDraft) -> Option<String> {
    let step = settings_step(admin::kind(&wanted.mechanism, &wanted.backend)?);
    Some(urls::wizard(&wanted.chain, &step))
}

/// `GET /authenticators/new/{mechanism}/{backend}`.
pub(super) async fn form(
    session: Session,
    Path((mechanism, backend)): Path<(String, String)>,
    Query(query): Query<ChainQuery>,
    Query(query_draft): Query<DraftQuery>,
) -> Result<Response, PageError> {
    session.require(Role::Editor)?;
    let (kind, chain) = (backend_info(&mechanism, &backend)?, query.name());
    Ok(open_form(&session, kind, chain, query_draft.draft))
}

/// The empty form, or the form with a draft.
fn open_form(session: &Session, kind: &BackendInfo, chain: &str, sealed: String) -> Response {
    let draft = session.open_draft(&sealed);
    if draft.is_none() && !sealed.is_empty() {
        return draft_expired(chain, kind);
    }
    let step = SettingsStep {
        draft: draft.map(|draft| draft.wanted).unwrap_or_default(),
        sealed,
        ..SettingsStep::default()
    };
    form_page(session, kind, chain, &step)
}

fn draft_expired(chain: &str, kind: &BackendInfo) -> Response {
    let flash = Flash::warning("The draft has expired. Nothing was added.");
    flash.redirect(&urls::wizard(chain, &settings_step(kind)))
}

fn backend_info(mechanism: &str, backend: &str) -> Result<&'static BackendInfo, PageError> {
    let backend = if backend == NO_BACKEND { "" } else { backend };
    admin::kind(mechanism, backend).ok_or_else(PageError::no_such_page)
}

/// `POST /authenticators/new/{mechanism}/{backend}`: tests the draft, or creates the authenticator.
pub(super) async fn submit(
    session: Session,
    Path((mechanism, backend)): Path<(String, String)>,
    Query(query): Query<ChainQuery>,
    input: FormData,
) -> Result<Response, PageError> {
    session.require(Role::Editor)?;
    let kind = backend_info(&mechanism, &backend)?;
    let chain = query.name();
    let (action, sealed) = (input.text("action"), input.text("draft"));
    if action == drafts::EDIT {
        return Ok(open_form(&session, kind, chain, sealed.to_owned()));
    }
    let before = session.open_draft(sealed);
    let (wanted, errors) = match (action, &before) {
        (CREATE_DISABLED | CREATE_ANYWAY, None) => return Ok(draft_expired(chain, kind)),
        // The tested draft is created, not the fields of the form.
        (CREATE_DISABLED, Some(tested)) => (
            AuthenticatorDraft {
                enabled: Some(false),
                ..tested.wanted.clone()
            },
            FormErrors::default(),
        ),
        (CREATE_ANYWAY, Some(tested)) => (tested.wanted.clone(), FormErrors::default()),
        _ => read_draft(&input, kind, (chain, input.text("id").trim()), before.as_ref(), None),
    };
    let options = WriteOptions {
        request_id: request_id(&input, before.as_ref(), &wanted),
        ..session.write_options()
    };
    let draft = Draft {
        wanted: wanted.clone(),
        base: None,
    };
    let mut step = SettingsStep {
        sealed: session.seal_draft(&draft)?,
        position: input.text("position").to_owned(),
        draft: wanted,
        errors,
        ..SettingsStep::default()
    };
    let admin = session.admin();
    if step.errors.is_empty() {
        match action {
            "test" => match admin
                .test_authenticator(&session.operator.account.name, step.draft.clone())
                .await
            {
                Ok(tested) => step.test_results = tested,
                Err(error) => step.errors = FormErrors::from(&error),
            },
            "try" => match admin.check_authenticator(step.draft.clone()) {
                Ok(()) => return Ok(try_login::go_to_form(&session, &step.sealed)),
                Err(error) => step.errors = FormErrors::from(&error),
            },
            _ => match create(&session, &options, &mut step, action == CREATE_ANYWAY).await {
                Ok(Some(view)) => return Ok(redirect_to_chain(&session, &view, &step, action == CREATE_ANYWAY).await),
                Ok(None) => step.request_id = options.request_id,
                Err(AdminError::Unavailable { why, unknown: true, .. }) => {
                    let advice = "Submit the unchanged form again: it is added only once";
                    step.errors =
                        FormErrors::general(format!("The authenticator may have been added: {why}. {advice}."));
                    step.request_id = options.request_id;
                }
                Err(error) => step.errors = FormErrors::from(&error),
            },
        }
    }
    Ok(form_page(&session, kind, chain, &step))
}

/// Creates the authenticator. An enabled one must pass a test first, unless `anyway` is set. Returns `None` if it has failed the test.
async fn create(
    session: &Session,
    options: &WriteOptions,
    step: &mut SettingsStep,
    anyway: bool,
) -> Result<Option<AuthenticatorView>, AdminError> {
    let admin = session.admin();
    if !anyway && step.draft.enabled != Some(false) {
        step.test_results = admin
            .test_authenticator(&session.operator.account.name, step.draft.clone())
            .await?;
        step.has_failed_test = step.test_results.iter().any(NodeTest::has_failed);
    }
    if step.has_failed_test {
        return Ok(None);
    }
    admin.create_authenticator(options, step.draft.clone()).await.map(Some)
}

/// An unchanged draft that is sent again after an unknown outcome keeps its request id, so it is applied only once.
fn request_id(input: &FormData, before: Option<&Draft>, wanted: &AuthenticatorDraft) -> String {
    let earlier = input.text("request_id");
    let is_same = before.is_some_and(|before| before.wanted == *wanted);
    if is_same && !earlier.is_empty() {
        earlier.to_owned()
    } else {
        uuid::Uuid::new_v4().to_string()
    }
}

async fn redirect_to_chain(
    session: &Session,
    view: &AuthenticatorView,
    step: &SettingsStep,
    has_failed: bool,
) -> Response {
    let (key, name) = (&view.record.key, display_name(view));
    let position = match step.position.split_once(' ') {
        Some(("first", _)) => Some(Position::Front),
        Some(("after", id)) => Some(Position::After(id.to_owned())),
        _ => None,
    };
    let mut flash = match (view.record.enabled, has_failed) {
        (true, true) => Flash::warning(format!("{name} is added. It does not work yet.")),
        (true, false) => Flash::new(format!("{name} is added.")),
        (false, _) => Flash::new(format!("{name} is added. It is disabled.")),
    };
    if let Some(position) = position {
        let admin = session.admin();
        let options = session.write_options();
        let moved = admin.move_authenticator(&options, key.clone(), position);
        if let Err(error) = moved.await {
            flash = Flash::warning(format!("{name} is added at the end. It could not be moved: {error}."));
        }
    }
    flash.redirect(&urls::chain(&key.chain))
}

fn form_page(session: &Session, kind: &BackendInfo, chain: &str, step: &SettingsStep) -> Response {
    let why_disabled = session.why_disabled(Role::Editor);
    let form = AuthenticatorForm {
        kind,
        draft: &step.draft,
        errors: &step.errors,
        stored: None,
        is_read_only: false,
    };
    let here = urls::wizard(chain, &settings_step(kind));
    let has_choice = backends_of(kind.mechanism).nth(1).is_some();
    let back = if has_choice {
        urls::wizard(chain, &format!("/{}", kind.mechanism))
    } else {
        urls::wizard(chain, "")
    };
    let body = html! {
        (selected_mechanism(chain, kind.mechanism))
        @if has_choice { p { "✓ " (kind.title) " " a href=(back) aria-label="Change the backend" { "Change" } } }
        @if !step.test_results.is_empty() { (test_results(&step.test_results)) }
        @if step.has_failed_test { (failed_test_banner(session, &here, step)) }
        form.form method="post" action=(here) data-guard {
            (hidden("draft", &step.sealed))
            @if !step.request_id.is_empty() { (hidden("request_id", &step.request_id)) }
            (form)
            (position(session, chain, &step.position))
            div.foot {
                (link(&back, "Back"))
                (Button::new("Test").value("action", "test").disabled(why_disabled))
                (Button::new("Try this draft").value("action", "try").disabled(why_disabled))
                (Button::primary("Create").value("action", "create").disabled(why_disabled))
            }
        }
    };
    let steps = if has_choice { "Step 3 of 3" } else { "Step 2 of 2" };
    let title = format!("Add {}", kind.title);
    session.page(
        DashboardPage::new(Section::Authenticators, &title, body)
            .lead(html! { (steps) })
            .breadcrumbs([(urls::chain(chain), "Authenticators")])
            .refused(step.is_refused()),
    )
}

fn failed_test_banner(session: &Session, here: &str, step: &SettingsStep) -> Markup {
    let why = test_warning(session, &step.draft, &step.test_results);
    let what = html! { strong { "Not created yet. " } @if let Some(why) = why { (why) } };
    let choice = html! {
        form.actions method="post" action=(here) {
            (hidden("draft", &step.sealed))
            (hidden("position", &step.position))
            (hidden("request_id", &step.request_id))
            (Button::new("Create disabled").value("action", CREATE_DISABLED))
            (Button::danger("Create anyway").value("action", CREATE_ANYWAY))
        }
    };
    banner(Tone::Warn, &what, Some(choice))
}

fn position(session: &Session, chain: &str, chosen: &str) -> Markup {
    let ids = authenticator_ids(session, chain);
    if ids.is_empty() {
        return html! {};
    }
    let after: Vec<_> = ids
        .iter()
        .map(|id| (format!("after {id}"), format!("After {id}")))
        .collect();
    let mut choices = vec![("last ", "Last"), ("first ", "First")];
    choices.extend(after.iter().map(|(value, shown)| (value.as_str(), shown.as_str())));
    select(Field::new("position", "Position").value(chosen), &choices)
}

#[cfg(test)]
mod tests {
    use super::{AuthenticatorDraft, Draft, FormData, request_id};

    #[test]
    fn only_an_unchanged_draft_keeps_its_request_id() {
        let wanted = |id: &str| AuthenticatorDraft {
            id: id.into(),
            ..AuthenticatorDraft::default()
        };
        let again = FormData::new(&[("request_id", "earlier")]);
        let before = Draft {
            wanted: wanted("a"),
            base: None,
        };
        assert_eq!(request_id(&again, Some(&before), &wanted("a")), "earlier");
        assert_ne!(request_id(&again, Some(&before), &wanted("b")), "earlier");
        assert_ne!(request_id(&again, None, &wanted("a")), "earlier");
        let first = request_id(&FormData::default(), Some(&before), &wanted("a"));
        assert!(!first.is_empty() && first != request_id(&FormData::default(), Some(&before), &wanted("a")));
    }
}
