//! Asks an HTTP server about clients.

use portcullis_model::auth::{
    Access, Action, AuthenticatorKey, Credentials, Feature, ProviderError, Reason, Rejection, RequestedNamespace,
    Secret, Verdict,
};
use serde_json::{Map, Value};

use super::go_auth::ResponseMode;
use super::requests::{HttpRequests, RequestOutcome};
use super::response::read_fields;
use super::settings::HttpBackendSettings;
use super::template::UnsendableValue;
use crate::account::{bad_response, identity};
use crate::backend::{BackendSettings, Context, Opened, VersionedSetting};
use crate::remote::{LookupResult, RemoteProvider, note_unread_groups};
use crate::resilience::Lookup;
use crate::template::Placeholder;

/// The names of the made-up client in a test of the settings.
const TEST_CLIENT: &str = "portcullis-test";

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

    async fn test(&self) -> Result<(), ProviderError> {
        look_up_test_client(self).await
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

/// Asks the server about a client that it cannot know. Any decision passes.
pub(crate) async fn look_up_test_client(lookup: &impl Lookup) -> Result<(), ProviderError> {
    let name = || TEST_CLIENT.to_owned();
    let attributes = lookup.inputs().into_iter().filter_map(|input| match input {
        Placeholder::ClientAttr(attribute) => Some((attribute, name())),
        _ => None,
    });
    let credentials = Credentials {
        listener: name(),
        client_id: name(),
        username: name(),
        password: Some(Secret::new(uuid::Uuid::new_v4().to_string())),
        peer_host: "127.0.0.1".to_owned(),
        peer_port: 49152,
        cert_common_name: name(),
        cert_subject: format!("CN={TEST_CLIENT}"),
        zone: name(),
        namespace: RequestedNamespace {
            name: name(),
            is_from_key: false,
        },
        client_attrs: attributes.collect(),
        access: Some(Box::new(Access {
            qos: Some(0),
            retain: Some(false),
            ..Access::new(Action::Publish, TEST_CLIENT)
        })),
        ..Credentials::default()
    };
    if let Err(error) = lookup.look_up(&credentials).await {
        let why = format!("looking up the made-up client `{TEST_CLIENT}` failed: {}", error.detail);
        return Err(ProviderError::new(error.reason, why));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
