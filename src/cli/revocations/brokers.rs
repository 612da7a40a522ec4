//! The management APIs of EMQX and RabbitMQ: lists connected clients, and disconnects them.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use clap::{Args, ValueEnum};
use reqwest::{Method, RequestBuilder, StatusCode, Url};
use serde_json::{Value, json};
use zeroize::Zeroizing;

use crate::auth::Timestamp;
use crate::cli::input::{read_pem, read_text};
use crate::cli::options::duration;
use crate::cli::output::note;
use crate::text::{PemKind, deepest_cause};
use crate::wire::pb::timestamp;
use crate::wire::pb::v1::{ConnectedClient, Revocation};

/// The largest page of RabbitMQ.
const PAGE_SIZE: usize = 500;
const TIMEOUT: Duration = Duration::from_secs(10);
/// A login is decided before the broker notes the connection, and by another clock.
const CLOCK_MARGIN_MS: u64 = 2000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Broker {
    Emqx,
    Rabbitmq,
}

#[derive(Args, Debug)]
pub(super) struct BrokerOptions {
    /// Also disconnect revoked clients through the API of this broker
    #[arg(long, value_name = "BROKER", requires = "broker_credentials_file")]
    disconnect: Option<Broker>,
    /// Address of that API [default: http://127.0.0.1, port 18083 or 15672]
    #[arg(long, value_name = "URL", requires = "disconnect")]
    broker_url: Option<String>,
    /// File with KEY:SECRET of EMQX, or USER:PASSWORD of RabbitMQ
    #[arg(long, value_name = "FILE", requires = "disconnect")]
    broker_credentials_file: Option<PathBuf>,
    /// CA of that API (PEM) [default: the system's CAs]
    #[arg(long, value_name = "FILE", requires = "disconnect")]
    broker_ca: Option<PathBuf>,
    /// Listener that EMQX names in logins; '${listener}' takes that of each client
    #[arg(long, value_name = "ID", requires = "disconnect")]
    listener: Option<String>,
    /// How often all connected clients are checked, also for expired users
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "1m")]
    check_every: Duration,
}

impl BrokerOptions {
    pub(super) fn open(self) -> anyhow::Result<Option<BrokerApi>> {
        let (Some(broker), Some(file)) = (self.disconnect, &self.broker_credentials_file) else {
            return Ok(None);
        };
        let credentials = read_text(file)?;
        let (user, password) = credentials
            .trim()
            .split_once(':')
            .with_context(|| format!("`{}` must contain USER:PASSWORD", file.display()))?;
        let (port, prefix) = match broker {
            Broker::Emqx => (18083, "/api/v5"),
            Broker::Rabbitmq => (15672, "/api"),
        };
        let given = self.broker_url.unwrap_or_else(|| format!("http://127.0.0.1:{port}"));
        let base = Url::parse(&format!(
            "{}{prefix}",
            given.trim_end_matches('/').trim_end_matches(prefix)
        ))
        .ok();
        let base = base.filter(|url| ["http", "https"].contains(&url.scheme()) && url.username().is_empty());
        let mut http = reqwest::Client::builder()
            .no_proxy()
            .redirect(reqwest::redirect::Policy::none())
            .timeout(TIMEOUT);
        if let Some(ca) = &self.broker_ca {
            http = http.tls_certs_only(reqwest::Certificate::from_pem_bundle(
                read_pem(ca, PemKind::Certificates)?.as_bytes(),
            )?);
        }
        Ok(Some(BrokerApi {
            broker,
            base: base.context("--broker-url must be like http://HOST:PORT, without a user")?,
            http: http.build()?,
            credentials: (user.to_owned(), Zeroizing::new(password.to_owned())),
            listener: self.listener,
            check_interval: self.check_every,
        }))
    }
}

/// The clients to look at.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Selection {
    /// All connections with this user name are closed unchecked. RabbitMQ finds them at once, but does not describe them.
    WholeUser(String),
    Username(String),
    ClientId(String),
    Everybody,
}

pub(super) struct BrokerApi {
    broker: Broker,
    base: Url,
    http: reqwest::Client,
    credentials: (String, Zeroizing<String>),
    listener: Option<String>,
    pub(super) check_interval: Duration,
}

impl BrokerApi {
    /// That of its adapter.
    pub(super) const fn name(&self) -> &'static str {
        match self.broker {
            Broker::Emqx => "emqx",
            Broker::Rabbitmq => "rabbitmq",
        }
    }

    pub(super) fn selection(
        &self,
        Revocation {
            username,
            client_id,
            namespace,
            ..
        }: Revocation,
    ) -> Selection {
        // A URL cannot have such a segment.
        let is_usable = |name: &str| !["", ".", ".."].contains(&name);
        match self.broker {
            Broker::Emqx if is_usable(&username) => Selection::Username(username),
            Broker::Emqx if is_usable(&client_id) => Selection::ClientId(client_id),
            // In a namespace, the same name can belong to a user of another one.
            Broker::Rabbitmq if is_usable(&username) && namespace.is_empty() => Selection::WholeUser(username),
            _ => Selection::Everybody,
        }
    }

    /// One page of clients, each with the name under which the broker disconnects it, and whether more follow.
    pub(super) async fn clients(
        &self,
        selection: &Selection,
        page: u64,
    ) -> anyhow::Result<(Vec<(String, ConnectedClient)>, bool)> {
        let (number, size) = (page.to_string(), PAGE_SIZE.to_string());
        let request = match (self.broker, selection) {
            (Broker::Emqx, Selection::ClientId(id)) => self.request(Method::GET, &["clients", id], &[]),
            (Broker::Emqx, Selection::Username(name)) => self.request(
                Method::GET,
                &["clients"],
                &[("page", &number), ("limit", &size), ("username", name)],
            ),
            (Broker::Emqx, _) => self.request(Method::GET, &["clients"], &[("page", &number), ("limit", &size)]),
            (Broker::Rabbitmq, _) => self.request(
                Method::GET,
                &["connections"],
                &[
                    ("page", &number),
                    ("page_size", &size),
                    (
                        "columns",
                        "name,user,peer_host,connected_at,client_id,client_properties",
                    ),
                ],
            ),
        };
        let response = self.send(request, matches!(selection, Selection::ClientId(_))).await?;
        let items = match (response.get("data").or(response.get("items")), selection) {
            (Some(Value::Array(items)), _) => items.as_slice(),
            (_, Selection::ClientId(_)) => Some(&response)
                .filter(|client| client.is_object())
                .map_or(&[][..], std::slice::from_ref),
            _ => bail!("`{}` does not answer like the API of {}", self.base, self.name()),
        };
        let has_more = items.len() == PAGE_SIZE
            && response
                .get("page_count")
                .and_then(Value::as_u64)
                .is_none_or(|pages| page < pages);
        Ok((items.iter().map(|item| self.client(item)).collect(), has_more))
    }

    fn client(&self, item: &Value) -> (String, ConnectedClient) {
        let text = |pointers: &[&str]| {
            pointers
                .iter()
                .find_map(|pointer| item.pointer(pointer)?.as_str())
                .unwrap_or_default()
                .to_owned()
        };
        let as_date = || {
            u64::try_from(
                text(&["/connected_at"])
                    .parse::<jiff::Timestamp>()
                    .ok()?
                    .as_millisecond(),
            )
            .ok()
        };
        let connected_at = item.get("connected_at").and_then(Value::as_u64).or_else(as_date);

        let client = ConnectedClient {
            listener: self
                .listener
                .as_deref()
                .unwrap_or(self.name())
                .replace("${listener}", &text(&["/listener"])),
            namespace: text(&["/client_attrs/tns"]),
            username: text(&["/username", "/user"]),
            client_id: text(&["/clientid", "/client_id", "/client_properties/client_id"]),
            peer_host: text(&["/ip_address", "/peer_host"]),
            connected_at: connected_at.map(|millis| timestamp(Timestamp(millis.saturating_sub(CLOCK_MARGIN_MS)))),
            ticket: text(&["/client_attrs/portcullis"]),
            ..ConnectedClient::default()
        };
        (text(&["/clientid", "/name"]), client)
    }

    pub(super) async fn close(&self, handles: &[String]) -> anyhow::Result<()> {
        match self.broker {
            Broker::Emqx => {
                for ids in handles.chunks(PAGE_SIZE) {
                    let request = self
                        .request(Method::POST, &["clients", "kickout", "bulk"], &[])
                        .header("content-type", "application/json");
                    self.send(request.body(json!(ids).to_string()), false).await?;
                }
            }
            Broker::Rabbitmq => {
                for name in handles {
                    self.send(self.request(Method::DELETE, &["connections", name], &[]), true)
                        .await?;
                }
            }
        }
        Ok(())
    }

    pub(super) async fn close_user(&self, name: &str) -> anyhow::Result<()> {
        self.send(
            self.request(Method::DELETE, &["connections", "username", name], &[]),
            false,
        )
        .await?;
        note(&format!("Closed the connections of `{name}`"));
        Ok(())
    }

    fn request(&self, method: Method, path: &[&str], query: &[(&str, &str)]) -> RequestBuilder {
        let mut url = self.base.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.extend(path);
        }
        if !query.is_empty() {
            url.query_pairs_mut().extend_pairs(query);
        }
        // RabbitMQ tells the client this reason.
        self.http
            .request(method, url)
            .basic_auth(&self.credentials.0, Some(&*self.credentials.1))
            .header("x-reason", "access revoked")
    }

    /// `Null` for a response without JSON.
    async fn send(&self, request: RequestBuilder, may_be_gone: bool) -> anyhow::Result<Value> {
        let failed = |error: reqwest::Error| anyhow::anyhow!("`{}`: {}", self.base, deepest_cause(&error));
        let response = request.send().await.map_err(failed)?;
        let status = response.status();
        if may_be_gone && status == StatusCode::NOT_FOUND {
            return Ok(Value::Null);
        }
        let advice = if status.is_client_error() {
            ": check --broker-url, and that the credentials are those of an administrator"
        } else {
            ""
        };
        ensure!(status.is_success(), "`{}` answers {status}{advice}", self.base);
        Ok(serde_json::from_slice(&response.bytes().await.map_err(failed)?).unwrap_or_default())
    }
}
