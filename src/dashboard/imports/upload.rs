//! The form that starts an import: its templates, and the upload of the file.

use std::io;

use axum::Extension;
use axum::extract::multipart::{Field as UploadedField, MultipartError};
use axum::extract::{Multipart, Query};
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use maud::html;
use portcullis_cluster::net::BodyDeadline;
use portcullis_server::admin::{AdminError, ImportFormat, ImportOptions, PasswordType, RowEstimate, Twins, Upload, op};
use serde::Deserialize;
use tokio::io::{AsyncSeekExt as _, AsyncWriteExt as _};

use super::choices;
use super::choices::FileRows;
use super::progress::import_url;
use crate::authenticators::backend_status::AuthenticatorDetails;
use crate::form::FormData;
use crate::ui::format::bytes;
use crate::ui::{Button, FormErrors, folded, link};
use crate::urls;
use crate::urls::OwnerInUrl;
use crate::web::flash::redirect;
use crate::web::page_error::PageError;
use crate::web::request::Session;

const MAX_FILE_NAME: usize = 200;
/// The limits for the other fields of the form: their number, and the size of each.
const MAX_FIELDS: usize = 32;
const MAX_FIELD_BYTES: usize = 1 << 10;

/// `GET /authenticators/{id}/users/import`.
pub(crate) async fn form(session: Session, OwnerInUrl(key): OwnerInUrl) -> Result<Response, PageError> {
    let owner = session.call(op::ImportUsers, key)?.target().clone();
    let authenticator = session.database(&owner)?;
    let options = ImportOptions {
        owner,
        all_or_nothing: true,
        merges: true,
        twins: Twins::Included,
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
    let owner = &options.owner;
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
            @if !authenticator.has_certificates() { (choices::password_field(options)) (choices::generate_field(options, options.generates_passwords)) }
            (choices::conflict_fields(session, owner, options, FileRows::NoneInvalid))
            (folded("Hash algorithm", "for hashes that do not name it", !options.algorithm.is_empty(), &choices::algorithm_fields(&options.algorithm, errors)))
            div.foot {
                (Button::primary("Preview").value("check_only", "on").disabled(why_disabled))
                (Button::new("Import users").disabled(why_disabled))
                (link(&urls::of_owner(owner, "/users"), "Cancel"))
            }
        }
        p.muted.small {
            "“Preview” stores nothing, and lets you choose what each column means. “Import users” reads only columns with the usual names. An import continues if you leave its page."
        }
    };
    let title = format!("Import users into {}", authenticator.name());
    let page = authenticator.user_page(session, owner, &title, &body);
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
    OwnerInUrl(key): OwnerInUrl,
    Query(template): Query<TemplateQuery>,
) -> Result<Response, PageError> {
    let key = session.call(op::ListUsers, key)?.target().clone();
    let admin = session.admin();
    let passwords = password_type(&template.kind);
    let template = admin.import_template(Some(&key), ImportFormat::Csv, passwords)?;
    Ok(csv_file(&template.file_name, template.data.into()))
}

pub(crate) fn csv_file(name: &str, data: Vec<u8>) -> Response {
    let disposition = format!("attachment; filename=\"{name}\"");
    let headers = [
        (CONTENT_TYPE, "text/csv; charset=utf-8".as_bytes()),
        (CONTENT_DISPOSITION, disposition.as_bytes()),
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
pub(crate) async fn submit(
    session: Session,
    OwnerInUrl(key): OwnerInUrl,
    Extension(deadline): Extension<BodyDeadline>,
    form: Multipart,
) -> Result<Response, PageError> {
    let call = session.call(op::ImportUsers, key)?;
    let owner = &call.target().clone();
    let authenticator = session.database(owner)?;
    let admin = session.admin();
    // The permit is taken before the file is received, so that the number of uploaded files is limited.
    let permit = admin
        .imports
        .reserve_import(&call)
        .map_err(|why| PageError::too_many(format!("The upload was refused: {why}.")))?;
    deadline.extend_for_upload();
    let UploadForm { file, fields } = receive_form(form, &session.operator.session_id).await?;

    let mut options = choices::read(owner, &fields);
    let mut errors = check(&session, &options)?;
    let Some(file) = file else {
        errors.add("file", "is required");
        return Ok(form_page(&session, &authenticator, &options, &errors));
    };
    if !errors.is_empty() {
        return Ok(form_page(&session, &authenticator, &options, &errors));
    }

    options.format = ImportFormat::of_file(&file.name);
    let call = call.twins(options.twins)?;
    let import = admin.imports.import_in_background(&call, permit, options, file).await?;
    Ok(redirect(&import_url(owner, &import, "")))
}

pub(super) fn check(session: &Session, options: &ImportOptions) -> Result<FormErrors, PageError> {
    match session.admin().check_import(options) {
        Ok(()) => Ok(FormErrors::default()),
        Err(error @ AdminError::Invalid(_)) => Ok(FormErrors::from(&error).at_controls(&choices::CONTROLS)),
        Err(error) => Err(error.into()),
    }
}

/// The received form.
struct UploadForm {
    /// `None` if the operator has chosen no file.
    file: Option<Upload>,
    fields: FormData,
}

async fn receive_form(mut form: Multipart, session_id: &str) -> Result<UploadForm, PageError> {
    let mut file = None;
    let mut fields = Vec::new();
    while let Some(part) = form.next_field().await.map_err(invalid_upload)? {
        let name = part.name().unwrap_or_default().to_owned();
        if name == "file" {
            file = receive_file(part, session_id).await?;
        } else {
            let value = receive_text(part).await?;
            fields.push((name, value));
            fields.truncate(MAX_FIELDS);
        }
    }

    let fields: Vec<_> = fields
        .iter()
        .map(|(name, value)| (name.as_str(), value.as_str()))
        .collect();
    Ok(UploadForm {
        file,
        fields: FormData::new(&fields),
    })
}

async fn receive_text(mut part: UploadedField<'_>) -> Result<String, PageError> {
    let mut value = Vec::new();
    while let Some(piece) = part.chunk().await.map_err(invalid_upload)? {
        value.extend_from_slice(&piece);
        if value.len() > MAX_FIELD_BYTES {
            return Err(PageError::invalid_request("A field of the form is too long."));
        }
    }
    Ok(String::from_utf8_lossy(&value).into_owned())
}

/// Saves the file without a name in the temporary folder: it is deleted when the import ends.
async fn receive_file(mut field: UploadedField<'_>, session: &str) -> Result<Option<Upload>, PageError> {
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
    if name.is_empty() {
        return Ok(None);
    }

    let file = file.into_std().await;
    Ok(Some(Upload {
        name,
        rows: estimate.rows().unwrap_or(0),
        file,
        session: session.to_owned(),
    }))
}

fn invalid_upload(error: MultipartError) -> PageError {
    PageError::invalid_request(error.body_text())
}

fn not_saved(error: io::Error) -> PageError {
    tracing::error!(%error, "uploaded file not saved");
    PageError::disk_full("This node cannot save the file. See its log.")
}
