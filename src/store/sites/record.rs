//! What a centre stores about each of its sites.

use std::time::Duration;

use portcullis_model::auth::{AuthenticatorRecord, Since, Timestamp, UserOwner, is_unset};
use serde::{Deserialize, Serialize};

use crate::handle::Store;
use crate::operators::records::SecretHash;
use crate::operators::seen_by::SeenBy;
use crate::state::key;

pub const MAX_SITES: usize = 20_000;

/// The part of the centre that a site gets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteScope {
    pub chain: String,
    /// The site gets only the users of this tenant.
    pub namespace: Option<String>,
    /// If there are any, the site gets only their members. Each namespace has its own groups.
    pub groups: Vec<String>,
}

/// What an admin has decided about a site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteTerms {
    pub scope: SiteScope,
    /// The ids of the authenticators whose secrets the site gets.
    pub secrets_of: Vec<String>,
    pub max_offline_ms: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteRecord {
    pub name: String,
    pub terms: SiteTerms,
    /// The last terms before these that had another scope or other secrets. A thief can have what they have sent.
    pub earlier_terms: Vec<SiteTerms>,
    /// A site that `apply` has created has no key yet.
    pub key: Option<SecretHash>,
    /// The key before the last rotation works until this time.
    pub previous_key: Option<(SecretHash, Timestamp)>,
    /// The cluster whose state the site may get. A restored cluster has another id.
    pub cluster_id: String,
    /// Revisions can be compared only within an epoch. A later one begins when an admin accepts a restore.
    pub epoch: u64,
    /// The time also tells the site from a deleted one with the same name.
    pub created_at: Timestamp,
    pub revision: u64,
    pub updated_at: Timestamp,
    pub updated_by: String,
    /// The record only remains so that the site can learn of its deletion.
    pub is_deleted: bool,
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<5>")]
    pub gone_machines: Vec<GoneMachine>,
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<5>")]
    pub key_seen_by: SeenBy,
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<5>")]
    pub previous_key_seen_by: SeenBy,
}

/// A machine that an admin has declared gone. It counts again if it calls after `seen_at`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GoneMachine {
    pub id: u32,
    pub seen_at: Timestamp,
}

impl SiteScope {
    /// Whether the site can lack users of its chain.
    pub const fn is_partial(&self) -> bool {
        self.namespace.is_some() || !self.groups.is_empty()
    }

    /// Whether a login at the site can name a user of this authenticator that is outside the scope.
    pub fn can_lack_users_of(&self, record: &AuthenticatorRecord) -> bool {
        !self.groups.is_empty() || self.namespace.is_some() && record.checks_certificates()
    }

    pub fn has_user(&self, owner: &UserOwner, groups: &[String]) -> bool {
        if owner.chain() != self.chain {
            return false;
        }
        if !self.is_partial() {
            return true;
        }
        let is_member = self.groups.is_empty() || groups.iter().any(|group| self.groups.contains(group));
        is_member && owner.namespace() == self.namespace.as_deref().unwrap_or_default()
    }

    /// Whether the rules and bans of a namespace can apply at the site. Without a namespace of the site, a token can name any.
    pub fn has_namespace(&self, namespace: &str) -> bool {
        self.namespace.as_ref().is_none_or(|own| own == namespace)
    }
}

impl SiteRecord {
    pub const MAX_EARLIER_TERMS: usize = 10;

    pub fn all_terms(&self) -> impl Iterator<Item = &SiteTerms> {
        self.earlier_terms.iter().chain([&self.terms])
    }
}

impl SiteTerms {
    pub const fn max_offline(&self) -> Duration {
        Duration::from_millis(self.max_offline_ms)
    }
}

impl Store {
    pub fn site(&self, name: &str) -> Option<SiteRecord> {
        self.get(&key::site(name))
    }

    /// All sites, sorted by name.
    pub fn sites(&self) -> Vec<SiteRecord> {
        self.list(key::SITES)
    }

    pub fn deleted_sites(&self) -> Vec<SiteRecord> {
        self.list(key::DELETED_SITES)
    }

    /// The site with this name, and the deleted ones that have had it.
    pub fn sites_named(&self, name: &str) -> Vec<SiteRecord> {
        let keys = self.view().keys_with(&key::deleted_sites_named(name));
        let deleted = keys.unwrap_or_default().into_iter().filter_map(|key| self.get(&key));
        self.site(name).into_iter().chain(deleted).collect()
    }

    /// Whether the cluster has a site, or has had one.
    pub fn is_centre(&self) -> bool {
        let view = self.view();
        let records = view.records();
        let mut sites = records.range(vec![key::SITES]..vec![key::DELETED_SITES + 1]);
        sites.next().is_some()
    }

    /// The revision at which `apply` last changed a site; 0: never.
    pub fn site_applied_at(&self, name: &str) -> u64 {
        self.get(&key::applied(&key::site(name))).unwrap_or(0)
    }
}
