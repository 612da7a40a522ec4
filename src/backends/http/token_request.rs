//! One request to the token endpoint of OAuth 2.0 (RFC 6749 §3.2), for any kind of grant.

use percent_encoding::percent_encode;
use portcullis_model::auth::Secret;
use reqwest::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use reqwest::{Method, StatusCode};
use serde_json::{Map, Value};

use super::client::{HttpClient, JSON, describe, read_body};
use super::proxy::basic_authorization;
use super::settings::FORM;
use super::template::ENCODED;
use crate::lookups::json;

/// Maximum length of an error code that is shown, in bytes.
const MAX_ERROR_CODE: usize = 40;

pub(crate) struct TokenRequest<'a> {
    pub(crate) client_id: &'a str,
    /// A public client has an empty secret.
    pub(crate) secret: &'a Secret,
    pub(crate) grant: &'a [(&'a str, &'a str)],
    pub(crate) max_response_bytes: usize,
}

pub(crate) struct TokenResponse {
    pub(crate) status: StatusCode,
    /// The body, if it is a JSON object.
    pub(crate) fields: Option<Map<String, Value>>,
}

impl TokenRequest<'_> {
    /// Sends the secret with Basic authentication, or else in the body. Many servers accept only one of them (§2.3.1).
    pub(crate) async fn send(&self, client: &HttpClient, uses_basic: bool) -> Result<TokenResponse, String> {
        let mut request = client.request(Method::POST).header(ACCEPT, JSON);
        let secret_text = String::from_utf8_lossy(self.secret.expose());
        let mut fields = self.grant.to_vec();
        if uses_basic {
            let id = percent_encode(self.client_id.as_bytes(), ENCODED).to_string();
            let secret = percent_encode(self.secret.expose(), ENCODED).to_string();
            request = request.header(AUTHORIZATION, basic_authorization(id.as_bytes(), secret.as_bytes())?);
        } else {
            fields.push(("client_id", self.client_id));
            if !secret_text.is_empty() {
                fields.push(("client_secret", &secret_text));
            }
        }
        let form = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(fields)
            .finish();

        let response = request.header(CONTENT_TYPE, FORM).body(form).send().await;
        let response = response.map_err(describe)?;
        let status = response.status();
        let fields = match read_body(response, self.max_response_bytes).await {
            Ok(body) => json::object(&body).ok(),
            Err(error) if status == StatusCode::OK => return Err(error.to_string()),
            Err(_) => None,
        };
        Ok(TokenResponse { status, fields })
    }
}

impl TokenResponse {
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.fields.as_ref()?.get(name)?.as_str()
    }

    /// The code of RFC 6749 §5.2. Descriptions are not shown, because they can quote the secret.
    pub(crate) fn error_code(&self) -> Option<&str> {
        let code = self.text("error")?;
        let is_code = code.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
        (is_code && code.len() <= MAX_ERROR_CODE).then_some(code)
    }

    /// The status, and the error code if there is one.
    pub(crate) fn shown_status(&self) -> String {
        let code = self.error_code().map(|code| format!(" (`{code}`)")).unwrap_or_default();
        format!("status {}{code}", self.status.as_u16())
    }
}
