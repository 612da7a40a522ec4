//! Rotates and exports the root key.

use portcullis_backends::{HIDDEN, named_secrets};
use portcullis_client::pb::v1::{RootKey, RotateRootKeyResponse};
use portcullis_cluster::RootKeyRotation;
use portcullis_model::auth::Feature;
use portcullis_store::{Role, WriteOptions, command};

use super::service::NodeService;
use crate::admin::access::{Call, op};
use crate::admin::context::handle::ReadFor;
use crate::admin::error::AdminError;

impl NodeService {
    /// After a compromise, the response also lists the secrets that the operator must change.
    pub async fn rotate_root_key(
        &self,
        call: &Call<op::RotateRootKey>,
        is_compromised: bool,
    ) -> Result<RotateRootKeyResponse, AdminError> {
        self.context.ensure_linearizable(ReadFor::Change).await?;
        let RootKeyRotation {
            previous_id,
            id,
            absent_nodes,
        } = self
            .context
            .cluster
            .rotate_root_key(&call.options, is_compromised)
            .await?;
        if is_compromised && self.context.store.has(Feature::Tickets) {
            self.context
                .write(&WriteOptions::system(), command::AnnounceEndOfTickets)
                .await?;
        }
        let mut secrets_to_change = Vec::new();
        if is_compromised {
            if previous_id == id {
                secrets_to_change.push("the key of `secrets.root_key`".to_owned());
            }
            secrets_to_change.push("the secret in `cluster.secret_file`, if the nodes have one".to_owned());
            secrets_to_change.push("the API keys and passwords of operators who used the node".to_owned());
            if self
                .operators
                .accounts()
                .iter()
                .any(|account| account.second_factor.is_some())
            {
                secrets_to_change.push("the second factors of all accounts".to_owned());
            }
            if self.context.store.sign_in().provider.is_some() {
                secrets_to_change.push("the client secret for single sign-on".to_owned());
            }
            secrets_to_change.extend(self.secrets_of_authenticators());
        }
        Ok(RotateRootKeyResponse {
            previous_id,
            id,
            secrets_to_change,
            absent_nodes,
        })
    }

    /// Describes the secrets that each authenticator has, without their values.
    fn secrets_of_authenticators(&self) -> Vec<String> {
        let mut secrets = Vec::new();
        for view in self.chains.authenticators(Role::Viewer, "") {
            if view.keeps_users {
                secrets.push(format!("the passwords of the users of `{}`", view.name()));
            } else if view.record.settings.contains(HIDDEN) || !named_secrets(&view.record.settings).is_empty() {
                secrets.push(format!("the secrets of `{}`", view.name()));
            }
        }
        secrets
    }

    /// Returns the root key if `root.key` contains it. Other sources decide themselves who may read theirs.
    pub async fn export_root_key(&self, _: &Call<op::ExportRootKey>) -> Result<RootKey, AdminError> {
        self.context.ensure_linearizable(ReadFor::Response).await?;
        let id = self.context.store.wrapped_keys().unwrap_or_default().root_id;
        let key = self
            .context
            .cluster
            .stored_root_key(&id)
            .await
            .map_err(AdminError::Precondition)?;
        Ok(RootKey {
            id,
            key: hex::encode(key.expose()),
        })
    }
}
