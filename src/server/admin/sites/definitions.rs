//! Creates, changes and deletes the sites of a centre.

use std::collections::BTreeSet;
use std::time::Duration;

use portcullis_client::pb::v1 as pb;
use portcullis_model::auth::{
    AuthenticatorFeed as _, AuthenticatorRecord, Feature, GLOBAL_CHAIN, UserKey, group_error, is_reserved_namespace,
    namespace_error,
};
use portcullis_model::fields::{Violation, exact_duration, unknown};
use portcullis_store::command;
use portcullis_store::sites::{GoneMachine, SiteRecord, SiteTerms};

use super::service::SiteService;
use crate::admin::access::{Call, op};
use crate::admin::centre::machines::machine_id;
use crate::admin::centre::tokens::NewToken;
use crate::admin::chains::effective::chain_or_global;
use crate::admin::context::handle::ReadFor;
use crate::admin::error::{AdminError, nothing_to_change};
use crate::admin::grammar::count_of;
use crate::admin::hidden_secrets::has_secrets;

const DAY: Duration = Duration::from_secs(24 * 3600);
pub const DEFAULT_MAX_OFFLINE: Duration = DAY.saturating_mul(30);
const MIN_OFFLINE: Duration = Duration::from_secs(10);
const MAX_OFFLINE: Duration = DAY.saturating_mul(3650);
const MAX_GROUPS: usize = 100;
const MAX_SECRETS: usize = 100;
const MAX_LISTED_USERS: usize = 10_000;

/// New values for some fields of a site.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SitePatch {
    pub chain: Option<String>,
    /// An empty name removes the limit to a tenant.
    pub namespace: Option<String>,
    pub groups: Option<Vec<String>>,
    pub secrets_of: Option<Vec<String>>,
    pub max_offline: Option<Duration>,
}

impl SitePatch {
    fn applied_to(self, mut terms: SiteTerms) -> SiteTerms {
        let sorted = |mut names: Vec<String>| {
            names.sort_unstable();
            names.dedup();
            names
        };
        if let Some(chain) = self.chain {
            terms.scope.chain = chain_or_global(&chain);
        }
        if let Some(namespace) = self.namespace {
            terms.scope.namespace = Some(namespace).filter(|name| !name.is_empty());
        }
        if let Some(groups) = self.groups {
            terms.scope.groups = sorted(groups);
        }
        if let Some(ids) = self.secrets_of {
            terms.secrets_of = sorted(ids);
        }
        if let Some(time) = self.max_offline {
            terms.max_offline_ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        }
        terms
    }
}

/// The terms of a site as a request states them. Absent fields get their defaults.
pub(crate) fn terms_of(site: &pb::Site) -> SiteTerms {
    // The check of the terms refuses a negative time as too short.
    let max_offline = site
        .max_offline
        .map(|time| Duration::try_from(time).unwrap_or_default());
    let patch = SitePatch {
        chain: Some(site.chain.clone()),
        namespace: Some(site.namespace.clone()),
        groups: Some(site.groups.clone()),
        secrets_of: Some(site.secrets_of.clone()),
        max_offline: Some(max_offline.unwrap_or(DEFAULT_MAX_OFFLINE)),
    };
    patch.applied_to(SiteTerms::default())
}

/// What `old` already names may have been deleted since, and is not checked again.
pub(crate) fn check_terms(
    name: &str,
    terms: &SiteTerms,
    old: Option<&SiteTerms>,
    authenticators: &[AuthenticatorRecord],
) -> Vec<Violation> {
    let scope = &terms.scope;
    let mut violations = Vec::new();
    if let Some(why) = namespace_error(name) {
        let why = if is_reserved_namespace(name) {
            "is reserved"
        } else {
            why
        };
        violations.push(Violation::new("name", why));
    }
    let in_chain = authenticators.iter().filter(|record| record.key.chain == scope.chain);
    let ids: Vec<_> = in_chain.map(|record| record.key.id.as_str()).collect();
    let has_same_chain = old.is_some_and(|old| old.scope.chain == scope.chain);
    if ids.is_empty() && scope.chain != GLOBAL_CHAIN && !has_same_chain {
        violations.push(Violation::new("chain", "has no authenticator"));
    }
    if let Some(why) = scope.namespace.as_deref().and_then(namespace_error) {
        violations.push(Violation::new("namespace", why));
    }
    if scope.groups.len() > MAX_GROUPS {
        violations.push(Violation::new("groups", format!("must be at most {MAX_GROUPS}")));
    } else if let Some(why) = scope.groups.iter().find_map(|group| group_error(group)) {
        violations.push(Violation::new("groups", format!("each {why}")));
    }

    let is_named_before = |id: &String| has_same_chain && old.is_some_and(|old| old.secrets_of.contains(id));
    let mut new_ids = terms.secrets_of.iter().filter(|id| !is_named_before(id));
    if terms.secrets_of.len() > MAX_SECRETS {
        violations.push(Violation::new("secrets_of", format!("must be at most {MAX_SECRETS}")));
    } else if let Some(id) = new_ids.find(|id| !ids.contains(&id.as_str())) {
        violations.push(Violation::new("secrets_of", format!("`{id}` {}", unknown(id, &ids))));
    }
    if !(MIN_OFFLINE..=MAX_OFFLINE).contains(&terms.max_offline()) {
        let why = format!(
            "must be between {} and {}",
            exact_duration(MIN_OFFLINE),
            exact_duration(MAX_OFFLINE)
        );
        violations.push(Violation::new("max_offline", why));
    }
    violations
}

fn site_user(user: UserKey) -> pb::SiteUser {
    pb::SiteUser {
        authenticator: user.owner().authenticator_id().to_owned(),
        namespace: user.owner().namespace().to_owned(),
        user_id: user.user_id,
    }
}

/// What a deleted site can have held beyond the users of its scopes.
fn gaps_in_list(site: &SiteRecord, possible_users: u64) -> Vec<String> {
    let mut gaps = Vec::new();
    if possible_users > 0 {
        gaps.push(format!(
            "the centre cannot say who has left the groups of the site. It can also have held {} written since it was created",
            count_of(possible_users, "other user")
        ));
    }
    if site.earlier_terms.len() >= SiteRecord::MAX_EARLIER_TERMS {
        gaps.push(format!(
            "the centre knows only the last {} earlier scopes of the site",
            SiteRecord::MAX_EARLIER_TERMS
        ));
    }
    gaps
}

impl SiteService {
    pub async fn create_site(
        &self,
        call: &Call<op::ManageSites>,
        site: &pb::Site,
    ) -> Result<pb::SiteWithToken, AdminError> {
        self.context.require_feature(Feature::Sites, "sites need").await?;
        self.context.ensure_linearizable(ReadFor::Change).await?;
        let terms = terms_of(site);
        AdminError::unless_empty(check_terms(
            &site.name,
            &terms,
            None,
            &self.context.store.authenticators(),
        ))?;
        let NewToken { token, secret_hash } = NewToken::generate(&site.name)?;
        let command = command::CreateSite {
            name: site.name.clone(),
            terms,
            key: Some(secret_hash),
            cluster_id: self.context.own_cluster_id(),
        };
        self.context.write(&call.options, command).await?;
        Ok(pb::SiteWithToken {
            site: Some(self.site_with_advice(&self.stored_site(&site.name)?)),
            token: token.reveal().to_owned(),
        })
    }

    pub async fn update_site(
        &self,
        call: &Call<op::ManageSites>,
        name: &str,
        patch: SitePatch,
    ) -> Result<pb::Site, AdminError> {
        if patch == SitePatch::default() {
            return Err(nothing_to_change().into());
        }
        let old = self.current_site(name).await?;
        let terms = patch.applied_to(old.terms.clone());
        AdminError::unless_empty(check_terms(
            name,
            &terms,
            Some(&old.terms),
            &self.context.store.authenticators(),
        ))?;
        let mut options = call.options.clone();
        options.if_revision.get_or_insert(old.revision);
        let name = name.to_owned();
        self.context
            .write(&options, command::UpdateSite { name, terms })
            .await?;
        Ok(self.site_with_advice(&self.stored_site(&old.name)?))
    }

    /// Gives a site a new token. The old one works for `overlap`.
    pub async fn rotate_site(
        &self,
        call: &Call<op::ManageSites>,
        name: &str,
        overlap: Duration,
    ) -> Result<pb::SiteWithToken, AdminError> {
        let site = self.current_site(name).await?;
        let NewToken { token, secret_hash } = NewToken::generate(name)?;
        let command = command::RotateSiteKey {
            name: site.name.clone(),
            key: secret_hash,
            previous_until: self.context.clock.now().plus(overlap),
        };
        self.context.write(&call.options, command).await?;
        Ok(pb::SiteWithToken {
            site: Some(self.site_with_advice(&self.stored_site(name)?)),
            token: token.reveal().to_owned(),
        })
    }

    /// Deletes a site, and says what it has held.
    pub async fn delete_site(
        &self,
        call: &Call<op::DeleteSite>,
        name: &str,
    ) -> Result<pb::DeleteSiteResponse, AdminError> {
        let site = self.current_site(name).await?;
        self.centre.gather_contacts().await;
        let held = site.clone();
        let (count, users) = self
            .centre
            .with_index(move |index| Ok(index.users(&held, MAX_LISTED_USERS)))
            .await?;
        let held = site.clone();
        let (possible_count, possible) = self
            .centre
            .with_index(move |index| Ok(index.possible_users(&held, MAX_LISTED_USERS)))
            .await?;
        let warnings = gaps_in_list(&site, possible_count);
        let mut shown = self.site_with_contact(&site);
        shown.users = Some(count);
        let is_named = |record: &AuthenticatorRecord| {
            site.all_terms()
                .any(|terms| terms.scope.chain == record.key.chain && terms.secrets_of.contains(&record.key.id))
        };
        let mut with_secrets = self.context.store.authenticators();
        with_secrets.retain(|record| has_secrets(record) && is_named(record));
        let revision = self
            .context
            .write(&call.options, command::DeleteSite { name: site.name })
            .await?
            .revision;

        Ok(pb::DeleteSiteResponse {
            revision,
            site: Some(shown),
            users: users.into_iter().map(site_user).collect(),
            possible_users: possible.into_iter().map(site_user).collect(),
            warnings,
            secrets_of: with_secrets.into_iter().map(|record| record.key.id).collect(),
        })
    }

    /// `None` means all sites. Returns the revision.
    pub async fn accept_restore(&self, call: &Call<op::ManageSites>, name: Option<String>) -> Result<u64, AdminError> {
        self.context.require_feature(Feature::Sites, "sites need").await?;
        let cluster_id = self.context.own_cluster_id();
        self.context.ensure_linearizable(ReadFor::Change).await?;
        self.centre.gather_contacts().await;
        let sites = match &name {
            Some(name) => vec![self.stored_site(name)?],
            None => self.context.store.sites(),
        };
        // One command accepts all sites of the cluster before a restore. Others are held because they are ahead of this one.
        let mut names = BTreeSet::new();
        for site in sites {
            if site.cluster_id != cluster_id {
                names.insert(name.clone());
            } else if self.centre.machines_of(&site).iter().any(|contact| contact.is_held) {
                names.insert(Some(site.name));
            }
        }
        let mut revision = None;
        for name in names {
            let cluster_id = cluster_id.clone();
            let written = self
                .context
                .write(&call.options, command::AcceptRestore { name, cluster_id });
            revision = Some(written.await?.revision);
        }
        revision
            .ok_or_else(|| AdminError::Precondition("no such site is held, so there is nothing to accept".to_owned()))
    }

    async fn current_site(&self, name: &str) -> Result<SiteRecord, AdminError> {
        self.context.ensure_linearizable(ReadFor::Change).await?;
        self.stored_site(name)
    }

    pub(super) fn stored_site(&self, name: &str) -> Result<SiteRecord, AdminError> {
        self.context
            .store
            .site(name)
            .ok_or_else(|| AdminError::not_found("site", name))
    }

    /// Records that a machine is gone. Returns the revision.
    pub async fn forget_machine(&self, call: &Call<op::ManageSites>, name: &str, id: &str) -> Result<u64, AdminError> {
        self.context
            .require_feature(Feature::UnattendedSites, "forgetting a machine needs")
            .await?;
        self.context.ensure_linearizable(ReadFor::Change).await?;
        self.centre.gather_contacts().await;
        let sites = self.context.store.sites_named(name);
        if sites.is_empty() {
            return Err(AdminError::not_found("site", name));
        }
        for site in sites {
            let mut machines = self.centre.machines_of(&site).into_iter();
            let Some(contact) = machines.find(|contact| machine_id(contact).eq_ignore_ascii_case(id)) else {
                continue;
            };
            if !contact.has_ended && contact.digest.is_some() && self.context.clock.now() <= contact.expected_until {
                let why = "this machine still calls: switch it off, and try again in a minute";
                return Err(AdminError::Precondition(why.to_owned()));
            }
            let command = command::ForgetMachine {
                deleted_at: site.is_deleted.then_some(site.revision),
                name: site.name,
                machine: GoneMachine {
                    id: contact.machine(),
                    seen_at: contact.seen_at,
                },
            };
            return Ok(self.context.write(&call.options, command).await?.revision);
        }
        Err(AdminError::not_found("machine", id))
    }
}
