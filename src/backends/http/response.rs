//! Reads the fields of an HTTP server's response.

use portcullis_model::auth::{FailureScope, LoginTrace, ProviderError, Reason};
use reqwest::{Response, StatusCode};
use serde_json::{Map, Value};

use super::client::{BodyError, describe, is_json, media_type, read_body};
use super::settings::FORM;
use crate::lookups::account::bad_response;
use crate::lookups::json;
use crate::lookups::json::JsonError;

/// Maximum length of a response, in bytes.
pub(super) const MAX_RESPONSE: usize = 64 << 10;
/// Any client can cause these with a long name or password.
const TOO_LARGE: [StatusCode; 3] = [
    StatusCode::PAYLOAD_TOO_LARGE,
    StatusCode::URI_TOO_LONG,
    StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE,
];

/// Reads a JSON object or a form. `None` for status 204.
pub(crate) async fn read_fields(
    response: Response,
    trace: &LoginTrace,
) -> Result<Option<Map<String, Value>>, ProviderError> {
    match response.status() {
        StatusCode::NO_CONTENT => {
            trace.note(|| "the server returned status 204".to_owned());
            return Ok(None);
        }
        StatusCode::OK => {}
        status => {
            let error = bad_response(format!("the server returned status {}", status.as_u16()));
            let is_of_client = TOO_LARGE.contains(&status);
            return Err(if is_of_client {
                error.about(FailureScope::Login)
            } else {
                error
            });
        }
    }
    let is_form = media_type(response.headers()) == FORM;
    if !is_form && !is_json(response.headers()) {
        return Err(bad_response("the response is neither JSON nor a form (`content-type`)"));
    }
    let body = read_response(response).await?;
    let fields = if is_form { read_form(&body) } else { json::object(&body) };
    let fields = fields.map_err(|error| {
        bad_response(match error {
            JsonError::NotAnObject => "the response is not a JSON object",
            JsonError::DuplicateName => "the response has a field twice",
            JsonError::TooDeep => "the response is nested more than 16 levels deep",
        })
    })?;
    Ok(Some(fields))
}

pub(super) async fn read_response(response: Response) -> Result<Vec<u8>, ProviderError> {
    read_body(response, MAX_RESPONSE).await.map_err(|error| match error {
        BodyError::TooLong(_) => bad_response(error.to_string()),
        BodyError::Broken(error) => provider_error(error),
    })
}

fn read_form(body: &[u8]) -> Result<Map<String, Value>, JsonError> {
    let mut fields = Map::new();
    for (name, value) in form_urlencoded::parse(body) {
        if fields.insert(name.into_owned(), value.into()).is_some() {
            return Err(JsonError::DuplicateName);
        }
    }
    Ok(fields)
}

/// The error of a request without a response.
pub(super) fn provider_error(error: reqwest::Error) -> ProviderError {
    let reason = if error.is_timeout() {
        Reason::BackendTimeout
    } else {
        Reason::BackendUnavailable
    };
    ProviderError::new(reason, describe(error))
}
