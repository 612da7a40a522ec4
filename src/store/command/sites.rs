//! Creates, changes and deletes the sites of a centre.

use portcullis_model::auth::{Feature, Timestamp};
use serde::{Deserialize, Serialize};

use super::{ApplyResult, Definition, Secrets, check_name};
use crate::history::action::ChangeAction;
use crate::history::changes::ChangeSummary;
use crate::operators::records::{Role, SecretHash};
use crate::sites::{CopiedChain, GoneMachine, MAX_SITES, SiteRecord, SiteTerms};
use crate::state::key;
use crate::state::transaction::Transaction;
use crate::writes::reply::{Refusal, Reply};

/// A site whose deletion is forgotten gets no answer any more, and stops after its `max_offline`.
const MAX_DELETED_SITES: usize = 10_000;
/// The nodes drop the contact of such a machine, so the list only serves those that were down meanwhile.
const MAX_GONE_MACHINES: usize = 32;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateSite {
    pub name: String,
    pub terms: SiteTerms,
    pub key: Option<SecretHash>,
    pub cluster_id: String,
}

impl Definition for CreateSite {
    const SINCE: u32 = Feature::Sites.version();
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(with_terms(ChangeAction::CreatedSite, &self.name, &self.terms))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        check_name("name", &self.name)?;
        if tx.exists(&key::site(&self.name)) {
            return Err(Refusal::already_exists("site", &self.name).into());
        }
        if tx.exists(&[key::FOLLOWING]) {
            return Err(Refusal::invalid("site", "cannot be created at a site: create it at the centre").into());
        }
        let former_copy: Option<CopiedChain> = tx.get(&[key::FORMER_COPY])?;
        if former_copy.is_some_and(|copy| copy.scope.is_partial()) {
            let why = "would allow more than this former site does: run `portcullis site unfollow --lift-limits` first";
            return Err(Refusal::invalid("site", why).into());
        }
        if tx.keys_with(&[key::SITES])?.len() >= MAX_SITES {
            let why = format!("cannot be created, because a cluster has at most {MAX_SITES} sites");
            return Err(Refusal::invalid("site", why).into());
        }
        let mut site = SiteRecord {
            name: self.name.clone(),
            terms: self.terms.clone(),
            key: self.key,
            cluster_id: self.cluster_id.clone(),
            epoch: tx.at.0,
            created_at: tx.at,
            ..SiteRecord::default()
        };
        if self.key.is_some() {
            site.key_seen_by = tx.options.seen_by.clone();
        }
        put(tx, key::site(&self.name), site)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateSite {
    pub name: String,
    pub terms: SiteTerms,
}

impl Definition for UpdateSite {
    const SINCE: u32 = Feature::Sites.version();
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(with_terms(ChangeAction::ChangedSite, &self.name, &self.terms))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let key = key::site(&self.name);
        let mut site: SiteRecord = tx.require("site", &self.name, &key)?;
        tx.check_revision("site", &self.name, site.revision)?;
        let old = std::mem::replace(&mut site.terms, self.terms.clone());
        let sends_same =
            |one: &SiteTerms, other: &SiteTerms| one.scope == other.scope && one.secrets_of == other.secrets_of;
        site.earlier_terms.insert(0, old);
        site.earlier_terms.dedup_by(|one, other| sends_same(one, other));
        site.earlier_terms.retain(|earlier| !sends_same(earlier, &self.terms));
        site.earlier_terms.truncate(SiteRecord::MAX_EARLIER_TERMS);
        put(tx, key, site)
    }
}

/// Gives a site a new key. The revision stays, because the files of `apply` have no keys and must not conflict with this.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotateSiteKey {
    pub name: String,
    pub key: SecretHash,
    pub previous_until: Timestamp,
}

impl Definition for RotateSiteKey {
    const SINCE: u32 = Feature::Sites.version();
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::of_cluster(ChangeAction::RotatedKeyOfSite, &self.name))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let key = key::site(&self.name);
        let mut site: SiteRecord = tx.require("site", &self.name, &key)?;
        let previous = site.key.replace(self.key);
        site.previous_key = previous.map(|previous| (previous, self.previous_until));
        site.previous_key_seen_by = std::mem::replace(&mut site.key_seen_by, tx.options.seen_by.clone());
        tx.put("name", key, &site)?;
        Ok(Reply::Done)
    }
}

/// Lets sites take the state of this cluster, although it can be older than their copies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptRestore {
    /// `None` means all sites that belong to another cluster.
    pub name: Option<String>,
    pub cluster_id: String,
}

impl Definition for AcceptRestore {
    const SINCE: u32 = Feature::Sites.version();
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(match &self.name {
            Some(name) => ChangeSummary::of_cluster(ChangeAction::AcceptedRestoreForSite, name),
            None => ChangeSummary::of_cluster(ChangeAction::AcceptedRestoreForAllSites, ""),
        })
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let sites: Vec<(Vec<u8>, SiteRecord)> = match &self.name {
            Some(name) => vec![(key::site(name), tx.require("site", name, &key::site(name))?)],
            None => {
                let mut all = tx.list::<SiteRecord>(key::SITES)?;
                all.retain(|(_, site)| site.cluster_id != self.cluster_id);
                all
            }
        };
        for (key, mut site) in sites {
            site.cluster_id.clone_from(&self.cluster_id);
            // The time is later than that of an acceptance which the backup lacks.
            site.epoch = tx.at.0.max(site.epoch + 1);
            tx.put("name", key, &site)?;
        }
        Ok(Reply::Done)
    }
}

/// Records that a machine of a site is gone. The revision stays, as for a new key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgetMachine {
    pub name: String,
    /// The revision of its deletion, if the site is deleted.
    pub deleted_at: Option<u64>,
    pub machine: GoneMachine,
}

impl Definition for ForgetMachine {
    const SINCE: u32 = Feature::UnattendedSites.version();
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;

    fn summary(&self) -> Option<ChangeSummary> {
        let machine = format!("machine {:08x}", self.machine.id);
        Some(ChangeSummary::of_cluster(ChangeAction::ForgotMachineOfSite, &self.name).with_detail([Some(machine)]))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let key = match self.deleted_at {
            Some(revision) => key::deleted_site(&self.name, revision),
            None => key::site(&self.name),
        };
        let mut site: SiteRecord = tx.require("site", &self.name, &key)?;
        site.gone_machines.insert(0, self.machine);
        site.gone_machines.truncate(MAX_GONE_MACHINES);
        tx.put("name", key, &site)?;
        Ok(Reply::Done)
    }
}

/// Deletes a site. Its keys then get only the answer that it is deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteSite {
    pub name: String,
}

impl Definition for DeleteSite {
    const SINCE: u32 = Feature::Sites.version();
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::of_cluster(ChangeAction::DeletedSite, &self.name))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let mut site: SiteRecord = tx.require("site", &self.name, &key::site(&self.name))?;
        tx.check_revision("site", &self.name, site.revision)?;
        tx.remove(key::site(&self.name));
        if tx.keys_with(&[key::DELETED_SITES])?.len() >= MAX_DELETED_SITES {
            let deleted = tx.list::<SiteRecord>(key::DELETED_SITES)?.into_iter();
            if let Some((oldest, _)) = deleted.min_by_key(|(_, site)| site.revision) {
                tx.remove(oldest);
            }
        }
        site.is_deleted = true;
        put(tx, key::deleted_site(&self.name, tx.index), site)
    }
}

fn put(tx: &mut Transaction<'_>, key: Vec<u8>, mut site: SiteRecord) -> ApplyResult {
    site.revision = tx.index;
    site.updated_at = tx.at;
    tx.author().clone_into(&mut site.updated_by);
    tx.put("groups", key, &site)?;
    Ok(Reply::Done)
}

fn with_terms(action: ChangeAction, name: &str, terms: &SiteTerms) -> ChangeSummary {
    let scope = &terms.scope;
    let chain = [Some(format!("chain {}", scope.chain))];
    let namespace = [scope.namespace.as_ref().map(|name| format!("namespace {name}"))];
    let groups = scope.groups.iter().map(|group| Some(format!("group {group}")));
    let secrets = terms.secrets_of.iter().map(|id| Some(format!("secrets of {id}")));
    ChangeSummary::of_cluster(action, name).with_detail(chain.into_iter().chain(namespace).chain(groups).chain(secrets))
}
