//! Lists authenticators, with their secrets hidden.

use portcullis_backends::ParsedSettings;
use portcullis_model::auth::{
    AuthenticatorFeed as _, AuthenticatorKey, AuthenticatorRecord, GLOBAL_CHAIN, TrustedAuthority,
};
use portcullis_store::{Role, TypedOutcome};

use crate::admin::authenticators::chains::chain_or_global;
use crate::admin::authenticators::secrets::{hide, schema_of};
use crate::admin::error::AdminError;
use crate::admin::handle::{Admin, WriteOptions, already_applied};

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

impl Admin {
    /// The authenticators of a chain in their order, as `role` may see them. An empty name means all chains.
    pub(crate) fn authenticators(&self, role: Role, chain: &str) -> Vec<AuthenticatorView> {
        let records = self.store.authenticators().into_iter();
        let in_chain = records.filter(|record| chain.is_empty() || record.key.chain == chain);
        in_chain.map(|record| self.authenticator_view(record, role)).collect()
    }

    /// One authenticator, as `role` may see it.
    pub(crate) fn authenticator(&self, role: Role, key: &AuthenticatorKey) -> Result<AuthenticatorView, AdminError> {
        let mut view = self.authenticator_view(self.authenticator_record(key)?, role);
        if let Some(reconciler) = self.reconciler.upgrade() {
            view.authorities = reconciler.authorities(key);
        }
        Ok(view)
    }

    /// The stored authenticator with its secrets.
    pub(crate) fn authenticator_record(&self, key: &AuthenticatorKey) -> Result<AuthenticatorRecord, AdminError> {
        let record = self.store.authenticator(key);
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
