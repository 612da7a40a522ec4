//! The claim of a deletion, and the difference between a deleted name and a misspelt one.

use std::collections::{HashMap, HashSet};

use portcullis_client::pb::v1::{BatchDeleteUsersResponse, Claim, UserWarning};
use portcullis_hash::saslprep;
use portcullis_model::auth::{KeyScope, UserKey, UserOwner};

use super::check::UserCheck;
use super::claims::claim_for;
use super::gap::TwinGap;
use super::service::SafeguardService;

pub(in crate::admin) fn claim_of_deletion() -> Claim {
    Claim {
        refused: true,
        deleted: true,
        ..Claim::default()
    }
}

impl SafeguardService {
    /// Adds the claim and the warnings to the response of a deletion, which this node has applied.
    pub(in crate::admin) fn review_deletion(
        &self,
        scope: &KeyScope,
        owner: &UserOwner,
        user_ids: Vec<String>,
        response: &mut BatchDeleteUsersResponse,
    ) {
        // A batch that has found all its users needs no record, which a large deletion can outlast.
        let claim = Claim {
            needs_recorded_deletion: response.missing > 0,
            ..claim_of_deletion()
        };
        let mut check = UserCheck::new(self, owner, scope);
        response.claim = claim_for(owner, user_ids, claim);
        if let Some(claim) = &response.claim {
            check.verify_stored(owner, claim);
            for name in &claim.user_ids {
                check.check_kept_twins(&owner.user(name));
            }
        }
        response.user_warnings = check.finish();
        response.warnings = UserWarning::sentences(&response.user_warnings);
    }

    /// Counts the names that no recorded deletion has in their chain and namespace. The deletion of a twin counts too.
    pub(super) fn count_never_deleted(&self, users: &[UserKey]) -> u64 {
        let mut by_name = HashMap::<String, Vec<&UserKey>>::new();
        for user in users {
            by_name.entry(comparable(&user.user_id)).or_default().push(user);
        }
        let mut unknown: HashSet<_> = users.iter().collect();
        let mut deletions = self.context.store.deleted_users();
        while !unknown.is_empty()
            && let Some(deleted) = deletions.next()
        {
            for user in by_name.get(&comparable(&deleted.user_id)).into_iter().flatten() {
                if user.chain == deleted.chain && user.owner().namespace() == deleted.owner().namespace() {
                    unknown.remove(user);
                }
            }
        }
        unknown.len() as u64
    }
}

/// SCRAM stores names after SASLprep.
fn comparable(name: &str) -> String {
    saslprep(name).map_or_else(|_| name.to_owned(), Into::into)
}

impl UserCheck<'_> {
    /// No deletion stops a certificate that needs no user. So its disabling is enough for a receipt, and only gets this warning.
    fn check_kept_twins(&mut self, deleted: &UserKey) {
        for twin in self.twins(deleted) {
            if twin.source.is_optional && twin.record.disabled {
                self.add_twin(&twin, TwinGap::OnlyDisabled);
            }
        }
    }
}
