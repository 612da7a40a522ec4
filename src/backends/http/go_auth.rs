//! Reads the responses of services that were written for mosquitto-go-auth.

use portcullis_model::auth::ProviderError;
use reqwest::{Response, StatusCode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::response::read_response;
use crate::lookups::account::bad_response;
use crate::lookups::json;

/// How a service says yes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(extend("x-labels" = {
    "": "As in EMQX", "status": "go-auth: the status", "text": "go-auth: the text ok", "json": "go-auth: ok in JSON",
}))]
pub(super) enum ResponseMode {
    Status,
    Text,
    Json,
}

impl ResponseMode {
    /// A refusal is no denial, because go-auth then asks its next backend.
    pub(super) async fn allows(self, response: Response) -> Result<bool, ProviderError> {
        let status = response.status();
        let body = read_response(response).await?;
        let is_busy = matches!(status, StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS);
        if status.is_client_error() && !is_busy {
            return Ok(false);
        }
        if !status.is_success() {
            return Err(bad_response(format!("the server returned status {}", status.as_u16())));
        }
        match self {
            Self::Status => Ok(true),
            Self::Text => Ok(body == b"ok"),
            Self::Json => {
                let fields = json::object(&body).map_err(|_| bad_response("the response is not a JSON object"))?;
                // Go ignores the case of a name, and takes the last of several.
                let found = fields.iter().rfind(|(name, _)| name.eq_ignore_ascii_case("ok"));
                Ok(found.is_some_and(|(_, value)| value == true))
            }
        }
    }
}
