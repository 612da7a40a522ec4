//! Import of users from a file: upload, progress, rejected rows.

use std::io;

use axum::Extension;
use axum::extract::multipart::{Field as UploadedField, MultipartError};
use axum::extract::{Multipart, Path, Query};
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use maud::{Markup, html};
use portcullis_client::pb::v1::ImportPreview;
use portcullis_cluster::ImportState;
use portcullis_cluster::net::BodyDeadline;
use portcullis_model::auth::UserOwner;
use portcullis_server::admin::{
    AdminError, ImportFormat, ImportOptions, NodeImport, PasswordType, RowEstimate, Upload, as_spreadsheet_text, op,
};
use portcullis_server::words::capitalized;
use serde::Deserialize;
use tokio::io::{AsyncSeekExt as _, AsyncWriteExt as _};

use super::{choices, preview};
use crate::app_state::AppState;
use crate::authenticators::backend_status::AuthenticatorDetails;
use crate::authenticators::details::Tab;
use crate::form::FormData;
use crate::ui::format::{bytes, count, count_of};
use crate::ui::{Button, FormErrors, Tone, banner, folded, link, node_name, table, with_code};
use crate::urls;
use crate::urls::DatabaseInUrl;
use crate::web::flash::{Flash, redirect};
use crate::web::live::{Gone, LiveParts};
use crate::web::page_error::PageError;
use crate::web::request::Session;

/// Rejected rows on the page. The download has more.
const MAX_SHOWN_ROWS: usize = 100;
const MAX_FILE_NAME: usize = 200;
/// Fields of the form beside the file, and the bytes of each.
const MAX_FIELDS: usize = 32;
const MAX_FIELD_BYTES: usize = 1 << 10;
const EXPIRED: &str =
    "No node knows this import. Its node has restarted or run other imports since. Stored users are kept.";
const NOT_KEPT: &str =
    "The file is not kept any more: it was imported, is too large, or has waited too long. Choose it again.";

#[derive(Deserialize)]
pub(crate) struct ImportPath {
    import: String,
}

/// `GET /authenticators/{id}/users/import`.
pub(crate) async fn new(session: Session, DatabaseInUrl(key): DatabaseInUrl) -> Result<Response, PageError> {
    session.require(op::ImportUsers)?;
    let authenticator = session.database(&key)?;
    let options = ImportOptions {
        all_or_nothing: true,
        merges: true,
        ..ImportOptions::default()
    };
    Ok(form_page(&session, &authenticator, &options, &FormErrors::default()))
}

fn form_page(
    session: &Session,
    authenticator: &AuthenticatorDetails,
    options: &ImportOptions,
    errors: &FormErrors,
) -> Response {
    let owner = &authenticator.owner();
    let why_disabled = session.why_disabled(op::ImportUsers);
    let template = |kind: &str| {
        let url = urls::of_owner(owner, "/users/import/template.csv");
        urls::with(&url, &[("kind", kind)])
    };
    let body = html! {
        (errors.summary())
        form.form method="post" action=(urls::of_owner(owner, "/users/import")) enctype="multipart/form-data" {
            div.field {
                label for="f-file" { "File" }
                input type="file" id="f-file" name="file" required aria-describedby="f-file-help" aria-invalid=[errors.field("file").map(|_| "true")];
                div.help id="f-file-help" {
                    "CSV, Excel (xlsx) or JSON, or the users of Mosquitto, VerneMQ, RabbitMQ, EMQX or htpasswd. At most "
                    (bytes(session.context.app.settings.max_upload_bytes)) ". Templates: "
                    a href=(template("plain")) { "with passwords" } " · " a href=(template("hash")) { "with hashes" }
                }
                @if let Some(error) = errors.field("file") { div.error { "✕ File " (error) } }
            }
            (choices::password_field(options))
            (choices::conflict_fields(options, false))
            (folded("Hash algorithm", "for hashes that do not name it", !options.algorithm.is_empty(), &choices::algorithm_fields(&options.algorithm, errors)))
            div.foot {
                (Button::primary("Import users").disabled(why_disabled))
                (Button::new("Check only").value("check_only", "on").disabled(why_disabled))
                (link(&urls::of_owner(owner, "/users"), "Cancel"))
            }
        }
        p.muted.small {
            "“Check only” shows how the file is read, and stores nothing. An import continues if you leave its page."
        }
    };
    let title = format!("Import users into {}", authenticator.name());
    let page = authenticator.page(session, Tab::Users, &title, &body);
    session.page(page.refused(!errors.is_empty()))
}

#[derive(Default, Deserialize)]
pub(crate) struct TemplateQuery {
    #[serde(default)]
    kind: String,
}

/// `GET /authenticators/{id}/users/import/template.csv`.
pub(crate) async fn template(
    session: Session,
    DatabaseInUrl(key): DatabaseInUrl,
    Query(template): Query<TemplateQuery>,
) -> Result<Response, PageError> {
    let admin = session.admin();
    let passwords = password_type(&template.kind);
    let template = admin.import_template(Some(&key), ImportFormat::Csv, passwords)?;
    Ok(csv_file(&template.file_name, template.data.into()))
}

fn csv_file(name: &str, data: Vec<u8>) -> Response {
    let headers = [
        (CONTENT_TYPE, "text/csv; charset=utf-8".to_owned()),
        (CONTENT_DISPOSITION, format!("attachment; filename=\"{name}\"")),
    ];
    (headers, data).into_response()
}

fn password_type(name: &str) -> PasswordType {
    if name == "plain" {
        PasswordType::Plain
    } else {
        PasswordType::Hash
    }
}

/// `POST /authenticators/{id}/users/import`.
pub(crate) async fn upload(
    session: Session,
    DatabaseInUrl(key): DatabaseInUrl,
    Extension(deadline): Extension<BodyDeadline>,
    mut form: Multipart,
) -> Result<Response, PageError> {
    let call = session.call(op::ImportUsers, key.clone())?;
    let authenticator = session.database(&key)?;
    let owner = &authenticator.owner();
    let admin = session.admin();
    // Before the file is received, so that the number of uploaded files is limited.
    let permit = admin
        .reserve_import()
        .map_err(|why| PageError::too_many(format!("The upload was refused: {why}.")))?;
    deadline.extend_for_upload();
    let mut file = None;
    let mut fields = Vec::new();
    while let Some(mut part) = form.next_field().await.map_err(invalid_upload)? {
        let name = part.name().unwrap_or_default().to_owned();
        if name == "file" {
            file = receive(part, &session.operator.session_id).await?;
            continue;
        }
        let mut value = Vec::new();
        while let Some(piece) = part.chunk().await.map_err(invalid_upload)? {
            value.extend_from_slice(&piece);
            if value.len() > MAX_FIELD_BYTES {
                return Err(PageError::invalid_request("A field of the form is too long."));
            }
        }
        fields.push((name, String::from_utf8_lossy(&value).into_owned()));
        fields.truncate(MAX_FIELDS);
    }
    let fields: Vec<_> = fields
        .iter()
        .map(|(name, value)| (name.as_str(), value.as_str()))
        .collect();
    let mut options = choices::read(owner, &FormData::new(&fields));
    let mut errors = check(&session, &options)?;
    if file.is_none() {
        errors.add("file", "is required");
    }
    let Some(file) = file.filter(|_| errors.is_empty()) else {
        return Ok(form_page(&session, &authenticator, &options, &errors));
    };
    options.format = ImportFormat::of_file(&file.name);
    let import = admin.import_in_background(&call, permit, options, file).await?;
    Ok(redirect(&import_url(owner, &import, "")))
}

fn check(session: &Session, options: &ImportOptions) -> Result<FormErrors, PageError> {
    match session.admin().check_import(options) {
        Ok(()) => Ok(FormErrors::default()),
        Err(error @ AdminError::Invalid(_)) => Ok(FormErrors::from(&error).at_controls(&choices::CONTROLS)),
        Err(error) => Err(error.into()),
    }
}

/// `POST …/imports/{import}`: imports or checks the same file again.
pub(crate) async fn repeat(
    session: Session,
    DatabaseInUrl(key): DatabaseInUrl,
    Path(ImportPath { import }): Path<ImportPath>,
    input: FormData,
) -> Result<Response, PageError> {
    let call = session.call(op::ImportUsers, key.clone())?;
    let import = find(&session, &key, &import)?;
    if !is_kept(&session, &import) {
        return Err(PageError::expired(NOT_KEPT));
    }
    let options = choices::read(&key, &input);
    let mut errors = check(&session, &options)?;
    if errors.is_empty() {
        match session
            .admin()
            .repeat_import(&call, &import, &session.operator.session_id, &options)
            .await
        {
            Ok(id) => return Ok(redirect(&import_url(&key, &id, ""))),
            Err(error) => errors = FormErrors::general(format!("The import did not start: {error}.")),
        }
    }
    result_page(&session, &key, &import, &options, &errors).await
}

fn is_kept(session: &Session, import: &NodeImport) -> bool {
    import.report.kept_for == session.operator.session_id && import.report.state() != ImportState::Running
}

/// Saves the file without a name in the temporary folder: it is deleted when the import ends.
async fn receive(mut field: UploadedField<'_>, session: &str) -> Result<Option<Upload>, PageError> {
    let name: String = field
        .file_name()
        .unwrap_or_default()
        .chars()
        .take(MAX_FILE_NAME)
        .collect();
    let mut file = tokio::fs::File::from_std(tempfile::tempfile().map_err(not_saved)?);
    let mut estimate = RowEstimate::default();
    while let Some(piece) = field.chunk().await.map_err(invalid_upload)? {
        estimate.add(&piece);
        file.write_all(&piece).await.map_err(not_saved)?;
    }
    file.rewind().await.map_err(not_saved)?;
    let file = file.into_std().await;
    let rows = estimate.rows().unwrap_or(0);
    let session = session.to_owned();
    Ok(Some(Upload {
        name,
        rows,
        file,
        session,
    })
    .filter(|upload| !upload.name.is_empty()))
}

fn invalid_upload(error: MultipartError) -> PageError {
    PageError::invalid_request(error.body_text())
}

fn not_saved(error: io::Error) -> PageError {
    tracing::error!(%error, "uploaded file not saved");
    PageError::disk_full("This node cannot save the file. See its log.")
}

fn import_url(owner: &UserOwner, import: &str, page: &str) -> String {
    urls::of_owner(owner, &format!("/users/imports/{import}{page}"))
}

fn find(session: &Session, owner: &UserOwner, id: &str) -> Result<NodeImport, PageError> {
    let import = session.admin().find_import(id);
    let is_owned = |import: &NodeImport| {
        (&*import.report.chain, &*import.report.authenticator) == (owner.chain(), owner.stored_id())
    };
    import.filter(is_owned).ok_or_else(|| PageError::expired(EXPIRED))
}

/// `GET /authenticators/{id}/users/imports/{import}`.
pub(crate) async fn show(
    session: Session,
    DatabaseInUrl(key): DatabaseInUrl,
    Path(ImportPath { import }): Path<ImportPath>,
) -> Result<Response, PageError> {
    let import = find(&session, &key, &import)?;
    let mut options = import.choices();
    if let Some(preview) = bare_hashes(&import).filter(|_| options.algorithm.is_empty()) {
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
    key: &UserOwner,
    import: &NodeImport,
    options: &ImportOptions,
    errors: &FormErrors,
) -> Result<Response, PageError> {
    let authenticator = session.database(key)?;
    let owner = &authenticator.owner();
    let report = &import.report;
    let rows = match report.failed + report.duplicates {
        0 => Vec::new(),
        // The page says that the node does not answer.
        _ => session.admin().import_bad_rows(import).await.unwrap_or_default(),
    };
    let is_running = report.state() == ImportState::Running;
    let why_disabled = session.why_disabled(op::ImportUsers);
    let body = html! {
        @if is_running { noscript { meta http-equiv="refresh" content="2"; } }
        (errors.summary())
        (progress(import))
        @if let Some(preview) = report.preview.as_ref().filter(|_| !is_running) { (preview::first_rows(preview)) }
        @if is_running {
            form.actions method="post" action=(import_url(owner, &report.id, "/stop")) { (Button::new("Stop import").disabled(why_disabled)) }
        } @else if is_kept(session, import) {
            form.form method="post" action=(import_url(owner, &report.id, "")) {
                @if bare_hashes(import).is_some() { (choices::algorithm_fields(&options.algorithm, errors)) }
                @if report.failed > 0 || options.password_type.is_some() { (choices::password_field(options)) }
                (choices::conflict_fields(options, report.failed > 0))
                div.foot {
                    (Button::primary("Import now").disabled(why_disabled))
                    (Button::new("Check again").value("check_only", "on").disabled(why_disabled))
                    (link(&urls::of_owner(owner, "/users/import"), "Choose another file"))
                }
            }
        } @else {
            p {
                (link(&urls::of_owner(owner, "/users"), "Users")) " "
                (link(&urls::of_owner(owner, "/users/import"), "Import a file"))
            }
        }
        (rejected_rows(owner, &report.id, &rows))
    };
    let title = format!(
        "{} of {}",
        if report.dry_run { "Check" } else { "Import" },
        report.file_name
    );
    let page = authenticator
        .page(session, Tab::Users, &title, &body)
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

fn progress(import: &NodeImport) -> Markup {
    let report = &import.report;
    let node = node_name(import.node);
    let valid = report.created + report.replaced + report.unchanged + report.skipped;
    let total = valid + report.failed + report.withheld;
    let expected = report.expected_rows.max(total);
    let rejected = count_of(report.failed, "invalid row");
    let (tone, result) = match (valid, report.failed) {
        (_, failed) if report.dry_run => {
            let valid = count_of(valid, "row");
            let failed_rows = count(failed);
            let tone = if failed == 0 { Tone::Ok } else { Tone::Warn };
            let result = format!("{valid} can be stored, {failed_rows} cannot. Nothing was stored.");
            (tone, result)
        }
        (0, 0) => (Tone::Ok, "The file has no rows. Nothing was stored.".to_owned()),
        (_, 0) => (Tone::Ok, "The import is done.".to_owned()),
        (0, _) => (Tone::Error, format!("Nothing was stored: {rejected} rejected.")),
        (_, _) => (Tone::Warn, format!("The import is done. {rejected} rejected.")),
    };
    html! {
        div.stack id="import" {
            @match report.state() {
                ImportState::Running if import.answered => { progress max=(expected.max(1)) value=(total) aria-label="Import" {} }
                ImportState::Running => {
                    (banner(Tone::Warn, &html! { "This import runs on " (node) ", which does not answer. If the node does not recover, import the file again." }, None))
                }
                ImportState::Done => (banner(tone, &html! { (result) }, None)),
                ImportState::Stopped => (banner(Tone::Warn, &html! { "The import was stopped. Stored users are kept." }, None)),
                ImportState::Failed if needs_algorithm(import) => {
                    (banner(Tone::Info, &html! { "The hashes in this file do not say how they were made. Choose their algorithm and salt position." }, None))
                }
                ImportState::Failed => (banner(Tone::Error, &html! { "The import failed: " (with_code(&report.error)) "." }, None)),
            }
            @if total > 0 || report.state() != ImportState::Failed { p {
                (count(total)) @if report.state() == ImportState::Running { " of about " (count(expected)) } " rows · "
                (count(report.created)) (if report.dry_run { " to add · " } else { " added · " }) (count(report.replaced)) (if report.dry_run { " to replace · " } else { " replaced · " })
                (count(report.unchanged)) " unchanged · " (count(report.skipped)) " skipped · "
                (count(report.failed)) " rejected"
                @if report.withheld > 0 { " · " (count(report.withheld)) " valid but not stored" }
            } }
            (preview::losses(report))
            @if report.duplicates > 0 {
                (banner(Tone::Warn, &html! { (count_of(report.duplicates, "row")) " replaced by a later row for the same user." }, None))
            }
            @for warning in &report.warnings { (banner(Tone::Warn, &with_code(&capitalized(&format!("{}.", warning.trim_end_matches('.')))), None)) }
        }
    }
}

fn rejected_rows(owner: &UserOwner, import: &str, rows: &[u8]) -> Markup {
    let mut shown = parse_rows(rows).take(MAX_SHOWN_ROWS).peekable();
    if shown.peek().is_none() {
        return html! {};
    }
    html! {
        section.stack {
            h2 { "Rejected and replaced rows" }
            p { a href=(import_url(owner, import, "/rejected.csv")) { "Download all rows" } " (without passwords)" }
            (table("Rejected and replaced rows", &["Line", "User", "Column", "Reason"], &html! {
                @for row in shown { tr { @for (column, cell) in row.iter().enumerate() { td { @if column == 3 { (with_code(cell)) } @else { (cell) } } } } }
            }))
        }
    }
}

fn parse_rows(rows: &[u8]) -> impl Iterator<Item = csv::StringRecord> {
    let reader = csv::ReaderBuilder::new().has_headers(false).from_reader(rows);
    reader.into_records().filter_map(Result::ok)
}

/// `GET …/imports/{import}/rejected.csv`.
pub(crate) async fn download_rejected(
    session: Session,
    DatabaseInUrl(key): DatabaseInUrl,
    Path(ImportPath { import }): Path<ImportPath>,
) -> Result<Response, PageError> {
    let import = find(&session, &key, &import)?;
    let rows = session.admin().import_bad_rows(&import).await?;
    Ok(csv_file("rejected.csv", for_spreadsheets(&rows)))
}

/// Adds a header. Marks cells as text that a spreadsheet would take for formulas.
fn for_spreadsheets(rows: &[u8]) -> Vec<u8> {
    let mut file = b"line,user_id,column,reason\n".to_vec();
    let mut writer = csv::Writer::from_writer(&mut file);
    for row in parse_rows(rows) {
        let cells = row.iter().map(|cell| as_spreadsheet_text(cell).into_owned());
        // Writing to memory does not fail.
        let _ = writer.write_record(cells);
    }
    drop(writer);
    file
}

/// `POST …/imports/{import}/stop`.
pub(crate) async fn stop(
    session: Session,
    DatabaseInUrl(key): DatabaseInUrl,
    Path(ImportPath { import }): Path<ImportPath>,
) -> Result<Response, PageError> {
    let call = session.call(op::ImportUsers, key.clone())?;
    let import = find(&session, &key, &import)?;
    session.admin().stop_import(&call, &import).await?;
    Ok(Flash::new("The import is stopping.").redirect(&import_url(&key, &import.report.id, "")))
}

#[cfg(test)]
mod tests {
    use super::for_spreadsheets;

    #[test]
    fn a_cell_that_looks_like_a_formula_is_marked_as_text() {
        let file = for_spreadsheets(b"3,=1+1,user_id,\"a, \"\"b\"\"\"\n");
        let expected = "line,user_id,column,reason\n3,'=1+1,user_id,\"a, \"\"b\"\"\"\n";
        assert_eq!(String::from_utf8(file).unwrap(), expected);
    }
}
