//! `portcullis operator`: API keys.

use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use portcullis_client::Client;
use portcullis_client::pb::v1::preview_request::Change;
use portcullis_client::pb::v1::{
    CreateOperatorRequest, CreateOperatorResponse, CreateSetupTokenRequest, DeleteOperatorRequest, KeyScope,
    ListOperatorsRequest, ListOperatorsResponse, Operator, Role, RotateOperatorRequest,
};
use portcullis_model::auth::{Adapter, Clock as _, SystemClock};
use portcullis_model::fields::parse_duration;
use portcullis_model::text::{TimeError, parse_time};
use portcullis_server::admin::chain_or_global;

use super::accounts::AccountCommand;
use super::sign_in::SignInCommand;
use super::{accounts, setup_token, sign_in};
use crate::cli::machine::local;
use crate::cli::machine::local::ConfigFile;
use crate::cli::names::{resolve_authenticator, resolve_operator};
use crate::cli::options::{GlobalOptions, IfRevision, MAX_PAGE_SIZE, NamespaceOption, duration, one_of};
use crate::cli::terminal::confirmation::Confirmation;
use crate::cli::terminal::layout::screen;
use crate::cli::terminal::output::{Column, author, brief, date, details, list, note, time};

const SHOWN_FINGERPRINT_DIGITS: usize = 16;

const OPERATOR_COLUMNS: &[Column<Operator>] = &[
    ("ID", |operator| operator.id.clone()),
    ("NAME", |operator| operator.name.clone()),
    ("ROLE", |operator| operator.role().as_str_name().to_ascii_lowercase()),
    ("LIMITS", limits),
    ("LAST USED", |operator| date(operator.last_used_at.as_ref())),
    ("EXPIRES", |operator| time(operator.expires_at.as_ref())),
    ("CREATED", |operator| time(operator.created_at.as_ref())),
    ("CREATED BY", |operator| {
        author(&operator.created_by, &operator.created_by_name)
    }),
    ("REVISION", |operator| operator.revision.to_string()),
];

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum OperatorCommand {
    /// List the operators that have an API key
    List,
    /// Create an operator and print its API key
    #[command(after_help = "\
Roles:
  client  log in clients, for brokers
  viewer  read everything but secrets
  editor  also change users and authenticators
  admin   everything

Example:
  portcullis operator create broker-1 --role client")]
    Create(NewKeyOptions),
    /// Give an API key a new secret and a new expiry, and print it
    #[command(after_help = "Example:\n  portcullis operator rotate broker-1 --overlap 1h")]
    Rotate {
        /// Name or ID of the operator
        id: String,
        /// How long the old secret still works
        #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = parse_duration)]
        overlap: Duration,
        /// How long the new secret works, or until which date; or `never` [default: 365d, unless the key never expires]
        #[arg(long, value_name = "DURATION", value_parser = expiry_or_never)]
        expires: Option<Expiry>,
    },
    /// Delete an operator and revoke its API key
    #[command(after_help = "Example:\n  portcullis operator delete broker-1")]
    Delete {
        /// Name of the operator, or its ID: the part of the API key between `pck_` and the next `_`
        id: String,
        #[command(flatten)]
        condition: IfRevision,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Manage the accounts that sign in to the dashboard
    #[command(subcommand)]
    Account(AccountCommand),
    /// Set up single sign-on, or require a second factor
    #[command(subcommand)]
    SignIn(SignInCommand),
    /// Print a new token to create the first dashboard account
    SetupToken,
    /// Print the first admin key; run it on the machine of the first node
    FirstKey(ConfigFile),
    /// Create an admin key when all are lost; run it on the machine of a running node, as its user
    Recover(ConfigFile),
}

#[derive(Args, Debug)]
pub(in crate::cli) struct NewKeyOptions {
    /// Name of the program or person that uses the key
    name: String,
    /// What the operator may do
    #[arg(long, value_parser = one_of(["client", "viewer", "editor", "admin"], Role::from_str_name))]
    role: Role,
    /// How long the key works, such as 90d, or until a date such as 2027-01-31; or `never` [default: 365d]
    #[arg(long, value_name = "DURATION", value_parser = expiry_or_never)]
    expires: Option<Expiry>,
    /// Accept the key only from this address or network, such as 10.0.0.0/8; repeat for more
    #[arg(long, value_name = "NETWORK")]
    from: Vec<String>,
    /// Limit a viewer or editor to this authenticator and its users
    #[arg(long, value_name = "ID")]
    authenticator: Option<String>,
    /// Limit the key to this chain
    #[arg(long)]
    chain: Option<String>,
    /// Limit the key to the users, rules, bans and logins of this namespace
    #[arg(long, value_name = "NAME")]
    namespace: Option<String>,
    /// Let it allow topics that do not begin with its namespace
    #[arg(long, requires = "namespace")]
    any_topic: bool,
    /// Limit a client to this adapter
    #[arg(long, value_parser = Adapter::ALL.map(Adapter::name))]
    adapter: Option<String>,
    /// Identify a client of the adapters by the fingerprint of its TLS certificate instead of a key
    #[arg(long, value_name = "HEX")]
    certificate_sha256: Option<String>,
    #[command(flatten)]
    confirmation: Confirmation,
}

pub(in crate::cli) async fn run(command: OperatorCommand, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    match command {
        OperatorCommand::Account(command) => accounts::run(command, global).await?,
        OperatorCommand::SignIn(command) => return sign_in::run(command, global).await,
        OperatorCommand::FirstKey(config) => local::first_key(&config)?,
        OperatorCommand::Recover(config) => local::recover(config).await?,
        OperatorCommand::List => global.show(&list_operators(&global.connect().await?).await?, |all| {
            list(&brief(OPERATOR_COLUMNS, &["CREATED", "REVISION"]), &all.operators)
        })?,
        OperatorCommand::Create(options) => create(options, global).await?,
        OperatorCommand::Rotate { id, overlap, expires } => rotate(id, overlap, expires, global).await?,
        OperatorCommand::Delete {
            id,
            condition,
            confirmation,
        } => delete(id, condition, confirmation, global).await?,
        OperatorCommand::SetupToken => {
            let client = global.connect().await?;
            let request = CreateSetupTokenRequest {};
            let created = client.operators().create_setup_token(request).await?;
            global.show(created.get_ref(), |created| {
                setup_token::instructions(&created.setup_token, &created.dashboard_url, client.endpoint())
            })?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn create(mut options: NewKeyOptions, global: &GlobalOptions) -> anyhow::Result<()> {
    let chain = options.chain.unwrap_or_default();
    if let Some(id) = &mut options.authenticator {
        resolve_authenticator(global, &chain_or_global(&chain), id).await?;
    }
    let client = global.connect().await?;
    options
        .confirmation
        .accept(&same_names(&client, &options.name).await?)?;

    let namespace = NamespaceOption {
        name: options.namespace.unwrap_or_default(),
    };
    let scope = KeyScope {
        from: options.from,
        authenticator: options.authenticator.unwrap_or_default(),
        chain,
        adapter: options.adapter.unwrap_or_default(),
        namespace: namespace.checked(&client).await?,
        any_topic: options.any_topic,
    };
    let request = CreateOperatorRequest {
        name: options.name,
        role: options.role.into(),
        expires_at: options.expires.and_then(Expiry::time),
        never_expires: options.expires == Some(Expiry::Never),
        scope: Some(scope),
        certificate_sha256: options.certificate_sha256.unwrap_or_default(),
        request_id: global.request_id(),
    };
    global.show(client.operators().create(request).await?.get_ref(), operator_with_key)
}

async fn rotate(
    mut id: String,
    overlap: Duration,
    expires: Option<Expiry>,
    global: &GlobalOptions,
) -> anyhow::Result<()> {
    let client = global.connect().await?;
    resolve_operator(&client, &mut id).await?;
    let mut before = None;
    if screen().stderr.is_some() && !overlap.is_zero() {
        before = find_operator(&client, &id).await?;
    }
    let request = RotateOperatorRequest {
        id,
        overlap: Some(overlap.into()),
        expires_at: expires.and_then(Expiry::time),
        never_expires: expires == Some(Expiry::Never),
        request_id: global.request_id(),
    };
    let rotated = client.operators().rotate(request).await?.into_inner();
    global.show(&rotated, operator_with_key)?;
    if expires == Some(Expiry::Never) && rotated.operator.is_some_and(|key| key.expires_at.is_some()) {
        note("warning: this node is too old to remove the expiry of a key");
    }
    if let Some(before) = before
        && before.certificate_sha256.is_empty()
    {
        // The old key does not outlive its own expiry.
        let ends = [from_now(overlap), before.expires_at].into_iter().flatten();
        let end = ends.min_by_key(|end| end.seconds);
        note(&format!("\nThe old key works until {}.", time(end.as_ref())));
    }
    Ok(())
}

async fn delete(
    name: String,
    condition: IfRevision,
    confirmation: Confirmation,
    global: &GlobalOptions,
) -> anyhow::Result<()> {
    let client = global.connect().await?;
    let mut id = name.clone();
    resolve_operator(&client, &mut id).await?;
    let request = DeleteOperatorRequest {
        id,
        if_revision: condition.if_revision,
        request_id: global.request_id(),
    };
    let accepted = confirmation
        .accept_change(&client, Change::DeleteOperator(request.clone()))
        .await?;
    let deleted = client.operators().delete(request).await?.into_inner();
    accepted.warn_of_others(&deleted.warnings);
    global.show(&deleted, |deleted| {
        format!("Deleted `{name}` (revision {})", deleted.revision)
    })
}

async fn find_operator(client: &Client, id: &str) -> anyhow::Result<Option<Operator>> {
    let mut all = list_operators(client).await?.operators.into_iter();
    Ok(all.find(|operator| operator.id == id))
}

pub(in crate::cli) async fn list_operators(client: &Client) -> anyhow::Result<ListOperatorsResponse> {
    let mut all = ListOperatorsResponse::default();
    loop {
        let request = ListOperatorsRequest {
            page_size: MAX_PAGE_SIZE,
            page_token: all.next_page_token,
        };
        let page = client.operators().list(request).await?.into_inner();
        all.operators.extend(page.operators);
        all.next_page_token = page.next_page_token;
        if all.next_page_token.is_empty() {
            return Ok(all);
        }
    }
}

/// A warning if a key has this name already.
async fn same_names(client: &Client, name: &str) -> anyhow::Result<Vec<String>> {
    let all = list_operators(client).await?.operators;
    let Some(Operator { id, .. }) = all.iter().find(|operator| operator.name == name) else {
        return Ok(Vec::new());
    };
    Ok(vec![format!(
        "The key `{id}` already has the name `{name}`. With a second one, commands need the ID. \
         To renew the key instead, run `portcullis operator rotate {id}`."
    )])
}

/// When an API key stops working.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cli) enum Expiry {
    After(Duration),
    /// Seconds since 1970.
    At(i64),
    Never,
}

impl Expiry {
    fn time(self) -> Option<pbjson_types::Timestamp> {
        match self {
            Self::After(lifetime) => from_now(lifetime),
            Self::At(seconds) => Some(pbjson_types::Timestamp { seconds, nanos: 0 }),
            Self::Never => None,
        }
    }
}

fn expiry(text: &str) -> Result<Expiry, String> {
    if parse_duration(text).is_ok() {
        return duration(text).map(Expiry::After);
    }
    match parse_time(text) {
        Ok(time) => Ok(Expiry::At(time.as_second())),
        Err(TimeError::Unknown) => Err("must be a duration such as 90d, or a date such as 2027-01-31".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

fn expiry_or_never(text: &str) -> Result<Expiry, String> {
    if text == "never" {
        Ok(Expiry::Never)
    } else {
        expiry(text)
    }
}

fn from_now(time: Duration) -> Option<pbjson_types::Timestamp> {
    let seconds = SystemClock.since_epoch().checked_add(time)?.as_secs().try_into().ok()?;
    Some(pbjson_types::Timestamp { seconds, nanos: 0 })
}

fn limits(operator: &Operator) -> String {
    let KeyScope {
        chain,
        adapter,
        authenticator,
        from,
        namespace,
        any_topic,
    } = operator.scope.clone().unwrap_or_default();
    let certificate = operator
        .certificate_sha256
        .chars()
        .take(SHOWN_FINGERPRINT_DIGITS)
        .collect();
    let namespace = if any_topic {
        namespace + " (any topic)"
    } else {
        namespace
    };
    let limits = [
        ("namespace", namespace),
        ("chain", chain),
        ("authenticator", authenticator),
        ("adapter", adapter),
        ("from", from.join(" ")),
        ("certificate", certificate),
    ];
    let set = limits.iter().filter(|(_, value)| !value.is_empty());
    set.map(|(name, value)| format!("{name} {value}"))
        .collect::<Vec<_>>()
        .join(", ")
}

fn operator_with_key(response: &CreateOperatorResponse) -> String {
    let operator = response.operator.clone().unwrap_or_default();
    if response.api_key.is_empty() {
        return details(OPERATOR_COLUMNS, &operator);
    }
    format!(
        "{}\n\nAPI key (it is not shown again):\n{}",
        details(OPERATOR_COLUMNS, &operator),
        response.api_key
    )
}
