//! `portcullis namespace`

use std::process::ExitCode;

use clap::Subcommand;

use super::confirmation::Confirmation;
use super::options::GlobalOptions;
use super::output::{count, table};
use crate::wire::pb::v1::{DeleteNamespaceRequest, ListNamespacesRequest, ListNamespacesResponse};

#[derive(Debug, Subcommand)]
pub(super) enum NamespaceCommand {
    /// List the namespaces that have users, rules, bans or operators
    #[command(after_help = "A namespace begins with its first user:\n  portcullis user create ada --namespace acme")]
    List,
    /// Delete the users, rules, bans, API keys and accounts of a namespace
    Delete {
        /// Name of the namespace
        name: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

pub(super) async fn run(command: NamespaceCommand, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let mut users = global.connect().await?.users();
    match command {
        NamespaceCommand::List => {
            let mut all = ListNamespacesResponse::default();
            loop {
                let page = users
                    .list_namespaces(ListNamespacesRequest {
                        page_size: 1000,
                        page_token: all.next_page_token,
                    })
                    .await?
                    .into_inner();
                all.namespaces.extend(page.namespaces);
                all.next_page_token = page.next_page_token;
                if all.next_page_token.is_empty() {
                    break;
                }
            }
            global.show(&all, |all| {
                table(
                    ["NAMESPACE", "USERS"],
                    all.namespaces
                        .iter()
                        .map(|one| [one.name.clone(), one.users.to_string()]),
                )
            })?;
        }
        NamespaceCommand::Delete { name, confirmation } => {
            let warning = format!(
                "All users, rules, bans, API keys and accounts of `{name}` will be deleted. This cannot be undone."
            );
            confirmation.accept(confirmation.will_ask().then_some(warning).as_slice())?;
            let deleted = users
                .delete_namespace(DeleteNamespaceRequest {
                    name: name.clone(),
                    request_id: global.request_id(),
                })
                .await?;
            global.show(deleted.get_ref(), |deleted| {
                format!(
                    "Deleted `{name}` with {} (revision {})",
                    count(deleted.users_deleted, "user"),
                    deleted.revision
                )
            })?;
        }
    }
    Ok(ExitCode::SUCCESS)
}
