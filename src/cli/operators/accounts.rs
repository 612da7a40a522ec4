//! `portcullis operator account`: the accounts of the dashboard.

use anyhow::bail;
use clap::{Args, Subcommand};
use portcullis_client::Client;
use portcullis_client::pb::v1::{
    Account, CreateAccountRequest, InviteAccountRequest, ListAccountsRequest, ListAccountsResponse,
    ResetSecondFactorRequest, Role, UpdateAccountRequest,
};
use portcullis_server::admin::invitation_link;

use super::account_deletion;
use super::account_deletion::DeletionOptions;
use super::setup_token::link_to_open;
use crate::cli::options::{GlobalOptions, IfRevision, MAX_PAGE_SIZE, NamespaceOption, NewPasswordOptions, one_of};
use crate::cli::terminal::input;
use crate::cli::terminal::output::{Column, brief, details, join, list, note, time, warn};

const COLUMNS: &[Column<Account>] = &[
    ("NAME", |account| account.name.clone()),
    ("ROLE", |account| {
        join(
            " in ",
            &[&account.role().as_str_name().to_ascii_lowercase(), &account.namespace],
        )
    }),
    ("SIGN-IN", method),
    ("SESSIONS", |account| account.sessions.to_string()),
    ("PASSWORD SET", |account| time(account.password_changed_at.as_ref())),
    ("CREATED", |account| time(account.created_at.as_ref())),
    ("CREATED BY", |account| account.created_by.clone()),
    ("REVISION", |account| account.revision.to_string()),
];

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum AccountCommand {
    /// List accounts
    List,
    /// Create an account; asks for its password
    #[command(after_help = "Example:\n  portcullis operator account create ann@example.com --role editor")]
    Create {
        /// Account name: letters, digits and `._@+-`
        name: String,
        /// `viewer` can read, `editor` also change users and authenticators, `admin` do everything
        #[arg(long, value_parser = one_of(["viewer", "editor", "admin"], Role::from_str_name))]
        role: Role,
        /// Limit the account to the users, rules and bans of this namespace
        #[arg(long, value_name = "NAME")]
        namespace: Option<String>,
        /// Read the password (at least 12 characters) from standard input
        #[arg(long)]
        password_stdin: bool,
    },
    /// Print a link with which a colleague chooses the password of a new or existing account
    #[command(after_help = "Example:\n  portcullis operator account invite ann@example.com --role editor")]
    Invite {
        /// Account name: letters, digits and `._@+-`
        name: String,
        /// Create the account with this role. Without it, an existing account gets a new link
        #[arg(long, value_parser = one_of(["viewer", "editor", "admin"], Role::from_str_name))]
        role: Option<Role>,
        /// Limit the new account to the users, rules and bans of this namespace
        #[arg(long, value_name = "NAME", requires = "role")]
        namespace: Option<String>,
    },
    /// Change the role or the password of an account
    Update(AccountChanges),
    /// Remove the second factor of an account and end its sessions, for example after a lost phone
    ResetSecondFactor {
        /// Account name
        name: String,
    },
    /// Delete an account, end its sessions, and offer to delete its API keys
    Delete(DeletionOptions),
}

#[derive(Args, Debug)]
#[group(id = "change", required = true, multiple = true, args = ["role", "ask_password", "password_stdin"])]
#[command(override_usage = "portcullis operator account update [OPTIONS] <NAME>")]
#[command(after_help = "\
A new password ends all sessions of the account.

Example:
  portcullis operator account update ann@example.com --ask-password")]
pub(in crate::cli) struct AccountChanges {
    /// Account name
    name: String,
    /// New role
    #[arg(long, value_parser = one_of(["viewer", "editor", "admin"], Role::from_str_name))]
    role: Option<Role>,
    #[command(flatten)]
    password: NewPasswordOptions,
    #[command(flatten)]
    condition: IfRevision,
}

pub(in crate::cli) async fn run(command: AccountCommand, global: &GlobalOptions) -> anyhow::Result<()> {
    match command {
        AccountCommand::List => global.show(&list_accounts(&global.connect().await?).await?, |all| {
            list(&brief(COLUMNS, &["CREATED", "CREATED BY", "REVISION"]), &all.accounts)
        }),
        AccountCommand::Create {
            name,
            role,
            namespace,
            password_stdin,
        } => {
            let password = input::new_password(password_stdin)?.to_string();
            warn_of_placeholder(&password);
            let client = global.connect().await?;
            let namespace = NamespaceOption {
                name: namespace.unwrap_or_default(),
            }
            .checked(&client)
            .await?;
            let request = CreateAccountRequest {
                account: Some(Account {
                    namespace,
                    ..account(name, role)
                }),
                password,
                request_id: global.request_id(),
            };
            let created = client.operators().create_account(request).await?;
            global.show(created.get_ref(), |account| details(COLUMNS, account))
        }
        AccountCommand::Invite { name, role, namespace } => invite(name, role, namespace, global).await,
        AccountCommand::Update(changes) => {
            let request = UpdateAccountRequest {
                account: Some(account(changes.name, changes.role.unwrap_or_default())),
                password: changes
                    .password
                    .read()?
                    .inspect(|password| warn_of_placeholder(password)),
                if_revision: changes.condition.if_revision,
                request_id: global.request_id(),
                ..UpdateAccountRequest::default()
            };
            let client = global.connect().await?;
            let updated = client.operators().update_account(request).await?;
            warn(&updated.get_ref().warnings);
            global.show(updated.get_ref(), |account| details(COLUMNS, account))
        }
        AccountCommand::ResetSecondFactor { name } => {
            let request_id = global.request_id();
            let mut operators = global.connect().await?.operators();
            let reset = operators
                .reset_second_factor(ResetSecondFactorRequest { name, request_id })
                .await?;
            global.show(reset.get_ref(), |account| {
                format!(
                    "Removed the second factor of `{}` (revision {})",
                    account.name, account.revision
                )
            })
        }
        AccountCommand::Delete(options) => account_deletion::run(options, global).await,
    }
}

async fn invite(
    name: String,
    role: Option<Role>,
    namespace: Option<String>,
    global: &GlobalOptions,
) -> anyhow::Result<()> {
    let client = global.connect().await?;
    let namespace = NamespaceOption {
        name: namespace.unwrap_or_default(),
    };
    let request = InviteAccountRequest {
        account: Some(Account {
            namespace: namespace.checked(&client).await?,
            ..account(name.clone(), role.unwrap_or_default())
        }),
        request_id: global.request_id(),
    };
    let invited = match client.operators().invite_account(request).await {
        Err(error) if error.code() == tonic::Code::NotFound => {
            bail!("the account `{name}` does not exist. To create it, add --role.")
        }
        result => result?.into_inner(),
    };
    global.show(&invited, |invited| {
        let link = invitation_link(&invited.dashboard_url, &name, &invited.token);
        let page = link_to_open(&link, &invited.dashboard_url, client.endpoint());
        format!("`{name}` can choose a password once, within 7 days, with {page}")
    })
}

/// How an account signs in.
fn method(account: &Account) -> String {
    let words = if !account.issuer.is_empty() {
        "provider"
    } else if account.password_changed_at.is_none() {
        "invited"
    } else if account.has_second_factor {
        "password, code"
    } else {
        "password"
    };
    words.to_owned()
}

pub(in crate::cli) async fn list_accounts(client: &Client) -> anyhow::Result<ListAccountsResponse> {
    let request = ListAccountsRequest {
        // All accounts of a cluster fit into one page.
        page_size: MAX_PAGE_SIZE,
        ..ListAccountsRequest::default()
    };
    Ok(client.operators().list_accounts(request).await?.into_inner())
}

fn account(name: String, role: Role) -> Account {
    Account {
        name,
        role: role.into(),
        ..Account::default()
    }
}

fn warn_of_placeholder(password: &str) {
    if portcullis_model::text::is_unfilled(password) {
        note("warning: the password is a placeholder that was not filled in, so others can guess it: set another one");
    }
}
