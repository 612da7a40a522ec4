//! The commands of `portcullis authenticator`.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::bail;
use clap::Subcommand;
use serde_json::Value;

use super::changes::{AuthenticatorId, ChangeTarget, create, test, update};
use super::tables::{authenticator_list, backend_list, backend_name, node_outcomes, show, status_list};
use crate::cli::history::{HistoryCommand, HistoryTarget};
use crate::cli::options::{GLOBAL_CHAIN, GlobalOptions};
use crate::cli::output::{self, exit_code, note, warn};
use crate::fields;
use crate::wire::Client;
use crate::wire::pb::v1::move_authenticator_request::Position;
use crate::wire::pb::v1::{
    ChainPart, DeleteAuthenticatorRequest, EveryNodeResponse, GetAuthenticatorRequest, GetAuthenticatorStatusRequest,
    ListAuthenticatorsRequest, ListAuthenticatorsResponse, ListBackendsRequest, ListBackendsResponse,
    MoveAuthenticatorRequest, PurgeCacheRequest, ReorderAuthenticatorsRequest, ResetMetricsRequest, SetEnabledRequest,
};

const FILE_HELP: &str = "\
The file has the fields of the API or is an authenticator of EMQX:
  {\"mechanism\": \"password_based\", \"backend\": \"mysql\", \"settings\": {…}}
`portcullis authenticator schema password_based:mysql` explains the settings.";

#[derive(Debug, Subcommand)]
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
    },
    /// Change an authenticator; fields that the file does not contain keep their values
    #[command(after_help = "\
The file has the same format as for `create`.

Example:
  echo '{\"timeout\": \"10s\"}' | portcullis authenticator update jwt -f -")]
    Update {
        #[command(flatten)]
        target: ChangeTarget,
        /// JSON file; `-` is standard input. If it has settings, they replace all settings
        #[arg(short, long)]
        file: PathBuf,
    },
    /// Delete an authenticator and its users
    Delete(ChangeTarget),
    /// Enable an authenticator
    Enable(ChangeTarget),
    /// Disable an authenticator, so that logins skip it
    Disable(ChangeTarget),
    /// Move an authenticator within its chain
    #[command(after_help = "\
Examples:
  portcullis authenticator move jwt front
  portcullis authenticator move jwt after:password_based:mysql")]
    Move {
        #[command(flatten)]
        target: AuthenticatorId,
        /// New position: `front`, `rear`, `before:ID` or `after:ID`
        #[arg(value_parser = position)]
        position: Position,
    },
    /// Set the order of all authenticators of a chain
    #[command(after_help = "Example:\n  portcullis authenticator reorder jwt password_based:mysql")]
    Reorder {
        /// IDs of all authenticators of the chain, in their new order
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
    /// Clear the cache of an authenticator on each node
    ///
    /// Connected clients that got rules or superuser rights from its tokens or its
    /// backend are denied every topic until they log in again.
    PurgeCache(AuthenticatorId),
    #[command(flatten)]
    Versions(HistoryCommand<AuthenticatorId>),
    /// List the supported backends
    Backends,
    /// Print the JSON schema of a backend's settings
    Schema {
        /// Backend from `portcullis authenticator backends`, such as `password_based:mysql`
        backend: String,
    },
}

impl HistoryTarget for AuthenticatorId {
    fn chain_part(self) -> Option<(String, String, ChainPart)> {
        Some((self.chain, self.id, ChainPart::Authenticator))
    }
}

pub(in crate::cli) async fn run(command: AuthenticatorCommand, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    use AuthenticatorCommand::{
        Backends, Create, Delete, Disable, Enable, Get, List, Move, PurgeCache, Reorder, ResetMetrics, Schema, Status,
        Test, Update, Versions,
    };
    let connect = async || anyhow::Ok(global.connect().await?.authenticators());
    match command {
        List { chain } => show_chain(&list_all(&global.connect().await?, &chain).await?, global)?,
        Get(AuthenticatorId { id, chain }) => {
            let request = GetAuthenticatorRequest { chain, id };
            show(connect().await?.get(request).await?.get_ref(), global)?;
        }
        Create { file, chain, no_test } => create(&file, chain, no_test, global).await?,
        Update { target, file } => update(target, &file, global).await?,
        Versions(command) => return command.run(global).await,
        Delete(target) => delete(target, global).await?,
        Enable(target) => set_enabled(target, true, global).await?,
        Disable(target) => set_enabled(target, false, global).await?,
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
        }
        Test { file, chain } => return test(&file, chain, global).await,
        ResetMetrics(AuthenticatorId { id, chain }) => {
            let request = ResetMetricsRequest { chain, id };
            return show_outcomes(connect().await?.reset_metrics(request).await?.get_ref(), global);
        }
        PurgeCache(AuthenticatorId { id, chain }) => {
            let request = PurgeCacheRequest { chain, id };
            return show_outcomes(connect().await?.purge_cache(request).await?.get_ref(), global);
        }
        Backends => {
            let backends = connect().await?.list_backends(ListBackendsRequest {}).await?;
            global.show(backends.get_ref(), backend_list)?;
        }
        Schema { backend } => {
            let backends = connect().await?.list_backends(ListBackendsRequest {}).await?;
            output::print_json(&schema(backends.get_ref(), &backend)?)?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Fetches the authenticators of a chain, or of all chains if `chain` is empty.
pub(in crate::cli) async fn list_all(client: &Client, chain: &str) -> anyhow::Result<ListAuthenticatorsResponse> {
    let mut all = ListAuthenticatorsResponse::default();
    loop {
        let request = ListAuthenticatorsRequest {
            chain: chain.to_owned(),
            page_size: 1000,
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

async fn delete(target: ChangeTarget, global: &GlobalOptions) -> anyhow::Result<()> {
    let AuthenticatorId { id, chain } = target.authenticator;
    let request = DeleteAuthenticatorRequest {
        chain,
        id: id.clone(),
        if_revision: target.condition.if_revision,
        request_id: global.request_id(),
    };
    let client = global.connect().await?;
    let deleted = client.authenticators().delete(request).await?.into_inner();
    warn(&deleted.warnings);
    global.show(&deleted, |deleted| match (deleted.existed, deleted.users_deleted) {
        (true, users) => format!("Deleted `{id}` and {users} users (revision {})", deleted.revision),
        (false, _) => format!("`{id}` does not exist"),
    })
}

async fn set_enabled(target: ChangeTarget, enabled: bool, global: &GlobalOptions) -> anyhow::Result<()> {
    let request = SetEnabledRequest {
        chain: target.authenticator.chain,
        id: target.authenticator.id,
        enabled,
        if_revision: target.condition.if_revision,
        request_id: global.request_id(),
    };
    let client = global.connect().await?;
    show(client.authenticators().set_enabled(request).await?.get_ref(), global)
}

fn schema(backends: &ListBackendsResponse, name: &str) -> anyhow::Result<Value> {
    let backends = &backends.backends;
    let Some(backend) = backends.iter().find(|backend| backend_name(backend) == name) else {
        let names: Vec<_> = backends.iter().map(backend_name).collect();
        let names: Vec<_> = names.iter().map(String::as_str).collect();
        bail!("backend `{name}` {}", fields::unknown(name, &names));
    };
    let mut schema = serde_json::to_value(&backend.settings_schema)?;
    output::normalize(&mut schema);
    Ok(schema)
}

fn show_chain(chain: &ListAuthenticatorsResponse, global: &GlobalOptions) -> anyhow::Result<()> {
    // All authenticators of a chain can have the same warning.
    let mut shown = BTreeSet::new();
    for authenticator in &chain.authenticators {
        let (id, chain) = (&authenticator.id, &authenticator.chain);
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
        ("front", _) => Ok(Position::Front(true)),
        ("rear", _) => Ok(Position::Rear(true)),
        (_, Some(("before", id))) if !id.is_empty() => Ok(Position::Before(id.to_owned())),
        (_, Some(("after", id))) if !id.is_empty() => Ok(Position::After(id.to_owned())),
        _ => Err("must be front, rear, before:ID or after:ID".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::pb::v1::Backend;

    #[test]
    fn a_schema_is_found_by_the_name_of_the_backend() {
        let backend = |mechanism: &str, backend: &str| Backend {
            mechanism: mechanism.into(),
            backend: backend.into(),
            ..Backend::default()
        };
        let backends = ListBackendsResponse {
            backends: vec![backend("password_based", "mysql"), backend("jwt", "")],
        };
        assert!(schema(&backends, "password_based:mysql").is_ok());
        assert!(schema(&backends, "jwt").is_ok());
        let error = schema(&backends, "password_based:mysq").unwrap_err().to_string();
        assert!(error.contains("did you mean `password_based:mysql`?"), "{error}");
    }

    #[test]
    fn a_position_can_name_an_id_with_colons() {
        let after = position("after:password_based:built_in_database").unwrap();
        assert_eq!(after, Position::After("password_based:built_in_database".into()));
        assert_eq!(position("front").unwrap(), Position::Front(true));
        for wrong in ["before:", "middle", ""] {
            assert!(position(wrong).is_err(), "{wrong}");
        }
    }
}
