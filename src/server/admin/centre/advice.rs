//! Warns an admin of what works differently at a site, and of what a thief would find there.

use portcullis_backends::{LinkAtSite, ParsedSettings, SiteLimit, site_limits};
use portcullis_client::pb::v1 as pb;
use portcullis_model::auth::{AuthenticatorRecord, Feature, UserOwner};
use portcullis_store::UserSet;
use portcullis_store::sites::{SiteRecord, SiteScope, SiteTerms};

use super::service::CentreService;
use crate::admin::grammar::{quoted, some_sites};
use crate::admin::hidden_secrets::has_secrets;

/// The limits that a site with these terms has, or can get with further users.
pub(in crate::admin) fn limits_with(
    terms: &SiteTerms,
    authenticators: &[AuthenticatorRecord],
    has_public_files: bool,
) -> Vec<SiteLimit> {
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
pub(in crate::admin) struct SiteKind {
    pub(in crate::admin) chain: String,
    pub(in crate::admin) secrets_of: Vec<String>,
    pub(in crate::admin) has_groups: bool,
    pub(in crate::admin) has_namespace: bool,
    pub(in crate::admin) has_public_files: bool,
}

impl CentreService {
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
        let has_public_files = self
            .context
            .store
            .site(name)
            .is_none_or(|site| self.gets_public_files(&site));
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
        if !namespace.is_empty() && owners().all(|owner| self.context.store.users_of(&owner) == 0) {
            warnings.push(format!("the namespace `{namespace}` has no user yet"));
        }
        for group in &terms.scope.groups {
            if owners().all(|owner| self.context.store.count_members(&owner, UserSet::Group(group)) == 0) {
                warnings.push(format!("the group `{group}` has no member yet"));
            }
        }
        warnings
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
        if let Some(sites) = names_of(self.context.store.deleted_sites()) {
            sentences.push(format!("This has also deleted {sites}."));
        }
        // A cluster that is not finalised keeps them.
        if let Some(sites) = names_of(self.context.store.sites()) {
            sentences.push(format!(
                "The users of a later tenant with this name would go to {sites}: run `portcullis site delete`."
            ));
        }
        sentences
    }

    pub(in crate::admin) fn gets_public_files(&self, site: &SiteRecord) -> bool {
        let of_site = self
            .machines_of(site)
            .first()
            .map_or(u32::MAX, |contact| contact.cluster_version);
        Feature::UnattendedSites.is_in(self.version_with_site(of_site))
    }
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

/// The fields of a site that an admin decides.
pub(crate) fn declared_site(name: &str, terms: &SiteTerms) -> pb::Site {
    let SiteScope {
        chain,
        namespace,
        groups,
    } = terms.scope.clone();
    pb::Site {
        name: name.to_owned(),
        chain,
        namespace: namespace.unwrap_or_default(),
        groups,
        secrets_of: terms.secrets_of.clone(),
        max_offline: Some(terms.max_offline().into()),
        ..pb::Site::default()
    }
}
