//! Recognises the nodes of earlier releases, and reads from them what newer ones send in one response.

use portcullis_client::Client;
use portcullis_client::pb::v1::{
    CheckClientsRequest, ClusterStatus, DiagnoseRequest, GetAuthenticatorStatusRequest, GetSettingsRequest,
    NamedAuthenticatorStatus, PreviewRequest,
};
use tonic::Code;

use super::authenticators::list_all;
use super::cluster::nodes::list_nodes;
use super::cluster::status::lacks_quorum;
use super::options::GlobalOptions;

/// Release 0.4.0 needs a call for each part, and a quorum for the authenticators.
pub(super) async fn read_from_older_node(client: &Client) -> anyhow::Result<ClusterStatus> {
    let mut whole = ClusterStatus {
        members: Some(list_nodes(client).await?),
        findings: client.nodes().diagnose(DiagnoseRequest {}).await?.into_inner().findings,
        ..ClusterStatus::default()
    };
    if lacks_quorum(&whole) {
        return Ok(whole);
    }
    for authenticator in list_all(client, "").await?.authenticators {
        let request = GetAuthenticatorStatusRequest {
            chain: authenticator.chain.clone(),
            id: authenticator.id.clone(),
        };
        whole.authenticators.push(NamedAuthenticatorStatus {
            status: Some(client.authenticators().get_status(request).await?.into_inner()),
            chain: authenticator.chain,
            id: authenticator.id,
        });
    }
    whole.warnings = client
        .nodes()
        .get_settings(GetSettingsRequest {})
        .await?
        .into_inner()
        .warnings;
    Ok(whole)
}

/// Whether the node is older than release 0.5.0.
pub(super) async fn lacks_preview(client: &Client) -> bool {
    let response = client.configuration().preview(PreviewRequest::default()).await;
    response.is_err_and(|error| error.code() == Code::Unimplemented)
}

/// A node before release 0.5.0 returns no claim, even if the change closes access.
pub(super) async fn lacks_safeguards(global: &GlobalOptions) -> bool {
    let Ok(client) = global.connect().await else {
        return false;
    };
    lacks_preview(&client).await
}

/// Fails if the node is of release 0.1.0, which ignores the fields of requests that it does not know.
pub(super) async fn require_new_node(client: &Client, option: &str) -> anyhow::Result<()> {
    match client.login().check_clients(CheckClientsRequest::default()).await {
        Err(status) if status.code() == tonic::Code::Unimplemented => {
            anyhow::bail!("this node is too old for {option}. Upgrade it.")
        }
        _ => Ok(()),
    }
}
