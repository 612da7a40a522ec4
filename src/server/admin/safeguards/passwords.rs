//! What only a write can know about a password, because it has the plain text.

use portcullis_hash::{ScramRecord, StoredHash, pinned_certificate};
use portcullis_model::auth::{PasswordRecord, Secret, UserKey, UserRecord};
use portcullis_model::text::is_unfilled;

use super::check::UserCheck;
use super::gap::TwinGap;
use super::service::SafeguardService;

pub(super) fn is_placeholder(password: &Secret) -> bool {
    str::from_utf8(password.expose()).is_ok_and(is_unfilled)
}

impl SafeguardService {
    /// Whether the new credential admits a client with one that has worked before. `password` is the new one in plain text.
    pub(super) async fn keeps_credential(
        &self,
        before: &UserRecord,
        after: &UserRecord,
        password: Option<&Secret>,
    ) -> bool {
        let mut replaced = vec![&before.password];
        replaced.extend(before.old_password_at(self.context.clock.now()));
        let Some(password) = password else {
            let admits_any_certificate = pinned_certificate(after.password.expose()) == Some("");
            return admits_any_certificate || replaced.contains(&&after.password);
        };
        for hash in replaced {
            if self.is_hash_of(hash, password).await {
                return true;
            }
        }
        false
    }

    /// A hash that this node cannot verify counts as that of another password.
    async fn is_hash_of(&self, hash: &PasswordRecord, password: &Secret) -> bool {
        if let Ok(keys) = ScramRecord::parse(hash.expose()) {
            let derived = self.context.hasher.hash_like(keys, password.expose()).await;
            return derived.is_ok_and(|derived| derived == hash.expose());
        }
        let Ok(stored) = StoredHash::parse(hash.expose()) else {
            return false;
        };
        let checked = self.context.hasher.verify(&stored, password.expose()).await;
        checked.is_ok_and(|checked| checked.is_correct)
    }
}

impl UserCheck<'_> {
    /// Whether each twin has this password, as it does when an operator changes one user after the other.
    pub(in crate::admin) async fn twins_have(&mut self, key: &UserKey, password: &Secret) -> bool {
        let twins = self.twins(key);
        for twin in twins.iter().filter(|twin| twin.has_like_credential) {
            if !self.service.is_hash_of(&twin.record.password, password).await {
                return false;
            }
        }
        true
    }

    /// A rotation with an overlap closes nothing yet, and so has no claim. But it leaves out the twins that are in no overlap.
    pub(in crate::admin) fn check_twins_rotate(&mut self, key: &UserKey) {
        for twin in self.twins(key) {
            if twin.has_like_credential && twin.record.old_password_at(self.now).is_none() {
                self.add_twin(&twin, TwinGap::KeepsPassword);
            }
        }
    }

    /// The overlap of a twin can be that of an earlier rotation. Its present password then outlasts both overlaps.
    pub(in crate::admin) async fn check_twins_in_overlap(&mut self, key: &UserKey, password: &Secret) {
        let own_revision = self.service.directory.user_record(key).map(|user| user.revision);
        for twin in self.twins(key) {
            let record = &twin.record;
            if twin.has_like_credential
                && record.old_password_at(self.now).is_some()
                && Some(record.old_password.since_revision) != own_revision
                && !self.service.is_hash_of(&record.password, password).await
            {
                self.add_twin(&twin, TwinGap::MayKeepPassword);
            }
        }
    }
}
