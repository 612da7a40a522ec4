//! Plans the authenticators of a chain and their order.

use portcullis_client::pb::v1::planned_change::Action;
use portcullis_model::auth::{AuthenticatorFeed as _, AuthenticatorRecord};
use portcullis_model::fields::Violation;
use portcullis_store::command::{AuthenticatorChange, DeclaredObject};
use portcullis_store::{Role, VersionContent, VersionedObject, command};

use super::dump::without_defaults;
use super::plan::{Plan, object_name};
use crate::admin::authenticators::create::{CheckedDraft, check_draft};
use crate::admin::differences::{difference, field_differences};
use crate::admin::{AdminError, AuthenticatorDraft};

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
                old = self.admin.store.authenticator(key);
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
        let (
            admin,
            CheckedDraft {
                record,
                settings,
                before,
            },
        ) = (self.admin, draft);
        if before.as_ref().is_some_and(|before| before.kind() != settings.kind()) {
            return Err(AdminError::invalid(
                "id",
                "belongs to an authenticator of another type: choose another",
            ));
        }
        let has_settings = before.as_ref().is_none_or(|before| before.json() != settings.json());
        let common = |one: &AuthenticatorRecord| (one.enabled, one.precondition.clone(), one.on_failure, one.timeout);
        let object = VersionedObject::Authenticator(record.key.clone());
        let last = self.last_change(
            &object,
            old.as_ref().map(|old| (old.revision, old.updated_at, &*old.updated_by)),
        );
        if !has_settings && old.as_ref().map(common) == Some(common(&record)) {
            self.add_match(DeclaredObject::Versioned(object), &last);
            return Ok(());
        }
        if has_settings {
            admin.check_references(self.call.options.by.name(), &record.key, before.as_ref(), &settings)?;
            admin.check_hash_cost(&settings)?;
        }
        let name = object_name(&object);
        let weaker = before.and_then(|before| settings.weaker_passwords(&before));
        let warnings = admin.settings_warnings(&settings, &record).into_iter().chain(weaker);
        self.warnings
            .extend(warnings.map(|warning| format!("{name}: {warning}")));
        self.after.retain(|other| other.key != record.key);
        self.after.push(record.clone());

        let values = |record: AuthenticatorRecord| admin.values(&VersionContent::Authenticator(record), Role::Viewer);
        let Some(old) = old else {
            let differences = field_differences(&Default::default(), &values(without_defaults(&record)));
            self.add(
                (Action::Create, name, path),
                differences,
                &last,
                command::CreateAuthenticator(Box::new(record)).into(),
            );
            return Ok(());
        };
        let differences = field_differences(&values(old), &values(record.clone()));
        let change = AuthenticatorChange {
            settings: has_settings.then_some(record.settings),
            precondition: Some(record.precondition),
            on_failure: Some(record.on_failure),
            timeout: Some(record.timeout),
            enabled: Some(record.enabled),
        };
        self.add(
            (Action::Update, name, path),
            differences,
            &last,
            command::UpdateAuthenticator {
                key: record.key,
                change,
            }
            .into(),
        );
        Ok(())
    }

    /// Deletes the authenticators that are to be pruned. Others that are not declared keep their places.
    pub(super) fn order(&mut self, chain: &str, declared: &[String]) {
        let mut present = Vec::new();
        for old in self
            .admin
            .store
            .authenticators()
            .into_iter()
            .filter(|record| record.key.chain == chain)
        {
            if self.request.prune && !declared.contains(&old.key.id) {
                self.delete(old);
            } else {
                present.push(old.key.id);
            }
        }
        let created: Vec<_> = declared.iter().filter(|id| !present.contains(id)).cloned().collect();
        present.extend(created);
        let mut next = declared.iter();
        let ids = present
            .iter()
            .filter_map(|id| if declared.contains(id) { next.next() } else { Some(id) });
        let ids: Vec<_> = ids.cloned().collect();
        let object = VersionedObject::Order(chain.to_owned());
        let last = self.last_change(&object, None);
        if ids != present {
            let differences = vec![difference("order", &present.join(", "), &ids.join(", "))];
            let command = command::ReorderAuthenticators {
                chain: chain.to_owned(),
                ids,
                expected: Some(present),
            };
            self.add(
                (Action::Update, object_name(&object), ""),
                differences,
                &last,
                command.into(),
            );
        } else if declared.len() > 1 {
            self.add_match(DeclaredObject::Versioned(object), &last);
        }
    }

    fn delete(&mut self, old: AuthenticatorRecord) {
        let object = VersionedObject::Authenticator(old.key.clone());
        let last = self.last_change(&object, Some((old.revision, old.updated_at, &old.updated_by)));
        let users = self.admin.store.all_users_of(&old.key);
        self.after.retain(|other| other.key != old.key);
        self.add(
            (Action::Delete, object_name(&object), ""),
            Vec::new(),
            &last,
            command::DeleteAuthenticator { key: old.key }.into(),
        );
        if let Some(change) = self.changes.last_mut() {
            change.users_deleted = users;
        }
    }
}
