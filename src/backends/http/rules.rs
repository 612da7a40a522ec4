//! Asks an HTTP server about topics.

use portcullis_model::auth::{AuthenticatorKey, Credentials, ProviderError, SourceAnswer};
use portcullis_model::fields::{Fields, KEEPS_SECRETS, Violation, marked};
use reqwest::header::{CONTENT_TYPE, HeaderValue};
use reqwest::{Response, StatusCode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::client::JSON;
use super::go_auth::ResponseMode;
use super::settings::FORM;
use super::template::UnsendableValue;
use super::{HttpBackendSettings, HttpRequests, RequestOutcome, read_fields};
use crate::backend::{BackendSettings, Context, Opened, VersionedSetting};
use crate::lookups::account::bad_response;
use crate::lookups::template::{Placeholder, TemplateUse};
use crate::resilience::{Lookup, TEST_CLIENT, look_up_test_client};
use crate::settings::expected;
use crate::sources::{
    RuleProvider, SOURCES_SINCE, SourceSettings, StaleSettings, check_inputs, for_rules, unusable_value,
};

const HELP: &[(&str, &str)] = &[(
    "body",
    "Values are strings, and may have placeholders such as `${username}`, `${action}` and `${topic}`.",
)];

/// # HTTP rules
/// A service decides about each topic. Its answers are cached.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(transform = for_rules(HELP), transform = marked(KEEPS_SECRETS, &["format"]))]
#[schemars(extend(
    "x-summary" = "Asks your service about topics",
    "x-basic" = ["url", "method", "headers", "body"],
    "x-expects" = expected::http_decision(),
    "x-initial" = {"method": "post", "body": {"username": "${username}", "action": "${action}", "topic": "${topic}"}},
    "examples" = [{
        "method": "post", "url": "https://auth.internal/acl", "headers": {"authorization": "file:http-authorization"},
        "body": {"username": "${username}", "action": "${action}", "topic": "${topic}"},
    }],
))]
pub(crate) struct HttpRuleSettings {
    #[serde(flatten)]
    backend: HttpBackendSettings,
    /// # Format
    /// With `emqx_strict`, a response allows only if it has a content type that EMQX knows.
    #[serde(skip_serializing_if = "Option::is_none")]
    format: Option<ResponseFormat>,
    #[serde(flatten)]
    source: SourceSettings,
    #[serde(flatten)]
    stale: StaleSettings,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(extend("x-labels" = {"": "Any JSON or form", "emqx_strict": "Only EMQX's content types"}))]
enum ResponseFormat {
    EmqxStrict,
}

impl HttpRuleSettings {
    fn inputs(&self) -> Vec<Placeholder> {
        self.backend
            .url_template()
            .map(|url| self.backend.inputs(&url))
            .unwrap_or_default()
    }
}

impl Fields for HttpRuleSettings {
    fn check(&mut self, violations: &mut Vec<Violation>) {
        self.stale.apply(&mut self.backend.remote, violations);
        self.backend.usage = TemplateUse::Access;
        self.backend.check(violations);
        check_inputs("body", &self.inputs(), violations);
    }
}

impl BackendSettings for HttpRuleSettings {
    fn open(self: Box<Self>, key: &AuthenticatorKey, context: &Context) -> Opened {
        let remote = self.backend.remote.clone();
        let timeout = self.backend.request_timeout;
        let rules = HttpRules {
            response_mode: self.backend.response_mode,
            is_strict: self.format.is_some(),
            requests: HttpRequests::new(self.backend, context)?,
        };
        RuleProvider::open(key, rules, &remote, timeout, context)
    }

    fn warnings(&self) -> Vec<String> {
        let mut warnings = self.backend.warnings();
        // go-auth asks about superusers in this way.
        if self.backend.response_mode.is_none() && !self.inputs().iter().any(Placeholder::is_of_access) {
            warnings.push("`body` has no `${topic}`, so one answer holds for all topics of a client".to_owned());
        }
        warnings
    }

    fn since(&self) -> Option<VersionedSetting> {
        Some(SOURCES_SINCE)
    }
}

struct HttpRules {
    requests: HttpRequests,
    response_mode: Option<ResponseMode>,
    is_strict: bool,
}

impl Lookup for HttpRules {
    type Output = SourceAnswer;

    fn inputs(&self) -> Vec<Placeholder> {
        self.requests.inputs()
    }

    async fn look_up(&self, client: &Credentials) -> Result<SourceAnswer, ProviderError> {
        let response = match self.requests.send(client).await? {
            RequestOutcome::Answered(response) => response,
            RequestOutcome::UnknownClient(_) if self.response_mode.is_some() => return Ok(SourceAnswer::Ignore),
            RequestOutcome::UnknownClient(StatusCode::FORBIDDEN) => return Ok(SourceAnswer::Deny),
            // A wrong path or a wrong key must not let the later rules allow.
            RequestOutcome::UnknownClient(status) => {
                return Err(bad_response(format!("the server returned status {}", status.as_u16())));
            }
            RequestOutcome::NotSent(UnsendableValue(why)) => return Err(unusable_value(&why)),
        };
        let Some(mode) = self.response_mode else {
            let may_allow = !self.is_strict || is_read_by_emqx(&response);
            let answer = read_result(response, client).await?;
            return Ok(if may_allow { answer } else { answer.only_denials() });
        };
        if mode.allows(response).await? {
            Ok(SourceAnswer::Allow)
        } else {
            Ok(SourceAnswer::Ignore)
        }
    }

    async fn probe(&self) -> Result<(), ProviderError> {
        self.requests.probe().await
    }

    async fn refuses_test_request(&self) -> bool {
        self.requests.refuses_test_request(self).await
    }

    async fn test(&self) -> Result<(), ProviderError> {
        if look_up_test_client(self).await?.allows_rest() == Some(true) {
            return Err(ProviderError::health_check(format!(
                "the service has allowed the made-up client `{TEST_CLIENT}` a made-up topic, so it may allow every topic"
            )));
        }
        Ok(())
    }
}

/// EMQX compares the beginning of the content type, and minds its case.
fn is_read_by_emqx(response: &Response) -> bool {
    let content_type = response
        .headers()
        .get(CONTENT_TYPE)
        .map(HeaderValue::as_bytes)
        .unwrap_or_default();
    response.status() == StatusCode::NO_CONTENT
        || [JSON, FORM]
            .iter()
            .any(|known| content_type.starts_with(known.as_bytes()))
}

async fn read_result(response: Response, client: &Credentials) -> Result<SourceAnswer, ProviderError> {
    let Some(fields) = read_fields(response, &client.trace).await? else {
        return Ok(SourceAnswer::Allow);
    };
    match fields.get("result").and_then(Value::as_str) {
        Some("allow") => Ok(SourceAnswer::Allow),
        Some("deny") => Ok(SourceAnswer::Deny),
        Some("ignore") => Ok(SourceAnswer::Ignore),
        _ => Err(bad_response("`result` is not `allow`, `deny` or `ignore`")),
    }
}
