//! Adds to an error what to do: the name that was probably meant, or how to reach the cluster.

use clap::error::ContextKind;
use portcullis_client::pb::v1::{Authenticator, ListUsersRequest};
use portcullis_client::{Client, ClientError};
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use super::error::Hint;
use crate::cli::authenticators::list_all;
use crate::cli::contexts::{EndpointOrigin, TargetCluster};
use crate::cli::names::{NamedObject, suggestion};
use crate::cli::operators::accounts::list_accounts;
use crate::cli::operators::api_keys::list_operators;
use crate::cli::options::{DatabaseOptions, GlobalOptions};
use crate::cli::users::found_elsewhere;

/// A misspelt name is compared with this many users for each prefix.
const COMPARED_USERS: i32 = 200;

const GROUP_COMMANDS: &str = "\
A group has rules and members. These commands show and change them:
  portcullis rules list
  portcullis rules get --group NAME
  portcullis rules set --group NAME RULE...
  portcullis user list --group NAME
  portcullis user update USER --add-group NAME";

/// The commands for a noun that has no command of its own.
pub(in crate::cli) fn unknown_command(error: &clap::Error) -> Option<&'static str> {
    match error.get(ContextKind::InvalidSubcommand)?.to_string().as_str() {
        "group" | "groups" => Some(GROUP_COMMANDS),
        "acl" | "permission" | "permissions" => Some("`portcullis rules` shows and changes topic permissions."),
        "tenant" | "tenants" => Some("A tenant is a namespace. See `portcullis namespace`."),
        _ => None,
    }
}

/// `database` is where the command has looked for users.
pub(in crate::cli) async fn with_hint(
    error: anyhow::Error,
    global: &GlobalOptions,
    database: Option<&DatabaseOptions>,
) -> anyhow::Error {
    let is_from_cluster = error.is::<Status>() || error.is::<ClientError>();
    if error.is::<Hint>() || !is_from_cluster {
        return error;
    }
    let hint = match missing_object(&error) {
        Some(missing) if missing.kind == "ban" => {
            Some("`portcullis ban list` shows all, with their namespaces.".to_owned())
        }
        Some(missing) => near_miss(&missing.kind, &missing.name, global, database).await,
        None => global.target().ok().and_then(|target| connection_hint(&error, target)),
    };
    match hint {
        Some(hint) => error.context(Hint(hint)),
        None => error,
    }
}

struct MissingObject {
    /// The word that the node has sent, such as `user`.
    kind: String,
    name: String,
}

fn missing_object(error: &anyhow::Error) -> Option<MissingObject> {
    let status = error
        .downcast_ref::<Status>()
        .filter(|status| status.code() == Code::NotFound)?;
    let mut metadata = status.get_details_error_info()?.metadata;
    Some(MissingObject {
        kind: metadata.remove("kind")?,
        name: metadata.remove("name")?,
    })
}

/// Suggests a similar name. Returns `None` if nothing is similar, or if the key may not list the candidates.
pub(in crate::cli) async fn near_miss(
    kind: &str,
    name: &str,
    global: &GlobalOptions,
    database: Option<&DatabaseOptions>,
) -> Option<String> {
    let client = global.connect().await.ok()?;
    let candidates: Vec<_> = match kind {
        "authenticator" => {
            return Some(similar_authenticator(
                name,
                &list_all(&client, "").await.ok()?.authenticators,
            ));
        }
        "chain" => {
            let all = list_all(&client, "").await.ok()?.authenticators;
            all.into_iter().map(|one| NamedObject::plain(one.chain)).collect()
        }
        "operator" => list_operators(&client)
            .await
            .ok()?
            .operators
            .iter()
            .map(NamedObject::operator)
            .collect(),
        "account" => {
            let all = list_accounts(&client).await.ok()?.accounts;
            all.into_iter()
                .map(|account| NamedObject::plain(account.name))
                .collect()
        }
        "user" => match found_elsewhere(&client, name, database?).await {
            Some(hint) => return Some(hint),
            None => similar_users(&client, name, database?).await?,
        },
        "deleted user" => {
            let rule = "A user can be restored for 30 minutes, with the key that has deleted it by its name alone. \
                        Each key keeps its last 8 users.";
            return Some(rule.to_owned());
        }
        _ => return None,
    };
    suggestion(name, &candidates).map(|meant| format!("Did you mean `{meant}`?"))
}

fn similar_authenticator(name: &str, all: &[Authenticator]) -> String {
    let named = |one: &Authenticator| {
        let mut named = NamedObject::authenticator(&one.id);
        named.names.extend([one.backend.clone(), one.mechanism.clone()]);
        named
    };
    let candidates: Vec<_> = all.iter().map(named).collect();
    let meant = suggestion(name, &candidates).and_then(|id| all.iter().find(|one| one.id == id));
    match meant {
        Some(Authenticator { id, chain, .. }) => format!("Did you mean `{id}` of the chain `{chain}`?"),
        None => "`portcullis authenticator list` shows all.".to_owned(),
    }
}

/// Users whose names begin alike. A database can have millions, so this reads a few pages only.
async fn similar_users(client: &Client, name: &str, database: &DatabaseOptions) -> Option<Vec<NamedObject>> {
    let mut users = Vec::new();
    let length = name.chars().count();
    for prefix_length in [length.saturating_sub(2), length / 2, 0] {
        let request = ListUsersRequest {
            chain: database.chain.clone(),
            authenticator: database.authenticator.clone(),
            namespace: database.namespace.name.clone(),
            prefix: name.chars().take(prefix_length).collect(),
            page_size: COMPARED_USERS,
            ..ListUsersRequest::default()
        };
        let page = client.users().list(request).await.ok()?.into_inner();
        users.extend(page.users.into_iter().map(|user| NamedObject::plain(user.user_id)));
    }
    Some(users)
}

/// The client reports the errors of rustls only as text.
fn certificate_hint(error: &ClientError) -> Option<&'static str> {
    let ClientError::Unreachable { why, .. } = error else {
        return None;
    };
    if why.contains("UnknownIssuer") || why.contains("BadSignature") {
        Some("Name the CA that has issued the node's certificate with --ca FILE.")
    } else if why.contains("not valid for name") {
        Some(
            "The host of the endpoint must be a subject alternative name of the node's certificate. The common name does not count.",
        )
    } else {
        None
    }
}

fn connection_hint(error: &anyhow::Error, target: &TargetCluster) -> Option<String> {
    let Some(status) = error.downcast_ref::<Status>() else {
        let error = error.downcast_ref::<ClientError>()?;
        if let Some(hint) = certificate_hint(error) {
            return Some(hint.to_owned());
        }
        return match (error, &target.origin) {
            (ClientError::Unreachable { .. }, EndpointOrigin::Default) => {
                Some("Start `portcullis dev`, or name your cluster with --endpoint or `portcullis context add`.".into())
            }
            (ClientError::Unreachable { .. }, EndpointOrigin::Given) if target.context.endpoints.len() > 1 => {
                Some("The other endpoints do not answer either. `portcullis doctor` checks each one.".into())
            }
            (_, EndpointOrigin::Context(name)) => Some(format!("The endpoint comes from the context `{name}`.")),
            (_, EndpointOrigin::Dev(folder)) => Some(format!("`portcullis dev` runs in `{}`.", folder.display())),
            _ => None,
        };
    };
    let is_from_node = status.get_details_error_info().is_some();
    let lacks_quorum = status
        .get_details_error_info()
        .is_some_and(|info| info.reason == "NO_QUORUM");
    let is_unanswered = status.code() == Code::DeadlineExceeded && !is_from_node;
    if (lacks_quorum || is_unanswered) && target.context.endpoints.len() == 1 {
        return Some("Only one node was asked. If there are others, name them all in --endpoint.".into());
    }
    Some(match (status.code(), &target.origin) {
        (Code::Unauthenticated, _) if is_without_keys(status) => return None,
        (Code::Unauthenticated, _) if target.is_key_given => {
            "The key comes from --api-key, PORTCULLIS_API_KEY or a key file. These take precedence over contexts and `dev`.".into()
        }
        (Code::Unauthenticated, EndpointOrigin::Context(name)) => format!(
            "Set PORTCULLIS_API_KEY, or save the context with a valid key: `portcullis context add {name} --replace …`"
        ),
        (Code::Unauthenticated, _) => {
            "Set PORTCULLIS_API_KEY to the API key of an operator, or save endpoint and key with `portcullis context add`.".into()
        }
        (Code::Unknown | Code::Internal | Code::Unimplemented, _) if !is_from_node => format!(
            "The connection to `{}` broke. If the node has TLS, use `--endpoint https://…` and `--ca`. Use the port of \
             `api.listen` (7600 by default), because the dashboard's port (7602) is no gRPC port. \
             A proxy can also have refused the size of the request.",
            target.context.endpoints.join(",")
        ),
        _ => return None,
    })
}

/// Whether the node has refused a call without a key because it has no cluster yet, and so knows no key.
pub(in crate::cli) fn is_without_keys(status: &Status) -> bool {
    let info = status.get_details_error_info();
    info.is_some_and(|info| info.metadata.contains_key("not_ready"))
}
