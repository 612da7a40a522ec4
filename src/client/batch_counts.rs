//! Adds up the responses to the batches of one change of many users.

use crate::pb::v1::{BatchDeleteUsersResponse, BatchUsersResponse, UserWarning};

impl BatchUsersResponse {
    /// A response names this many of the refused users.
    pub const MAX_REFUSALS: usize = 10;

    /// The number of users that the requests have named.
    pub const fn total(&self) -> u64 {
        self.changed + self.unchanged + self.missing + self.refused
    }

    /// The sum has no claim, because a claim is about one batch.
    pub fn add(&mut self, batch: Self) {
        self.changed += batch.changed;
        self.unchanged += batch.unchanged;
        self.missing += batch.missing;
        self.refused += batch.refused;
        self.refusals.extend(batch.refusals);
        self.refusals.truncate(Self::MAX_REFUSALS);
        self.revision = self.revision.max(batch.revision);
        for (authenticator, users) in batch.namesakes {
            *self.namesakes.entry(authenticator).or_default() += users;
        }
        for warning in batch.user_warnings {
            warning.add_to(&mut self.user_warnings);
        }
        self.warnings = UserWarning::sentences(&self.user_warnings);
    }
}

impl From<BatchDeleteUsersResponse> for BatchUsersResponse {
    fn from(deletion: BatchDeleteUsersResponse) -> Self {
        Self {
            changed: deletion.deleted,
            missing: deletion.missing,
            revision: deletion.revision,
            warnings: deletion.warnings,
            user_warnings: deletion.user_warnings,
            claim: deletion.claim,
            ..Self::default()
        }
    }
}
