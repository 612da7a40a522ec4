//! Compares the rows of an import with the stored users, to report what these lose.

use std::collections::HashSet;
use std::hash::{BuildHasher as _, RandomState};

use portcullis_client::pb::v1::ImportLosses;
use portcullis_foreign::user_files::MAX_SHOWN_CHARS;
use portcullis_hash::pinned_certificate;
use portcullis_model::auth::{Timestamp, UserDirectory as _, UserRecord};
use portcullis_model::text::first_chars;
use portcullis_store::{LiftedRestrictions, NewUser, OnConflict, Store};

use super::batches::{Batch, with_fields};
use super::options::ImportOptions;
use super::rows::{ImportedUser, PasswordSource};
use super::service::ImportService;
use crate::admin::directory::twins::TwinFinder;

pub(super) struct ImportComparison<'a> {
    store: &'a Store,
    options: &'a ImportOptions,
    twins: TwinFinder<'a>,
    now: Timestamp,
    /// These sets let a user with several rows count once. They hold hashes, because names would take too much memory.
    lifted_users: HashSet<u64>,
    cleared_users: HashSet<u64>,
    hasher: RandomState,
}

impl<'a> ImportComparison<'a> {
    pub(super) fn new(service: &'a ImportService, options: &'a ImportOptions) -> Self {
        Self {
            store: &service.context.store,
            options,
            twins: TwinFinder::new(&service.directory, &options.owner, options.twins),
            now: service.context.clock.now(),
            lifted_users: HashSet::new(),
            cleared_users: HashSet::new(),
            hasher: RandomState::new(),
        }
    }

    /// Adds the losses to a batch that is not written yet.
    pub(super) fn compare(&mut self, mut batch: Batch) -> Batch {
        if self.options.on_conflict == OnConflict::Skip {
            return batch;
        }
        for user in &batch.users {
            let owner = self.options.owner.in_namespace(&user.namespace);
            if let Some(stored) = self.store.user(owner.chain(), owner.stored_id(), &user.user_id) {
                self.count(user, &stored, self.options.merges, &mut batch.losses);
            }
            for twin in self.twins.changed_with(&owner.user(&user.user_id)) {
                let merges = true;
                self.count(user, &twin.record, merges, &mut batch.losses);
            }
        }
        if self.options.merges {
            self.show_kept_fields(&mut batch);
        }
        batch
    }

    fn count(&mut self, user: &ImportedUser, stored: &UserRecord, merges: bool, losses: &mut ImportLosses) {
        let name_hash = self.hasher.hash_one((&user.namespace, &user.user_id));
        let mut row = user.record.clone();
        if user.plain_password.is_some() || !matches!(user.source, PasswordSource::File) {
            // The password is not hashed yet, so it can be the stored one. Or the row has none.
            row.password.clone_from(&stored.password);
        }
        let mut merged = user.stated.merge(&row, stored);
        if stored.old_password_at(self.now).is_none() {
            // An old password that has stopped working is no loss.
            merged.old_password.clone_from(&row.old_password);
        }
        let new = if merges { &merged } else { &row };
        if *new != merged && self.cleared_users.insert(name_hash) {
            losses.fields_cleared += 1;
        }
        let lifted = LiftedRestrictions::between(stored, new);
        let is_unpinned = loses_pin(stored, new);
        if (lifted.is_empty() && !is_unpinned) || !self.lifted_users.insert(name_hash) {
            return;
        }
        losses.restrictions_lifted += 1;
        losses.enabled += u64::from(lifted.enabled);
        losses.expiry_extended += u64::from(lifted.expiry_extended);
        losses.client_id_changed += u64::from(lifted.client_id_changed);
        losses.group_removed += u64::from(lifted.group_removed);
        losses.deny_rule_removed += u64::from(lifted.deny_rule_removed);
        losses.made_superuser += u64::from(lifted.made_superuser);
        losses.certificate_unpinned += u64::from(is_unpinned);
        if losses.examples.len() < ImportLosses::MAX_EXAMPLES {
            losses.examples.push(example(user));
        }
    }

    /// The preview must not show a user as enabled that stays disabled.
    fn show_kept_fields(&self, batch: &mut Batch) {
        let Some(preview) = &mut batch.preview else {
            return;
        };
        for (row, user) in preview.rows.iter_mut().zip(&batch.previewed) {
            let key = &user.key;
            if let Some(stored) = self.store.user(&key.chain, &key.authenticator, &key.user_id) {
                *row = with_fields(row.clone(), &user.stated.merge(&user.record, &stored));
            }
        }
    }
}

/// Apply cannot find this restriction, because the pin is encrypted there.
fn loses_pin(old: &UserRecord, new: &NewUser) -> bool {
    let was_pinned = pinned_certificate(old.password.expose()).is_some_and(|pin| !pin.is_empty());
    was_pinned && pinned_certificate(new.password.expose()) == Some("")
}

fn example(user: &ImportedUser) -> String {
    let name = first_chars(&user.user_id, MAX_SHOWN_CHARS);
    if user.namespace.is_empty() {
        return name;
    }
    format!("{name} (namespace {})", user.namespace)
}
