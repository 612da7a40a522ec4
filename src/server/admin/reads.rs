//! Reads for a caller who can be limited to a chain or an authenticator. Those that are `async` need a quorum.

use std::sync::Arc;

use portcullis_client::pb::v1::{ChainPart, Finding, ImportTemplate, ObjectVersion};
use portcullis_model::auth::{AuthenticatorKey, ChainRules};
use portcullis_store::{AccountRecord, OperatorRecord, VersionedObject};

use super::access::{Call, Operation, op};
use super::authenticators::list::{AuthenticatorView, authenticator_key};
use super::authenticators::status::AuthenticatorStatus;
use super::diagnosis::denials::{DenialFilter, DenialList};
use super::error::AdminError;
use super::handle::Admin;
use super::nodes::members::{MemberStatus, NodeList};
use super::nodes::settings::SettingsView;
use super::users::import::{ImportFormat, PasswordType};
use crate::audit::{AuditEvent, AuditFilter};

impl Admin {
    /// The authenticators of a chain in their order, or those of all chains.
    pub async fn list_authenticators(
        &self,
        call: &Call<op::ListAuthenticators>,
    ) -> Result<Vec<AuthenticatorView>, AdminError> {
        self.ensure_linearizable().await?;
        Ok(self.authenticators(call.role, call.target.name()))
    }

    pub async fn get_authenticator(&self, call: &Call<op::GetAuthenticator>) -> Result<AuthenticatorView, AdminError> {
        self.ensure_linearizable().await?;
        self.authenticator(call.role, &call.target)
    }

    pub async fn get_authenticator_status(
        &self,
        call: &Call<op::GetAuthenticator>,
    ) -> Result<AuthenticatorStatus, AdminError> {
        self.catch_up_if_missing(&call.target).await?;
        self.authenticator_status(&call.target)
    }

    /// Counts the users of an authenticator in all namespaces.
    pub fn get_user_count(&self, call: &Call<op::GetAuthenticator>) -> u64 {
        self.count_users(&call.target)
    }

    pub async fn get_rules(&self, call: &Call<op::GetRules>) -> Result<Arc<ChainRules>, AdminError> {
        self.ensure_linearizable().await?;
        self.chain_rules(call.target.name())
    }

    /// The versions of a part of a chain, newest first, with their differences from `compare_to` or the version before.
    pub async fn list_versions(
        &self,
        call: &Call<op::ListVersions>,
        part: ChainPart,
        compare_to: Option<u64>,
    ) -> Result<Vec<ObjectVersion>, AdminError> {
        let object = chain_part(&call.target, part)?;
        self.ensure_linearizable().await?;
        self.versions(call.role, &object, compare_to)
    }

    /// The versions of the cluster settings, in the form of [`Self::list_versions`].
    pub async fn list_settings_versions(
        &self,
        call: &Call<op::GetSettings>,
        compare_to: Option<u64>,
    ) -> Result<Vec<ObjectVersion>, AdminError> {
        self.ensure_linearizable().await?;
        self.versions(call.role, &VersionedObject::Settings, compare_to)
    }

    pub async fn get_settings(&self, _: &Call<op::GetSettings>) -> Result<SettingsView, AdminError> {
        self.ensure_linearizable().await?;
        Ok(self.settings())
    }

    /// The newest changes.
    pub async fn list_changes(
        &self,
        call: &Call<op::ListChanges>,
        filter: &AuditFilter,
    ) -> Result<Vec<AuditEvent>, AdminError> {
        self.ensure_linearizable().await?;
        Ok(self.changes(call.role, filter))
    }

    /// A page of the denials in the chain of the call, newest first.
    pub fn list_denials(
        &self,
        call: &Call<op::ListDenials>,
        mut filter: DenialFilter,
        size: i32,
        token: &str,
    ) -> Result<DenialList, AdminError> {
        filter.chain = call.target.name().to_owned();
        filter.namespace = call.namespace(&filter.namespace)?;
        self.collect_denials();
        let mut page = self.denials(&filter, size, token)?;
        if call.scope.namespace.is_some() {
            // The steps describe the shared chain and its backends.
            for denial in &mut page.items {
                denial.steps = Arc::default();
            }
        }
        Ok(DenialList {
            page,
            known_since: self.denials_known_since(),
        })
    }

    pub fn get_nodes(&self, _: &Call<op::ListNodes>) -> NodeList {
        self.list_nodes()
    }

    /// One member, and the end of the leader's log. 0 means this node.
    pub fn get_node(&self, _: &Call<op::ListNodes>, id: u64) -> Result<MemberStatus, AdminError> {
        self.node_status(id)
    }

    pub async fn get_findings(&self, _: &Call<op::Diagnose>) -> Vec<Finding> {
        let mut findings = self.diagnose();
        self.add_open_services(&mut findings).await;
        findings
    }

    /// All API keys, sorted by id.
    pub async fn list_operators(&self, _: &Call<op::ListKeys>) -> Result<Vec<Arc<OperatorRecord>>, AdminError> {
        self.ensure_linearizable().await?;
        Ok(self.operators())
    }

    /// All accounts, sorted by name.
    pub async fn list_accounts(&self, _: &Call<op::ListAccounts>) -> Result<Vec<Arc<AccountRecord>>, AdminError> {
        self.ensure_linearizable().await?;
        Ok(self.accounts())
    }

    /// The number of open sessions, for any call that returns the account.
    pub fn count_sessions<O: Operation>(&self, call: &Call<O>, account: &str) -> usize {
        self.require_also(call, op::ListAccounts)
            .map_or(0, |()| self.sessions_of(account).len())
    }

    /// A file with two sample users that every database for passwords accepts.
    pub fn get_import_template(
        &self,
        _: &Call<op::GetImportTemplate>,
        format: ImportFormat,
        password_type: PasswordType,
    ) -> Result<ImportTemplate, AdminError> {
        self.import_template(None, format, password_type)
    }
}

/// The object that a key names. For the order and the rules its id is empty.
pub(super) fn chain_part(key: &AuthenticatorKey, part: ChainPart) -> Result<VersionedObject, AdminError> {
    match part {
        ChainPart::Authenticator => authenticator_key(&key.chain, &key.id).map(VersionedObject::Authenticator),
        // Otherwise an API key that is limited to this authenticator could change the whole chain.
        _ if !key.id.is_empty() => Err(AdminError::invalid("id", "must be empty for the order and the rules")),
        ChainPart::Order => Ok(VersionedObject::Order(key.chain.clone())),
        ChainPart::Rules => Ok(VersionedObject::Rules(key.chain.clone())),
    }
}
