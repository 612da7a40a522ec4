//! Warns an admin of what works differently at a site, and of what a thief would find there.

use std::collections::BTreeMap;

use portcullis_backends::{LimitCause, LinkAtSite, ParsedSettings, SiteLimit, site_limits};
use portcullis_model::auth::{AuthenticatorRecord, Feature, UserOwner};
use portcullis_store::UserSet;
use portcullis_store::sites::{SiteRecord, SiteTerms};

use crate::admin::authenticators::secrets::has_secrets;
use crate::admin::handle::Admin;
use crate::admin::safeguards::Consequence;

/// The limits that a site with these terms has, or can get with further users.
fn limits_with(terms: &SiteTerms, authenticators: &[AuthenticatorRecord], has_public_files: bool) -> Vec<SiteLimit> {
    let in_chain = authenticators
        .iter()
        .filter(|record| record.key.chain == terms.scope.chain);
    let links = in_chain.map(|record| LinkAtSite {
        record,
        is_withheld: has_secrets(record) && !terms.secrets_of.contains(&record.key.id),
        lacks_users: terms.scope.can_lack_users_of(record),
        has_public_files,
    });
    site_limits(&Vec::from_iter(links))
}

/// All that the limits of a site depend on. Thousands of sites are of a few such kinds.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SiteKind {
    chain: String,
    secrets_of: Vec<String>,
    has_groups: bool,
    has_namespace: bool,
    has_public_files: bool,
}

impl Admin {
    pub(crate) fn site_warnings(
        &self,
        name: &str,
        terms: &SiteTerms,
        authenticators: &[AuthenticatorRecord],
    ) -> Vec<String> {
        let scope = &terms.scope;
        let in_chain = authenticators.iter().filter(|record| record.key.chain == scope.chain);
        let enabled: Vec<_> = in_chain.filter(|record| record.enabled).collect();
        let mut warnings = Vec::new();
        if enabled.iter().all(|record| record.is_rule_source()) {
            let chain = &scope.chain;
            warnings.push(format!(
                "the chain `{chain}` has no enabled authenticator, so the site admits no client"
            ));
        }
        let has_public_files = self.store.site(name).is_none_or(|site| self.gets_public_files(&site));
        warnings.extend(
            limits_with(terms, authenticators, has_public_files)
                .iter()
                .map(SiteLimit::to_string),
        );
        let sent = enabled
            .iter()
            .filter(|record| !has_secrets(record) || terms.secrets_of.contains(&record.key.id));
        warnings.extend(sent.filter_map(|record| theft_warning(record)));
        warnings.extend(self.empty_scope_warnings(terms, &enabled));

        let mut others: Vec<_> = authenticators.iter().map(|record| record.key.chain.as_str()).collect();
        others.dedup();
        others.retain(|chain| *chain != scope.chain);
        if !others.is_empty() {
            warnings.push(format!(
                "the site uses the chain `{}` also for the listeners of {}",
                scope.chain,
                quoted(others)
            ));
        }
        warnings
    }

    /// A misspelt name selects no user.
    fn empty_scope_warnings(&self, terms: &SiteTerms, chain: &[&AuthenticatorRecord]) -> Vec<String> {
        let namespace = terms.scope.namespace.as_deref().unwrap_or_default();
        let owners = || chain.iter().map(|record| UserOwner::new(&record.key, namespace));
        let mut warnings = Vec::new();
        if !namespace.is_empty() && owners().all(|owner| self.store.users_of(&owner) == 0) {
            warnings.push(format!("the namespace `{namespace}` has no user yet"));
        }
        for group in &terms.scope.groups {
            if owners().all(|owner| self.store.count_members(&owner, UserSet::Group(group)) == 0) {
                warnings.push(format!("the group `{group}` has no member yet"));
            }
        }
        warnings
    }

    /// Says which sites get the secrets of an authenticator. They can have been named for a deleted one with the same id.
    pub(crate) fn secrets_at_sites_warning(&self, record: &AuthenticatorRecord) -> Option<String> {
        if !self.store.is_centre() || !has_secrets(record) {
            return None;
        }
        let gets_them = |site: &SiteRecord| {
            site.terms.scope.chain == record.key.chain && site.terms.secrets_of.contains(&record.key.id)
        };
        let sites = self.store.sites().into_iter().filter(gets_them);
        let names: Vec<_> = sites.map(|site| site.name).collect();
        (!names.is_empty()).then(|| format!("its secrets go to {}", some_sites(&names)))
    }

    /// What has become of the sites of a tenant that was deleted at this revision.
    pub(in crate::admin) fn sites_of_deleted_tenant(&self, tenant: &str, revision: u64) -> Vec<String> {
        let names_of = |mut sites: Vec<SiteRecord>| {
            sites.retain(|site| site.terms.scope.namespace.as_deref() == Some(tenant));
            sites.retain(|site| !site.is_deleted || site.revision == revision);
            let names = Vec::from_iter(sites.into_iter().map(|site| site.name));
            (!names.is_empty()).then(|| some_sites(&names))
        };
        let mut sentences = Vec::new();
        if let Some(sites) = names_of(self.store.deleted_sites()) {
            sentences.push(format!("This has also deleted {sites}."));
        }
        // A cluster that is not finalised keeps them.
        if let Some(sites) = names_of(self.store.sites()) {
            sentences.push(format!(
                "The users of a later tenant with this name would go to {sites}: run `portcullis site delete`."
            ));
        }
        sentences
    }

    fn gets_public_files(&self, site: &SiteRecord) -> bool {
        let of_site = self
            .machines_of(site)
            .first()
            .map_or(u32::MAX, |contact| contact.cluster_version);
        Feature::UnattendedSites.is_in(self.version_with_site(of_site))
    }

    /// The limits that a change of the authenticators adds at sites.
    pub(in crate::admin) fn consequences_at_sites(
        &self,
        before: &[AuthenticatorRecord],
        after: &[AuthenticatorRecord],
    ) -> Vec<Consequence> {
        if before == after {
            return Vec::new();
        }
        let mut limits_by_kind = BTreeMap::new();
        let mut sites_by_limit = BTreeMap::<String, Vec<String>>::new();
        for site in self.store.sites() {
            let terms = &site.terms;
            let kind = SiteKind {
                chain: terms.scope.chain.clone(),
                secrets_of: terms.secrets_of.clone(),
                has_groups: !terms.scope.groups.is_empty(),
                has_namespace: terms.scope.namespace.is_some(),
                has_public_files: self.gets_public_files(&site),
            };
            let added = limits_by_kind.entry(kind).or_insert_with_key(|kind| {
                let known = limits_with(terms, before, kind.has_public_files);
                let mut added = limits_with(terms, after, kind.has_public_files);
                added.retain(|limit| is_new_danger(limit, &known, before));
                added
            });
            for limit in added {
                sites_by_limit
                    .entry(limit.to_string())
                    .or_default()
                    .push(site.name.clone());
            }
        }
        let consequence = |(limit, names): (String, Vec<String>)| Consequence::LimitsSites {
            sites: some_sites(&names),
            limit,
        };
        sites_by_limit.into_iter().map(consequence).collect()
    }
}

/// Whether a limit can keep out clients that get in so far.
fn is_new_danger(limit: &SiteLimit, known: &[SiteLimit], before: &[AuthenticatorRecord]) -> bool {
    let Some(old) = known.iter().find(|old| old.id == limit.id && old.cause == limit.cause) else {
        let has_worked = before.iter().any(|record| record.enabled && record.key.id == limit.id);
        return limit.can_break_site() || has_worked && limit.cause == LimitCause::Withheld;
    };
    let blocks_more = limit.blocked.iter().any(|id| !old.blocked.contains(id));
    limit.can_break_site() && (blocks_more || !old.can_break_site())
}

/// Names a few sites, and counts the others.
pub(super) fn some_sites(names: &[String]) -> String {
    const MAX_NAMED: usize = 5;
    let noun = if names.len() == 1 { "the site" } else { "the sites" };
    let named = quoted(names.iter().take(MAX_NAMED).map(String::as_str));
    match names.len().saturating_sub(MAX_NAMED) {
        0 => format!("{noun} {named}"),
        more => format!("{noun} {named} and {more} more"),
    }
}

fn quoted<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let names: Vec<_> = names.into_iter().map(|name| format!("`{name}`")).collect();
    names.join(", ")
}

fn theft_warning(record: &AuthenticatorRecord) -> Option<String> {
    let id = &record.key.id;
    let settings = ParsedSettings::stored(record);
    let setting = |name| settings.json().get(name);
    let has_hmac = record.mechanism == "jwt"
        && setting("algorithm").is_some_and(|algorithm| algorithm == "hmac-based")
        && setting("use_jwks").is_none_or(|uses_key_set| uses_key_set == false);
    if has_hmac {
        return Some(format!(
            "`{id}` has an HMAC secret. A thief who has it from one site can forge tokens for the centre and all sites: \
             prefer public keys"
        ));
    }
    has_secrets(record).then(|| format!("the site gets the secrets of `{id}`"))
}
