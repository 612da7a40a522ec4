//! Changes what belongs to the whole cluster: its settings and its version.

use std::time::Duration;

use ipnet::IpNet;
use portcullis_model::auth::{ClusterSettings, Feature, GuessLimitChange, NoAuthenticator};
use serde::{Deserialize, Serialize};

use super::{ApplyResult, Definition, Secrets};
use crate::error::StoreError;
use crate::history::action::ChangeAction;
use crate::history::changes::{ChangeSummary, VersionedObject};
use crate::operators::records::Role;
use crate::revocations::validity;
use crate::state::transaction::Transaction;
use crate::state::{key, value};
use crate::writes::reply::{Refusal, Reply};

/// New values for some of the cluster's settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingsChange {
    pub no_authenticator: Option<NoAuthenticator>,
    pub detailed_reasons: Option<bool>,
    #[serde(default, with = "portcullis_model::auth::encoding::duration")]
    pub max_staleness: Option<Duration>,
    #[serde(default, with = "portcullis_model::auth::encoding::duration")]
    pub session_idle: Option<Duration>,
    #[serde(default, with = "portcullis_model::auth::encoding::duration")]
    pub session_lifetime: Option<Duration>,
    #[serde(
        default,
        skip_serializing_if = "portcullis_model::auth::is_unset",
        with = "portcullis_model::auth::Since::<2>"
    )]
    pub guess_limit: GuessLimitChange,
    #[serde(
        default,
        skip_serializing_if = "portcullis_model::auth::is_unset",
        with = "portcullis_model::auth::Since::<3>"
    )]
    pub exempt_networks: Option<Vec<IpNet>>,
    #[serde(
        default,
        skip_serializing_if = "portcullis_model::auth::is_unset",
        with = "portcullis_model::auth::Since::<4>"
    )]
    pub admit_during_outage: Option<bool>,
}

impl SettingsChange {
    pub fn applied_to(&self, old: &ClusterSettings) -> ClusterSettings {
        ClusterSettings {
            no_authenticator: self.no_authenticator.unwrap_or(old.no_authenticator),
            detailed_reasons: self.detailed_reasons.unwrap_or(old.detailed_reasons),
            max_staleness: self.max_staleness.unwrap_or(old.max_staleness),
            session_idle: self.session_idle.unwrap_or(old.session_idle),
            session_lifetime: self.session_lifetime.unwrap_or(old.session_lifetime),
            guess_limit: self.guess_limit.applied_to(old.guess_limit),
            exempt_networks: self.exempt_networks.as_ref().unwrap_or(&old.exempt_networks).clone(),
            admit_during_outage: self.admit_during_outage.unwrap_or(old.admit_during_outage),
            ..old.clone()
        }
    }

    /// Leaves out the defaults of settings that the cluster cannot have yet. A program that sends back what it has read must not be
    /// refused.
    #[must_use]
    pub fn for_version(mut self, cluster_version: u32) -> Self {
        if !Feature::ExemptNetworks.is_in(cluster_version) {
            self.exempt_networks.take_if(|networks| networks.is_empty());
        }
        if !Feature::OutageAdmission.is_in(cluster_version) {
            self.admit_during_outage.take_if(|is_on| !*is_on);
        }
        self
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateSettings {
    pub change: SettingsChange,
}

impl Definition for UpdateSettings {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::of_cluster(ChangeAction::ChangedClusterSettings, ""))
    }

    fn versioned_objects(&self) -> Vec<VersionedObject> {
        vec![VersionedObject::Settings]
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let Self { change } = self;
        let mut settings: ClusterSettings = tx.get(&[key::SETTINGS])?.unwrap_or_default();
        tx.check_revision("settings", "cluster", settings.revision)?;
        let was_open = settings.no_authenticator == NoAuthenticator::Allow;
        settings = change.applied_to(&settings);
        for (field, value) in [
            ("max_staleness", settings.max_staleness),
            ("session_idle", settings.session_idle),
            ("session_lifetime", settings.session_lifetime),
        ] {
            if value.is_zero() {
                return Err(Refusal::invalid(field, "must be more than zero").into());
            }
        }
        settings.revision = tx.index;
        settings.updated_at = tx.at;
        tx.author().clone_into(&mut settings.updated_by);
        tx.put("updated_by", vec![key::SETTINGS], &settings)?;
        // The logins end that a chain without an enabled authenticator has admitted.
        if was_open && settings.no_authenticator == NoAuthenticator::Deny && tx.has(Feature::ClosingChains) {
            super::AnnounceEndOfTickets.apply(tx)?;
        }
        Ok(Reply::Done)
    }

    fn reply(&self, tx: &Transaction<'_>) -> Result<Option<Self::Reply>, StoreError> {
        tx.get(&[key::SETTINGS])
    }
}

/// Raises the cluster version. A lower number changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetClusterVersion(pub u32);

impl Definition for SetClusterVersion {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::of_cluster(
            ChangeAction::FinalisedVersion,
            &self.0.to_string(),
        ))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let Self(version) = *self;
        if tx.get(&[key::CLUSTER_VERSION])? < Some(version) {
            // The version has format 1, so that every release can read it.
            tx.set(vec![key::CLUSTER_VERSION], Some(value::encode(&version)?));
            if Feature::LastLogins.is_in(version) && !tx.exists(&[key::LOGINS_SINCE]) {
                tx.set(vec![key::LOGINS_SINCE], Some(value::encode(&tx.at)?));
            }
            if Feature::Tickets.is_in(version) && !tx.has(Feature::Tickets) {
                validity::record_upgrade(tx)?;
            }
            if Feature::TenantTopics.is_in(version) && !tx.has(Feature::TenantTopics) {
                super::rules::keep_sharing_tenant_topics(tx)?;
            }
        }
        Ok(Reply::Done)
    }
}

/// Records that this cluster was restored from the cluster with this id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordRestore(pub String);

impl Definition for RecordRestore {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::of_cluster(ChangeAction::RestoredCluster, &self.0))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        super::AnnounceEndOfTickets.apply(tx)
    }
}

#[cfg(feature = "next-version")]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextVersionProbe;

#[cfg(feature = "next-version")]
impl Definition for NextVersionProbe {
    const SINCE: u32 = 6;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::of_cluster(ChangeAction::TestedVersion, ""))
    }

    fn apply(&self, _: &mut Transaction<'_>) -> ApplyResult {
        Ok(Reply::Done)
    }
}
