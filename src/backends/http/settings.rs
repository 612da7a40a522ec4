//! Settings of HTTP servers that decide about clients.

use std::collections::BTreeMap;

use percent_encoding::percent_encode;
use portcullis_model::auth::Secret;
use portcullis_model::fields::{
    BoundedDuration, Fields, KEEPS_SECRETS, Violation, ignored, marked, nested, required, section,
};
use reqwest::header::{ACCEPT, CACHE_CONTROL, CONTENT_TYPE, HeaderName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::client::JSON;
use super::go_auth::ResponseMode;
use super::headers::{HeaderSources, check_headers, headers_schema};
use super::oauth2::OAuth2Settings;
use super::proxy::ProxySettings;
use super::template::{ENCODED, UrlTemplate};
use crate::SecretFolder;
use crate::connections::ssl::Ssl;
use crate::lookups::template::{Placeholder, Template, TemplateUse, distinct};
use crate::resilience::{LookupTimeout, RemoteSettings};
use crate::secrets::values::SecretSource;
use crate::settings::expected;
use crate::settings::placeholders::{constant_warning, foreign_warning};

const NOT_TEXT: &str = "must be text in quotes: numbers, lists and nested objects cannot be sent";

pub(super) const FORM: &str = "application/x-www-form-urlencoded";

/// # HTTP server
/// Decides about each client: status 200 with `result` (`allow`, `deny` or `ignore`), or 204 for `allow`. 401, 403 and 404 mean `ignore`.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(
    transform = required(&["method", "url"]),
    transform = marked(KEEPS_SECRETS, &["headers", "body", "secrets", "response_mode"]),
    transform = section("Connections", &["max_inactive", "request_timeout"]),
    transform = ignored(&["allowed_hosts", "enable_pipelining", "hostname_resolution"]),
)]
#[schemars(extend(
    "x-summary" = "Asks your own service",
    "x-basic" = ["url", "method", "headers", "body"],
    "x-initial" = {"method": "post", "body": {"username": "${username}", "password": "${password}"}},
    "x-expects" = expected::http_response(),
    "examples" = [{
        "method": "post", "url": "https://auth.internal/mqtt", "headers": {"authorization": "file:http-authorization"},
        "body": {"username": "${username}", "password": "${password}"},
    }],
))]
pub(crate) struct HttpBackendSettings {
    /// # Method
    /// GET sends the fields of the body as parameters of the URL.
    pub(super) method: HttpMethod,
    /// # URL
    /// Begins with `https://` or `http://`. Path and query may have placeholders.
    #[schemars(extend("x-mask" = "query"))]
    pub(super) url: String,
    /// # Health check
    /// Path for a GET at each probe. Its result is only shown.
    #[schemars(extend("x-mask" = "query"))]
    pub(super) health_check: String,
    /// # Headers
    /// Values may have placeholders.
    #[schemars(schema_with = "headers_schema")]
    headers: Map<String, Value>,
    #[serde(skip)]
    pub(super) header_templates: Vec<(HeaderName, Template)>,
    /// Headers with secrets that the settings only name.
    #[serde(skip)]
    pub(super) named_headers: HeaderSources,
    /// # Body
    /// Values are strings, and may have placeholders such as `${username}`.
    #[schemars(extend("additionalProperties" = {"title": "Value", "type": "string", "x-mask": "constants"}))]
    body: Map<String, Value>,
    #[serde(skip)]
    pub(super) body_templates: Vec<(String, Template)>,
    #[serde(skip)]
    pub(super) body_format: BodyFormat,
    #[serde(skip)]
    pub(super) usage: TemplateUse,
    /// # Response mode
    /// For a service that was written for mosquitto-go-auth. Without a choice, responses are read as in EMQX.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) response_mode: Option<ResponseMode>,
    /// # Secrets
    /// Write-only values for `${secret.NAME}` in URL, headers and body.
    secrets: BTreeMap<String, SecretSource>,
    /// The values of `secrets`, once this node has read them.
    #[serde(skip)]
    secret_values: BTreeMap<String, Secret>,
    /// # Idle timeout
    /// How long an unused connection stays open.
    pub(super) max_inactive: BoundedDuration<0, 3_600_000, 10_000>,
    /// # OAuth 2.0
    #[serde(deserialize_with = "nested")]
    pub(super) oauth2: OAuth2Settings,
    /// # Request timeout
    /// How long the server may take for one response.
    pub(crate) request_timeout: LookupTimeout,
    /// # TLS
    #[serde(deserialize_with = "nested")]
    pub(super) ssl: Ssl,
    #[serde(flatten)]
    pub(super) proxy: ProxySettings,
    #[serde(flatten)]
    pub(crate) remote: RemoteSettings,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(extend("x-labels" = {"post": "POST", "get": "GET"}))]
pub(super) enum HttpMethod {
    #[default]
    Post,
    Get,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum BodyFormat {
    #[default]
    Json,
    Form,
}

impl Fields for HttpBackendSettings {
    fn check(&mut self, violations: &mut Vec<Violation>) {
        match self.url_template() {
            Ok(url) => {
                if let Err(why) = url.health_check(&self.health_check) {
                    violations.push(Violation::new("health_check", why));
                }
            }
            Err(why) => violations.push(Violation::new("url", why)),
        }
        for (name, value) in &self.body {
            let text = value.as_str().ok_or_else(|| NOT_TEXT.to_owned());
            match text.and_then(|text| self.template(text)) {
                Ok(template) => self.body_templates.push((name.clone(), template)),
                Err(why) => violations.push(Violation::new(format!("body.{name}"), why)),
            }
        }
        self.parse_headers(violations);
        self.choose_body_format(violations);
        if self.oauth2.enable && self.headers.contains_key("authorization") {
            violations.push(Violation::new(
                "headers.authorization",
                "and `oauth2` exclude each other",
            ));
        }

        self.proxy.check(&self.ssl, violations);
        if self.oauth2.enable
            && let Err(why) = self.oauth2.proxy_or(&self.proxy).address(&self.oauth2.ssl)
        {
            violations.push(Violation::new("proxy", why));
        }
    }
}

impl HttpBackendSettings {
    /// Reads the secrets and puts them into the templates. Blocking.
    pub(super) fn read_secrets(&mut self, secrets_dir: &SecretFolder) -> Result<(), String> {
        for (name, source) in &self.secrets {
            self.secret_values.insert(name.clone(), source.resolve(secrets_dir)?);
        }

        // The check builds these lists again.
        self.header_templates.clear();
        self.named_headers.clear();
        self.body_templates.clear();
        let mut violations = Vec::new();
        self.check(&mut violations);
        if let Some(violation) = violations.first() {
            // The reason is left out, because it could quote the secret.
            return Err(format!("`{}` is not valid with its secrets", violation.field));
        }
        Ok(())
    }

    pub(super) fn url_template(&self) -> Result<UrlTemplate, String> {
        UrlTemplate::parse(
            &self.with_secrets(&self.url, |value| percent_encode(value, ENCODED).to_string()),
            self.usage,
        )
    }

    fn template(&self, text: &str) -> Result<Template, String> {
        let text = self.with_secrets(text, |value| String::from_utf8_lossy(value).replace('$', "${$}"));
        Template::parse_for(&text, self.usage)
    }

    /// Until a secret is read, another placeholder stands for it. So it is allowed in the same places.
    fn with_secrets(&self, text: &str, escape: fn(&[u8]) -> String) -> String {
        let mut text = text.to_owned();
        for name in self.secrets.keys() {
            let value = match self.secret_values.get(name) {
                Some(value) => escape(value.expose()),
                None => "${zone}".to_owned(),
            };
            text = text.replace(&format!("${{secret.{name}}}"), &value);
        }
        text
    }

    /// Placeholders of the request.
    pub(super) fn inputs(&self, url: &UrlTemplate) -> Vec<Placeholder> {
        let headers = self.header_templates.iter().map(|(_, template)| template);
        let fields = self.body_templates.iter().map(|(_, template)| template);
        let templates = [&url.path, &url.query].into_iter().chain(headers).chain(fields);
        distinct(templates.flat_map(Template::placeholders))
    }

    /// Warnings about placeholders of other programs, or else about a request that is the same for all clients.
    pub(super) fn placeholder_warnings(&self) -> Vec<String> {
        let mut warnings = Vec::from_iter(foreign_warning("url", &self.url));
        for (group, fields) in [("headers", &self.headers), ("body", &self.body)] {
            for (name, value) in fields {
                if let Some(text) = value.as_str() {
                    warnings.extend(foreign_warning(&format!("{group}.{name}"), text));
                }
            }
        }
        if warnings.is_empty()
            && let Ok(url) = self.url_template()
        {
            let mut inputs = self.inputs(&url);
            // `${zone}` stands for secrets that are not read yet.
            inputs.retain(|input| self.secrets.is_empty() || *input != Placeholder::Zone);
            warnings.extend(constant_warning("body", &inputs));
        }
        warnings
    }

    /// A warning for each constant in the query or the body that is named like a secret.
    pub(super) fn readable_secrets(&self) -> Vec<String> {
        let query = self
            .url
            .split(['?', '&'])
            .skip(1)
            .filter_map(|parameter| parameter.split_once('='));
        let body = self
            .body
            .iter()
            .filter_map(|(name, value)| Some((name.as_str(), value.as_str()?)));

        let mut warnings = Vec::new();
        for (name, value) in query.chain(body) {
            let is_constant = !value.is_empty() && !value.contains("${");
            if is_constant && is_named_like_secret(name) {
                warnings.push(format!(
                    "Editors can read the value of `{name}`. Move it to `secrets`, and write `${{secret.NAME}}`."
                ));
            }
        }
        warnings
    }

    fn parse_headers(&mut self, violations: &mut Vec<Violation>) {
        let mut sources = check_headers(&mut self.headers, violations);
        for (name, value) in [(ACCEPT, JSON), (CACHE_CONTROL, "no-cache"), (CONTENT_TYPE, JSON)] {
            if !self.headers.contains_key(name.as_str()) {
                self.headers.insert(name.to_string(), value.into());
                sources.push((name, SecretSource::Value(Secret::new(value))));
            }
        }
        if self.method == HttpMethod::Get {
            // A GET has no body.
            self.headers.shift_remove(CONTENT_TYPE.as_str());
            sources.retain(|(name, _)| name != CONTENT_TYPE);
        }
        for (name, source) in sources {
            let Some(text) = source.value() else {
                self.named_headers.push((name, source));
                continue;
            };
            match self.template(&String::from_utf8_lossy(text.expose())) {
                Ok(template) => self.header_templates.push((name, template)),
                Err(why) => violations.push(Violation::new(format!("headers.{name}"), why)),
            }
        }
    }

    fn choose_body_format(&mut self, violations: &mut Vec<Violation>) {
        let content_type = self.headers.get("content-type").and_then(Value::as_str).unwrap_or(JSON);
        let media_type = content_type.split(';').next().unwrap_or_default().trim();
        match media_type.to_ascii_lowercase().as_str() {
            JSON => {}
            FORM => self.body_format = BodyFormat::Form,
            _ => violations.push(Violation::new(
                "headers.content-type",
                format!("must be `{JSON}` or `{FORM}`"),
            )),
        }
    }
}

fn is_named_like_secret(name: &str) -> bool {
    let name = name.to_lowercase();
    ["token", "key", "secret", "password"]
        .iter()
        .any(|word| name.contains(word))
}
