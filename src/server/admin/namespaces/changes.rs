//! Lists and deletes namespaces, and tells their operators where users are kept.

use portcullis_backends::user_source;
use portcullis_client::pb::v1::DeleteNamespaceResponse;
use portcullis_model::auth::{AuthenticatorFeed as _, Feature, UserKind, UserOwner};
use portcullis_store::command;
use tokio::task::spawn_blocking;

use super::service::NamespaceService;
use crate::admin::access::{Call, Target as _, op};
use crate::admin::context::handle::{ReadFor, already_applied};
use crate::admin::error::AdminError;

impl NamespaceService {
    /// The namespaces that the caller may see, with the number of their users, as this node has them.
    pub fn list_namespaces(&self, call: &Call<op::ListNamespaces>) -> Vec<(String, u64)> {
        self.context
            .store
            .namespaces()
            .into_iter()
            .filter(|(name, _)| call.scope.allows_namespace(name))
            .collect()
    }

    pub async fn delete_namespace(
        &self,
        call: &Call<op::DeleteNamespace>,
        name: &str,
    ) -> Result<DeleteNamespaceResponse, AdminError> {
        self.context
            .require_finalised("namespaces need", ReadFor::Change)
            .await?;
        let outcome = if self.is_named_only_by_logins(name).await {
            self.context
                .write(&call.options, command::DeleteNamespaceOfTokens(name.to_owned()))
                .await?
        } else {
            self.context
                .write(&call.options, command::DeleteNamespace(name.to_owned()))
                .await?
        };
        let counts = outcome
            .reply
            .ok_or_else(|| already_applied(&call.options, outcome.revision))?;
        Ok(DeleteNamespaceResponse {
            users_deleted: counts.deleted,
            warnings: self.centre.sites_of_deleted_tenant(name, outcome.revision),
            revision: outcome.revision,
        })
    }

    /// Whether nothing is stored for a namespace, but the nodes remember a login that is valid in it. A mistyped name has neither.
    async fn is_named_only_by_logins(&self, name: &str) -> bool {
        if !self.context.store.has(Feature::NamespacesOfTokens) || self.context.store.namespaces().contains_key(name) {
            return false;
        }
        let store = self.context.store.clone();
        let name = name.to_owned();
        let caches = self.context.login_caches.clone();
        let search = spawn_blocking(move || caches.memory.has_login_in(&name, &store));
        search.await.unwrap_or_default()
    }

    /// The authenticators with built-in users, each in the namespace of the caller.
    pub fn list_databases(&self, call: &Call<op::ListDatabases>) -> Vec<(UserOwner, UserKind)> {
        let records = self.context.store.authenticators();
        let namespace = call.scope.namespace.as_deref().unwrap_or_default();
        let databases = records
            .iter()
            .filter_map(|record| Some((UserOwner::new(&record.key, namespace), user_source(record)?.kind)));
        databases.filter(|(owner, _)| owner.is_within(&call.scope)).collect()
    }
}
