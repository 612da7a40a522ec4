//! Builds the request about a client, and sends it with an access token and retries.

use std::time::Instant;

use portcullis_model::auth::{Credentials, ProviderError};
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderValue, WWW_AUTHENTICATE};
use reqwest::{Method, RequestBuilder, Response, StatusCode};

use super::client::{HttpClient, read_body};
use super::headers::resolve_headers;
use super::health_check::HealthCheck;
use super::oauth2::TokenEndpoint;
use super::response::{MAX_RESPONSE, provider_error};
use super::settings::{BodyFormat, HttpBackendSettings, HttpMethod};
use super::template::{UnsendableValue, UrlTemplate, render_form, render_header, render_json};
use super::tokens::TokenSource;
use crate::SecretFolder;
use crate::backend::{Context, unavailable};
use crate::lookups::account::bad_response;
use crate::lookups::template::Placeholder;
use crate::resilience::{Lookup, TEST_CLIENT, made_up_client};

/// How often a request is repeated if its connection breaks. A server can close an idle connection just as a request arrives.
const RETRIES: usize = 2;

/// What has become of a request about a client.
pub(crate) enum RequestOutcome {
    Answered(Response),
    /// The server has returned status 401, 403 or 404.
    UnknownClient(StatusCode),
    NotSent(UnsendableValue),
}

/// Sends the requests of one authenticator.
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

    fn open(mut settings: HttpBackendSettings, secrets_dir: &SecretFolder) -> Result<Self, String> {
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
        let client = HttpClient::new(url.origin.clone(), headers, ssl, proxy, secrets_dir, |builder| {
            builder
                .connect_timeout(connect_timeout)
                .timeout(request_timeout)
                .pool_idle_timeout(idle_timeout)
                .pool_max_idle_per_host(max_idle)
        })?;

        let health_client = match settings.health_check.as_str() {
            "" => None,
            text => Some(HttpClient::new(
                url.health_check(text)?,
                HeaderMap::new(),
                ssl,
                proxy,
                secrets_dir,
                |builder| builder.timeout(request_timeout).pool_max_idle_per_host(0),
            )?),
        };
        let tokens = if oauth2.enable {
            Some(TokenSource::new(TokenEndpoint::new(oauth2, proxy, secrets_dir)?))
        } else {
            None
        };

        Ok(Self {
            client,
            tokens,
            health_check: HealthCheck::new(&url.origin, ssl, proxy, secrets_dir, connect_timeout, health_client)?,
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

    pub(crate) async fn refuses_test_request(&self, lookup: &impl Lookup) -> bool {
        let outcome = self.send(&made_up_client(lookup, TEST_CLIENT)).await;
        matches!(
            outcome,
            Ok(RequestOutcome::UnknownClient(
                StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN
            ))
        )
    }

    /// Placeholders of the request.
    pub(crate) fn inputs(&self) -> Vec<Placeholder> {
        self.settings.inputs(&self.url)
    }

    /// Sends a request about a client.
    pub(crate) async fn send(&self, credentials: &Credentials) -> Result<RequestOutcome, ProviderError> {
        let request = match self.build(credentials) {
            Ok(request) => request,
            Err(error) => return Ok(RequestOutcome::NotSent(error)),
        };
        let response = match &self.tokens {
            Some(tokens) => self.send_with_token(&request, tokens).await?,
            None => self.send_with(&request, None).await?,
        };
        let code = response.status();
        let status = code.as_u16();
        if matches!(status, 401 | 403 | 404) {
            credentials
                .trace
                .note(|| format!("the server returned status {status}"));
            // A connection with an unread body would be closed.
            let _unused = read_body(response, MAX_RESPONSE).await;
            return Ok(RequestOutcome::UnknownClient(code));
        }
        Ok(RequestOutcome::Answered(response))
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
        let mut retries = 0;
        loop {
            let mut request = request
                .try_clone()
                .ok_or_else(|| unavailable("the request is not valid"))?;
            if let Some(token) = token {
                request = request.header(AUTHORIZATION, token);
            }
            let has_time = || started.elapsed() < *self.settings.request_timeout;
            match request.send().await {
                Err(error) if !error.is_connect() && has_time() && retries < RETRIES => retries += 1,
                sent => return sent.map_err(provider_error),
            }
        }
    }

    fn build(&self, credentials: &Credentials) -> Result<RequestBuilder, UnsendableValue> {
        let HttpBackendSettings {
            method,
            header_templates,
            body_templates: fields,
            body_format,
            ..
        } = &self.settings;
        let request = match method {
            HttpMethod::Get => {
                let url = self.url.render(fields, credentials)?;
                self.client.request_to(Method::GET, &url)
            }
            HttpMethod::Post => {
                let url = self.url.render(&[], credentials)?;
                let body = match body_format {
                    BodyFormat::Json => render_json(fields, credentials)?,
                    BodyFormat::Form => render_form(fields, credentials),
                };
                self.client.request_to(Method::POST, &url).body(body)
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
    let mut challenges = challenges.map(|value| String::from_utf8_lossy(value.as_bytes()).to_ascii_lowercase());
    let is_bearer = |part: &str| part.split_whitespace().next() == Some("bearer");
    challenges.find(|challenge| challenge.split(',').any(is_bearer))
}
