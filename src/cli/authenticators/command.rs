//! The commands of `portcullis authenticator`.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use portcullis_client::Client;
use portcullis_client::pb::v1::move_authenticator_request::Position;
use portcullis_client::pb::v1::preview_request::Change;
use portcullis_client::pb::v1::{
    Authenticator, ChainPart, DeleteAuthenticatorRequest, EveryNodeResponse, GetAuthenticatorRequest,
    GetAuthenticatorStatusRequest, ListAuthenticatorsRequest, ListAuthenticatorsResponse, MoveAuthenticatorRequest,
    PurgeCacheRequest, ReorderAuthenticatorsRequest, ResetMetricsRequest, SetEnabledRequest,
    UpdateAuthenticatorRequest,
};
use portcullis_model::auth::GLOBAL_CHAIN;

use super::changes::{AuthenticatorId, ChangeTarget, create, test};
use super::tables::{
    authenticator_details, authenticator_list, explain_piped_headings, node_outcomes, show, status_list,
};
use super::types::{show_backends, show_example, show_schema};
use super::update;
use super::update::UpdateOptions;
use crate::cli::history::{HistoryCommand, HistoryObject, HistoryTarget};
use crate::cli::names::{resolve_authenticator, resolve_with_versions};
use crate::cli::options::{GlobalOptions, MAX_PAGE_SIZE};
use crate::cli::terminal::confirmation::{AcceptedWarnings, Confirmation};
use crate::cli::terminal::hints::near_miss;
use crate::cli::terminal::input::has_terminal;
use crate::cli::terminal::output::{count, exit_code, note};

const FILE_HELP: &str = "\
The file has the fields of the API, or is an authenticator of EMQX.

Example:
  portcullis authenticator example mysql >mysql.json
  portcullis authenticator test -f mysql.json
  portcullis authenticator create -f mysql.json";

#[derive(Args)]
pub(in crate::cli) struct RiskyTarget {
    #[command(flatten)]
    target: ChangeTarget,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Subcommand)]
pub(in crate::cli) enum AuthenticatorCommand {
    /// List authenticators in the order in which logins use them
    List {
        /// Chain to show: `global` or a listener ID [default: all chains]
        #[arg(long, default_value = "", hide_default_value = true)]
        chain: String,
    },
    /// Show an authenticator and its settings
    Get(AuthenticatorId),
    /// Test an authenticator and add it to the end of its chain
    #[command(after_help = FILE_HELP)]
    Create {
        /// JSON file; `-` is standard input
        #[arg(short, long)]
        file: PathBuf,
        /// Chain: `global` or a listener ID [default: as in the file, or global]
        #[arg(long)]
        chain: Option<String>,
        /// Create it without a test, for example before its server runs
        #[arg(long)]
        no_test: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Change single settings of an authenticator, or all of them
    Update(UpdateOptions),
    /// Delete an authenticator and its users
    Delete(RiskyTarget),
    /// Enable an authenticator
    Enable(ChangeTarget),
    /// Disable an authenticator, so that logins skip it
    Disable(RiskyTarget),
    /// Move an authenticator within its chain
    #[command(after_help = "\
Examples:
  portcullis authenticator move jwt front
  portcullis authenticator move jwt after:mysql")]
    Move {
        #[command(flatten)]
        target: AuthenticatorId,
        /// New position: `front` (or `top`), `rear` (or `bottom`), `before:ID` or `after:ID`
        #[arg(value_parser = position)]
        position: Position,
    },
    /// Set the order of all authenticators of a chain
    #[command(after_help = "Example:\n  portcullis authenticator reorder jwt mysql")]
    Reorder {
        /// IDs or names of all authenticators of the chain, in their new order
        #[arg(required = true)]
        ids: Vec<String>,
        /// Chain: `global` or a listener ID
        #[arg(long, default_value = GLOBAL_CHAIN)]
        chain: String,
    },
    /// Show the connection and metrics of an authenticator on each node
    Status(AuthenticatorId),
    /// Test an authenticator on each node without storing it
    #[command(after_help = FILE_HELP)]
    Test {
        /// JSON file; `-` is standard input. A secret of "******" is that of the stored authenticator with the same ID
        #[arg(short, long)]
        file: PathBuf,
        /// Chain: `global` or a listener ID [default: as in the file, or global]
        #[arg(long)]
        chain: Option<String>,
    },
    /// Reset the metrics of an authenticator on each node
    ResetMetrics(AuthenticatorId),
    /// Clear the cache of an authenticator, and cut off its clients that are no built-in users
    ///
    /// Every connected client that it has admitted by a token, a backend or a
    /// certificate without a user is denied all topics until it logs in again.
    /// Brokers that follow revocations disconnect these clients. Built-in users
    /// are not affected. For a rule source, this only clears the cached rules.
    PurgeCache {
        #[command(flatten)]
        target: AuthenticatorId,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    #[command(flatten)]
    Versions(HistoryCommand<AuthenticatorId>),
    /// List the supported backends
    Backends,
    /// Explain the settings of a backend; in a pipe, as a JSON schema
    Schema {
        /// Backend from `portcullis authenticator backends`, such as `mysql`
        backend: String,
    },
    /// Print a file to start from, for `create`
    #[command(after_help = "Example:\n  portcullis authenticator example postgresql >postgresql.json")]
    Example {
        /// Backend from `portcullis authenticator backends`, such as `mysql`
        #[arg(value_name = "TYPE")]
        backend: String,
    },
}

impl AuthenticatorCommand {
    /// Replaces the names of authenticators with their ids.
    async fn resolve_names(&mut self, global: &GlobalOptions) -> anyhow::Result<()> {
        let (chain, ids) = match self {
            Self::Versions(command) => {
                let AuthenticatorId { id, chain } = command.target();
                return resolve_with_versions(global, chain, id).await;
            }
            // A script can delete an id that does not exist. That must not delete another authenticator.
            Self::Delete(RiskyTarget { confirmation, .. }) if !confirmation.yes && !has_terminal() => return Ok(()),
            Self::Get(one)
            | Self::Status(one)
            | Self::ResetMetrics(one)
            | Self::PurgeCache { target: one, .. }
            | Self::Enable(ChangeTarget { authenticator: one, .. }) => (&one.chain, vec![&mut one.id]),
            Self::Update(UpdateOptions { target, .. })
            | Self::Delete(RiskyTarget { target, .. })
            | Self::Disable(RiskyTarget { target, .. }) => {
                (&target.authenticator.chain, vec![&mut target.authenticator.id])
            }
            Self::Move { target, position } => match position {
                Position::Before(other) | Position::After(other) => (&target.chain, vec![&mut target.id, other]),
                Position::Front(_) | Position::Rear(_) => (&target.chain, vec![&mut target.id]),
            },
            Self::Reorder { ids, chain } => (&*chain, ids.iter_mut().collect()),
            Self::List { .. }
            | Self::Create { .. }
            | Self::Test { .. }
            | Self::Backends
            | Self::Schema { .. }
            | Self::Example { .. } => return Ok(()),
        };
        for id in ids {
            resolve_authenticator(global, chain, id).await?;
        }
        Ok(())
    }
}

impl HistoryTarget for AuthenticatorId {
    fn object(self) -> HistoryObject {
        HistoryObject::InChain {
            chain: self.chain,
            id: self.id,
            part: ChainPart::Authenticator,
        }
    }
}

pub(in crate::cli) async fn run(mut command: AuthenticatorCommand, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    use AuthenticatorCommand::{
        Backends, Create, Delete, Disable, Enable, Example, Get, List, Move, PurgeCache, Reorder, ResetMetrics, Schema,
        Status, Test, Update, Versions,
    };
    command.resolve_names(global).await?;
    let connect = async || anyhow::Ok(global.connect().await?.authenticators());
    match command {
        List { chain } => show_chain(&list_all(&global.connect().await?, &chain).await?, global)?,
        Get(AuthenticatorId { id, chain }) => show(&get(&global.connect().await?, &chain, &id).await?, global)?,
        Create {
            file,
            chain,
            no_test,
            confirmation,
        } => create(&file, chain, no_test, confirmation, global).await?,
        Update(options) => update::run(options, global).await?,
        Versions(command) => return command.run(global).await,
        Delete(target) => delete(target, global).await?,
        Enable(target) => {
            set_enabled(
                &global.connect().await?,
                target,
                true,
                &AcceptedWarnings::default(),
                global,
            )
            .await?
        }
        Disable(target) => disable(target, global).await?,
        Move { target, position } => {
            let request = MoveAuthenticatorRequest {
                chain: target.chain,
                id: target.id,
                position: Some(position),
                request_id: global.request_id(),
            };
            show_chain(connect().await?.r#move(request).await?.get_ref(), global)?;
        }
        Reorder { ids, chain } => {
            let request = ReorderAuthenticatorsRequest {
                chain,
                ids,
                request_id: global.request_id(),
            };
            show_chain(connect().await?.reorder(request).await?.get_ref(), global)?;
        }
        Status(AuthenticatorId { id, chain }) => {
            let request = GetAuthenticatorStatusRequest { chain, id };
            global.show(connect().await?.get_status(request).await?.get_ref(), status_list)?;
            explain_piped_headings(global);
        }
        Test { file, chain } => return test(&file, chain, global).await,
        ResetMetrics(AuthenticatorId { id, chain }) => {
            let request = ResetMetricsRequest { chain, id };
            return show_outcomes(connect().await?.reset_metrics(request).await?.get_ref(), global);
        }
        PurgeCache { target, confirmation } => {
            let AuthenticatorId { id, chain } = target;
            let request = PurgeCacheRequest { chain, id };
            confirmation
                .accept_change(&global.connect().await?, Change::PurgeCache(request.clone()))
                .await?;
            return show_outcomes(connect().await?.purge_cache(request).await?.get_ref(), global);
        }
        Backends => show_backends(global).await?,
        Schema { backend } => show_schema(&backend, global).await?,
        Example { backend } => show_example(&backend)?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Fetches the authenticators of a chain, or of all chains if `chain` is empty.
pub(in crate::cli) async fn list_all(client: &Client, chain: &str) -> anyhow::Result<ListAuthenticatorsResponse> {
    let mut all = ListAuthenticatorsResponse::default();
    loop {
        let request = ListAuthenticatorsRequest {
            chain: chain.to_owned(),
            page_size: MAX_PAGE_SIZE,
            page_token: all.next_page_token,
        };
        let page = client.authenticators().list(request).await?.into_inner();
        all.authenticators.extend(page.authenticators);
        all.next_page_token = page.next_page_token;
        if all.next_page_token.is_empty() {
            return Ok(all);
        }
    }
}

pub(in crate::cli) async fn get(client: &Client, chain: &str, id: &str) -> Result<Authenticator, tonic::Status> {
    let request = GetAuthenticatorRequest {
        chain: chain.to_owned(),
        id: id.to_owned(),
    };
    Ok(client.authenticators().get(request).await?.into_inner())
}

async fn delete(options: RiskyTarget, global: &GlobalOptions) -> anyhow::Result<()> {
    let RiskyTarget { target, confirmation } = options;
    let AuthenticatorId { id, chain } = &target.authenticator;
    let client = global.connect().await?;
    let request = DeleteAuthenticatorRequest {
        chain: chain.clone(),
        id: id.clone(),
        if_revision: target.condition.if_revision,
        request_id: global.request_id(),
    };
    let accepted = confirmation
        .accept_change(&client, Change::DeleteAuthenticator(request.clone()))
        .await?;
    let deleted = client.authenticators().delete(request).await?.into_inner();
    accepted.warn_of_others(&deleted.warnings);
    global.show(&deleted, |deleted| {
        let revision = deleted.revision;
        if !deleted.existed {
            format!("`{id}` does not exist")
        } else if deleted.users_deleted == 0 {
            format!("Deleted `{id}` (revision {revision})")
        } else {
            let users = count(deleted.users_deleted, "user");
            format!("Deleted `{id}` and {users} (revision {revision})")
        }
    })?;
    if !deleted.existed
        && let Some(hint) = near_miss("authenticator", id, global, None).await
    {
        note(&hint);
    }
    Ok(())
}

async fn disable(options: RiskyTarget, global: &GlobalOptions) -> anyhow::Result<()> {
    let RiskyTarget { target, confirmation } = options;
    let client = global.connect().await?;
    let update = UpdateAuthenticatorRequest {
        authenticator: Some(Authenticator {
            chain: target.authenticator.chain.clone(),
            id: target.authenticator.id.clone(),
            enabled: Some(false),
            ..Authenticator::default()
        }),
        ..UpdateAuthenticatorRequest::default()
    };
    let accepted = confirmation
        .accept_change(&client, Change::UpdateAuthenticator(update))
        .await?;
    set_enabled(&client, target, false, &accepted, global).await
}

async fn set_enabled(
    client: &Client,
    target: ChangeTarget,
    enabled: bool,
    accepted: &AcceptedWarnings,
    global: &GlobalOptions,
) -> anyhow::Result<()> {
    let request = SetEnabledRequest {
        chain: target.authenticator.chain,
        id: target.authenticator.id,
        enabled,
        if_revision: target.condition.if_revision,
        request_id: global.request_id(),
    };
    let changed = client.authenticators().set_enabled(request).await?.into_inner();
    accepted.warn_of_others(&changed.warnings);
    global.show(&changed, authenticator_details)
}

fn show_chain(chain: &ListAuthenticatorsResponse, global: &GlobalOptions) -> anyhow::Result<()> {
    // All authenticators of a chain can have the same warning.
    let mut shown = BTreeSet::new();
    for authenticator in &chain.authenticators {
        let id = &authenticator.id;
        let chain = &authenticator.chain;
        for warning in authenticator.warnings.iter().filter(|warning| shown.insert(*warning)) {
            note(&format!("warning: `{id}` of chain `{chain}`: {warning}"));
        }
    }
    global.show(chain, authenticator_list)
}

fn show_outcomes(response: &EveryNodeResponse, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    global.show(response, node_outcomes)?;
    Ok(exit_code(response.nodes.iter().all(|node| node.done)))
}

fn position(text: &str) -> Result<Position, String> {
    // An ID can contain colons, too.
    match (text, text.split_once(':')) {
        ("front" | "top", _) => Ok(Position::Front(true)),
        ("rear" | "bottom", _) => Ok(Position::Rear(true)),
        (_, Some(("before", id))) if !id.is_empty() => Ok(Position::Before(id.to_owned())),
        (_, Some(("after", id))) if !id.is_empty() => Ok(Position::After(id.to_owned())),
        _ => Err("must be front, rear, before:ID or after:ID".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_can_name_an_id_with_colons() {
        let after = position("after:password_based:built_in_database").unwrap();
        assert_eq!(after, Position::After("password_based:built_in_database".into()));
        assert_eq!(position("front").unwrap(), Position::Front(true));
        assert_eq!(position("bottom").unwrap(), Position::Rear(true));
        for wrong in ["before:", "middle", ""] {
            assert!(position(wrong).is_err(), "{wrong}");
        }
    }
}
