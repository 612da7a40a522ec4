//! Asks an HTTP server about clients.

use std::path::Path;

use reqwest::header::{AUTHORIZATION, HeaderMap};
use reqwest::{Method, RequestBuilder, Response, StatusCode};
use serde_json::{Map, Value};

use super::client::{BodyError, HealthCheck, HttpClient, describe, is_json, media_type, read_body};
use super::oauth2::TokenSource;
use super::settings::{BodyFormat, FORM, HttpBackendSettings, HttpMethod, resolve_headers};
use super::template::{EncodingError, UrlTemplate, render_form, render_header, render_json};
use crate::auth::{AuthenticatorKey, Credentials, LoginTrace, ProviderError, Reason, Rejection, Verdict};
use crate::backends::account::{bad_response, identity};
use crate::backends::backend::{BackendSettings, Context, Opened, unavailable};
use crate::backends::json::{self, JsonError};
use crate::backends::remote::{LookupResult, RemoteProvider, note_found};
use crate::backends::resilience::Lookup;
use crate::backends::template::{Placeholder, Template, distinct};

/// Maximum length of a response, in bytes.
const MAX_RESPONSE: usize = 64 << 10;

impl BackendSettings for HttpBackendSettings {
    fn open(self: Box<Self>, key: &AuthenticatorKey, context: &Context) -> Opened {
        let (remote, timeout) = (self.remote.clone(), self.request_timeout);
        let lookup = HttpLookup(HttpRequests::new(*self, context)?);
        RemoteProvider::open(key, lookup, (&remote, timeout), None, context)
    }

    fn warnings(&self) -> Vec<String> {
        let is_https = |url: &str| url.starts_with("https://");
        let is_oauth2_https = self.oauth2.enable && is_https(&self.oauth2.token_endpoint);
        let mut warnings = self.ssl.warnings("ssl", is_https(&self.url));
        warnings.extend(self.oauth2.ssl.warnings("oauth2.ssl", is_oauth2_https));
        warnings.extend(self.readable_secrets());
        warnings
    }
}

/// Logins that the server decides.
struct HttpLookup(HttpRequests);

impl Lookup for HttpLookup {
    type Output = LookupResult;

    fn inputs(&self) -> Vec<Placeholder> {
        self.0.inputs()
    }

    async fn look_up(&self, credentials: &Credentials) -> Result<LookupResult, ProviderError> {
        let response = match self.0.send(credentials).await? {
            Ok(response) => response,
            Err(EncodingError(why)) => {
                let denied = Rejection::new(Reason::NotAuthorized, why);
                return Ok(LookupResult::Decided(Verdict::Deny(denied)));
            }
        };
        // As in EMQX, except that an unknown result is an error.
        let Some(fields) = read_fields(response, &credentials.trace).await? else {
            return Ok(LookupResult::Decided(Verdict::Allow(Box::default())));
        };
        match fields.get("result").map(Value::as_str) {
            None | Some(Some("ignore")) => Ok(LookupResult::Unknown),
            Some(Some("allow")) => Ok(LookupResult::Decided(Verdict::Allow(Box::new(identity(&fields)?)))),
            Some(Some("deny")) => Ok(LookupResult::Decided(Verdict::deny(Reason::NotAuthorized))),
            Some(_) => Err(bad_response("`result` is not `allow`, `deny` or `ignore`")),
        }
    }

    async fn probe(&self) -> Result<(), ProviderError> {
        self.0.probe().await
    }
}

pub(in crate::backends) struct HttpRequests {
    client: HttpClient,
    settings: HttpBackendSettings,
    url: UrlTemplate,
    tokens: Option<TokenSource>,
    health_check: HealthCheck,
}

impl HttpRequests {
    /// Reads files, so it must not run on an async thread. Does not connect.
    pub(in crate::backends) fn new(settings: HttpBackendSettings, context: &Context) -> Result<Self, ProviderError> {
        Self::open(settings, &context.secrets_dir).map_err(unavailable)
    }

    fn open(mut settings: HttpBackendSettings, secrets_dir: &Path) -> Result<Self, String> {
        settings.read_secrets(secrets_dir)?;
        let HttpBackendSettings {
            ssl, oauth2, remote, ..
        } = &settings;
        let url = settings.url_template()?;
        let (connect_timeout, request_timeout) = (*remote.connect_timeout, *settings.request_timeout);
        let idle_timeout = *settings.max_inactive;
        let max_idle = if idle_timeout.is_zero() { 0 } else { remote.pool_size };
        let headers = resolve_headers(&settings.named_headers, secrets_dir)?;
        let client = HttpClient::new(url.origin.clone(), headers, ssl, secrets_dir, |builder| {
            builder
                .connect_timeout(connect_timeout)
                .timeout(request_timeout)
                .pool_idle_timeout(idle_timeout)
                .pool_max_idle_per_host(max_idle)
        })?;
        let health_check = match settings.health_check.as_str() {
            "" => None,
            text => Some(HttpClient::new(
                url.health_check(text)?,
                HeaderMap::new(),
                ssl,
                secrets_dir,
                |builder| builder.timeout(request_timeout).pool_max_idle_per_host(0),
            )?),
        };
        let tokens = oauth2.enable.then(|| TokenSource::new(oauth2, secrets_dir));
        Ok(Self {
            client,
            tokens: tokens.transpose()?,
            health_check: HealthCheck::new(&url.origin, ssl, secrets_dir, connect_timeout, health_check)?,
            url,
            settings,
        })
    }

    /// Checks connection and access token without sending a login.
    pub(in crate::backends) async fn probe(&self) -> Result<(), ProviderError> {
        if let Some(tokens) = &self.tokens {
            tokens.authorization().await?;
        }
        self.health_check.run().await
    }

    /// Placeholders of the request.
    pub(in crate::backends) fn inputs(&self) -> Vec<Placeholder> {
        let headers = self.settings.header_templates.iter().map(|(_, template)| template);
        let fields = self.settings.body_templates.iter().map(|(_, template)| template);
        let templates = [&self.url.path, &self.url.query]
            .into_iter()
            .chain(headers)
            .chain(fields);
        distinct(templates.flat_map(Template::placeholders))
    }

    /// Sends a request about a client. The inner error is caused by its values.
    pub(in crate::backends) async fn send(
        &self,
        credentials: &Credentials,
    ) -> Result<Result<Response, EncodingError>, ProviderError> {
        let mut request = match self.build(credentials) {
            Ok(request) => request,
            Err(error) => return Ok(Err(error)),
        };
        if let Some(tokens) = &self.tokens {
            request = request.header(AUTHORIZATION, tokens.authorization().await?);
        }
        request.send().await.map(Ok).map_err(provider_error)
    }

    fn build(&self, credentials: &Credentials) -> Result<RequestBuilder, EncodingError> {
        let HttpBackendSettings {
            method,
            header_templates,
            body_templates: fields,
            body_format,
            ..
        } = &self.settings;
        let request = match (method, body_format) {
            (HttpMethod::Get, _) => {
                let url = self.url.render(fields, credentials)?;
                self.client.request_to(Method::GET, &url)
            }
            (HttpMethod::Post, format) => {
                let url = self.url.render(&[], credentials)?;
                self.client.request_to(Method::POST, &url).body(match format {
                    BodyFormat::Json => render_json(fields, credentials)?,
                    BodyFormat::Form => render_form(fields, credentials),
                })
            }
        };
        let mut headers = HeaderMap::new();
        for (name, template) in header_templates {
            headers.insert(name, render_header(name, template, credentials)?);
        }
        Ok(request.headers(headers))
    }
}

/// Reads a JSON object or a form. `None` for status 204. The trace gets the names of the fields.
pub(in crate::backends) async fn read_fields(
    response: Response,
    trace: &LoginTrace,
) -> Result<Option<Map<String, Value>>, ProviderError> {
    match response.status() {
        StatusCode::NO_CONTENT => {
            trace.note(|| "the server returned status 204".to_owned());
            return Ok(None);
        }
        StatusCode::OK => {}
        status => return Err(bad_response(format!("the server returned status {}", status.as_u16()))),
    }
    let is_form = media_type(response.headers()) == FORM;
    if !is_form && !is_json(response.headers()) {
        return Err(bad_response("the response is neither JSON nor a form (`content-type`)"));
    }
    let body = read_body(response, MAX_RESPONSE).await.map_err(|error| match error {
        BodyError::TooLong(_) => bad_response(error.to_string()),
        BodyError::Broken(error) => provider_error(error),
    })?;
    let fields = if is_form { read_form(&body) } else { json::object(&body) };
    let fields = fields.map_err(|error| {
        bad_response(match error {
            JsonError::NotAnObject => "the response is not a JSON object",
            JsonError::DuplicateName => "the response has a field twice",
            JsonError::TooDeep => "the response is nested more than 16 levels deep",
        })
    })?;
    note_found("a response", fields.keys().map(String::as_str), trace);
    Ok(Some(fields))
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
fn provider_error(error: reqwest::Error) -> ProviderError {
    let reason = if error.is_timeout() {
        Reason::BackendTimeout
    } else {
        Reason::BackendUnavailable
    };
    ProviderError::new(reason, describe(error))
}

#[cfg(test)]
mod tests;
