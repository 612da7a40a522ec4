//! `portcullis namespace`

use std::process::ExitCode;

use clap::Subcommand;
use portcullis_client::Client;
use portcullis_client::pb::v1::{DeleteNamespaceRequest, ListNamespacesRequest, ListNamespacesResponse};

use super::options::{GlobalOptions, MAX_PAGE_SIZE};
use super::terminal::confirmation::Confirmation;
use super::terminal::output::{count, table, warn};

#[derive(Debug, Subcommand)]
pub(super) enum NamespaceCommand {
    /// List the namespaces that have users, rules, bans or operators
    #[command(after_help = "A namespace begins with its first user:\n  portcullis user create ada --namespace acme")]
    List,
    /// Delete the users, rules, bans, API keys, accounts and sites of a namespace
    Delete {
        /// Name of the namespace
        name: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

pub(super) async fn run(command: NamespaceCommand, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let client = global.connect().await?;
    match command {
        NamespaceCommand::List => global.show(&list_all(&client).await?, namespace_list)?,
        NamespaceCommand::Delete { name, confirmation } => delete(&client, &name, confirmation, global).await?,
    }
    Ok(ExitCode::SUCCESS)
}

fn namespace_list(all: &ListNamespacesResponse) -> String {
    let rows = all
        .namespaces
        .iter()
        .map(|one| [one.name.clone(), one.users.to_string()]);
    table(["NAMESPACE", "USERS"], rows)
}

async fn delete(client: &Client, name: &str, confirmation: Confirmation, global: &GlobalOptions) -> anyhow::Result<()> {
    if confirmation.will_ask() {
        let users = count(count_users(client, name).await?.unwrap_or_default(), "user");
        let warning = format!(
            "This deletes {users}, and all rules, bans, API keys, accounts and sites of `{name}`. This cannot be undone."
        );
        confirmation.accept(&[warning])?;
    }

    let request = DeleteNamespaceRequest {
        name: name.to_owned(),
        request_id: global.request_id(),
    };
    let deleted = client.users().delete_namespace(request).await?;
    global.show(deleted.get_ref(), |deleted| {
        let users = count(deleted.users_deleted, "user");
        format!("Deleted `{name}` with {users} (revision {})", deleted.revision)
    })?;
    warn(&deleted.get_ref().warnings);
    Ok(())
}

async fn list_all(client: &Client) -> anyhow::Result<ListNamespacesResponse> {
    let mut all = ListNamespacesResponse::default();
    loop {
        let request = ListNamespacesRequest {
            page_size: MAX_PAGE_SIZE,
            page_token: all.next_page_token,
        };
        let page = client.users().list_namespaces(request).await?.into_inner();
        all.namespaces.extend(page.namespaces);
        all.next_page_token = page.next_page_token;
        if all.next_page_token.is_empty() {
            return Ok(all);
        }
    }
}

/// Counts the users of a namespace in all authenticators. Returns `None` if the namespace does not exist.
pub(super) async fn count_users(client: &Client, name: &str) -> anyhow::Result<Option<u64>> {
    let all = list_all(client).await?.namespaces;
    Ok(all
        .iter()
        .find(|namespace| namespace.name == name)
        .map(|namespace| namespace.users))
}
