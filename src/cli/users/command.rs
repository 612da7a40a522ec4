//! The commands of `portcullis user`, and those that only read.

use std::process::ExitCode;

use clap::{ArgAction, Args, Subcommand};
use pbjson_types::FieldMask;

use super::delete::{self, DeleteOptions};
use super::edit::{self, NewUserOptions, UserChanges};
use super::export::{self, ExportOptions, TemplateOptions};
use super::import::{self, ImportArgs};
use crate::cli::hints::with_hint;
use crate::cli::names::resolve_authenticator;
use crate::cli::options::{DatabaseOptions, GlobalOptions, IfRevision};
use crate::cli::output::{Column, brief, details, list, pairs, time, yes_no};
use crate::cli::rules::rule_table;
use crate::wire::pb::v1::{
    GetUserRequest, ListUsersRequest, ListUsersResponse, RestoreUserRequest, UpdateUserRequest, User,
};

const COLUMNS: &[Column<User>] = &[
    ("USER", |user| user.user_id.clone()),
    ("SUPERUSER", |user| yes_no(user.is_superuser)),
    ("DISABLED", |user| yes_no(user.disabled)),
    ("EXPIRES", |user| time(user.expires_at.as_ref())),
    ("HASH", |user| user.hash.clone()),
    ("ATTRIBUTES", |user| pairs(&user.attributes)),
    ("REVISION", |user| user.revision.to_string()),
];
const DETAIL_COLUMNS: &[Column<User>] = &[
    ("UPDATED", |user| time(user.updated_at.as_ref())),
    ("AUTHENTICATOR", |user| user.authenticator.clone()),
    ("CHAIN", |user| user.chain.clone()),
];

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum UserCommand {
    /// List users
    List(ListOptions),
    /// Show a user
    Get(UserName),
    /// Create a user; asks for the password
    Create(NewUserOptions),
    /// Change a user
    Update(UserChanges),
    /// Deny all logins of a user, but keep it
    Disable(SwitchOptions),
    /// Let a disabled user log in again
    Enable(SwitchOptions),
    /// Delete users
    Delete(DeleteOptions),
    /// Bring back a user that you deleted in the last 30 minutes
    #[command(after_help = "\
It needs the API key that deleted the user. Each key keeps its last 8 users, except those that one command deleted together.")]
    Restore(UserName),
    /// Import users from CSV, xlsx, JSON, or the file of another program
    Import(ImportArgs),
    /// Export the users of one database with their password hashes, for `import`
    ///
    /// It needs the role admin and a quorum. To save all data, use `portcullis cluster backup`.
    Export(ExportOptions),
    /// Write an example file for `import`
    Template(TemplateOptions),
}

#[derive(Args, Debug)]
pub(in crate::cli) struct UserName {
    /// User name
    name: String,
    #[command(flatten)]
    database: DatabaseOptions,
}

#[derive(Args, Debug)]
pub(in crate::cli) struct SwitchOptions {
    #[command(flatten)]
    user: UserName,
    #[command(flatten)]
    condition: IfRevision,
}

#[derive(Args, Debug)]
pub(in crate::cli) struct ListOptions {
    /// Show only names that begin with this text
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    prefix: String,
    /// Show only names that contain this text
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    contains: String,
    /// Show only superusers (true) or only other users (false)
    #[arg(long, value_name = "true|false", action = ArgAction::Set)]
    superuser: Option<bool>,
    /// Users per page, at most 1000
    #[arg(long, value_name = "COUNT", default_value_t = 100, value_parser = clap::value_parser!(i32).range(1..=1000))]
    page_size: i32,
    /// Token of the next page, as the previous page shows it
    #[arg(long, value_name = "TOKEN", default_value = "", hide_default_value = true)]
    page_token: String,
    /// Show all pages
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    database: DatabaseOptions,
}

impl UserCommand {
    const fn database(&mut self) -> Option<&mut DatabaseOptions> {
        Some(match self {
            Self::List(options) => &mut options.database,
            Self::Get(user) | Self::Restore(user) => &mut user.database,
            Self::Disable(options) | Self::Enable(options) => &mut options.user.database,
            Self::Create(options) => &mut options.database,
            Self::Update(options) => &mut options.database,
            Self::Delete(options) => &mut options.database,
            Self::Import(options) => &mut options.database,
            Self::Export(options) => &mut options.database,
            Self::Template(_) => return None,
        })
    }
}

pub(in crate::cli) async fn run(mut command: UserCommand, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    if let Some(DatabaseOptions { authenticator, chain }) = command.database() {
        resolve_authenticator(global, chain, authenticator).await?;
    }
    let database = command.database().cloned();
    match run_resolved(command, global).await {
        Err(error) => Err(with_hint(error, global, database.as_ref()).await),
        code => code,
    }
}

async fn run_resolved(command: UserCommand, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    match command {
        UserCommand::List(options) => list_users(options, global).await?,
        UserCommand::Get(UserName { name, database }) => {
            let request = GetUserRequest {
                chain: database.chain,
                authenticator: database.authenticator,
                user_id: name,
            };
            let client = global.connect().await?;
            global.show(client.users().get(request).await?.get_ref(), user_details)?;
        }
        UserCommand::Create(options) => global.show(&edit::create(options, global).await?, user_details)?,
        UserCommand::Update(options) => global.show(&edit::update(options, global).await?, user_details)?,
        UserCommand::Disable(options) => set_disabled(options, true, global).await?,
        UserCommand::Enable(options) => set_disabled(options, false, global).await?,
        UserCommand::Restore(UserName { name, database }) => {
            let request = RestoreUserRequest {
                chain: database.chain,
                authenticator: database.authenticator,
                user_id: name,
                request_id: global.request_id(),
            };
            let client = global.connect().await?;
            global.show(client.users().restore(request).await?.get_ref(), |user| {
                done("Restored", user)
            })?;
        }
        UserCommand::Delete(options) => delete::run(options, global).await?,
        UserCommand::Import(options) => return import::run(options, global).await,
        UserCommand::Export(options) => export::export(options, global).await?,
        UserCommand::Template(options) => export::template(options, global).await?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn set_disabled(options: SwitchOptions, disabled: bool, global: &GlobalOptions) -> anyhow::Result<()> {
    let request = UpdateUserRequest {
        user: Some(User {
            chain: options.user.database.chain,
            authenticator: options.user.database.authenticator,
            user_id: options.user.name,
            disabled,
            ..User::default()
        }),
        password: None,
        update_mask: Some(FieldMask {
            paths: vec!["disabled".to_owned()],
        }),
        if_revision: options.condition.if_revision,
        request_id: global.request_id(),
    };
    let user = global.connect().await?.users().update(request).await?.into_inner();
    global.show(&user, |user| done(if disabled { "Disabled" } else { "Enabled" }, user))
}

fn done(action: &str, user: &User) -> String {
    format!("{action} `{}` (revision {})", user.user_id, user.revision)
}

async fn list_users(options: ListOptions, global: &GlobalOptions) -> anyhow::Result<()> {
    let mut request = ListUsersRequest {
        chain: options.database.chain,
        authenticator: options.database.authenticator,
        prefix: options.prefix,
        contains: options.contains,
        is_superuser: options.superuser,
        page_size: options.page_size,
        page_token: options.page_token,
    };
    let mut users = global.connect().await?.users();
    let mut found = users.list(request.clone()).await?.into_inner();
    while options.all && !found.next_page_token.is_empty() {
        request.page_token = found.next_page_token;
        let next = users.list(request.clone()).await?.into_inner();
        found.users.extend(next.users);
        found.next_page_token = next.next_page_token;
    }
    global.show(&found, user_list)
}

fn user_list(found: &ListUsersResponse) -> String {
    let mut text = list(&brief(COLUMNS, &["ATTRIBUTES", "REVISION"]), &found.users);
    if found.total_size > 0 {
        text += &format!("\n{} of {} users", found.users.len(), found.total_size);
    }
    if !found.next_page_token.is_empty() {
        text += &format!("\nNext page: --page-token {}, all pages: --all", found.next_page_token);
    }
    text
}

fn user_details(user: &User) -> String {
    details(&[COLUMNS, DETAIL_COLUMNS].concat(), user) + &rule_table(&user.acl)
}
