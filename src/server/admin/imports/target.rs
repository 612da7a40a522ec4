//! What the rows of an import are checked against: the stored users, and the limits of a tenant.

use std::fmt;
use std::sync::Arc;

use portcullis_model::auth::{KeyScope, NewUser, UserDirectory as _, UserOwner, UserRecord};
use portcullis_model::fields::Violation;

use super::service::ImportService;
use crate::admin::rules::chain_rules::check_rules_inside;

#[derive(Clone)]
pub struct ImportTarget {
    pub(super) service: ImportService,
    pub(super) owner: UserOwner,
    pub(super) scope: KeyScope,
}

impl fmt::Debug for ImportTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ImportTarget").field(&self.owner).finish()
    }
}

impl ImportTarget {
    /// `namespace` is empty if it is that of the import.
    pub(super) fn stored_user(&self, namespace: &str, user_id: &str) -> Option<Arc<UserRecord>> {
        let owner = self.owner.in_namespace(namespace);
        self.service
            .context
            .store
            .user(owner.chain(), owner.stored_id(), user_id)
    }

    /// Refuses what a tenant could not give to a single user either. Other operators can import every export as it is.
    pub(super) fn check_for_tenant(&self, user: &NewUser) -> Vec<Violation> {
        if self.scope.namespace.is_none() {
            return Vec::new();
        }
        let rules = check_rules_inside(&self.scope, &user.acl);
        let client_id = self.service.rules.check_tenants_client_id(&self.owner, &user.client_id);
        rules.into_iter().chain(client_id).collect()
    }
}
