//! Lists authenticators, with their secrets hidden.

use std::sync::Arc;
use std::time::Duration;

use portcullis_backends::ParsedSettings;
use portcullis_model::auth::{
    AuthenticatorFeed as _, AuthenticatorKey, AuthenticatorRecord, ChainRules, GLOBAL_CHAIN, TrustedAuthority,
};
use portcullis_store::sites::SiteRecord;
use portcullis_store::{Role, TypedOutcome, WriteOptions};

use super::effective::chain_or_global;
use super::service::ChainService;
use super::status::AuthenticatorStatus;
use crate::admin::access::{Call, op};
use crate::admin::context::handle::{ReadFor, already_applied};
use crate::admin::error::AdminError;
use crate::admin::grammar::some_sites;
use crate::admin::hidden_secrets::{has_secrets, hide, schema_of};

/// How long an authenticator may take for a login by default.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);

/// An authenticator with its secrets hidden.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthenticatorView {
    pub record: AuthenticatorRecord,
    /// Insecure settings.
    pub warnings: Vec<String>,
    /// The name of the backend, such as `PostgreSQL`.
    pub title: &'static str,
    /// Whether the cluster stores its users.
    pub keeps_users: bool,
    /// Whether the authenticator connects to a server outside the cluster.
    pub is_external: bool,
    /// The CAs that the authenticator trusts on this node. Lists and the replies to writes leave them out.
    pub authorities: Vec<TrustedAuthority>,
}

impl AuthenticatorView {
    /// The ID of the authenticator, with its chain unless that is `global`.
    pub fn name(&self) -> String {
        let AuthenticatorKey { chain, id } = &self.record.key;
        if chain == GLOBAL_CHAIN {
            id.clone()
        } else {
            format!("{id} of {chain}")
        }
    }
}

impl ChainService {
    /// The authenticators of a chain in their order, as `role` may see them. An empty name means all chains.
    pub(crate) fn authenticators(&self, role: Role, chain: &str) -> Vec<AuthenticatorView> {
        let records = self.context.store.authenticators().into_iter();
        let in_chain = records.filter(|record| chain.is_empty() || record.key.chain == chain);
        in_chain.map(|record| self.authenticator_view(record, role)).collect()
    }

    /// One authenticator, as `role` may see it.
    pub(crate) fn authenticator(&self, role: Role, key: &AuthenticatorKey) -> Result<AuthenticatorView, AdminError> {
        let mut view = self.authenticator_view(self.authenticator_record(key)?, role);
        view.authorities = self.context.reconciler.authorities(key);
        Ok(view)
    }

    /// The stored authenticator with its secrets.
    pub(crate) fn authenticator_record(&self, key: &AuthenticatorKey) -> Result<AuthenticatorRecord, AdminError> {
        let record = self.context.store.authenticator(key);
        record.ok_or_else(|| AdminError::not_found("authenticator", &key.id))
    }

    /// The authenticator that a write has stored. `written` has the settings that the write was to leave.
    pub(crate) fn authenticator_from_outcome(
        &self,
        options: &WriteOptions,
        outcome: TypedOutcome<Box<AuthenticatorRecord>>,
        written: &ParsedSettings,
    ) -> Result<AuthenticatorView, AdminError> {
        let record = outcome
            .reply
            .ok_or_else(|| already_applied(options, outcome.revision))?;
        if written.belong_to(&record) {
            return Ok(self.view_with(*record, written, Role::Editor));
        }
        // Another write has changed the settings.
        Ok(self.authenticator_view(*record, Role::Editor))
    }

    pub(crate) fn authenticator_view(&self, record: AuthenticatorRecord, role: Role) -> AuthenticatorView {
        let parsed = ParsedSettings::stored(&record);
        self.view_with(record, &parsed, role)
    }

    /// The view of a record whose settings are parsed already.
    pub(crate) fn view_with(
        &self,
        record: AuthenticatorRecord,
        parsed: &ParsedSettings,
        role: Role,
    ) -> AuthenticatorView {
        let mut warnings = self.settings_warnings(parsed, &record);
        if !record.enabled {
            warnings.extend(self.open_warning(&record.key.chain));
        }
        warnings.extend(self.unused_source_warning(&record));
        warnings.extend(self.secrets_at_sites_warning(&record));
        let schema = schema_of(&record.mechanism, &record.backend);
        let settings = hide(&record.settings, schema, role);
        AuthenticatorView {
            title: portcullis_backends::kind(&record.mechanism, &record.backend)
                .map_or("Unknown backend", |kind| kind.title),
            keeps_users: parsed.password_algorithm().is_some(),
            is_external: parsed.is_remote(),
            authorities: Vec::new(),
            record: AuthenticatorRecord { settings, ..record },
            warnings,
        }
    }

    /// The authenticators of a chain in their order, or those of all chains.
    pub async fn list_authenticators(
        &self,
        call: &Call<op::ListAuthenticators>,
    ) -> Result<Vec<AuthenticatorView>, AdminError> {
        self.context.ensure_linearizable(ReadFor::Response).await?;
        Ok(self.authenticators(call.role, call.target.name()))
    }

    pub async fn get_authenticator(&self, call: &Call<op::GetAuthenticator>) -> Result<AuthenticatorView, AdminError> {
        self.context.ensure_linearizable(ReadFor::Response).await?;
        self.authenticator(call.role, &call.target)
    }

    pub async fn get_authenticator_status(
        &self,
        call: &Call<op::GetAuthenticator>,
    ) -> Result<AuthenticatorStatus, AdminError> {
        self.catch_up_if_missing(&call.target, ReadFor::Response).await?;
        self.authenticator_status(&call.target)
    }

    pub async fn get_rules(&self, call: &Call<op::GetRules>) -> Result<Arc<ChainRules>, AdminError> {
        self.context.ensure_linearizable(ReadFor::Response).await?;
        self.chain_rules(call.target.name())
    }

    /// The rules for all clients of a chain.
    pub(crate) fn chain_rules(&self, chain: &str) -> Result<Arc<ChainRules>, AdminError> {
        if !self.chains().iter().any(|name| name == chain) {
            return Err(AdminError::not_found("chain", chain));
        }
        Ok(self.context.store.chain_rules(chain))
    }

    /// Says which sites get the secrets of an authenticator. They can have been named for a deleted one with the same id.
    pub(crate) fn secrets_at_sites_warning(&self, record: &AuthenticatorRecord) -> Option<String> {
        if !self.context.store.is_centre() || !has_secrets(record) {
            return None;
        }
        let gets_them = |site: &SiteRecord| {
            site.terms.scope.chain == record.key.chain && site.terms.secrets_of.contains(&record.key.id)
        };
        let sites = self.context.store.sites().into_iter().filter(gets_them);
        let names: Vec<_> = sites.map(|site| site.name).collect();
        (!names.is_empty()).then(|| format!("its secrets go to {}", some_sites(&names)))
    }

    /// What is allowed but unwise about an authenticator. The default timeout gets no warning, because the operator has not chosen it.
    pub(crate) fn settings_warnings(&self, settings: &ParsedSettings, record: &AuthenticatorRecord) -> Vec<String> {
        let mut warnings = settings.warnings(record);
        let timeout = record.timeout;
        if let Some(limit) = self.adapter_timeout
            && timeout > limit
            && timeout != DEFAULT_TIMEOUT
        {
            warnings.push(format!(
                "the authenticator's `timeout` is {timeout:?}, but logins from brokers and proxies end after {limit:?}: \
                 raise `adapters.timeout_ms` on each node, or lower it"
            ));
        }
        warnings
    }
}

/// An empty chain means `global`.
pub fn authenticator_key(chain: &str, id: &str) -> Result<AuthenticatorKey, AdminError> {
    if id.is_empty() {
        return Err(AdminError::invalid("id", "must not be empty"));
    }
    Ok(AuthenticatorKey {
        chain: chain_or_global(chain),
        id: id.to_owned(),
    })
}
