//! Records the requests that an adapter cannot read, in the log and among the denials.

use axum::response::Response;
use portcullis_model::auth::Credentials;

use super::call::AdapterCall;
use super::emqx_placeholders::is_placeholder;
use super::messages::{RequestFields, not_found};

/// A path can contain an API key, so no text repeats it.
pub(super) const UNKNOWN_PATH: &str = "no adapter has the path of the request";

impl AdapterCall<'_> {
    /// `why` must not contain values of the request.
    pub(super) fn refuse(&self, client: Credentials, why: String) {
        self.login
            .log
            .record_refusal(self.name, &why, self.login.clock.instant());
        self.login.list_refusal(&self.request(client), why);
    }

    pub(super) fn refuse_path(&self) -> Response {
        self.refuse(Credentials::default(), UNKNOWN_PATH.to_owned());
        not_found()
    }

    /// The names of the client, as far as a malformed body shows them.
    pub(super) fn client_in_body(&self) -> Credentials {
        let Some(body) = self.body.get() else {
            return Credentials::default();
        };
        let Ok(mut fields) = RequestFields::parse(String::from_utf8_lossy(body).as_bytes()) else {
            return Credentials::default();
        };
        fields.0.retain_texts();
        if fields.0.get("namespace").is_some_and(is_placeholder) {
            fields.0.remove("namespace");
        }
        Credentials {
            listener: fields.text(&["listener", "mountpoint"]).unwrap_or_default().into(),
            ..fields.client().unwrap_or_default()
        }
    }
}
