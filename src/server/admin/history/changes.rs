//! Recorded changes, and the versions of authenticators, chains and cluster settings: list and compare.

use std::collections::{BTreeMap, BTreeSet};

use portcullis_backends::OpenIdProvider;
use portcullis_client::pb::timestamp;
use portcullis_client::pb::v1::ObjectVersion;
use portcullis_model::auth::{AuthenticatorKey, ChainRules, ClusterSettings, Timestamp, UserOwner};
use portcullis_model::fields::is_empty;
use portcullis_store::{
    ChangeAction, ChangeRecord, ChangedValue, Role, SignInRecord, Version, VersionContent, VersionedObject,
};
use serde_json::{Value, json};

use super::differences::object_name;
use super::differences::{RULE_SEPARATOR, field_differences};
use super::service::HistoryService;
use crate::admin::access::{Call, op};
use crate::admin::error::AdminError;
use crate::admin::grammar::time;
use crate::admin::hidden_secrets::{hide, schema_of};
use crate::audit::{AuditEvent, AuditFilter, AuditOutcome, Difference};
use crate::cluster_settings::compared_values;

/// One change shows at most this many differences, because its audit event must fit into a response.
const MAX_DIFFERENCES: usize = 100;

/// Values by the path of their field.
pub(in crate::admin) type FieldValues = BTreeMap<String, String>;

/// A change of an object that has versions.
pub struct ObjectEdit {
    pub at: Timestamp,
    /// The name of the operator.
    pub by: String,
    pub object: VersionedObject,
}

impl HistoryService {
    /// The newest changes, as `role` may see them. Reads memory only.
    pub(crate) fn changes(&self, role: Role, filter: &AuditFilter) -> Vec<AuditEvent> {
        let events = self
            .change_events(role)
            .filter(|event| filter.matches(event))
            .take(filter.max_events());
        events
            .map(|mut event| {
                event.differences.extend(self.differences_at(event.revision, role));
                event
            })
            .collect()
    }

    /// All recorded changes, newest first. They lack the differences of objects that have versions.
    pub(crate) fn change_events(&self, role: Role) -> impl Iterator<Item = AuditEvent> {
        self.store.changes().map(move |change| self.change_event(change, role))
    }

    /// The changes that can contain one of these texts, newest first. They lack the differences of objects that have versions.
    pub fn changes_containing(&self, call: &Call<op::ListChanges>, texts: &[&str]) -> impl Iterator<Item = AuditEvent> {
        self.store
            .changes_containing(texts)
            .map(|change| self.change_event(change, call.role))
    }

    fn recorded_difference(&self, owner: &UserOwner, value: ChangedValue) -> Difference {
        let ChangedValue {
            mut field,
            mut before,
            mut after,
        } = value;
        if field == ChangedValue::EXPIRY {
            for text in [&mut before, &mut after] {
                *text = text.parse().map(Timestamp).map(time).unwrap_or_default();
            }
        }
        // The store keeps the pin of a certificate as the user's password.
        if field == "password"
            && let Some(record) = self.store.authenticator(&owner.authenticator())
            && record.checks_certificates()
        {
            field = record.mechanism;
        }
        Difference { field, before, after }
    }

    pub(crate) fn change_event(&self, change: ChangeRecord, role: Role) -> AuditEvent {
        let ChangeRecord {
            revision,
            at,
            by,
            origin,
            request_id,
            summary,
            users,
            mut objects,
            values,
        } = change;
        if objects.is_empty() && ChangeAction::AppliedConfiguration.is(&summary.action) {
            objects = self.names_before_version_3(revision, &summary.detail);
        }
        let key = self.store.operator(&by);
        AuditEvent {
            time: Some(timestamp(at)),
            node: origin.node,
            key_id: key.as_ref().map(|key| key.id.clone()).unwrap_or_default(),
            actor: key.map_or(by, |key| key.name.clone()),
            address: if role == Role::Admin {
                origin.address
            } else {
                String::new()
            },
            interface: origin.interface,
            action: summary.action,
            chain: summary.owner.chain().to_owned(),
            authenticator: summary.owner.stored_id().to_owned(),
            name: summary.name,
            detail: summary.detail,
            outcome: AuditOutcome::Ok.into(),
            request_id,
            revision,
            count: users,
            differences: values
                .into_iter()
                .map(|value| self.recorded_difference(&summary.owner, value))
                .collect(),
            objects,
            ..AuditEvent::default()
        }
    }

    /// An older record of `apply` has its names only in the versions that are still kept, and between the backticks of its detail.
    fn names_before_version_3(&self, revision: u64, detail: &str) -> Vec<String> {
        let objects = self.changed_objects(revision);
        let mut names: BTreeSet<_> = objects.into_iter().flat_map(VersionedObject::names).collect();
        names.extend(detail.split('`').skip(1).step_by(2).map(str::to_owned));
        names.into_iter().collect()
    }

    /// The changes of settings, newest first.
    pub(crate) fn setting_changes(&self) -> impl Iterator<Item = ObjectEdit> {
        let versions = self
            .store
            .version_revisions()
            .into_iter()
            .filter_map(|revision| self.store.version(None, revision));
        let changed = versions.filter(|version| !self.equals_previous(version));
        changed.map(|version| ObjectEdit {
            at: version.at,
            by: self.event_by(&version.by).actor,
            object: version.object,
        })
    }

    /// Whether a change has stored settings that were the same before.
    pub(crate) fn changed_nothing(&self, revision: u64) -> bool {
        self.store
            .version(None, revision)
            .is_some_and(|version| self.equals_previous(&version))
    }

    fn equals_previous(&self, version: &Version) -> bool {
        let previous = self.store.version(Some(&version.object), version.previous);
        match (previous.and_then(|previous| previous.content), &version.content) {
            // Differences leave out empty values, which can differ from the defaults.
            (Some(VersionContent::Authenticator(old)), Some(VersionContent::Authenticator(new)))
                if old.settings != new.settings =>
            {
                false
            }
            // Comparing the rules is faster than printing them.
            (Some(VersionContent::Rules(old)), Some(VersionContent::Rules(new))) => {
                old.acl == new.acl
                    && old.allows_no_match == new.allows_no_match
                    && old.denies_forgotten == new.denies_forgotten
                    && old.client_id_prefix == new.client_id_prefix
                    && old.shares_tenant_topics == new.shares_tenant_topics
                    && old.emqx_ignores_denials == new.emqx_ignores_denials
            }
            (Some(old), Some(new)) => self.values(&old, Role::Admin) == self.values(new, Role::Admin),
            _ => false,
        }
    }

    /// The objects that got a version with this change, as far as these versions are still kept. The main object is the first.
    pub(crate) fn changed_objects(&self, revision: u64) -> Vec<VersionedObject> {
        self.store.objects_at(revision)
    }

    /// What a change did to its object, if that has versions.
    pub(crate) fn differences_at(&self, revision: u64, role: Role) -> Vec<Difference> {
        let mut versions = self.store.versions_at(revision);
        // A new or deleted authenticator changes the order too, which goes without saying.
        if let [first, second] = &versions[..]
            && matches!(first.object, VersionedObject::Authenticator(_))
            && matches!(second.object, VersionedObject::Order(_))
            && self.creates_or_deletes(first)
        {
            versions.pop();
        }
        let differences_of = |version: &Version| {
            let mut differences = self.differences(version, version.previous, role).unwrap_or_default();
            if versions.len() > 1 {
                for difference in &mut differences {
                    difference.field = format!("{}: {}", object_name(&version.object), difference.field);
                }
            }
            differences
        };
        versions.iter().flat_map(differences_of).take(MAX_DIFFERENCES).collect()
    }

    fn creates_or_deletes(&self, version: &Version) -> bool {
        version.content.is_none() || matches!(self.content(&version.object, version.previous), Ok(None))
    }

    /// The versions of an object, newest first, with their differences from the revision `compare_to`, or from the version before.
    pub(crate) fn versions(
        &self,
        role: Role,
        object: &VersionedObject,
        compare_to: Option<u64>,
    ) -> Result<Vec<ObjectVersion>, AdminError> {
        let versions = self.store.versions(object);
        if versions.is_empty()
            && let VersionedObject::Authenticator(key) = object
            && self.store.authenticator(key).is_none()
        {
            return Err(AdminError::not_found("authenticator", &key.id));
        }
        if let Some(revision) = compare_to {
            // This fails if that version is no longer kept.
            self.content(object, revision)?;
        }
        let describe = |version: &Version| ObjectVersion {
            revision: version.revision,
            time: Some(timestamp(version.at)),
            actor: self.event_by(&version.by).actor,
            deleted: version.content.is_none(),
            differences: self
                .differences(version, compare_to.unwrap_or(version.previous), role)
                .unwrap_or_default(),
        };
        Ok(versions.iter().map(describe).collect())
    }

    /// An object at a revision; `None` if it did not exist. Revision 0 is the state before the first change.
    pub(in crate::admin) fn content(
        &self,
        object: &VersionedObject,
        revision: u64,
    ) -> Result<Option<VersionContent>, AdminError> {
        if revision == 0 {
            return Ok(match object {
                VersionedObject::Settings => Some(VersionContent::Settings(ClusterSettings::default())),
                VersionedObject::SignIn => Some(VersionContent::SignIn(SignInRecord::default())),
                VersionedObject::Rules(_) => Some(VersionContent::Rules(ChainRules::default())),
                VersionedObject::Authenticator(_) | VersionedObject::Order(_) => None,
            });
        }
        match self.store.version(Some(object), revision) {
            Some(version) => Ok(version.content),
            None => Err(AdminError::not_found("version", &revision.to_string())),
        }
    }

    /// `None` if the version `base` is no longer kept.
    fn differences(&self, version: &Version, base: u64, role: Role) -> Option<Vec<Difference>> {
        let values =
            |content: Option<&VersionContent>| content.map(|content| self.values(content, role)).unwrap_or_default();
        let before = values(self.content(&version.object, base).ok()?.as_ref());
        let after = values(version.content.as_ref());
        Some(field_differences(&before, &after))
    }

    pub(in crate::admin) fn values(&self, content: &VersionContent, role: Role) -> FieldValues {
        let word = |value: &dyn std::fmt::Debug| format!("{value:?}").to_lowercase();
        let mut values = FieldValues::new();
        let fields = match content {
            VersionContent::Authenticator(record) => {
                let shown = hide(&record.settings, schema_of(&record.mechanism, &record.backend), role);
                values = self.setting_values("settings", &record.key, &record.settings, &shown);
                json!({
                    "enabled": record.enabled,
                    "precondition": record.precondition,
                    "on_failure": word(&record.on_failure),
                    "timeout": word(&record.timeout),
                })
            }
            VersionContent::Order(ids) => json!({"order": ids.join(", ")}),
            VersionContent::Rules(rules) => rule_values(rules),
            VersionContent::Settings(settings) => compared_values(settings),
            VersionContent::SignIn(record) => {
                if let Some(provider) = &record.provider {
                    let shown = hide(provider.expose(), Some(OpenIdProvider::schema()), role);
                    values = self.setting_values("provider", &AuthenticatorKey::default(), provider.expose(), &shown);
                }
                json!({
                    "allow_passwords": !record.refuses_passwords,
                    "require_second_factor": record.requires_second_factor,
                })
            }
        };
        values.extend(flatten("", &fields));
        values
    }

    /// Hidden values get a fingerprint. It depends on the field, so that an editor cannot test guesses in another one.
    fn setting_values(&self, path: &str, owner: &AuthenticatorKey, stored: &str, shown: &str) -> FieldValues {
        let read = |text: &str| flatten(path, &serde_json::from_str(text).unwrap_or_default());
        let stored = read(stored);
        let mut shown = read(shown);
        shown.retain(|field, _| stored.contains_key(field));
        for (field, text) in &mut shown {
            if let Some(secret) = stored.get(field).filter(|stored| *stored != text)
                && let Some(open) = self.store.open_keys()
            {
                let input = ["fingerprint", &owner.chain, &owner.id, field, secret].join("\0");
                *text = format!("{text} ({})", open.keys.permanent.derive(input.as_bytes()).id());
            }
        }
        shown
    }

    /// An event with the actor and role of this API key or account.
    pub fn event_by(&self, by: &str) -> AuditEvent {
        let key = self.store.operator(by);
        AuditEvent {
            actor: key.as_ref().map_or(by, |key| &key.name).to_owned(),
            key_id: key.map(|key| key.id.clone()).unwrap_or_default(),
            role: self
                .role_of(by)
                .map(|role| format!("{role:?}").to_lowercase())
                .unwrap_or_default(),
            ..AuditEvent::default()
        }
    }

    /// The role of an API key or an account.
    pub(crate) fn role_of(&self, by: &str) -> Option<Role> {
        self.store
            .operator(by)
            .map(|key| key.role)
            .or_else(|| Some(self.store.account(by)?.role))
    }
}

/// Lists the values in nested objects by their paths. Leaves out empty values.
fn flatten(path: &str, value: &Value) -> FieldValues {
    if is_empty(value) {
        return FieldValues::new();
    }
    match value {
        Value::Object(fields) => fields
            .iter()
            .flat_map(|(name, value)| flatten(format!("{path}.{name}").trim_start_matches('.'), value))
            .collect(),
        Value::String(text) => FieldValues::from([(path.to_owned(), text.clone())]),
        other => FieldValues::from([(path.to_owned(), other.to_string())]),
    }
}

/// Settings that most chains do not use are left out while they have their default.
fn rule_values(rules: &ChainRules) -> serde_json::Value {
    let lines: Vec<_> = rules.acl.iter().map(ToString::to_string).collect();
    let no_match = if rules.allows_no_match { "allow" } else { "deny" };
    let mut values = vec![("rules", lines.join(RULE_SEPARATOR)), ("no_match", no_match.to_owned())];
    if rules.denies_forgotten {
        values.push(("forgotten", "deny".to_owned()));
    }
    if rules.emqx_ignores_denials {
        values.push(("emqx_deny_action", "ignore".to_owned()));
    }
    if rules.shares_tenant_topics {
        values.push(("tenant_topics", "shared".to_owned()));
    }
    if !rules.client_id_prefix.is_empty() {
        values.push(("client_id_prefix", rules.client_id_prefix.clone()));
    }
    values.into_iter().collect()
}
