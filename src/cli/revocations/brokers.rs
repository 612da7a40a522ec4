//! The options that name a broker, and the choice of its requests for each revocation.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use clap::{Args, ValueEnum};
use portcullis_client::pb::v1::Revocation;
use portcullis_model::text::PemKind;
use reqwest::Url;
use zeroize::Zeroizing;

use super::http_api::{BrokerError, CloseOutcome, HttpApi};
use super::listing::ClientPage;
use super::rabbitmq::ConnectionTable;
use super::{emqx, rabbitmq};
use crate::cli::options::duration;
use crate::cli::terminal::input::{read_pem, read_text};

const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum BrokerKind {
    Emqx,
    Rabbitmq,
}

#[derive(Args, Debug)]
pub(super) struct BrokerOptions {
    /// Also disconnect revoked clients through the API of this broker
    #[arg(long, value_name = "BROKER", requires = "broker_credentials_file")]
    disconnect: Option<BrokerKind>,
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
            BrokerKind::Emqx => (18083, "/api/v5"),
            BrokerKind::Rabbitmq => (15672, "/api"),
        };
        let given = self.broker_url.unwrap_or_else(|| format!("http://127.0.0.1:{port}"));
        let root = given.trim_end_matches('/').trim_end_matches(prefix);
        let base = Url::parse(&format!("{root}{prefix}")).ok();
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
            api: HttpApi {
                base: base.context("--broker-url must be like http://HOST:PORT, without a user")?,
                client: http.build()?,
                user: user.to_owned(),
                password: Zeroizing::new(password.to_owned()),
            },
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
    broker: BrokerKind,
    api: HttpApi,
    listener: Option<String>,
    pub(super) check_interval: Duration,
}

impl BrokerApi {
    /// The name of the broker's adapter.
    pub(super) const fn name(&self) -> &'static str {
        match self.broker {
            BrokerKind::Emqx => "emqx",
            BrokerKind::Rabbitmq => "rabbitmq",
        }
    }

    /// The selections that together contain all clients of a revocation.
    pub(super) fn selections(&self, revocation: Revocation) -> Vec<Selection> {
        // A certificate, a token or SCRAM proves a name that the client need not send, and the broker knows only the sent one.
        // A ban has no authenticator, and matches proven names too.
        let can_be_proven_name =
            !revocation.username.is_empty() && !revocation.authenticator.starts_with("password_based:");
        let mut selections = vec![self.selection_by_name(revocation)];
        if can_be_proven_name {
            selections.push(Selection::Everybody);
        }
        selections
    }

    fn selection_by_name(&self, revocation: Revocation) -> Selection {
        let Revocation {
            username,
            client_id,
            namespace,
            ..
        } = revocation;
        // A URL cannot have such a segment.
        let is_usable = |name: &str| !["", ".", ".."].contains(&name);
        match self.broker {
            BrokerKind::Emqx if is_usable(&username) => Selection::Username(username),
            BrokerKind::Emqx if is_usable(&client_id) => Selection::ClientId(client_id),
            // In a namespace, the same name can belong to a user of another one.
            BrokerKind::Rabbitmq if is_usable(&username) && namespace.is_empty() => Selection::WholeUser(username),
            _ => Selection::Everybody,
        }
    }

    /// Returns a warning for each restriction of the broker.
    pub(super) async fn restrictions(&self) -> Result<Vec<String>, BrokerError> {
        match self.broker {
            BrokerKind::Emqx => emqx::restrictions(&self.api).await,
            BrokerKind::Rabbitmq => rabbitmq::restrictions(&self.api).await,
        }
    }

    /// One page of connected clients. The first page has the number 1.
    pub(super) async fn clients(&self, selection: &Selection, number: u64) -> Result<ClientPage, BrokerError> {
        let mut page = match (self.broker, selection) {
            (BrokerKind::Emqx, Selection::ClientId(id)) => emqx::client_with_id(&self.api, id).await?,
            (BrokerKind::Emqx, Selection::Username(name)) => emqx::clients(&self.api, Some(name), number).await?,
            (BrokerKind::Emqx, _) => emqx::clients(&self.api, None, number).await?,
            (BrokerKind::Rabbitmq, _) => rabbitmq::clients(&self.api, ConnectionTable::Metrics, number).await?,
        };
        let listener = self.listener.as_deref().unwrap_or(self.name());
        for listed in &mut page.clients {
            listed.client.listener = listener.replace("${listener}", &listed.client.listener);
        }
        Ok(page)
    }

    pub(super) async fn close(&self, handles: &[String]) -> CloseOutcome {
        match self.broker {
            BrokerKind::Emqx => emqx::close(&self.api, handles).await,
            BrokerKind::Rabbitmq => rabbitmq::close(&self.api, ConnectionTable::Metrics, handles).await,
        }
    }

    /// Closes the connections of a [`Selection::WholeUser`].
    pub(super) async fn close_user(&self, name: &str) -> Result<(), BrokerError> {
        rabbitmq::close_user(&self.api, name).await
    }
}
