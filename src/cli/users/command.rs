//! The commands of `portcullis user`, and those that only read.

use std::process::ExitCode;

use clap::{Args, Subcommand};
use pbjson_types::FieldMask;
use portcullis_client::pb::v1::{GetUserRequest, RestoreUserRequest, UpdateUserRequest, User};

use super::applied_rules::user_with_rules;
use super::bulk::BulkCommand;
use super::delete::DeleteOptions;
use super::edit::{NewUserOptions, UserChanges};
use super::export::{ExportOptions, TemplateOptions};
use super::import::ImportArgs;
use super::list::ListOptions;
use super::offers::{Changed, Offers, TwinOptions};
use super::rotate::RotateOptions;
use super::shown::user_details;
use super::{bulk, delete, edit, export, import, list, lock, rotate};
use crate::cli::names::resolve_authenticator;
use crate::cli::options::{DatabaseOptions, GlobalOptions, IfRevision, NamespaceOption};
use crate::cli::receipt::{StoredChange, Wait};
use crate::cli::terminal::confirmation::Confirmation;
use crate::cli::terminal::hints::with_hint;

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
Twins that were deleted with the user come back too. It needs the API key that deleted the user. \
Each key keeps its last 8 users, except those that one command deleted together.")]
    Restore(UserName),
    /// Rotate, change or delete many users at once, such as a group
    #[command(subcommand)]
    Bulk(BulkCommand),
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
    twins: TwinOptions,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    condition: IfRevision,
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
            Self::Bulk(command) => &mut command.common().database,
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
        UserCommand::List(options) => list::run(options, global).await?,
        UserCommand::Bulk(command) => return bulk::run(command, global).await,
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
        UserCommand::Update(options) => return edit::update(options, global).await,
        UserCommand::Rotate(options) => return rotate::run(options, global).await,
        UserCommand::Disable { options, wait } => {
            let user = set_disabled(options, true, global).await?;
            let text = done("Disabled", &user);
            return wait.show(global, &user, text, StoredChange::of_user(&user)).await;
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
    let client = global.connect().await?;
    let offers = Offers::new(&client, &options.user.database, global).unless(options.confirmation.yes);
    let names = std::slice::from_ref(&options.user.name);
    let twins = offers.twins(options.twins, names, Changed::AnyField).await?;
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
    Ok(edit::send_update(&client, request, twins).await?)
}

fn done(action: &str, user: &User) -> String {
    format!("{action} `{}` (revision {})", user.user_id, user.revision)
}
