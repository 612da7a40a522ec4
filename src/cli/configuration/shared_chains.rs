//! Finds the chains in which the files of `migrate` would meet the clients of another broker.

use portcullis_client::Client;
use portcullis_client::pb::v1 as pb;

use super::files::Files;
use crate::cli::authenticators::list_all;
use crate::cli::dev::DEMO_USER;

/// A migrated chain that has clients already.
pub(super) struct SharedChain {
    name: String,
    /// The files replace rules that are stored for the chain, which can allow these clients more or less.
    pub(super) replaces_rules: bool,
}

impl SharedChain {
    pub(super) fn warning(&self) -> String {
        let effect = if self.replaces_rules {
            "the migrated rules replace theirs"
        } else {
            "they will share users and rules with the migrated broker"
        };
        format!(
            "chain `{}` has clients already, and {effect}. If they belong to another broker, run `migrate` again \
             with --chain NAME. Otherwise add --yes, or remove the line `migrated: true` from the chain's file.",
            self.name
        )
    }
}

pub(super) async fn find(
    client: &Client,
    files: &Files,
    planned: &pb::ApplyResponse,
) -> anyhow::Result<Vec<SharedChain>> {
    let mut shared = Vec::new();
    for (at, chain) in files.state.chains.iter().enumerate() {
        if !files.migrated_chains.contains(&chain.name) || !has_clients(client, &chain.name).await? {
            continue;
        }
        let path = format!("chains[{at}].rules");
        let changes_rules = planned.changes.iter().any(|change| change.path == path);
        shared.push(SharedChain {
            name: chain.name.clone(),
            replaces_rules: changes_rules && has_stored_rules(client, &chain.name).await?,
        });
    }
    Ok(shared)
}

/// Whether the rules of a chain differ from those of a new one, which allow nothing.
async fn has_stored_rules(client: &Client, chain: &str) -> anyhow::Result<bool> {
    let request = pb::GetRulesRequest {
        chain: chain.to_owned(),
    };
    let rules = client.authenticators().get_rules(request).await?.into_inner();
    Ok(!rules.acl.is_empty() || rules.no_match() == pb::Decision::Allow)
}

/// Only a built-in authenticator can be known to admit no client.
async fn has_clients(client: &Client, chain: &str) -> anyhow::Result<bool> {
    let authenticators = list_all(client, chain).await?.authenticators;
    if authenticators.is_empty() {
        return Ok(false);
    }
    for authenticator in authenticators {
        if authenticator.backend != "built_in_database" {
            return Ok(true);
        }
        let request = pb::ListUsersRequest {
            chain: chain.to_owned(),
            authenticator: authenticator.id,
            page_size: 2,
            ..Default::default()
        };
        let users = client.users().list(request).await?.into_inner().users;
        // A rehearsal with `portcullis dev` must need no `--yes`.
        if users.iter().any(|user| user.user_id != DEMO_USER) {
            return Ok(true);
        }
    }
    // The users of a namespace are not in that list, and they can belong to this chain.
    let request = pb::ListNamespacesRequest {
        page_size: 1,
        page_token: String::new(),
    };
    let page = client.users().list_namespaces(request).await?.into_inner();
    Ok(!page.namespaces.is_empty())
}
