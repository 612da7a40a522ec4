//! An HTTP client for the dashboard: reads pages and submits forms without a browser.

use crate::wait::TIMEOUT;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Context as _, Result, ensure};
use reqwest::header::{COOKIE, LOCATION, SET_COOKIE};
use reqwest::redirect::Policy;
use reqwest::{Client, Response};

/// Response to a page request.
#[derive(Clone, Debug)]
pub struct PageResponse {
    /// Status code.
    pub status: u16,
    /// `Location` header; empty if missing.
    pub location: String,
    /// Session cookie that the response sets, as `name=value`; empty if none.
    pub session: String,
    /// Cookie with the message for the next page, as `name=value`; empty if none.
    pub flash: String,
    /// The body.
    pub body: String,
}

impl PageResponse {
    /// Value of a hidden form field.
    pub fn hidden_field(&self, name: &str) -> Result<String> {
        let begin = format!("type=\"hidden\" name=\"{name}\" value=\"");
        let rest = self.body.split_once(&begin).map(|(_, rest)| rest);
        let value = rest.and_then(|rest| rest.split('"').next());
        let value = value.with_context(|| format!("no field `{name}` in {}", self.body))?;
        Ok(value
            .replace("&quot;", "\"")
            .replace("&lt;", "<")
            .replace("&gt;", ">")
            .replace("&amp;", "&"))
    }
}

/// A client of one node, signed in or not.
#[derive(Clone, Debug)]
pub struct WebClient {
    client: Client,
    base: String,
    session: String,
    /// Last revision cookie. Nodes on one host share cookies.
    revision: Arc<Mutex<String>>,
}

impl WebClient {
    /// A client without a session. `base` is `http://host:port`.
    pub fn new(base: impl Into<String>) -> Result<Self> {
        let client = crate::http::builder()
            .redirect(Policy::none())
            .timeout(TIMEOUT)
            .build()?;
        Ok(Self {
            client,
            base: base.into(),
            session: String::new(),
            revision: Arc::default(),
        })
    }

    /// The same session at another node.
    pub fn at_node(&self, base: impl Into<String>) -> Self {
        Self {
            base: base.into(),
            ..self.clone()
        }
    }

    /// Uses this session cookie.
    pub fn with_session(&self, session: &str) -> Self {
        Self {
            session: session.to_owned(),
            ..self.clone()
        }
    }

    /// The session cookie, as `name=value`.
    pub fn session(&self) -> &str {
        &self.session
    }

    /// Submits the sign-in form.
    pub async fn sign_in(self, name: &str, password: &str) -> Result<Self> {
        let response = self
            .post("/login", &[("username", name), ("password", password)])
            .await?;
        ensure!(
            response.status == 303 && !response.session.is_empty(),
            "{name} cannot sign in: {} {}",
            response.status,
            response.body
        );
        Ok(self.with_session(&response.session))
    }

    /// Reads a page.
    pub async fn get(&self, path: &str) -> Result<PageResponse> {
        let request = self.client.get(format!("{}{path}", self.base));
        self.read(request.header(COOKIE, self.cookies()).send().await?).await
    }

    /// Reads a page without decompressing it. Returns the content encoding and the bytes.
    pub async fn bytes(&self, path: &str) -> Result<(String, Vec<u8>)> {
        let request = self
            .client
            .get(format!("{}{path}", self.base))
            .header("accept-encoding", "br");
        let response = request.header(COOKIE, self.cookies()).send().await?;
        let encoding = response
            .headers()
            .get("content-encoding")
            .and_then(|value| value.to_str().ok());
        let encoding = encoding.unwrap_or_default().to_owned();
        Ok((encoding, response.bytes().await?.to_vec()))
    }

    /// Submits a form with the headers of a same-origin request.
    pub async fn post(&self, path: &str, fields: &[(&str, &str)]) -> Result<PageResponse> {
        self.post_with_headers(path, fields, &[("sec-fetch-site", "same-origin")])
            .await
    }

    /// Submits a form with these headers instead of those of a same-origin request.
    pub async fn post_with_headers(
        &self,
        path: &str,
        fields: &[(&str, &str)],
        headers: &[(&str, &str)],
    ) -> Result<PageResponse> {
        let body: Vec<_> = fields
            .iter()
            .map(|(name, value)| format!("{}={}", percent_encode(name), percent_encode(value)))
            .collect();
        let mut request = self.client.post(format!("{}{path}", self.base));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request
            .header(COOKIE, self.cookies())
            .header("content-type", "application/x-www-form-urlencoded");
        self.read(request.body(body.join("&")).send().await?).await
    }

    /// Submits a multipart form with a file.
    pub async fn upload(&self, path: &str, fields: &[(&str, &str)], file: (&str, &str)) -> Result<PageResponse> {
        const BOUNDARY: &str = "boundary-between-form-fields";
        let (name, content) = file;
        let mut body = String::new();
        for (name, value) in fields {
            body += &format!("--{BOUNDARY}\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n");
        }
        body += &format!("--{BOUNDARY}\r\nContent-Disposition: form-data; name=\"file\"; filename=\"{name}\"\r\n\r\n");
        body += &format!("{content}\r\n--{BOUNDARY}--\r\n");
        let request = self
            .client
            .post(format!("{}{path}", self.base))
            .header("sec-fetch-site", "same-origin")
            .header(COOKIE, self.cookies())
            .header("content-type", format!("multipart/form-data; boundary={BOUNDARY}"));
        self.read(request.body(body).send().await?).await
    }

    /// Opens the event stream of a page.
    pub async fn open_event_stream(&self, topic: &str) -> Result<Response> {
        let request = self
            .client
            .get(format!("{}/ui/events?topic={}", self.base, percent_encode(topic)));
        let request = request.header("accept", "text/event-stream");
        Ok(request.header(COOKIE, self.cookies()).send().await?)
    }

    /// Session and revision cookies.
    fn cookies(&self) -> String {
        let revision = self.revision.lock().unwrap_or_else(PoisonError::into_inner);
        let cookies = [self.session.as_str(), revision.as_str()].into_iter();
        cookies
            .filter(|cookie| !cookie.is_empty())
            .collect::<Vec<_>>()
            .join("; ")
    }

    async fn read(&self, response: Response) -> Result<PageResponse> {
        let header = |name| response.headers().get(name).and_then(|value| value.to_str().ok());
        let location = header(LOCATION).unwrap_or_default().to_owned();
        let set = response.headers().get_all(SET_COOKIE).iter();
        let cookies: Vec<_> = set.filter_map(|value| value.to_str().ok()?.split(';').next()).collect();
        let cookie = |begin: &str| {
            let found = cookies.iter().find(|cookie| cookie.starts_with(begin));
            found.map_or_else(String::new, |cookie| (*cookie).to_owned())
        };
        let revision = cookie("__Host-revision=");
        if !revision.is_empty() {
            *self.revision.lock().unwrap_or_else(PoisonError::into_inner) = revision;
        }
        Ok(PageResponse {
            status: response.status().as_u16(),
            session: cookie("__Host-session="),
            flash: cookie("__Host-flash="),
            location,
            body: response.text().await.context("the response is incomplete")?,
        })
    }
}

/// Percent-encodes a value for a URL or a form.
fn percent_encode(text: &str) -> String {
    let is_unreserved = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte);
    let encode = |byte: u8| {
        if is_unreserved(byte) {
            char::from(byte).to_string()
        } else {
            format!("%{byte:02X}")
        }
    };
    text.bytes().map(encode).collect()
}
