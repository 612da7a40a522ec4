//! Asks an HTTP server about clients.

use portcullis_model::auth::{AuthenticatorKey, Credentials, Feature, ProviderError, Reason, Rejection, Verdict};
use serde_json::{Map, Value};

use super::go_auth::ResponseMode;
use super::requests::{HttpRequests, RequestOutcome};
use super::response::read_fields;
use super::settings::HttpBackendSettings;
use super::template::UnsendableValue;
use crate::backend::{BackendSettings, Context, Opened, VersionedSetting};
use crate::lookups::account::{bad_response, identity};
use crate::lookups::remote::{LookupResult, RemoteProvider, note_unread_groups};
use crate::lookups::template::Placeholder;
use crate::resilience::{Lookup, TEST_CLIENT, look_up_test_client};

impl BackendSettings for HttpBackendSettings {
    fn open(self: Box<Self>, key: &AuthenticatorKey, context: &Context) -> Opened {
        let remote = self.remote.clone();
        let timeout = self.request_timeout;
        let lookup = HttpLookup {
            response_mode: self.response_mode,
            requests: HttpRequests::new(*self, context)?,
        };
        RemoteProvider::open(key, lookup, &remote, timeout, None, context)
    }

    fn since(&self) -> Option<VersionedSetting> {
        self.response_mode.map(|_| VersionedSetting {
            name: "response_mode",
            feature: Feature::ResponseModes,
        })
    }

    fn warnings(&self) -> Vec<String> {
        let is_https = |url: &str| url.starts_with("https://");
        let is_oauth2_https = self.oauth2.enable && is_https(&self.oauth2.token_endpoint);
        let mut warnings = self.ssl.warnings("ssl", is_https(&self.url));
        warnings.extend(self.oauth2.ssl.warnings("oauth2.ssl", is_oauth2_https));
        warnings.extend(self.readable_secrets());
        warnings.extend(self.placeholder_warnings());
        warnings
    }
}

/// Logins that the server decides.
struct HttpLookup {
    requests: HttpRequests,
    response_mode: Option<ResponseMode>,
}

impl Lookup for HttpLookup {
    type Output = LookupResult;

    fn inputs(&self) -> Vec<Placeholder> {
        self.requests.inputs()
    }

    async fn look_up(&self, credentials: &Credentials) -> Result<LookupResult, ProviderError> {
        let response = match self.requests.send(credentials).await? {
            RequestOutcome::Answered(response) => response,
            RequestOutcome::UnknownClient(_) => return Ok(LookupResult::Unknown),
            RequestOutcome::NotSent(UnsendableValue(why)) => {
                let denied = Rejection::new(Reason::NotAuthorized, why);
                return Ok(LookupResult::Decided(Verdict::Deny(denied)));
            }
        };

        if let Some(mode) = self.response_mode {
            if mode.allows(response).await? {
                return Ok(LookupResult::Decided(Verdict::Allow(Box::default())));
            }
            return Ok(LookupResult::Unknown);
        }

        // A response means the same as in EMQX, except that an unknown result is an error.
        let Some(fields) = read_fields(response, &credentials.trace).await? else {
            return Ok(LookupResult::Decided(Verdict::Allow(Box::default())));
        };
        credentials.trace.note(|| describe_response(&fields));
        note_unread_groups(&fields, &credentials.trace);
        match fields.get("result").map(Value::as_str) {
            None | Some(Some("ignore")) => Ok(LookupResult::Unknown),
            Some(Some("allow")) => Ok(LookupResult::Decided(Verdict::Allow(Box::new(identity(&fields)?)))),
            Some(Some("deny")) => Ok(LookupResult::Decided(Verdict::deny(Reason::NotAuthorized))),
            Some(_) => Err(bad_response("`result` is not `allow`, `deny` or `ignore`")),
        }
    }

    async fn probe(&self) -> Result<(), ProviderError> {
        self.requests.probe().await
    }

    async fn refuses_test_request(&self) -> bool {
        self.requests.refuses_test_request(self).await
    }

    async fn test(&self) -> Result<(), ProviderError> {
        if matches!(
            look_up_test_client(self).await?,
            LookupResult::Decided(Verdict::Allow(_))
        ) {
            return Err(ProviderError::health_check(format!(
                "the service has admitted the made-up client `{TEST_CLIENT}` with a random password, so it may let every client in"
            )));
        }
        Ok(())
    }
}

/// The server's decision and the names of the other fields, for an explanation.
fn describe_response(fields: &Map<String, Value>) -> String {
    let others: Vec<_> = fields
        .keys()
        .map(String::as_str)
        .filter(|name| *name != "result")
        .collect();
    let result = fields.get("result");
    let text = match result.map(Value::as_str) {
        Some(Some(decision @ ("allow" | "deny" | "ignore"))) => format!("the server answered `{decision}`"),
        Some(_) => "the server answered".to_owned(),
        None => "the response has no `result`".to_owned(),
    };
    if others.is_empty() {
        return text;
    }
    let before_names = if result.is_some() { "with" } else { "only" };
    format!("{text}, {before_names} {}", others.join(", "))
}

#[cfg(test)]
mod tests;
