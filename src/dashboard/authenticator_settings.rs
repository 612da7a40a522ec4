//! Changes the settings of an authenticator: form, test, review, and a merge if two operators change them at once.

use axum::extract::Query;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use maud::{Markup, html};
use serde::Deserialize;

use super::authenticator_details::{AuthenticatorDetails, Tab};
use super::authenticator_form::{AuthenticatorForm, draft_patch, read_draft, stored_draft, test_results, test_warning};
use super::drafts::{self, Draft, back_to_form, parse_base, serialize_base};
use super::flash::Flash;
use super::form::FormData;
use super::page_error::PageError;
use super::request::Session;
use super::settings_diff::{Choice, SettingChange, differences, effects, merge_choices};
use super::try_login;
use super::ui::{Button, FormErrors, Tone, banner, hidden, link, link_unless, table, with_code};
use super::urls;
use crate::admin::{self, AdminError, AuthenticatorDraft, BackendInfo, NodeTest, Role};
use crate::auth::{AuthenticatorKey, AuthenticatorRecord};

/// An encrypted draft in a URL.
#[derive(Default, Deserialize)]
pub(super) struct DraftQuery {
    #[serde(default)]
    pub(super) draft: String,
}

/// `GET /authenticators/{id}/settings`.
pub(super) async fn form(
    session: Session,
    key: AuthenticatorKey,
    Query(query_draft): Query<DraftQuery>,
) -> Result<Response, PageError> {
    let authenticator = session.authenticator(&key)?;
    Ok(open_form(&session, &authenticator, &query_draft.draft))
}

/// The form with the stored settings, or with those of a draft.
fn open_form(session: &Session, authenticator: &AuthenticatorDetails, sealed: &str) -> Response {
    let draft = match session.open_draft(sealed) {
        Some(draft) => draft,
        None if sealed.is_empty() => Draft {
            wanted: stored_draft(&authenticator.view.record),
            base: None,
        },
        None => return draft_expired(authenticator.key()),
    };
    form_page(session, authenticator, &draft, sealed, &FormErrors::default(), &[])
}

fn backend_info(authenticator: &AuthenticatorDetails) -> Result<&'static BackendInfo, PageError> {
    let record = &authenticator.view.record;
    admin::kind(&record.mechanism, &record.backend).ok_or_else(PageError::no_such_page)
}

fn form_page(
    session: &Session,
    authenticator: &AuthenticatorDetails,
    draft: &Draft,
    sealed: &str,
    errors: &FormErrors,
    tested: &[NodeTest],
) -> Response {
    let Ok(kind) = backend_info(authenticator) else {
        return PageError::no_such_page().into_response();
    };
    let why_disabled = session.why_disabled(Role::Editor);
    let form = AuthenticatorForm {
        kind,
        draft: &draft.wanted,
        errors,
        stored: Some(&authenticator.view.record),
        is_read_only: why_disabled.is_some(),
    };
    let key = authenticator.key();
    let base = draft.base.as_deref().unwrap_or(&authenticator.view.record);
    let body = html! {
        @if let Some(why) = why_disabled { (banner(Tone::Info, &html! { "Read-only. " (why) }, None)) }
        @if !tested.is_empty() { (test_results(tested)) }
        form.form method="post" action=(urls::authenticator(key, "/settings")) data-guard {
            (hidden("draft", sealed))
            (hidden("base", &serialize_base(base)))
            (form)
            div.foot {
                (Button::new("Test").value("action", "test").disabled(why_disabled))
                (Button::new("Try this draft").value("action", "try").disabled(why_disabled))
                (Button::primary("Review changes").value("action", "review").disabled(why_disabled))
                (link_unless(&urls::authenticator(key, "/delete"), "Delete…", why_disabled))
            }
        }
    };
    let title = format!("Settings of {}", authenticator.name());
    session.page(
        authenticator
            .page(session, Tab::Settings, &title, &body)
            .refused(!errors.is_empty()),
    )
}

/// `POST /authenticators/{id}/settings`: tests the draft, or goes on to a review or a login test.
pub(super) async fn submit(session: Session, key: AuthenticatorKey, input: FormData) -> Result<Response, PageError> {
    session.require(Role::Editor)?;
    let authenticator = session.authenticator(&key)?;
    let action = input.text("action");
    if action == drafts::EDIT {
        return Ok(open_form(&session, &authenticator, input.text("draft")));
    }
    let (record, kind) = (&authenticator.view.record, backend_info(&authenticator)?);
    let before = session.open_draft(input.text("draft"));
    let names = (&*record.key.chain, &*record.key.id);
    let (wanted, mut errors) = read_draft(&input, kind, names, before.as_ref(), Some(record));
    let wanted = AuthenticatorDraft {
        enabled: Some(record.enabled),
        ..wanted
    };
    let base = before
        .and_then(|draft| draft.base)
        .unwrap_or_else(|| parse_base(&input, record));
    let draft = Draft {
        wanted: wanted.clone(),
        base: Some(base),
    };
    let sealed = session.seal_draft(&draft)?;
    let mut tested = Vec::new();
    if errors.is_empty() {
        match action {
            "review" => match session.admin().check_authenticator(wanted) {
                Ok(()) => return Ok(go_to_review(&session, &authenticator, &draft, &sealed).await),
                Err(error) => errors = FormErrors::from(&error),
            },
            "try" => match session.admin().check_authenticator(wanted) {
                Ok(()) => return Ok(try_login::go_to_form(&session, &sealed)),
                Err(error) => errors = FormErrors::from(&error),
            },
            _ => match session
                .admin()
                .test_authenticator(&session.operator.account.name, wanted)
                .await
            {
                Ok(results) => tested = results,
                Err(error) => errors = FormErrors::from(&error),
            },
        }
    }
    Ok(form_page(&session, &authenticator, &draft, &sealed, &errors, &tested))
}

/// `GET /authenticators/{id}/settings/review`.
pub(super) async fn review(
    session: Session,
    key: AuthenticatorKey,
    Query(query_draft): Query<DraftQuery>,
) -> Result<Response, PageError> {
    session.require(Role::Editor)?;
    let authenticator = session.authenticator(&key)?;
    let Some(draft) = session.open_draft(&query_draft.draft) else {
        return Ok(draft_expired(authenticator.key()));
    };
    Ok(tested_review(&session, &authenticator, &draft, &query_draft.draft).await)
}

async fn go_to_review(
    session: &Session,
    authenticator: &AuthenticatorDetails,
    draft: &Draft,
    sealed: &str,
) -> Response {
    let url = urls::authenticator(authenticator.key(), "/settings/review");
    match drafts::redirect(&url, sealed) {
        Some(redirect) => redirect,
        None => tested_review(session, authenticator, draft, sealed).await,
    }
}

async fn tested_review(
    session: &Session,
    authenticator: &AuthenticatorDetails,
    draft: &Draft,
    sealed: &str,
) -> Response {
    let tested = if authenticator.view.record.enabled {
        // Errors of the draft itself are shown when it is applied.
        let tested = session
            .admin()
            .test_authenticator(&session.operator.account.name, draft.wanted.clone())
            .await;
        tested.unwrap_or_default()
    } else {
        Vec::new()
    };
    review_page(session, authenticator, draft, sealed, &FormErrors::default(), &tested)
}

fn draft_expired(key: &AuthenticatorKey) -> Response {
    let flash = Flash::warning("The draft has expired. These are the stored settings.");
    flash.redirect(&urls::authenticator(key, "/settings"))
}

fn with_defaults(session: &Session, draft: &Draft) -> AuthenticatorDraft {
    AuthenticatorDraft {
        settings: session.admin().filled_draft(&draft.wanted),
        ..draft.wanted.clone()
    }
}

fn review_page(
    session: &Session,
    authenticator: &AuthenticatorDetails,
    draft: &Draft,
    sealed: &str,
    errors: &FormErrors,
    tested: &[NodeTest],
) -> Response {
    let key = authenticator.key();
    let changes = differences(
        &stored_draft(&authenticator.view.record),
        &with_defaults(session, draft),
    );
    let why_disabled = session.why_disabled(Role::Editor);
    let users = session.admin().count_users(key);
    let mut warnings = session.admin().draft_warnings(draft.wanted.clone());
    warnings.retain(|warning| !authenticator.view.warnings.contains(warning));
    let back = back_to_form(&urls::authenticator(key, "/settings"), sealed, "Back to the settings");
    let body = html! {
        // This page has no form fields.
        (errors.at_controls::<&str>(&[]).summary())
        @if changes.is_empty() {
            p { "No changes." }
            div.actions { (back) }
        } @else {
            (changes_table(&changes))
            @for (tone, effect) in effects(&changes, &authenticator.view, users) { (banner(tone, &html! { (effect) }, None)) }
            @if let Some(warning) = test_warning(session, &draft.wanted, tested) {
                (test_results(tested))
                (banner(Tone::Warn, &warning, None))
            }
            @for warning in &warnings { (banner(Tone::Warn, &with_code(warning), None)) }
            div.actions {
                form method="post" action=(urls::authenticator(key, "/settings/apply")) {
                    (hidden("draft", sealed))
                    (Button::primary("Apply").disabled(why_disabled))
                }
                (back)
            }
        }
    };
    let title = format!("Review changes of {}", authenticator.name());
    session.page(
        authenticator
            .page(session, Tab::Settings, &title, &body)
            .refused(!errors.is_empty()),
    )
}

fn changes_table(changes: &[SettingChange]) -> Markup {
    let rows = html! {
        @for change in changes {
            tr {
                th scope="row" { (change.name) }
                td.old { code { (change.before) } }
                td.new { code { (change.after) } }
            }
        }
    };
    table("Changes", &["Setting", "Now", "After"], &rows)
}

/// `POST /authenticators/{id}/settings/apply`.
pub(super) async fn apply(session: Session, key: AuthenticatorKey, input: FormData) -> Result<Response, PageError> {
    session.require(Role::Editor)?;
    let authenticator = session.authenticator(&key)?;
    let (key, sealed) = (authenticator.key().clone(), input.text("draft"));
    let Some(draft) = session.open_draft(sealed) else {
        return Ok(draft_expired(&key));
    };
    let revision = draft.base.as_ref().map(|base| base.revision);
    let patch = draft_patch(&draft.wanted);
    let admin = session.admin();
    let updated = admin
        .update_authenticator(&session.write_options_at(revision), &key, patch)
        .await;
    match updated {
        Ok(view) => {
            let text = format!("Saved as revision {}.", view.record.revision);
            Ok(Flash::new(text).redirect(&urls::authenticator(&key, "")))
        }
        Err(AdminError::RevisionMismatch { .. }) => {
            // This node has applied the other change by now.
            let authenticator = session.authenticator(&key)?;
            let page = conflict_page(&session, &authenticator, &draft, sealed);
            Ok((StatusCode::PRECONDITION_FAILED, page).into_response())
        }
        Err(error) => Ok(review_page(
            &session,
            &authenticator,
            &draft,
            sealed,
            &FormErrors::from(&error),
            &[],
        )),
    }
}

/// Shown if another operator has saved since the form was opened. Settings that both have changed need a choice; the others are merged.
fn conflict_page(session: &Session, authenticator: &AuthenticatorDetails, draft: &Draft, sealed: &str) -> Response {
    let Some(base) = &draft.base else {
        return draft_expired(authenticator.key());
    };
    let (key, theirs) = (authenticator.key(), &authenticator.view.record);
    let choices = merge_choices(
        &stored_draft(base),
        &stored_draft(theirs),
        &with_defaults(session, draft),
    );
    let body = html! {
        (banner(Tone::Warn, &html! {
            strong { (session.admin().author_name(&theirs.updated_by)) " has changed this authenticator since you opened it. " }
            "Your changes are not saved yet. Choose the values to keep."
        }, None))
        form.form method="post" action=(urls::authenticator(key, "/settings/merge")) {
            (hidden("draft", sealed))
            (hidden("revision", &theirs.revision.to_string()))
            (table("Changes of both", &["Setting", "Before", "Theirs", "Yours"], &html! {
                @for (index, choice) in choices.iter().enumerate() { (choice_row(index, choice)) }
            }))
            div.foot {
                (Button::primary("Review the merged settings"))
                (link(&urls::authenticator(key, "/settings"), "Discard my changes"))
            }
        }
    };
    let title = format!("Both changed {}", authenticator.name());
    session.page(authenticator.page(session, Tab::Settings, &title, &body).refused(true))
}

fn choice_row(index: usize, choice: &Choice) -> Markup {
    let (theirs, yours) = (format!("c{index}-theirs"), format!("c{index}-yours"));
    let name = format!("choose.{}", choice.name);
    html! {
        tr.differs[choice.is_conflict()] {
            th scope="row" { (choice.name) }
            td { code { (choice.base) } }
            td {
                div.field.check {
                    input type="radio" id=(theirs) name=(name) value="theirs" checked[!choice.prefers_mine()];
                    label for=(theirs) { code { (choice.theirs) } }
                }
            }
            td {
                div.field.check {
                    input type="radio" id=(yours) name=(name) value="yours" checked[choice.prefers_mine()];
                    label for=(yours) { code { (choice.mine) } }
                }
            }
        }
    }
}

/// `POST /authenticators/{id}/settings/merge`: makes a draft that is based on the settings stored now.
pub(super) async fn merge(session: Session, key: AuthenticatorKey, input: FormData) -> Result<Response, PageError> {
    session.require(Role::Editor)?;
    let authenticator = session.authenticator(&key)?;
    let Some(draft) = session.open_draft(input.text("draft")) else {
        return Ok(draft_expired(authenticator.key()));
    };
    let theirs: &AuthenticatorRecord = &authenticator.view.record;
    let base = draft.base.as_deref().unwrap_or(theirs);
    let choices = merge_choices(
        &stored_draft(base),
        &stored_draft(theirs),
        &with_defaults(&session, &draft),
    );
    let mut wanted = stored_draft(theirs);
    for choice in choices {
        if input.text(&format!("choose.{}", choice.name)) == "yours" {
            choice.apply_mine(&draft.wanted, &mut wanted);
        }
    }
    // The choices are based on the revision that the page showed. A later change is another conflict.
    let mut base = theirs.clone();
    base.revision = input.number("revision").unwrap_or(base.revision);
    let draft = Draft {
        wanted,
        base: Some(Box::new(base)),
    };
    let sealed = session.seal_draft(&draft)?;
    Ok(go_to_review(&session, &authenticator, &draft, &sealed).await)
}
