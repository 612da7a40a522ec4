//! Changes, orders and deletes authenticators.

use std::time::Duration;

use portcullis_backends::ParsedSettings;
use portcullis_client::pb::v1::DeleteAuthenticatorResponse;
use portcullis_model::auth::{AuthenticatorFeed as _, AuthenticatorRecord, OnFailure};
use portcullis_model::fields::Violation;
use portcullis_store::{AuthenticatorChange, Position, Role, TypedCommand, WriteOptions, command};
use serde_json::{Map, Value};

use super::create::{check_timeout, merge_setting};
use super::service::AuthenticatorService;
use crate::admin::access::{Call, op};
use crate::admin::chains::effective::chain_or_global;
use crate::admin::chains::list::{AuthenticatorView, authenticator_key};
use crate::admin::context::auditing::audit_authenticator;
use crate::admin::context::handle::{ReadFor, already_applied};
use crate::admin::error::{AdminError, nothing_to_change};
use crate::admin::hidden_secrets::check_settings;
use crate::admin::safeguards::Consequence;

/// The fields of an authenticator to change. No `Debug`, because the settings may hold secrets.
#[derive(Clone, Default)]
pub struct AuthenticatorPatch {
    /// Empty or the current value: it cannot change.
    pub mechanism: String,
    /// Empty or the current value: it cannot change.
    pub backend: String,
    /// Replaces all settings. May hold the same common fields as a draft.
    pub settings: Option<Map<String, Value>>,
    pub precondition: Option<String>,
    pub on_failure: Option<OnFailure>,
    pub timeout: Option<Duration>,
    pub enabled: Option<bool>,
    /// What the interface found wrong; reported together with all other violations.
    pub faults: Vec<Violation>,
}

impl AuthenticatorPatch {
    pub(in crate::admin) fn change_of(self, before: &AuthenticatorRecord) -> Result<AuthenticatorChange, AdminError> {
        Ok(check_patch(before, &ParsedSettings::stored(before), self)?.change)
    }
}

/// A patch that can be stored.
struct CheckedPatch {
    change: AuthenticatorChange,
    /// The settings of `change`, if it has any.
    settings: Option<ParsedSettings>,
    /// Whether secrets were copied from the stored settings.
    has_stored_secrets: bool,
}

impl AuthenticatorService {
    /// Changes an authenticator. If nothing would differ, nothing is written or recorded.
    pub async fn update_authenticator(
        &self,
        call: &Call<op::UpdateAuthenticator>,
        patch: AuthenticatorPatch,
    ) -> Result<AuthenticatorView, AdminError> {
        let options = &call.options;
        let key = &call.target;
        self.context.ensure_linearizable(ReadFor::Change).await?;
        let before = self.chains.authenticator_record(key)?;
        let stored = ParsedSettings::stored(&before);
        let CheckedPatch {
            change,
            settings,
            has_stored_secrets,
        } = check_patch(&before, &stored, patch)?;
        let is_current = options.if_revision.is_none_or(|revision| revision == before.revision);
        // The store must compare a retry with its first attempt.
        if is_current && !changes(&before, &change) && self.context.first_change(options).is_none() {
            audit_authenticator(key);
            return Ok(self.chains.view_with(before, &stored, Role::Editor));
        }

        // Secrets were copied from this revision, so the write must not replace a newer one.
        let options = &WriteOptions {
            if_revision: options.if_revision.or(has_stored_secrets.then_some(before.revision)),
            ..options.clone()
        };
        self.check_precondition_version(change.precondition.as_deref().unwrap_or_default())?;
        let mut weaker_passwords = None;
        if let Some(settings) = &settings {
            self.check_references(options.by.name(), key, Some(&stored), settings)?;
            self.check_hash_cost(settings)?;
            self.check_cluster_version(settings)?;
            weaker_passwords = settings.weaker_passwords(&stored);
        }

        let command = command::UpdateAuthenticator {
            key: before.key,
            change,
        };
        let warnings = self.safeguards.warnings_of(command.clone());
        let outcome = self.context.write(options, command).await?;
        self.chains.warn_if_open(options, &key.chain);
        let mut view =
            self.chains
                .authenticator_from_outcome(options, outcome, settings.as_ref().unwrap_or(&stored))?;
        view.warnings.extend(weaker_passwords);
        view.warnings.extend(warnings);
        Ok(view)
    }

    /// Whether a patch is valid and leaves the authenticator as it is.
    pub fn is_unchanged_by(&self, call: &Call<op::UpdateAuthenticator>, patch: AuthenticatorPatch) -> bool {
        self.chains
            .authenticator_record(call.target())
            .is_ok_and(|before| patch.change_of(&before).is_ok_and(|change| !changes(&before, &change)))
    }

    /// Enables or disables an authenticator.
    pub async fn set_authenticator_enabled(
        &self,
        call: &Call<op::UpdateAuthenticator>,
        enabled: bool,
    ) -> Result<AuthenticatorView, AdminError> {
        let patch = AuthenticatorPatch {
            enabled: Some(enabled),
            ..AuthenticatorPatch::default()
        };
        self.update_authenticator(call, patch).await
    }

    /// Moves an authenticator within its chain. Returns the chain.
    pub async fn move_authenticator(
        &self,
        call: &Call<op::ReorderChain>,
        id: &str,
        position: Position,
    ) -> Result<Vec<AuthenticatorView>, AdminError> {
        let options = &call.options;
        let key = authenticator_key(call.target.name(), id)?;
        self.write_order(options, command::MoveAuthenticator { key, position })
            .await
    }

    /// Sets the order of a chain. Refused if `expected` is given and is not the current order. Returns the chain.
    pub async fn reorder_authenticators(
        &self,
        call: &Call<op::ReorderChain>,
        expected: Option<Vec<String>>,
        ids: Vec<String>,
    ) -> Result<Vec<AuthenticatorView>, AdminError> {
        let options = &call.options;
        let chain = chain_or_global(call.target.name());
        let command = command::ReorderAuthenticators { chain, ids, expected };
        self.write_order(options, command).await
    }

    async fn write_order(
        &self,
        options: &WriteOptions,
        command: impl TypedCommand<Reply = Vec<AuthenticatorRecord>>,
    ) -> Result<Vec<AuthenticatorView>, AdminError> {
        self.context.catch_up_for_warnings().await;
        let before = self.context.store.authenticators();
        let outcome = self.context.write(options, command).await?;
        let Some(records) = outcome.reply else {
            return Err(already_applied(options, outcome.revision));
        };
        let mut consequences = self.safeguards.consequences_at_sites(&before, &records);
        consequences.extend(self.safeguards.undone_quarantines(&[], &before, &records));
        let views = records
            .into_iter()
            .map(|record| self.chains.authenticator_view(record, Role::Editor));
        let mut views = Vec::from_iter(views);
        if let Some(first) = views.first_mut() {
            first.warnings.extend(Consequence::sentences(&consequences));
        }
        Ok(views)
    }

    /// Deletes an authenticator and its users. It is no error if it does not exist.
    pub async fn delete_authenticator(
        &self,
        call: &Call<op::DeleteAuthenticator>,
    ) -> Result<DeleteAuthenticatorResponse, AdminError> {
        let options = &call.options;
        let key = call.target.clone();
        let chain = key.chain.clone();
        let command = command::DeleteAuthenticator { key };
        self.context.catch_up_for_warnings().await;
        let mut warnings = self.safeguards.warnings_of(command.clone());
        let outcome = self.context.write(options, command).await?;
        warnings.extend(self.chains.warn_if_open(options, &chain));
        let existed = outcome.reply.is_none_or(|deletion| deletion.existed);
        let users_deleted = outcome.reply.map_or(0, |deletion| deletion.users);
        Ok(DeleteAuthenticatorResponse {
            existed,
            users_deleted,
            revision: outcome.revision,
            warnings,
        })
    }
}

fn changes(before: &AuthenticatorRecord, change: &AuthenticatorChange) -> bool {
    // The order of the fields does not count.
    let read = |settings: &str| serde_json::from_str::<Value>(settings).ok();
    if let Some(settings) = &change.settings
        && read(settings) != read(&before.settings)
    {
        return true;
    }
    differs(change.precondition.as_ref(), &before.precondition)
        || differs(change.on_failure, before.on_failure)
        || differs(change.timeout, before.timeout)
        || differs(change.enabled, before.enabled)
}

fn differs<T: PartialEq>(new: Option<T>, old: T) -> bool {
    new.is_some_and(|new| new != old)
}

/// `stored` has the settings of `before`.
fn check_patch(
    before: &AuthenticatorRecord,
    stored: &ParsedSettings,
    patch: AuthenticatorPatch,
) -> Result<CheckedPatch, AdminError> {
    let mut violations = patch.faults;
    let mut change = AuthenticatorChange {
        settings: None,
        precondition: patch.precondition,
        on_failure: patch.on_failure,
        timeout: patch.timeout,
        enabled: patch.enabled,
    };
    if violations.is_empty() && patch.settings.is_none() && change == AuthenticatorChange::default() {
        violations.push(nothing_to_change());
    }
    for (field, value, current) in [
        ("mechanism", &patch.mechanism, &before.mechanism),
        ("backend", &patch.backend, &before.backend),
    ] {
        if !value.is_empty() && value != current {
            violations.push(Violation::new(field, format!("cannot change; it is `{current}`")));
        }
    }

    if before.is_rule_source() {
        change.on_failure = change.on_failure.and(Some(OnFailure::Deny));
    }
    let mut parsed = None;
    let mut has_stored_secrets = false;
    if let Some(mut settings) = patch.settings {
        for (name, current) in [
            ("mechanism", &before.mechanism),
            ("backend", &before.backend),
            ("id", &before.key.id),
        ] {
            merge_setting(&mut settings, name, Some(current.clone()), &mut violations);
        }
        let precondition = change.precondition.take();
        let enabled = change.enabled;
        change.precondition = merge_setting(&mut settings, "precondition", precondition, &mut violations);
        change.enabled = merge_setting(&mut settings, "enable", enabled, &mut violations);
        stored.update_derived_values(&mut settings);
        let (mechanism, backend) = stored.kind();
        let checked = check_settings(
            mechanism,
            backend,
            Value::Object(settings),
            Some(stored),
            &mut violations,
        );
        change.settings = Some(checked.parsed.text().to_owned());
        parsed = Some(checked.parsed);
        has_stored_secrets = checked.has_stored_secrets;
    }

    if let Some(precondition) = &change.precondition {
        violations.extend(portcullis_backends::check_precondition(precondition).err());
    }
    if let Some(timeout) = change.timeout {
        check_timeout(timeout, &mut violations);
    }
    AdminError::unless_empty(violations)?;
    Ok(CheckedPatch {
        change,
        settings: parsed,
        has_stored_secrets,
    })
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::AuthenticatorKey;
    use serde_json::json;

    use super::*;

    fn fields_at_fault(patch: AuthenticatorPatch) -> Vec<String> {
        let before = AuthenticatorRecord {
            key: AuthenticatorKey {
                chain: "global".into(),
                id: "db".into(),
            },
            mechanism: "password_based".into(),
            backend: "built_in_database".into(),
            settings: "{}".into(),
            ..AuthenticatorRecord::default()
        };
        match check_patch(&before, &ParsedSettings::stored(&before), patch).map(|checked| checked.change) {
            Err(AdminError::Invalid(violations)) => violations.into_iter().map(|violation| violation.field).collect(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn all_violations_of_a_patch_are_reported_together() {
        let patch = AuthenticatorPatch {
            mechanism: "jwt".into(),
            backend: "mysql".into(),
            settings: json!({"id": "other", "user_id_type": 3}).as_object().cloned(),
            timeout: Some(Duration::from_secs(3600)),
            faults: vec![Violation::new("update_mask", "`revision` cannot be updated")],
            ..AuthenticatorPatch::default()
        };
        let expected = [
            "update_mask",
            "mechanism",
            "backend",
            "settings.id",
            "settings.user_id_type",
            "timeout",
        ];
        assert_eq!(fields_at_fault(patch), expected);
    }

    #[test]
    fn a_patch_that_only_repeats_fixed_fields_is_refused() {
        let patch = AuthenticatorPatch {
            mechanism: "password_based".into(),
            backend: "built_in_database".into(),
            ..AuthenticatorPatch::default()
        };
        assert_eq!(fields_at_fault(patch), ["update_mask"]);
    }
}
