//! Writes an old version of an authenticator, a chain or the cluster settings as a new one.

use portcullis_backends::ParsedSettings;
use portcullis_client::pb::v1::{ChainPart, RestoreResponse};
use portcullis_model::auth::{AuthenticatorRecord, ChainRules};
use portcullis_store::{AuthenticatorChange, Command, Role, VersionContent, VersionedObject, WriteOptions, command};

use super::list::chain_part;
use super::service::VersionService;
use crate::admin::access::{Call, op};
use crate::admin::context::handle::ReadFor;
use crate::admin::error::AdminError;
use crate::admin::safeguards::Consequence;
use crate::admin::sign_in::sign_in_settings::provider_change;
use crate::cluster_settings::restoring_change;

/// The write that brings an old version back.
pub(in crate::admin) struct PlannedRestore {
    pub(in crate::admin) command: Command,
    options: WriteOptions,
    warnings: Vec<String>,
}

impl VersionService {
    /// Writes an old version of a part of a chain as a new one.
    pub async fn restore_version(
        &self,
        call: &Call<op::RestoreVersion>,
        part: ChainPart,
        revision: u64,
    ) -> Result<RestoreResponse, AdminError> {
        self.restore_object(&call.options, chain_part(&call.target, part)?, revision)
            .await
    }

    /// Writes an old version of the cluster settings as a new one.
    pub async fn restore_settings(
        &self,
        call: &Call<op::UpdateSettings>,
        revision: u64,
    ) -> Result<RestoreResponse, AdminError> {
        self.restore_object(&call.options, VersionedObject::Settings, revision)
            .await
    }

    /// Writes an old version of the sign-in settings as a new one. Secrets and their receiver come back together.
    pub async fn restore_sign_in(
        &self,
        call: &Call<op::UpdateSignIn>,
        revision: u64,
    ) -> Result<RestoreResponse, AdminError> {
        self.context.ensure_linearizable(ReadFor::Change).await?;
        let version = self.context.store.version(Some(&VersionedObject::SignIn), revision);
        let Some(VersionContent::SignIn(old)) = version.and_then(|version| version.content) else {
            return Err(AdminError::not_found("version", &revision.to_string()));
        };
        let present = self.sign_in.sign_in_before(&call.options);
        let command = command::UpdateSignIn {
            provider: provider_change(old.provider, &present),
            refuses_passwords: Some(old.refuses_passwords),
            requires_second_factor: Some(old.requires_second_factor),
        };
        self.sign_in.check_sign_in_change(call, &command, &present)?;
        let mut warnings = Vec::new();
        if present.requires_second_factor && !old.requires_second_factor {
            warnings.push("this version does not require a second factor".to_owned());
        }
        if present.refuses_passwords != old.refuses_passwords {
            let state = if old.refuses_passwords { "off" } else { "on" };
            warnings.push(format!("this version turns passwords {state}"));
        }
        Ok(RestoreResponse {
            revision: self.context.write(&call.options, command).await?.revision,
            warnings,
        })
    }

    async fn restore_object(
        &self,
        options: &WriteOptions,
        object: VersionedObject,
        revision: u64,
    ) -> Result<RestoreResponse, AdminError> {
        self.context.ensure_linearizable(ReadFor::Change).await?;
        let PlannedRestore {
            command,
            options,
            mut warnings,
        } = self.plan_restore(options, object, revision)?;
        warnings.extend(self.safeguards.warnings_of(command.clone()));
        let revision = self.context.write(&options, command).await?.revision;
        warnings.extend(self.chains.open_chain_warnings());
        Ok(RestoreResponse { revision, warnings })
    }

    pub(in crate::admin) fn plan_restore(
        &self,
        options: &WriteOptions,
        object: VersionedObject,
        revision: u64,
    ) -> Result<PlannedRestore, AdminError> {
        let mut options = options.clone();
        let mut warnings = Vec::new();
        let content = if revision == 0 {
            None
        } else {
            self.history.content(&object, revision)?
        };
        let replaced = self.context.version_before_retry(&options, &object);
        let command = match (content, object) {
            (Some(VersionContent::Authenticator(old)), _) => {
                let present = match replaced.map(|version| version.content) {
                    Some(Some(VersionContent::Authenticator(record))) => Some(record),
                    Some(_deleted) => None,
                    None => self.context.store.authenticator(&old.key),
                };
                self.restore_authenticator(old, present, &mut options, &mut warnings)?
            }
            (Some(VersionContent::Order(old)), VersionedObject::Order(chain)) => self.restore_order(chain, &old),
            (Some(VersionContent::Rules(old)), VersionedObject::Rules(chain)) => {
                let present = match replaced.and_then(|version| version.content) {
                    Some(VersionContent::Rules(rules)) => rules.into(),
                    _ => self.context.store.chain_rules(&chain),
                };
                restore_rules(chain, old, &present, &mut warnings)
            }
            (Some(VersionContent::Settings(old)), _) => {
                let present = match replaced.and_then(|version| version.content) {
                    Some(VersionContent::Settings(settings)) => settings.into(),
                    _ => self.context.store.settings(),
                };
                let change = restoring_change(&old, &present).for_version(self.context.store.cluster_version());
                Command::from(command::UpdateSettings { change })
            }
            _ => {
                return Err(AdminError::invalid(
                    "revision",
                    "must be that of a version, and not of a deletion",
                ));
            }
        };
        Ok(PlannedRestore {
            command,
            options,
            warnings,
        })
    }

    fn restore_order(&self, chain: String, old: &[String]) -> Command {
        // Authenticators that were added since stay at the end.
        let mut ids: Vec<_> = self
            .chains
            .authenticators(Role::Viewer, &chain)
            .into_iter()
            .map(|view| view.record.key.id)
            .collect();
        ids.sort_by_key(|id| old.iter().position(|old| old == id).unwrap_or(usize::MAX));
        Command::from(command::ReorderAuthenticators {
            chain,
            ids,
            expected: None,
        })
    }

    /// Secrets and their receiver come back together.
    pub(in crate::admin) fn restore_authenticator(
        &self,
        old: AuthenticatorRecord,
        present: Option<AuthenticatorRecord>,
        options: &mut WriteOptions,
        warnings: &mut Vec<String>,
    ) -> Result<Command, AdminError> {
        let before = present.as_ref().map(ParsedSettings::stored);
        let after = ParsedSettings::stored(&old);
        self.authenticators
            .check_references(options.by.name(), &old.key, before.as_ref(), &after)?;
        self.authenticators.check_hash_cost(&after)?;
        if before.as_ref().is_none_or(|before| before.json() != after.json()) {
            self.authenticators.check_cluster_version(&after)?;
        }
        AdminError::unless_empty(after.unfilled_secrets())?;
        let Some(present) = present else {
            warnings.push(
                "The authenticator is now the last of its chain. Users that were deleted with it are not restored."
                    .to_owned(),
            );
            return Ok(command::CreateAuthenticator(Box::new(old)).into());
        };
        if present.mechanism != old.mechanism || present.backend != old.backend {
            return Err(AdminError::Precondition(
                "an authenticator of another type has this id now: delete it first".into(),
            ));
        }
        options.if_revision.get_or_insert(present.revision);
        let change = AuthenticatorChange {
            settings: Some(old.settings),
            precondition: Some(old.precondition),
            on_failure: Some(old.on_failure),
            timeout: Some(old.timeout),
            enabled: Some(old.enabled),
        };
        Ok(command::UpdateAuthenticator { key: old.key, change }.into())
    }
}

fn restore_rules(chain: String, old: ChainRules, present: &ChainRules, warnings: &mut Vec<String>) -> Command {
    warnings.extend(Consequence::of_rules(&chain, &old));
    if old.shares_tenant_topics != present.shares_tenant_topics {
        let mode = if present.shares_tenant_topics {
            "shared"
        } else {
            "apart"
        };
        warnings.push(format!(
            "`tenant_topics` is not restored, and stays `{mode}`. Set it with the rules of the chain."
        ));
    }
    let command = command::UpdateChainRules {
        chain,
        acl: Some(old.acl),
        allows_no_match: Some(old.allows_no_match),
        denies_forgotten: Some(old.denies_forgotten),
        client_id_prefix: Some(old.client_id_prefix),
        // A version from before this setting would turn it off.
        shares_tenant_topics: None,
        emqx_ignores_denials: Some(old.emqx_ignores_denials),
    };
    Command::from(command.without_unchanged(present))
}
