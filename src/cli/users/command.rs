//! The commands of `portcullis user`, and those that only read.

use std::process::ExitCode;

use clap::{ArgAction, Args, Subcommand};

use super::delete::{self, DeleteOptions};
use super::edit::{self, NewUserOptions, UserChanges};
use super::export::{self, ExportOptions, TemplateOptions};
use super::import::{self, ImportArgs};
use crate::cli::options::{DatabaseOptions, GlobalOptions};
use crate::cli::output::{Column, details, list, pairs, time, yes_no};
use crate::cli::rules::rule_table;
use crate::wire::pb::v1::{GetUserRequest, ListUsersRequest, ListUsersResponse, User};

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
    Get {
        /// User name
        name: String,
        #[command(flatten)]
        database: DatabaseOptions,
    },
    /// Create a user; asks for the password
    Create(NewUserOptions),
    /// Change a user
    Update(UserChanges),
    /// Delete users
    Delete(DeleteOptions),
    /// Import users from a CSV, JSON or NDJSON file
    Import(ImportArgs),
    /// Export the users of one database with their password hashes, for `import`
    ///
    /// It needs the role admin and a quorum. To save all data, use `portcullis cluster backup`.
    Export(ExportOptions),
    /// Write an example file for `import`
    Template(TemplateOptions),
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

pub(in crate::cli) async fn run(command: UserCommand, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    match command {
        UserCommand::List(options) => list_users(options, global).await?,
        UserCommand::Get { name, database } => {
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
        UserCommand::Delete(options) => delete::run(options, global).await?,
        UserCommand::Import(options) => return import::run(options, global).await,
        UserCommand::Export(options) => export::export(options, global).await?,
        UserCommand::Template(options) => export::template(options, global).await?,
    }
    Ok(ExitCode::SUCCESS)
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
    let mut text = list(COLUMNS, &found.users);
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
