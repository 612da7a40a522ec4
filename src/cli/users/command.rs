//! The commands of `portcullis user`, and those that only read.

use std::process::ExitCode;
use std::time::Duration;

use clap::{ArgAction, Args, Subcommand};
use pbjson_types::FieldMask;
use portcullis_client::pb::v1::{GetUserRequest, ListUsersRequest, RestoreUserRequest, UpdateUserRequest, User};

use super::applied_rules::user_with_rules;
use super::delete::DeleteOptions;
use super::edit::{NewUserOptions, UserChanges};
use super::export::{ExportOptions, TemplateOptions};
use super::import::ImportArgs;
use super::rotate::RotateOptions;
use super::shown::{user_details, user_list};
use super::{delete, edit, export, import, lock, namesakes, rotate};
use crate::cli::hints::with_hint;
use crate::cli::names::resolve_authenticator;
use crate::cli::options::{DatabaseOptions, GlobalOptions, IfRevision, NamespaceOption, duration, require_new_node};
use crate::cli::receipt::Wait;

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum UserCommand {
    /// List users
    List(ListOptions),
    /// Show a user and the rules that apply to it
    Get(UserName),
    /// Create a user; asks for the password
    Create(NewUserOptions),
    /// Change a user
    Update(UserChanges),
    /// Give a user a new password or certificate while the old one still works
    Rotate(RotateOptions),
    /// Deny all logins of a user, but keep it
    Disable {
        #[command(flatten)]
        options: SwitchOptions,
        #[command(flatten)]
        wait: Wait,
    },
    /// Let a disabled user log in again
    Enable(SwitchOptions),
    /// Lift the lock that wrong passwords have put on a name
    #[command(after_help = "It applies to all chains. The name can also belong to the user of a backend.")]
    Unlock {
        /// User name
        name: String,
        #[command(flatten)]
        namespace: NamespaceOption,
    },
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
    /// Show only the members of this group
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    group: String,
    /// Show only users without a login for this long, such as 90d
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    unused_for: Option<Duration>,
    /// Show only users that still need their old password or certificate
    #[arg(long)]
    old_password: bool,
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
            Self::Disable { options, .. } | Self::Enable(options) => &mut options.user.database,
            Self::Create(options) => &mut options.database,
            Self::Rotate(options) => &mut options.database,
            Self::Update(options) => &mut options.database,
            Self::Delete(options) => &mut options.database,
            Self::Import(options) => &mut options.database,
            Self::Export(options) => &mut options.database,
            Self::Template(_) | Self::Unlock { .. } => return None,
        })
    }
}

pub(in crate::cli) async fn run(mut command: UserCommand, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    if let Some(DatabaseOptions {
        authenticator,
        chain,
        namespace,
    }) = command.database()
    {
        resolve_authenticator(global, chain, authenticator).await?;
        // A node of release 0.1.0 would ignore the field `namespace`, and change the wrong user. It finds no
        // authenticator with the ID `ID/NAMESPACE`, and so refuses the request.
        if !namespace.name.is_empty() {
            *authenticator = format!("{authenticator}/{}", namespace.name);
        }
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
                with_rules: true,
                ..Default::default()
            };
            let client = global.connect().await?;
            global.show(client.users().get(request).await?.get_ref(), user_with_rules)?;
        }
        UserCommand::Create(options) => global.show(&edit::create(options, global).await?, user_details)?,
        UserCommand::Update(options) => global.show(&edit::update(options, global).await?, user_details)?,
        UserCommand::Rotate(options) => return rotate::run(options, global).await,
        UserCommand::Disable { options, wait } => {
            let user = set_disabled(options, true, global).await?;
            let effect = namesakes::refusal(&global.connect().await?, &user).await;
            let text = done("Disabled", &user);
            return wait.show(global, &user, text, user.revision, &effect).await;
        }
        UserCommand::Enable(options) => global.show(&set_disabled(options, false, global).await?, |user| {
            done("Enabled", user)
        })?,
        UserCommand::Restore(UserName { name, database }) => {
            let request = RestoreUserRequest {
                chain: database.chain,
                authenticator: database.authenticator,
                user_id: name,
                request_id: global.request_id(),
                ..Default::default()
            };
            let client = global.connect().await?;
            global.show(client.users().restore(request).await?.get_ref(), |user| {
                done("Restored", user)
            })?;
        }
        UserCommand::Unlock { name, namespace } => lock::unlock(name, namespace, global).await?,
        UserCommand::Delete(options) => return delete::run(options, global).await,
        UserCommand::Import(options) => return import::run(options, global).await,
        UserCommand::Export(options) => export::export(options, global).await?,
        UserCommand::Template(options) => export::template(options, global).await?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn set_disabled(options: SwitchOptions, disabled: bool, global: &GlobalOptions) -> anyhow::Result<User> {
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
    Ok(global.connect().await?.users().update(request).await?.into_inner())
}

fn done(action: &str, user: &User) -> String {
    format!("{action} `{}` (revision {})", user.user_id, user.revision)
}

async fn list_users(options: ListOptions, global: &GlobalOptions) -> anyhow::Result<()> {
    let client = global.connect().await?;
    let with_last_login = options.unused_for.is_some() || options.old_password;
    if with_last_login || !options.group.is_empty() {
        require_new_node(&client, "this filter").await?;
    }
    let mut request = ListUsersRequest {
        group: options.group,
        unused_for: options.unused_for.map(Into::into),
        uses_old_password: options.old_password,
        namespace: String::new(),
        chain: options.database.chain,
        authenticator: options.database.authenticator,
        prefix: options.prefix,
        contains: options.contains,
        is_superuser: options.superuser,
        page_size: options.page_size,
        page_token: options.page_token,
    };
    let mut users = client.users();
    let mut found = users.list(request.clone()).await?.into_inner();
    while options.all && !found.next_page_token.is_empty() {
        request.page_token = found.next_page_token;
        let next = users.list(request.clone()).await?.into_inner();
        found.users.extend(next.users);
        found.next_page_token = next.next_page_token;
    }
    global.show(&found, |found| user_list(found, with_last_login))
}
