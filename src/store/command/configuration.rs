//! Makes several changes of authenticators, rules and settings at once.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize, Serializer};

use super::{ApplyResult, Command, CreateSite, Definition, Secrets, UpdateSite};
use crate::history::action::ChangeAction;
use crate::history::changes::{ChangeSummary, VersionedObject};
use crate::state::key;
use crate::state::transaction::Transaction;
use crate::{Refusal, Reply, Role};

/// The record of one change has at most this many bytes of names.
const MAX_NAME_BYTES: usize = 8 << 10;

/// One change of a configuration. The log stores it as a tuple.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct ConfigurationStep {
    /// The revision that the object must have.
    pub if_revision: Option<u64>,
    pub command: Command,
}

impl Serialize for ConfigurationStep {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { if_revision, command } = self;
        (if_revision, command).serialize(serializer)
    }
}

/// Applies all steps in their order, or none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApplyConfiguration {
    pub steps: Vec<ConfigurationStep>,
    /// Whether authenticators that have users may be deleted.
    pub deletes_users: bool,
    /// The changed objects, for people.
    pub objects: Vec<String>,
}

impl ApplyConfiguration {
    /// The names by which a filter finds this change, with those of authenticators first. Nodes before version 3 cannot read them.
    pub fn recorded_names(&self, cluster_version: u32) -> Vec<String> {
        if cluster_version < 3 {
            return Vec::new();
        }
        let mut names: Vec<_> = self
            .versioned_objects()
            .into_iter()
            .flat_map(VersionedObject::names)
            .collect();
        for step in &self.steps {
            if let Command::SetRuleSets(step) = &step.command {
                names.extend([step.chain.clone(), step.namespace.clone()]);
                names.extend(step.sets.iter().map(|set| set.name.clone()));
            }
        }
        let mut seen = BTreeSet::new();
        names.retain(|name| !name.is_empty() && seen.insert(name.clone()));
        let mut bytes = 0;
        names.retain(|name| {
            bytes += name.len();
            bytes <= MAX_NAME_BYTES
        });
        names
    }
}

impl Definition for ApplyConfiguration {
    const SINCE: u32 = 2;
    const ROLE: Option<Role> = Some(Role::Editor);
    const SECRETS: Secrets<Self> = Some(|command| {
        command
            .steps
            .iter_mut()
            .flat_map(|step| step.command.secrets())
            .collect()
    });

    fn required_role(&self, _by: &str) -> Option<Role> {
        let roles = self.steps.iter().map(|step| match step.command {
            Command::UpdateSettings(_) | Command::UpdateSignIn(_) => super::UpdateSettings::ROLE,
            Command::CreateSite(_) | Command::UpdateSite(_) => CreateSite::ROLE,
            _ => Self::ROLE,
        });
        roles.fold(Self::ROLE, Option::max)
    }

    fn summary(&self) -> Option<ChangeSummary> {
        Some(
            ChangeSummary::of_cluster(ChangeAction::AppliedConfiguration, "")
                .with_detail(self.objects.iter().cloned().map(Some)),
        )
    }

    fn versioned_objects(&self) -> Vec<VersionedObject> {
        let objects: BTreeSet<_> = self
            .steps
            .iter()
            .flat_map(|step| step.command.versioned_objects())
            .collect();
        objects.into_iter().collect()
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let mut records: Vec<_> = self.versioned_objects().iter().map(VersionedObject::key).collect();
        for step in &self.steps {
            tx.if_revision = step.if_revision;
            let reply = step.command.apply(tx)?;
            if matches!(reply, Reply::AuthenticatorDeleted { users: 1.., .. }) && !self.deletes_users {
                let why = "is needed, because an authenticator to delete has users";
                return Err(Refusal::invalid("delete_users", why).into());
            }
            if let Command::CreateSite(CreateSite { name, .. }) | Command::UpdateSite(UpdateSite { name, .. }) =
                &step.command
            {
                records.push(key::site(name));
            }
            if let Command::SetRuleSets(command) = &step.command {
                for set in &command.sets {
                    records.push(key::rule_set(&command.chain, &command.namespace, set.kind, &set.name));
                }
            }
        }

        let revision = tx.index;
        for record in records {
            tx.put("revision", key::applied(&record), &revision)?;
        }
        Ok(Reply::Done)
    }
}
