//! Makes several changes of authenticators, rules and settings at once.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{ApplyResult, Command, Definition, Secrets};
use crate::history::{ChangeSummary, VersionedObject};
use crate::transaction::Transaction;
use crate::{Refusal, Reply, Role, key};

/// Applies all steps in their order, or none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApplyConfiguration {
    /// Each with the revision that its object must have.
    pub steps: Vec<(Option<u64>, Command)>,
    /// Whether authenticators that have users may be deleted.
    pub deletes_users: bool,
    /// The changed objects, for people.
    pub objects: Vec<String>,
}

impl Definition for ApplyConfiguration {
    const SINCE: u32 = 2;
    const ROLE: Option<Role> = Some(Role::Editor);
    const SECRETS: Secrets<Self> =
        Some(|command| command.steps.iter_mut().flat_map(|(_, step)| step.secrets()).collect());

    fn required_role(&self, _by: &str) -> Option<Role> {
        let has_settings = self
            .steps
            .iter()
            .any(|(_, step)| matches!(step, Command::UpdateSettings(_)));
        if has_settings {
            super::UpdateSettings::ROLE
        } else {
            Self::ROLE
        }
    }

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::of_cluster("applied configuration", "").with_detail(self.objects.iter().cloned().map(Some)))
    }

    fn versioned_objects(&self) -> Vec<VersionedObject> {
        let objects: BTreeSet<_> = self
            .steps
            .iter()
            .flat_map(|(_, step)| step.versioned_objects())
            .collect();
        objects.into_iter().collect()
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let mut records: Vec<_> = self.versioned_objects().iter().map(VersionedObject::key).collect();
        for (if_revision, step) in &self.steps {
            tx.if_revision = *if_revision;
            if matches!(step.apply(tx)?, Reply::AuthenticatorDeleted { users: 1.., .. }) && !self.deletes_users {
                return Err(Refusal::invalid(
                    "delete_users",
                    "is needed, because an authenticator to delete has users",
                )
                .into());
            }
            if let Command::SetRuleSets(step) = step {
                records.extend(
                    step.sets
                        .iter()
                        .map(|(kind, name, _)| key::rule_set(&step.chain, &step.namespace, *kind, name)),
                );
            }
        }
        let revision = tx.index;
        for record in records {
            tx.put("revision", key::applied(&record), &revision)?;
        }
        Ok(Reply::Done)
    }
}
