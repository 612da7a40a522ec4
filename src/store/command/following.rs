//! Lets a site follow a centre, stages the changes of its copy, and ends that.

use portcullis_model::auth::{Feature, NoAuthenticator, Since, is_unset};
use serde::{Deserialize, Serialize};

use super::{ApplyResult, Command, Definition, Secrets, SettingsChange, UpdateSettings, switch};
use crate::encryption::secrets::{SecretField, SecretText};
use crate::history::action::ChangeAction;
use crate::history::changes::ChangeSummary;
use crate::operators::records::Role;
use crate::sites::{
    CopiedChain, CopyMark, CopyState, EarlyRevocation, Following, MAX_EARLIER_RUNS, Position, SiteRun, SiteRuns,
    StagedChange,
};
use crate::state::transaction::{ApplyError, Transaction};
use crate::state::{key, value};
use crate::writes::reply::{Refusal, Reply};

/// Sets the centre. A copy that the site has stays in force until the next one is complete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Follow {
    pub site: String,
    pub endpoints: Vec<String>,
    pub credentials: SecretText,
    pub replaces_chain: bool,
}

impl Definition for Follow {
    const SINCE: u32 = Feature::Sites.version();
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> =
        Some(|command| vec![SecretField::text(vec![key::FOLLOWING], &mut command.credentials)]);

    fn summary(&self) -> Option<ChangeSummary> {
        let endpoints = self.endpoints.iter().cloned().map(Some);
        Some(ChangeSummary::of_cluster(ChangeAction::FollowedCentreAsSite, &self.site).with_detail(endpoints))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        if !tx.keys_with(&[key::SITES])?.is_empty() {
            return Err(Refusal::invalid("centre", "cannot be followed by a cluster that has sites itself").into());
        }
        let old = tx.get::<Following>(&[key::FOLLOWING])?;
        let mut state = CopyState::default();
        if let Some(old) = old {
            state.digest = old.state.digest;
            state.confirmed_at = old.state.confirmed_at;
            state.age_ms = old.state.age_ms;
            state.clock_ahead_ms = old.state.clock_ahead_ms;
            // A new key or address is no consent to an older state.
            if old.site == self.site && !self.replaces_chain {
                state.epoch = old.state.epoch;
                state.centre_revision = old.state.centre_revision;
                state.last_change = old.state.last_change;
                state.is_held = old.state.is_held;
            }
        } else {
            let change = SettingsChange {
                no_authenticator: Some(NoAuthenticator::Deny),
                ..SettingsChange::default()
            };
            UpdateSettings { change }.apply(tx)?;
        }
        let following = Following {
            site: self.site.clone(),
            endpoints: self.endpoints.clone(),
            credentials: self.credentials.clone(),
            replaces_chain: self.replaces_chain,
            since_revision: tx.index,
            revision: tx.index,
            state,
        };
        tx.put("centre", vec![key::FOLLOWING], &following)?;
        Ok(Reply::Done)
    }
}

/// Begins a run of a site with this id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BeginSiteRun(pub u32);

impl Definition for BeginSiteRun {
    const SINCE: u32 = Feature::UnattendedSites.version();
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        None
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let following: Following = tx.require("centre", "", &[key::FOLLOWING])?;
        let mut runs = SiteRuns {
            present: self.0,
            earlier: Vec::new(),
        };
        if let Some(old) = tx.get::<SiteRuns>(&[key::SITE_RUNS])? {
            let ended = SiteRun {
                id: old.present,
                revision: following.revision,
            };
            runs.earlier = [ended].into_iter().chain(old.earlier).take(MAX_EARLIER_RUNS).collect();
        }
        tx.put("centre", vec![key::SITE_RUNS], &runs)?;
        Ok(Reply::Done)
    }
}

/// Makes the copy the site's own. The limits of its scope stay.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unfollow;

impl Definition for Unfollow {
    const SINCE: u32 = Feature::Sites.version();
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::of_cluster(ChangeAction::UnfollowedCentre, ""))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        if tx.has(Feature::UnattendedSites)
            && let Some(copy) = tx.get::<CopiedChain>(&[key::COPIED_CHAIN])?
        {
            tx.put("copy", vec![key::FORMER_COPY], &copy)?;
        }
        for table in [key::FOLLOWING, key::COPIED_CHAIN, key::COPY_MARKS, key::STAGED] {
            remove_table(tx, table)?;
        }
        Ok(Reply::Done)
    }
}

/// Makes a former site an ordinary cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LiftSiteLimits;

impl Definition for LiftSiteLimits {
    const SINCE: u32 = Feature::UnattendedSites.version();
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::of_cluster(ChangeAction::LiftedLimitsOfSite, ""))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        remove_table(tx, key::FORMER_COPY)?;
        Ok(Reply::Done)
    }
}

/// What follows after the changes are staged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyStep {
    Keep,
    /// All staged changes take effect.
    Switch,
    /// The copy is deleted.
    Erase,
    /// Like `Switch`, but the deletions of whole files stay staged. Only a copy of version 5 has files.
    SwitchButKeepFiles,
}

/// The options must expect the revision of [`Following`], because the changes were computed from that state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateCopy {
    pub changes: Vec<StagedChange>,
    pub step: CopyStep,
    pub state: CopyState,
    /// These take effect at once.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<5>")]
    pub revocations: Vec<EarlyRevocation>,
}

impl Command {
    /// Whether the command replaces the copy of a site, which takes seconds if much has changed.
    pub fn is_switch(&self) -> bool {
        matches!(self, Self::UpdateCopy(update) if update.step != CopyStep::Keep)
    }
}

impl Definition for UpdateCopy {
    const SINCE: u32 = Feature::Sites.version();
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = Some(|command| {
        let records = command.changes.iter_mut().filter_map(|change| change.new.as_mut());
        records.flat_map(|new| new.record.secrets()).collect()
    });
    // An update can have a ban.
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        match self.step {
            CopyStep::Keep if self.revocations.is_empty() => None,
            CopyStep::Keep => {
                let detail = "only revocations".to_owned();
                Some(ChangeSummary::of_cluster(ChangeAction::CopiedFromCentre, "").with_detail([Some(detail)]))
            }
            CopyStep::Switch | CopyStep::SwitchButKeepFiles => {
                let revision = format!("revision {} of the centre", self.state.centre_revision);
                Some(ChangeSummary::of_cluster(ChangeAction::CopiedFromCentre, "").with_detail([Some(revision)]))
            }
            CopyStep::Erase => Some(ChangeSummary::of_cluster(ChangeAction::ErasedCopyOfCentre, "")),
        }
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let mut following: Following = tx.require("centre", "", &[key::FOLLOWING])?;
        tx.check_revision("centre", &following.site, following.revision)?;
        // The commands that a switch uses must not compare their objects with that revision.
        tx.if_revision = None;
        for revocation in &self.revocations {
            revocation.apply(tx)?;
        }
        for change in &self.changes {
            stage(tx, change)?;
        }
        match self.step {
            CopyStep::Keep => {}
            CopyStep::Switch | CopyStep::SwitchButKeepFiles => {
                switch::to_staged(tx, self.step, following.replaces_chain)?;
                remove_table(tx, key::FORMER_COPY)?;
                following.replaces_chain = false;
            }
            CopyStep::Erase => {
                remove_table(tx, key::STAGED)?;
                switch::to_nothing(tx)?;
            }
        }
        following.state = self.state.clone();
        following.revision = tx.index;
        tx.put("centre", vec![key::FOLLOWING], &following)?;
        Ok(Reply::Done)
    }
}

fn stage(tx: &mut Transaction<'_>, change: &StagedChange) -> Result<(), ApplyError> {
    let position = Position::of(&change.key);
    let mark: Option<CopyMark> = tx.get(&key::copy_mark(&position))?;
    let is_in_force = mark.map(|mark| mark.fingerprint) == change.new.as_ref().map(|new| new.fingerprint);
    if is_in_force {
        tx.remove(key::staged(&position));
    } else {
        tx.set(key::staged(&position), Some(value::encode_for(tx.version, change)?));
    }
    Ok(())
}

fn remove_table(tx: &mut Transaction<'_>, table: u8) -> Result<(), ApplyError> {
    for key in tx.keys_with(&[table])? {
        tx.remove(key);
    }
    Ok(())
}
