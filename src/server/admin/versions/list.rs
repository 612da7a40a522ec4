//! Lists the recorded changes, and the versions of an object.

use portcullis_client::pb::v1::{ChainPart, ObjectVersion};
use portcullis_model::auth::AuthenticatorKey;
use portcullis_store::VersionedObject;

use super::service::VersionService;
use crate::admin::access::{Call, op};
use crate::admin::chains::list::authenticator_key;
use crate::admin::context::handle::ReadFor;
use crate::admin::error::AdminError;
use crate::audit::{AuditEvent, AuditFilter};

impl VersionService {
    /// The versions of a part of a chain, newest first, with their differences from `compare_to` or the version before.
    pub async fn list_versions(
        &self,
        call: &Call<op::ListVersions>,
        part: ChainPart,
        compare_to: Option<u64>,
    ) -> Result<Vec<ObjectVersion>, AdminError> {
        let object = chain_part(&call.target, part)?;
        self.context.ensure_linearizable(ReadFor::Response).await?;
        self.history.versions(call.role, &object, compare_to)
    }

    /// The versions of the cluster settings, in the form of [`Self::list_versions`].
    pub async fn list_settings_versions(
        &self,
        call: &Call<op::GetSettings>,
        compare_to: Option<u64>,
    ) -> Result<Vec<ObjectVersion>, AdminError> {
        self.context.ensure_linearizable(ReadFor::Response).await?;
        self.history.versions(call.role, &VersionedObject::Settings, compare_to)
    }

    /// The newest changes.
    pub async fn list_changes(
        &self,
        call: &Call<op::ListChanges>,
        filter: &AuditFilter,
    ) -> Result<Vec<AuditEvent>, AdminError> {
        self.context.ensure_linearizable(ReadFor::Response).await?;
        Ok(self.history.changes(call.role, filter))
    }
}

/// The object that a key names. For the order and the rules its id is empty.
pub(in crate::admin) fn chain_part(key: &AuthenticatorKey, part: ChainPart) -> Result<VersionedObject, AdminError> {
    match part {
        ChainPart::Authenticator => authenticator_key(&key.chain, &key.id).map(VersionedObject::Authenticator),
        // Otherwise an API key that is limited to this authenticator could change the whole chain.
        _ if !key.id.is_empty() => Err(AdminError::invalid("id", "must be empty for the order and the rules")),
        ChainPart::Order => Ok(VersionedObject::Order(key.chain.clone())),
        ChainPart::Rules => Ok(VersionedObject::Rules(key.chain.clone())),
    }
}
