//! Fetches the SCRAM keys of users from an HTTP server.

use portcullis_hash::{Scram, ScramRecord};
use portcullis_model::auth::{Credentials, ProviderError};
use serde_json::{Map, Value};

use super::exchange::ScramUser;
use crate::http::{HttpRequests, RequestOutcome, read_fields};
use crate::lookups::account::{bad_response, identity};
use crate::lookups::remote::note_found;
use crate::lookups::template::Placeholder;
use crate::resilience::{Lookup, LookupOutput, look_up_test_client};

const KEY_FIELDS: [&str; 3] = ["salt", "stored_key", "server_key"];

pub(super) struct KeyLookup {
    pub(super) requests: HttpRequests,
    /// The algorithm of all keys on the server.
    pub(super) algorithm: Scram,
}

impl LookupOutput for Option<ScramUser> {
    fn is_negative(&self) -> bool {
        self.is_none()
    }
}

impl Lookup for KeyLookup {
    type Output = Option<ScramUser>;

    fn inputs(&self) -> Vec<Placeholder> {
        self.requests.inputs()
    }

    async fn look_up(&self, credentials: &Credentials) -> Result<Option<ScramUser>, ProviderError> {
        let response = match self.requests.send(credentials).await? {
            RequestOutcome::Answered(response) => response,
            // After an encoding error, no user can have this name.
            RequestOutcome::UnknownClient(_) | RequestOutcome::NotSent(_) => return Ok(None),
        };
        match read_fields(response, &credentials.trace).await? {
            Some(fields) => {
                note_found("a response", fields.keys().map(String::as_str), &credentials.trace);
                read_user(&fields, self.algorithm)
            }
            None => Ok(None),
        }
    }

    async fn probe(&self) -> Result<(), ProviderError> {
        self.requests.probe().await
    }

    async fn refuses_test_request(&self) -> bool {
        self.requests.refuses_test_request(self).await
    }

    async fn test(&self) -> Result<(), ProviderError> {
        look_up_test_client(self).await.map(drop)
    }
}

/// A response without keys means that the user is unknown. A response with only some keys is an error.
fn read_user(fields: &Map<String, Value>, algorithm: Scram) -> Result<Option<ScramUser>, ProviderError> {
    if KEY_FIELDS
        .iter()
        .all(|name| fields.get(*name).is_none_or(Value::is_null))
    {
        return Ok(None);
    }
    let [salt, stored_key, server_key] = KEY_FIELDS.map(|name| {
        let text = fields.get(name).and_then(Value::as_str);
        let bytes = text.and_then(|text| hex::decode(text).ok());
        bytes.ok_or_else(|| bad_response(format!("`{name}` is missing or not hexadecimal")))
    });
    let record = ScramRecord::new(algorithm, salt?, stored_key?, server_key?);
    Ok(Some(ScramUser {
        client_id: String::new(),
        old: None,
        record: record.map_err(|error| bad_response(error.to_string()))?.encode(),
        is_disabled: false,
        identity: identity(fields)?,
    }))
}
