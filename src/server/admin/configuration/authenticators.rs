//! Plans the authenticators of a chain and their order.

use portcullis_client::pb::v1::planned_change::Action;
use portcullis_model::auth::{AuthenticatorFeed as _, AuthenticatorRecord};
use portcullis_model::fields::Violation;
use portcullis_store::command::{AuthenticatorChange, DeclaredObject};
use portcullis_store::{Role, VersionContent, VersionedObject, command};

use super::dump::without_defaults;
use super::plan::{ChangeStamp, ObjectChange, Plan};
use crate::admin::authenticators::create::AuthenticatorDraft;
use crate::admin::authenticators::create::{CheckedDraft, check_draft};
use crate::admin::error::AdminError;
use crate::admin::history::differences::object_name;
use crate::admin::history::differences::{difference, field_differences};

impl Plan<'_> {
    /// Creates and changes authenticators. Returns their ids.
    pub(super) fn authenticators(
        &mut self,
        chain: &str,
        path: &str,
        drafts: Vec<AuthenticatorDraft>,
    ) -> Result<Vec<String>, AdminError> {
        let mut ids = Vec::new();
        for (at, mut draft) in drafts.into_iter().enumerate() {
            let path = format!("{path}.authenticators[{at}]");
            if !draft.chain.is_empty() && draft.chain != chain {
                self.refuse(&path, [Violation::new("chain", format!("must be `{chain}` or absent"))]);
            }
            chain.clone_into(&mut draft.chain);
            let mut old = None;
            let checked = check_draft(draft, |key| {
                old = self.service.context.store.authenticator(key);
                old.clone()
            });
            let Some(checked) = self.checked(&path, checked)? else {
                continue;
            };
            if ids.contains(&checked.record.key.id) {
                self.refuse(
                    &path,
                    [Violation::new("id", "is there twice: give one of them another `id`")],
                );
                continue;
            }
            ids.push(checked.record.key.id.clone());
            let planned = self.authenticator(&path, checked, old);
            self.checked(&path, planned)?;
        }
        Ok(ids)
    }

    fn authenticator(
        &mut self,
        path: &str,
        draft: CheckedDraft,
        old: Option<AuthenticatorRecord>,
    ) -> Result<(), AdminError> {
        let service = self.service;
        let CheckedDraft {
            record,
            settings,
            before,
        } = draft;
        if before.as_ref().is_some_and(|before| before.kind() != settings.kind()) {
            return Err(AdminError::invalid(
                "id",
                "belongs to an authenticator of another type: choose another",
            ));
        }

        let has_new_settings = before.as_ref().is_none_or(|before| before.json() != settings.json());
        let object = VersionedObject::Authenticator(record.key.clone());
        let last = self.last_change(&object, old.as_ref().map(stamp_of));
        if !has_new_settings && old.as_ref().is_some_and(|old| has_same_common_fields(old, &record)) {
            self.add_match(DeclaredObject::Versioned(object), &last);
            return Ok(());
        }

        service
            .authenticators
            .check_precondition_version(&record.precondition)?;
        if has_new_settings {
            service.authenticators.check_references(
                self.call.options.by.name(),
                &record.key,
                before.as_ref(),
                &settings,
            )?;
            service.authenticators.check_hash_cost(&settings)?;
            service.authenticators.check_cluster_version(&settings)?;
        }
        let name = object_name(&object);
        let weaker = before.and_then(|before| settings.weaker_passwords(&before));
        let warnings = service
            .chains
            .settings_warnings(&settings, &record)
            .into_iter()
            .chain(weaker);
        self.warnings
            .extend(warnings.map(|warning| format!("{name}: {warning}")));
        self.after.retain(|other| other.key != record.key);
        self.after.push(record.clone());

        let values = |record: AuthenticatorRecord| {
            service
                .history
                .values(&VersionContent::Authenticator(record), Role::Viewer)
        };
        let Some(old) = old else {
            let differences = field_differences(&Default::default(), &values(without_defaults(&record)));
            let planned = ObjectChange {
                action: Action::Create,
                name,
                path,
                differences,
                command: command::CreateAuthenticator(Box::new(record)).into(),
            };
            self.add(planned, &last);
            return Ok(());
        };
        let differences = field_differences(&values(old), &values(record.clone()));
        let change = AuthenticatorChange {
            settings: has_new_settings.then_some(record.settings),
            precondition: Some(record.precondition),
            on_failure: Some(record.on_failure),
            timeout: Some(record.timeout),
            enabled: Some(record.enabled),
        };
        let planned = ObjectChange {
            action: Action::Update,
            name,
            path,
            differences,
            command: command::UpdateAuthenticator {
                key: record.key,
                change,
            }
            .into(),
        };
        self.add(planned, &last);
        Ok(())
    }

    /// Deletes the authenticators that are to be pruned. Others that are not declared keep their places.
    pub(super) fn order(&mut self, chain: &str, declared: &[String]) {
        let mut present = Vec::new();
        let stored = self.service.context.store.authenticators();
        for old in stored.into_iter().filter(|record| record.key.chain == chain) {
            if self.prunes(&old.key.chain) && !declared.contains(&old.key.id) {
                self.delete(old);
            } else {
                present.push(old.key.id);
            }
        }
        let created: Vec<_> = declared.iter().filter(|id| !present.contains(id)).cloned().collect();
        present.extend(created);

        let ids = in_declared_order(&present, declared);
        let object = VersionedObject::Order(chain.to_owned());
        let last = self.last_change(&object, None);
        if ids != present {
            let differences = vec![difference("order", &present.join(", "), &ids.join(", "))];
            let command = command::ReorderAuthenticators {
                chain: chain.to_owned(),
                ids,
                expected: Some(present),
            };
            let planned = ObjectChange {
                action: Action::Update,
                name: object_name(&object),
                path: "",
                differences,
                command: command.into(),
            };
            self.add(planned, &last);
        } else if declared.len() > 1 {
            self.add_match(DeclaredObject::Versioned(object), &last);
        }
    }

    fn delete(&mut self, old: AuthenticatorRecord) {
        let object = VersionedObject::Authenticator(old.key.clone());
        let last = self.last_change(&object, Some(stamp_of(&old)));
        let users = self.service.context.store.all_users_of(&old.key);
        self.after.retain(|other| other.key != old.key);
        let planned = ObjectChange {
            action: Action::Delete,
            name: object_name(&object),
            path: "",
            differences: Vec::new(),
            command: command::DeleteAuthenticator { key: old.key }.into(),
        };
        self.add(planned, &last);
        if let Some(change) = self.changes.last_mut() {
            change.users_deleted = users;
        }
    }
}

fn stamp_of(record: &AuthenticatorRecord) -> ChangeStamp {
    ChangeStamp::new(record.revision, record.updated_at, &record.updated_by)
}

/// Compares the fields that every authenticator has beside its settings.
fn has_same_common_fields(old: &AuthenticatorRecord, new: &AuthenticatorRecord) -> bool {
    old.enabled == new.enabled
        && old.precondition == new.precondition
        && old.on_failure == new.on_failure
        && old.timeout == new.timeout
}

/// Sorts the declared IDs among the places that they have in `present`.
fn in_declared_order(present: &[String], declared: &[String]) -> Vec<String> {
    let mut ids = present.to_vec();
    let places = ids.iter_mut().filter(|id| declared.contains(id));
    for (place, id) in places.zip(declared) {
        place.clone_from(id);
    }
    ids
}
