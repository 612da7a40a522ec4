//! Options that several commands share.

use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::Context as _;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::parser::ValueSource;
use clap::{ArgMatches, Args};
use portcullis_client::{Client, Connection};
use portcullis_model::auth::GLOBAL_CHAIN;
use portcullis_model::fields::parse_duration;
use portcullis_model::text;
use portcullis_model::text::PemKind;
use serde::Serialize;

use super::contexts::{ClusterContext, DEFAULT_ENDPOINT, TargetCluster};
use super::legacy::require_new_node;
use super::terminal::input::{new_password, read_key, read_pem};
use super::terminal::output::{OutputFormat, note, print, print_json};

/// The largest page that a node returns of a list.
pub(super) const MAX_PAGE_SIZE: i32 = 1000;
/// The authenticator whose users commands change by default.
pub(super) const BUILT_IN_DATABASE: &str = "password_based:built_in_database";

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// Options of all commands. It has no `Debug`, so that the API key cannot be printed.
#[derive(Args)]
pub(super) struct GlobalOptions {
    /// Saved connection to use [default: the current one]
    #[arg(
        long,
        global = true,
        value_name = "NAME",
        env = "PORTCULLIS_CONTEXT",
        hide_env_values = true
    )]
    context: Option<String>,
    /// gRPC address of a node; separate several with commas
    #[arg(
        long,
        global = true,
        value_name = "URL",
        env = "PORTCULLIS_ENDPOINT",
        hide_env_values = true,
        value_delimiter = ',',
        default_value = DEFAULT_ENDPOINT
    )]
    endpoint: Vec<String>,
    /// API key; other users can see it on a command line
    #[arg(
        long,
        global = true,
        value_name = "KEY",
        env = "PORTCULLIS_API_KEY",
        hide_env_values = true
    )]
    api_key: Option<String>,
    /// File with the API key, if no key is given
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "PORTCULLIS_API_KEY_FILE",
        hide_env_values = true
    )]
    api_key_file: Option<PathBuf>,
    /// CA of the nodes (PEM) [default: the system's CAs]
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "PORTCULLIS_CA_FILE",
        hide_env_values = true
    )]
    ca: Option<PathBuf>,
    /// Client certificate (PEM)
    #[arg(long, global = true, value_name = "FILE", requires = "key")]
    cert: Option<PathBuf>,
    /// Private key of the client certificate (PEM)
    #[arg(long, global = true, value_name = "FILE", requires = "cert")]
    key: Option<PathBuf>,
    /// `table` or `json`
    #[arg(
        short,
        long,
        global = true,
        value_name = "FORMAT",
        value_enum,
        default_value_t = OutputFormat::Table,
        hide_possible_values = true
    )]
    pub(super) output: OutputFormat,
    /// Show all columns and details, and wrap no line
    #[arg(long, global = true)]
    pub(super) wide: bool,
    /// Timeout of a request, such as 5s or 250ms [default: 10s, longer for slow requests]
    #[arg(long, global = true, value_name = "DURATION", value_parser = duration)]
    timeout: Option<Duration>,
    /// ID of a change; a retry with it is applied once, and another change is refused [default: random]
    #[arg(long, global = true, value_name = "ID", overrides_with = "request_id")]
    request_id: Option<String>,
    /// Whether the command cannot be meant for a running `dev`.
    #[arg(skip)]
    pub(super) ignores_dev: bool,
    #[arg(skip)]
    target: OnceLock<TargetCluster>,
}

impl GlobalOptions {
    /// Forgets the values that a context overrides: the default endpoint, and with `--context` the variables.
    pub(super) fn apply_precedence(&mut self, matches: &ArgMatches) {
        let has_context = matches.value_source("context") == Some(ValueSource::CommandLine);
        let is_overridden = |id| match matches.value_source(id) {
            Some(ValueSource::CommandLine) => false,
            Some(ValueSource::EnvVariable) => has_context,
            _ => true,
        };
        if is_overridden("endpoint") {
            self.endpoint.clear();
        }
        self.api_key.take_if(|key| key.is_empty() || is_overridden("api_key"));
        if is_overridden("api_key_file") {
            self.api_key_file = None;
        }
        if is_overridden("ca") {
            self.ca = None;
        }
        self.context.take_if(|name| name.is_empty() && !has_context);
    }

    /// What flags and variables say about the connection.
    pub(super) fn given(&self) -> anyhow::Result<ClusterContext> {
        let pem = |file: &Option<PathBuf>, kind| file.as_deref().map(|file| read_pem(file, kind)).transpose();
        Ok(ClusterContext {
            endpoints: self.given_endpoints(),
            api_key: self.given_api_key()?,
            ca: pem(&self.ca, PemKind::Certificates)?,
            cert: pem(&self.cert, PemKind::Certificates)?,
            key: pem(&self.key, PemKind::PrivateKey)?,
        })
    }

    /// A list can have spaces and a last comma. An empty value stays an error, so that it does not select another cluster.
    fn given_endpoints(&self) -> Vec<String> {
        let mut endpoints: Vec<_> = self.endpoint.iter().map(|url| url.trim().to_owned()).collect();
        if endpoints.iter().any(|url| !url.is_empty()) {
            endpoints.retain(|url| !url.is_empty());
        }
        endpoints
    }

    fn given_api_key(&self) -> anyhow::Result<Option<String>> {
        if let Some(key) = &self.api_key {
            let key = text::key(key.as_bytes()).context("cannot read the API key")?;
            return Ok(Some(key.to_string()));
        }
        self.api_key_file.as_deref().map(read_key).transpose()
    }

    /// The cluster of this command. It is chosen once, so that all requests go to the same one.
    pub(super) fn target(&self) -> anyhow::Result<&TargetCluster> {
        if let Some(target) = self.target.get() {
            return Ok(target);
        }
        let target = TargetCluster::find(self.given()?, self.context.as_deref(), self.ignores_dev)?;
        Ok(self.target.get_or_init(|| target))
    }

    pub(super) async fn connect(&self) -> anyhow::Result<Client> {
        self.connect_with_timeout(DEFAULT_TIMEOUT).await
    }

    /// Connects for requests that take longer than others.
    pub(super) async fn connect_with_timeout(&self, timeout: Duration) -> anyhow::Result<Client> {
        let connection = self.connection(timeout)?;
        let client = Client::connect(&connection).await?;
        // The previous command may have written through another node. A short timeout leaves no time to wait for an election.
        if connection.endpoints.len() > 1 && connection.timeout >= DEFAULT_TIMEOUT {
            client.see_earlier_writes();
        }
        Ok(client)
    }

    /// Requests have this timeout unless `--timeout` sets another one. If a node is not ready, they are retried until then.
    pub(super) fn connection(&self, timeout: Duration) -> anyhow::Result<Connection> {
        let context = self.target()?.context.clone();
        Ok(Connection {
            endpoints: self.target()?.endpoints_of_one_cluster(),
            api_key: context.api_key,
            ca_pem: context.ca.map(String::into_bytes),
            identity_pem: context
                .cert
                .zip(context.key)
                .map(|(cert, key)| (cert.into(), key.into())),
            timeout: self.timeout.unwrap_or(timeout),
            on_wait: Some(|reason| note(&format!("waiting: {reason}"))),
        })
    }

    pub(super) fn request_id(&self) -> String {
        let id = self.request_id.clone();
        id.unwrap_or_else(|| uuid::Uuid::new_v4().to_string())
    }

    /// Prints a response as JSON, or as the text that `format` makes of it.
    pub(super) fn show<M: Serialize>(&self, response: &M, format: impl FnOnce(&M) -> String) -> anyhow::Result<()> {
        match self.output {
            OutputFormat::Json => print_json(response),
            OutputFormat::Table => print(&format(response)),
        }
    }
}

/// The built-in database that a command reads or changes.
#[derive(Args, Clone, Debug)]
pub(super) struct DatabaseOptions {
    /// ID or name of the authenticator that stores the users
    #[arg(long, value_name = "ID", default_value = BUILT_IN_DATABASE)]
    pub(super) authenticator: String,
    /// Chain of the authenticator: `global` or a listener ID
    #[arg(long, default_value = GLOBAL_CHAIN)]
    pub(super) chain: String,
    #[command(flatten)]
    pub(super) namespace: NamespaceOption,
}

impl DatabaseOptions {
    /// The ID without the `/NAMESPACE` that `portcullis user` appends to `authenticator`.
    pub(super) fn authenticator_id(&self) -> &str {
        self.authenticator.split('/').next().unwrap_or_default()
    }
}

#[derive(Args, Clone, Debug, Default)]
pub(super) struct NamespaceOption {
    /// Namespace of a tenant [default: none, or that of the API key]
    #[arg(
        id = "namespace",
        long = "namespace",
        value_name = "NAME",
        default_value = "",
        hide_default_value = true
    )]
    pub(super) name: String,
}

impl NamespaceOption {
    /// Returns the name. Fails on a node of release 0.1.0, which would ignore the namespace, and act outside of it.
    pub(super) async fn checked(self, client: &Client) -> anyhow::Result<String> {
        if !self.name.is_empty() {
            require_new_node(client, "--namespace").await?;
        }
        Ok(self.name)
    }
}

/// A condition of a change.
#[derive(Args, Clone, Debug)]
pub(super) struct IfRevision {
    /// Fail if the current revision is another one
    #[arg(long, value_name = "REVISION", default_value_t = 0, hide_default_value = true)]
    pub(super) if_revision: u64,
}

/// The new password of a user or an account.
#[derive(Args, Debug)]
pub(super) struct NewPasswordOptions {
    /// Ask for a new password
    #[arg(long)]
    ask_password: bool,
    /// Read a new password from standard input
    #[arg(long, conflicts_with = "ask_password")]
    password_stdin: bool,
}

impl NewPasswordOptions {
    pub(super) fn is_given(&self) -> bool {
        self.ask_password || self.password_stdin
    }

    pub(super) fn read(&self) -> anyhow::Result<Option<String>> {
        if !self.is_given() {
            return Ok(None);
        }
        Ok(Some(new_password(self.password_stdin)?.to_string()))
    }
}

/// Parses a duration above zero.
pub(super) fn duration(text: &str) -> Result<Duration, String> {
    match parse_duration(text) {
        Ok(Duration::ZERO) => Err("must be more than zero".to_owned()),
        result => result,
    }
}

/// Accepts these values of an enum of the API, by their names in lower case. `--help` shows the text of a [`described`] value.
pub(super) fn one_of<E, const N: usize>(
    values: [impl Into<PossibleValue>; N],
    from_str_name: fn(&str) -> Option<E>,
) -> impl TypedValueParser<Value = E>
where
    E: Clone + Default + Send + Sync + 'static,
{
    let parser = PossibleValuesParser::new(values);
    parser.map(move |name| from_str_name(&name.to_ascii_uppercase()).unwrap_or_default())
}

pub(super) fn described(value: &'static str, help: &'static str) -> PossibleValue {
    PossibleValue::new(value).help(help)
}

#[cfg(test)]
mod tests {
    use super::duration;

    #[test]
    fn a_duration_has_a_unit_and_is_above_zero() {
        assert!(duration("250ms").is_ok() && duration("1m30s").is_ok());
        for wrong in ["5", "soon", "-1s", "0s", ""] {
            assert!(duration(wrong).is_err(), "{wrong}");
        }
    }
}
