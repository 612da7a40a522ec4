//! The page of one import: its progress and result. It also stops and repeats the import.

use axum::extract::Path;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_client::pb::v1::ImportPreview;
use portcullis_cluster::{ImportReport, ImportState};
use portcullis_model::auth::UserOwner;
use portcullis_server::admin::{ImportOptions, NodeImport, op};
use portcullis_server::words::sentence;
use serde::Deserialize;

use super::choices::FileRows;
use super::rejected::rejected_rows;
use super::upload::check;
use super::{choices, columns, passwords, preview};
use crate::app_state::AppState;
use crate::form::FormData;
use crate::ui::format::{count, count_of};
use crate::ui::{Button, FormErrors, StatusText, Tone, banner, link, node_name, with_code};
use crate::urls;
use crate::urls::OwnerInUrl;
use crate::web::flash::{Flash, redirect};
use crate::web::live::{Gone, LiveParts};
use crate::web::page_error::PageError;
use crate::web::request::Session;

const EXPIRED: &str =
    "No node knows this import. Its node has restarted or run other imports since. Stored users are kept.";
const NOT_KEPT: &str =
    "The file is not kept any more: it was imported, is too large, or has waited too long. Choose it again.";

#[derive(Deserialize)]
pub(crate) struct ImportPath {
    pub(super) import: String,
}

/// `POST …/imports/{import}`: imports or checks the same file again.
pub(crate) async fn repeat(
    session: Session,
    OwnerInUrl(key): OwnerInUrl,
    Path(ImportPath { import }): Path<ImportPath>,
    input: FormData,
) -> Result<Response, PageError> {
    let call = session.call(op::ImportUsers, key)?;
    let key = call.target().clone();
    let import = find(&session, &key, &import)?;
    if !is_kept(&session, &import) {
        return Err(PageError::expired(NOT_KEPT));
    }
    let options = choices::read(&key, &input);
    let call = call.twins(options.twins)?;
    let mut errors = check(&session, &options)?;
    columns::check(&options, &mut errors);
    if errors.is_empty() {
        match session
            .admin()
            .imports
            .repeat_import(&call, &import, &session.operator.session_id, &options)
            .await
        {
            Ok(id) => return Ok(redirect(&import_url(&key, &id, ""))),
            Err(error) => errors = FormErrors::general(format!("The import did not start: {error}.")),
        }
    }
    result_page(&session, &key, &import, &options, &errors).await
}

/// Whether the node keeps the file of an ended import for this session.
fn is_kept(session: &Session, import: &NodeImport) -> bool {
    import.report.kept_for == session.operator.session_id && import.report.state() != ImportState::Running
}

pub(super) fn import_url(owner: &UserOwner, import: &str, page: &str) -> String {
    urls::of_owner(owner, &format!("/users/imports/{import}{page}"))
}

pub(super) fn find(session: &Session, owner: &UserOwner, id: &str) -> Result<NodeImport, PageError> {
    let import = session.admin().find_import(id);
    let is_owned =
        |import: &NodeImport| import.report.chain == owner.chain() && import.report.authenticator == owner.stored_id();
    import.filter(is_owned).ok_or_else(|| PageError::expired(EXPIRED))
}

/// `GET /authenticators/{id}/users/imports/{import}`.
pub(crate) async fn show(
    session: Session,
    OwnerInUrl(key): OwnerInUrl,
    Path(ImportPath { import }): Path<ImportPath>,
) -> Result<Response, PageError> {
    let key = session.call(op::ListUsers, key)?.target().clone();
    let import = find(&session, &key, &import)?;
    let mut options = import.choices();
    if let Some(preview) = bare_hashes(&import)
        && options.algorithm.is_empty()
    {
        options.algorithm = choices::proposed_algorithm(preview);
    }
    result_page(&session, &key, &import, &options, &FormErrors::default()).await
}

/// The preview, if the file has hashes that do not name their algorithm.
fn bare_hashes(import: &NodeImport) -> Option<&ImportPreview> {
    import
        .report
        .preview
        .as_ref()
        .filter(|preview| preview.bare_hash_length > 0)
}

/// Whether the import has ended at hashes that the database cannot read without their algorithm.
fn needs_algorithm(import: &NodeImport) -> bool {
    import.report.needs_algorithm && !import.report.kept_for.is_empty()
}

/// `options` and `errors` are those of the form that repeats the import.
async fn result_page(
    session: &Session,
    owner: &UserOwner,
    import: &NodeImport,
    options: &ImportOptions,
    errors: &FormErrors,
) -> Result<Response, PageError> {
    let authenticator = session.database(owner)?;
    let report = &import.report;
    let rows = match report.failed + report.duplicates {
        0 => Vec::new(),
        // If the node does not answer, the page says so beside the progress.
        _ => session.admin().import_bad_rows(import).await.unwrap_or_default(),
    };
    let file_rows = if report.failed > 0 {
        FileRows::SomeInvalid
    } else {
        FileRows::NoneInvalid
    };
    let is_running = report.state() == ImportState::Running;
    let why_disabled = session.why_disabled(op::ImportUsers);
    let columns = report.preview.as_ref().map_or(&[][..], |preview| &preview.columns);
    let may_generate = !columns.is_empty() && !authenticator.has_certificates();
    let lacks_passwords = may_generate && columns::lack_passwords(columns) && !options.generates_passwords;
    let refresh = html! { meta http-equiv="refresh" content="2"; };
    let body = html! {
        // The pages of a tenant get no live updates.
        @if is_running { @if session.namespace().is_some() { (refresh) } @else { noscript { (refresh) } } }
        (errors.summary())
        (progress(import))
        (passwords::offer(session, owner, import))
        @if !is_running {
            @if let Some(preview) = &report.preview { (preview::first_rows(preview, session.may(op::ImportUsers))) }
        }
        @if is_running {
            form.actions method="post" action=(import_url(owner, &report.id, "/stop")) { (Button::new("Stop import").disabled(session.missing_role(op::ImportUsers))) }
        } @else if is_kept(session, import) {
            @if lacks_passwords && report.failed > 0 {
                (banner(Tone::Info, &html! { "No column is read as passwords, and new users need one. So “Generate passwords” is now ticked. Check the columns, and preview again." }, None))
            }
            form.form method="post" action=(import_url(owner, &report.id, "")) {
                @if !columns.is_empty() { h2 { "What the columns mean" } (columns::fields(columns, options)) }
                h2.next { "Import this file" }
                @if may_generate { (choices::generate_field(options, options.generates_passwords || (lacks_passwords && report.failed > 0))) }
                @if bare_hashes(import).is_some() { (choices::algorithm_fields(&options.algorithm, errors)) }
                @if (report.failed > 0 && !columns::lack_passwords(columns)) || options.password_type.is_some() { (choices::password_field(options)) }
                (choices::conflict_fields(session, owner, options, file_rows))
                div.foot {
                    (Button::new("Preview again").value("check_only", "on").disabled(why_disabled))
                    (Button::primary("Import now").disabled(why_disabled))
                    (link(&urls::of_owner(owner, "/users/import"), "Choose another file"))
                }
            }
        } @else {
            div.actions {
                (link(&urls::of_owner(owner, "/users"), "Users"))
                (link(&urls::of_owner(owner, "/users/import"), "Import a file"))
            }
        }
        (rejected_rows(owner, &report.id, &rows))
    };
    let title = format!(
        "{} of {}",
        if report.dry_run { "Preview" } else { "Import" },
        report.file_name
    );
    let page = authenticator
        .user_page(session, owner, &title, &body)
        .refused(!errors.is_empty());
    let page = page.live(format!("import:{}", report.id), report.state.unsigned_abs().into());
    Ok(session.page(page))
}

/// Live updates, and the state of the import. When the state changes, the page is reloaded.
pub(crate) fn live(app: &AppState, id: &str) -> Result<LiveParts, Gone> {
    let import = app.admin.find_import(id).ok_or(Gone { message: EXPIRED })?;
    Ok(LiveParts {
        fragments: vec![progress(&import)],
        state_hash: import.report.state.unsigned_abs().into(),
    })
}

/// What the page says when the import is done.
fn final_result(report: &ImportReport, valid_rows: u64) -> StatusText {
    if report.dry_run {
        let valid = count_of(valid_rows, "row");
        let failed = count(report.failed);
        if report.failed == 0 && report.duplicates > 0 {
            let repeated = count(report.duplicates);
            let text =
                format!("{valid} can be stored, but {repeated} repeat a name. Check the column of the usernames.");
            return StatusText::new(Tone::Warn, text);
        }
        if report.failed == 0 {
            return StatusText::new(Tone::Ok, format!("{valid} can be stored. Nothing was stored yet."));
        }
        return StatusText::new(
            Tone::Warn,
            format!("{valid} can be stored, {failed} cannot. Nothing was stored."),
        );
    }

    let rejected = count_of(report.failed, "invalid row");
    if report.failed == 0 && valid_rows == 0 {
        StatusText::new(Tone::Ok, "The file has no rows. Nothing was stored.")
    } else if report.failed == 0 {
        StatusText::new(Tone::Ok, "The import is done.")
    } else if valid_rows == 0 {
        StatusText::new(Tone::Error, format!("Nothing was stored: {rejected} rejected."))
    } else {
        StatusText::new(Tone::Warn, format!("The import is done. {rejected} rejected."))
    }
}

fn stopped(report: &ImportReport) -> String {
    let stored = report.created + report.replaced;
    if report.dry_run {
        "The preview was stopped. Nothing was stored.".to_owned()
    } else if stored == 0 {
        "The import was stopped. It has changed no user.".to_owned()
    } else {
        format!("The import was stopped. {} rows are stored, and stay.", count(stored))
    }
}

fn progress(import: &NodeImport) -> Markup {
    let report = &import.report;
    let node = node_name(import.node);
    let valid = report.created + report.replaced + report.unchanged + report.skipped;
    let total = valid + report.failed + report.withheld;
    // The size of a workbook does not show its rows.
    let expected = (report.expected_rows > 0).then(|| report.expected_rows.max(total));
    let result = final_result(report, valid);
    html! {
        div.stack id="import" {
            @match report.state() {
                ImportState::Running if import.answered => { progress max=[expected] value=[expected.map(|_| total)] aria-label="Import" {} }
                ImportState::Running => {
                    (banner(Tone::Warn, &html! { "This import runs on " (node) ", which does not answer. If the node does not recover, import the file again." }, None))
                }
                ImportState::Done => (banner(result.tone, &html! { (result.text) }, None)),
                ImportState::Stopped => (banner(Tone::Warn, &html! { (stopped(report)) }, None)),
                ImportState::Failed if needs_algorithm(import) => {
                    (banner(Tone::Info, &html! { "The hashes in this file do not say how they were made. Choose their algorithm and salt position." }, None))
                }
                ImportState::Failed => (banner(Tone::Error, &html! { "The import failed: " (with_code(&report.error)) "." }, None)),
            }
            @if matches!(report.state(), ImportState::Running | ImportState::Stopped) {
                p { @match expected {
                    Some(expected) => { (count(total)) " of about " (count(expected)) " rows" }
                    None => (count_of(total, "row")),
                } }
            }
            @if total > 0 || report.state() == ImportState::Running { (counters(report)) }
            (preview::losses(report))
            @if report.duplicates > 0 {
                (banner(Tone::Warn, &html! { (count_of(report.duplicates, "row")) " replaced by a later row for the same user." }, None))
            }
            @for warning in &report.warnings { (banner(Tone::Warn, &with_code(&sentence(warning)), None)) }
        }
    }
}

fn counters(report: &ImportReport) -> Markup {
    let mut counters = vec![
        (if report.dry_run { "To add" } else { "Added" }, report.created),
        (if report.dry_run { "To change" } else { "Changed" }, report.replaced),
        ("Rejected", report.failed),
    ];
    let rare = [
        ("Unchanged", report.unchanged),
        ("Skipped", report.skipped),
        ("Valid, not stored", report.withheld),
    ];
    counters.extend(rare.into_iter().filter(|(_, rows)| *rows > 0));
    html! {
        dl.figures { @for (label, rows) in counters { div { dt { (label) } dd.muted[rows == 0] { (count(rows)) } } } }
    }
}

/// `POST …/imports/{import}/stop`.
pub(crate) async fn stop(
    session: Session,
    OwnerInUrl(key): OwnerInUrl,
    Path(ImportPath { import }): Path<ImportPath>,
) -> Result<Response, PageError> {
    let call = session.call(op::ImportUsers, key)?;
    let key = call.target().clone();
    let import = find(&session, &key, &import)?;
    session.admin().imports.stop_import(&call, &import).await?;
    Ok(
        Flash::new("The import was asked to stop. It finishes the rows that it is writing.").redirect(&import_url(
            &key,
            &import.report.id,
            "",
        )),
    )
}
