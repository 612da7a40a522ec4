//! Asks an HTTP server about clients.

use std::path::Path;
use std::time::Instant;

use portcullis_model::auth::{
    AuthenticatorKey, Credentials, LoginTrace, ProviderError, Reason, Rejection, RequestedNamespace, Secret, Verdict,
};
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderValue, WWW_AUTHENTICATE};
use reqwest::{Method, RequestBuilder, Response, StatusCode};
use serde_json::{Map, Value};

use super::client::{BodyError, HealthCheck, HttpClient, describe, is_json, media_type, read_body};
use super::oauth2::TokenEndpoint;
use super::settings::{BodyFormat, FORM, HttpBackendSettings, HttpMethod, resolve_headers};
use super::template::{EncodingError, UrlTemplate, render_form, render_header, render_json};
use super::tokens::TokenSource;
use crate::account::{bad_response, identity};
use crate::backend::{BackendSettings, Context, Opened, unavailable};
use crate::json;
use crate::json::JsonError;
use crate::remote::{LookupResult, RemoteProvider};
use crate::resilience::Lookup;
use crate::template::Placeholder;

/// Maximum length of a response, in bytes.
const MAX_RESPONSE: usize = 64 << 10;
/// How often a request is repeated if its connection breaks. A server can close an idle connection just as a request arrives.
const RETRIES: usize = 2;
/// The names of the made-up client in a test of the settings.
const TEST_CLIENT: &str = "portcullis-test";

impl BackendSettings for HttpBackendSettings {
    fn open(self: Box<Self>, key: &AuthenticatorKey, context: &Context) -> Opened {
        let remote = self.remote.clone();
        let timeout = self.request_timeout;
        let lookup = HttpLookup(HttpRequests::new(*self, context)?);
        RemoteProvider::open(key, lookup, (&remote, timeout), None, context)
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
struct HttpLookup(HttpRequests);

impl Lookup for HttpLookup {
    type Output = LookupResult;

    fn inputs(&self) -> Vec<Placeholder> {
        self.0.inputs()
    }

    async fn look_up(&self, credentials: &Credentials) -> Result<LookupResult, ProviderError> {
        let response = match self.0.send(credentials).await? {
            Ok(Some(response)) => response,
            Ok(None) => return Ok(LookupResult::Unknown),
            Err(EncodingError(why)) => {
                let denied = Rejection::new(Reason::NotAuthorized, why);
                return Ok(LookupResult::Decided(Verdict::Deny(denied)));
            }
        };
        // As in EMQX, except that an unknown result is an error.
        let Some(fields) = read_fields(response, &credentials.trace).await? else {
            return Ok(LookupResult::Decided(Verdict::Allow(Box::default())));
        };
        credentials.trace.note(|| describe_response(&fields));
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
    let (text, before_names) = match fields.get("result").map(Value::as_str) {
        Some(Some(result @ ("allow" | "deny" | "ignore"))) => (format!("the server answered `{result}`"), "with"),
        Some(_) => ("the server answered".to_owned(), "with"),
        None => ("the response has no `result`".to_owned(), "only"),
    };
    if others.is_empty() {
        text
    } else {
        format!("{text}, {before_names} {}", others.join(", "))
    }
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
        ..Credentials::default()
    };
    lookup.look_up(&credentials).await.map(drop).map_err(|error| {
        let why = format!("looking up the made-up client `{TEST_CLIENT}` failed: {}", error.detail);
        ProviderError::new(error.reason, why)
    })
}

pub(crate) struct HttpRequests {
    client: HttpClient,
    settings: HttpBackendSettings,
    url: UrlTemplate,
    tokens: Option<TokenSource>,
    health_check: HealthCheck,
}

impl HttpRequests {
    /// Reads files, so it must not run on an async thread. Does not connect.
    pub(crate) fn new(settings: HttpBackendSettings, context: &Context) -> Result<Self, ProviderError> {
        Self::open(settings, &context.secrets_dir).map_err(unavailable)
    }

    fn open(mut settings: HttpBackendSettings, secrets_dir: &Path) -> Result<Self, String> {
        settings.read_secrets(secrets_dir)?;
        let HttpBackendSettings {
            ssl,
            proxy,
            oauth2,
            remote,
            ..
        } = &settings;
        let url = settings.url_template()?;
        let connect_timeout = *remote.connect_timeout;
        let request_timeout = *settings.request_timeout;
        let idle_timeout = *settings.max_inactive;
        let max_idle = if idle_timeout.is_zero() { 0 } else { remote.pool_size };
        let headers = resolve_headers(&settings.named_headers, secrets_dir)?;
        let client = HttpClient::new(url.origin.clone(), headers, (ssl, proxy), secrets_dir, |builder| {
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
                (ssl, proxy),
                secrets_dir,
                |builder| builder.timeout(request_timeout).pool_max_idle_per_host(0),
            )?),
        };
        let tokens = oauth2.enable.then(|| TokenEndpoint::new(oauth2, proxy, secrets_dir));
        Ok(Self {
            client,
            tokens: tokens.transpose()?.map(TokenSource::new),
            health_check: HealthCheck::new(&url.origin, (ssl, proxy), secrets_dir, connect_timeout, health_check)?,
            url,
            settings,
        })
    }

    /// Checks connection and access token without sending a login.
    pub(crate) async fn probe(&self) -> Result<(), ProviderError> {
        if let Some(tokens) = &self.tokens {
            tokens.authorization().await?;
        }
        self.health_check.run().await
    }

    /// Placeholders of the request.
    pub(crate) fn inputs(&self) -> Vec<Placeholder> {
        self.settings.inputs(&self.url)
    }

    /// Sends a request about a client. `None` if the server does not know it. The inner error is caused by its values.
    pub(crate) async fn send(
        &self,
        credentials: &Credentials,
    ) -> Result<Result<Option<Response>, EncodingError>, ProviderError> {
        let request = match self.build(credentials) {
            Ok(request) => request,
            Err(error) => return Ok(Err(error)),
        };
        let response = match &self.tokens {
            Some(tokens) => self.send_with_token(&request, tokens).await?,
            None => self.send_with(&request, None).await?,
        };
        let status = response.status().as_u16();
        if matches!(status, 401 | 403 | 404) {
            credentials
                .trace
                .note(|| format!("the server returned status {status}"));
            // A connection with an unread body would be closed.
            let _unused = read_body(response, MAX_RESPONSE).await;
            return Ok(Ok(None));
        }
        Ok(Ok(Some(response)))
    }

    /// Status 401 can concern the access token or the client. It concerns the client if a new token gets it too, without a challenge.
    async fn send_with_token(&self, request: &RequestBuilder, tokens: &TokenSource) -> Result<Response, ProviderError> {
        let token = tokens.authorization().await?;
        let mut response = self.send_with(request, Some(&token)).await?;
        if response.status() == StatusCode::UNAUTHORIZED {
            let replacement = tokens.replacement(&token).await?;
            if replacement != token {
                response = self.send_with(request, Some(&replacement)).await?;
            }
        }
        match (response.status(), bearer_challenge(&response)) {
            (StatusCode::UNAUTHORIZED, Some(_)) => Err(bad_response(
                "the server refuses a new access token (status 401): check `oauth2`",
            )),
            (StatusCode::FORBIDDEN, Some(challenge)) if challenge.contains("error=") => Err(bad_response(
                "the server refuses the access token (status 403): check `oauth2.scope`",
            )),
            _ => Ok(response),
        }
    }

    async fn send_with(
        &self,
        request: &RequestBuilder,
        token: Option<&HeaderValue>,
    ) -> Result<Response, ProviderError> {
        let started = Instant::now();
        let mut retries = 0..RETRIES;
        loop {
            let mut request = request
                .try_clone()
                .ok_or_else(|| unavailable("the request is not valid"))?;
            if let Some(token) = token {
                request = request.header(AUTHORIZATION, token);
            }
            let has_time = || started.elapsed() < *self.settings.request_timeout;
            match request.send().await {
                Err(error) if !error.is_connect() && has_time() && retries.next().is_some() => {}
                sent => return sent.map_err(provider_error),
            }
        }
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

/// The challenge with which a server refuses an access token, in lower case (RFC 6750 §3).
fn bearer_challenge(response: &Response) -> Option<String> {
    let challenges = response.headers().get_all(WWW_AUTHENTICATE).iter();
    let mut challenges = challenges.filter_map(|value| Some(value.to_str().ok()?.to_ascii_lowercase()));
    let is_bearer = |part: &str| part.split_whitespace().next() == Some("bearer");
    challenges.find(|challenge| challenge.split(',').any(is_bearer))
}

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
