//! `/authentication/ID/import_users`: imports a file of built-in users.

use axum::body::{Body, Bytes};
use axum::extract::{DefaultBodyLimit, FromRequest as _, Multipart, Request};
use axum::http::HeaderValue;
use axum::http::header::CONTENT_TYPE;
use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::import_users_header::{Format, OnConflict, PasswordType};
use portcullis_client::pb::v1::import_users_request::Part;
use portcullis_client::pb::v1::users_client::UsersClient;
use portcullis_server::admin::Twins;
use serde_json::{Value, json};

use super::entry::{self, EMQX_HASH};
use super::request::{EmqxCall, EmqxError, EmqxResult, bad_request, ok};
use crate::body::SentBody;

/// The file is held in memory. `portcullis user import` takes larger ones.
const MAX_FILE_BYTES: usize = 32 << 20;
const CHUNK_BYTES: usize = 16 << 10;
const LISTED_BAD_ROWS: usize = 5;

/// One bad row refuses the whole file.
pub(super) async fn import(mut call: EmqxCall, twins: Twins) -> EmqxResult {
    let password_type = match call.query.get("type").as_str() {
        "plain" => PasswordType::Plain,
        _ => PasswordType::Hash,
    };
    let header = pb::ImportUsersHeader {
        authenticator: call.path("id"),
        namespace: call.query.get("ns"),
        // The format is only a hint: the content decides.
        format: Format::Csv.into(),
        password_type: password_type.into(),
        // A script for EMQX does not know that users can be disabled or restricted.
        on_conflict: OnConflict::Merge.into(),
        all_or_nothing: true,
        algorithm: algorithm_of_emqx(&call, password_type).await?,
        ..Default::default()
    };

    let file = read_file(call.take_body(), call.content_type.take()).await?;
    let chunks: Vec<_> = file
        .chunks(CHUNK_BYTES)
        .map(|chunk| Part::Data(file.slice_ref(chunk)))
        .collect();
    let parts: Vec<_> = [Part::Header(header)]
        .into_iter()
        .chain(chunks)
        .map(|part| pb::ImportUsersRequest { part: Some(part) })
        .collect();
    let mut users = UsersClient::new(call.channel);
    let response = match twins {
        Twins::Untouched => users.import(tokio_stream::iter(parts)).await,
        Twins::Included => users.import_with_twins(tokio_stream::iter(parts)).await,
    };
    let mut messages = response?.into_inner();

    let mut last = pb::ImportUsersProgress::default();
    let mut bad_rows = Vec::new();
    let mut warnings = Vec::new();
    while let Some(progress) = messages.message().await? {
        let listed = progress.bad_rows.iter().take(LISTED_BAD_ROWS - bad_rows.len());
        bad_rows.extend(listed.map(|row| format!("line {}: {} {}", row.line, row.column, row.reason)));
        warnings.extend(progress.warnings.iter().cloned());
        last = progress;
    }
    // The last warnings are those about open access, and only a few fit.
    call.warnings.add(warnings.iter().rev());
    if last.failed > 0 {
        return Err(bad_request(format!(
            "nothing was imported, because the file has invalid rows: {}",
            bad_rows.join("; ")
        )));
    }
    if last.total == 0 {
        return Err(bad_request("the file has no users"));
    }
    ok(&summary(last, password_type))
}

/// After a move, scripts still send hashes of the algorithm that EMQX had.
async fn algorithm_of_emqx(call: &EmqxCall, password_type: PasswordType) -> Result<String, EmqxError> {
    if password_type == PasswordType::Plain {
        return Ok(String::new());
    }
    let id = call.path("id");
    let database = entry::list_if_allowed(call)
        .await?
        .into_iter()
        .find(|entry| entry.id == id);
    let algorithm = database.and_then(|database| database.settings?.fields.remove(EMQX_HASH));
    Ok(algorithm
        .map(|algorithm| json!(algorithm).to_string())
        .unwrap_or_default())
}

/// Counts the rows as EMQX would, from the last message of an import.
fn summary(last: pb::ImportUsersProgress, password_type: PasswordType) -> Value {
    // EMQX gives each plain password a new salt, so it finds no such row unchanged.
    let mut replaced = last.replaced;
    let mut skipped = last.skipped;
    if password_type == PasswordType::Plain {
        replaced += last.unchanged;
    } else {
        skipped += last.unchanged;
    }
    let mut reply = json!({
        "total": last.total,
        "success": last.created,
        "override": replaced,
        "skipped": skipped,
        "failed": last.failed,
    });
    let lifted = last.losses.unwrap_or_default().restrictions_lifted;
    if lifted > 0
        && let Some(members) = reply.as_object_mut()
    {
        members.insert("restrictions_lifted".to_owned(), lifted.into());
    }
    reply
}

/// Returns the body, or the file in it if the body is a form.
async fn read_file(body: SentBody, content_type: Option<HeaderValue>) -> Result<Bytes, EmqxError> {
    let body = body.read(MAX_FILE_BYTES).await?;
    let Some(content_type) = content_type.filter(|value| value.as_bytes().starts_with(b"multipart/")) else {
        return Ok(body);
    };
    let mut request = Request::new(Body::from(body));
    request.headers_mut().insert(CONTENT_TYPE, content_type);
    DefaultBodyLimit::disable().apply(&mut request);
    let mut form = Multipart::from_request(request, &())
        .await
        .map_err(|error| bad_request(error.body_text()))?;
    while let Some(field) = form
        .next_field()
        .await
        .map_err(|error| bad_request(error.body_text()))?
    {
        if field.name() == Some("filename") {
            return field.bytes().await.map_err(|error| bad_request(error.body_text()));
        }
    }
    Err(bad_request("the form has no field `filename`"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unchanged_row_counts_as_replaced_only_if_its_password_is_plain() {
        let last = pb::ImportUsersProgress {
            total: 7,
            created: 1,
            replaced: 2,
            unchanged: 4,
            ..Default::default()
        };
        assert_eq!(
            summary(last.clone(), PasswordType::Plain),
            json!({"total": 7, "success": 1, "override": 6, "skipped": 0, "failed": 0})
        );
        assert_eq!(
            summary(last, PasswordType::Hash),
            json!({"total": 7, "success": 1, "override": 2, "skipped": 4, "failed": 0})
        );
    }

    #[tokio::test]
    async fn the_file_is_the_body_or_the_field_filename_of_a_form() {
        let read_form = |field: &str| {
            let form = format!("--x\r\nContent-Disposition: form-data; name=\"{field}\"\r\n\r\nrows\r\n--x--\r\n");
            let content_type = HeaderValue::from_static("multipart/form-data; boundary=x");
            read_file(SentBody::new(&Default::default(), form.into()), Some(content_type))
        };
        assert_eq!(
            read_file(SentBody::new(&Default::default(), "rows".into()), None)
                .await
                .unwrap(),
            "rows"
        );
        assert_eq!(read_form("filename").await.unwrap(), "rows");
        assert_eq!(
            read_form("file").await.unwrap_err().message,
            "the form has no field `filename`"
        );
    }
}
