//! Warns an admin of what works differently at a site, and of what a thief would find there.

use portcullis_backends::{ParsedSettings, named_secrets, user_source};
use portcullis_model::auth::{ANONYMOUS, AuthenticatorFeed as _, AuthenticatorRecord, UserKind, UserOwner};
use portcullis_store::UserSet;
use portcullis_store::sites::{SiteRecord, SiteTerms};

use crate::admin::authenticators::secrets::has_secrets;
use crate::admin::handle::Admin;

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
        for (position, record) in enabled.iter().enumerate() {
            let later = enabled.iter().skip(position + 1).copied();
            let later: Vec<_> = later.filter(|other| !other.is_rule_source()).collect();
            if has_secrets(record) && !terms.secrets_of.contains(&record.key.id) {
                warnings.push(withheld_warning(name, record, &later));
                continue;
            }
            warnings.extend(theft_warning(record));
            warnings.extend(backend_warnings(record));
            if !scope.groups.is_empty() {
                warnings.extend(outsider_warning(record, &later));
            }
        }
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

    /// Warns of an authenticator that keeps clients out at sites which do not get its secrets.
    pub(crate) fn withheld_at_sites_warning(&self, record: &AuthenticatorRecord) -> Option<String> {
        if !self.store.is_centre() || !record.enabled || !has_secrets(record) {
            return None;
        }
        let mut from_own = self
            .store
            .authenticators()
            .into_iter()
            .skip_while(|other| other.key != record.key);
        let is_later = |other: AuthenticatorRecord| {
            other.key.chain == record.key.chain && other.key != record.key && other.enabled && !other.is_rule_source()
        };
        if !record.is_rule_source() && (!record.precondition.is_empty() || !from_own.any(is_later)) {
            return None;
        }
        let lacks_it = |site: &SiteRecord| {
            site.terms.scope.chain == record.key.chain && !site.terms.secrets_of.contains(&record.key.id)
        };
        let sites = self.store.sites().into_iter().filter(lacks_it);
        let names: Vec<_> = sites.map(|site| site.name).collect();
        (!names.is_empty()).then(|| {
            format!(
                "its secrets do not go to {}, so it fails there, and nothing after it allows: see `portcullis site get`",
                some_sites(&names)
            )
        })
    }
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

fn ids(records: &[&AuthenticatorRecord]) -> String {
    quoted(records.iter().map(|record| record.key.id.as_str()))
}

fn withheld_warning(site: &str, record: &AuthenticatorRecord, later: &[&AuthenticatorRecord]) -> String {
    let id = &record.key.id;
    let effect = if record.is_rule_source() {
        ", and no topic that reaches it is allowed".to_owned()
    } else if later.is_empty() {
        String::new()
    } else {
        format!(", and no client that reaches it gets to {}", ids(later))
    };
    format!(
        "the site does not get the secrets of `{id}`, so that fails there{effect}. To send them, name it in \
         `portcullis site update {site} --secrets-of`"
    )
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

fn backend_warnings(record: &AuthenticatorRecord) -> Vec<String> {
    let id = &record.key.id;
    let mut warnings = Vec::new();
    let named = named_secrets(&record.settings);
    if !named.is_empty() {
        let names = quoted(named.iter().map(|secret| secret.name.as_str()));
        warnings.push(format!("`{id}` reads {names} on each node: give the site its own copy"));
    }
    if !ParsedSettings::stored(record).is_remote() {
        return warnings;
    }
    warnings.push(if record.mechanism == "jwt" {
        format!("the site fetches the keys of `{id}` itself, and keeps them for the `max_stale` of that authenticator")
    } else {
        format!("`{id}` asks a server. While the site cannot reach that, nothing after `{id}` allows")
    });
    warnings
}

/// A name that the site does not know can be that of a user in another group.
fn outsider_warning(record: &AuthenticatorRecord, later: &[&AuthenticatorRecord]) -> Option<String> {
    let id = &record.key.id;
    let users = user_source(record)?;
    if users.is_optional {
        return Some(format!(
            "while `{id}` has a user outside the scope, the site admits no certificate without a user"
        ));
    }
    let gets_same_clients = |other: &&&AuthenticatorRecord| match users.kind {
        UserKind::Password => !["scram", "certificate", ANONYMOUS].contains(&other.mechanism.as_str()),
        UserKind::Scram => other.mechanism == "scram",
        UserKind::Certificate => other.mechanism == "certificate",
    };
    let blocked: Vec<_> = later.iter().filter(gets_same_clients).copied().collect();
    if blocked.is_empty() || !record.precondition.is_empty() {
        return None;
    }
    Some(format!(
        "while `{id}` has a user outside the scope, the site denies each name that is unknown there, so such clients do not \
         get to {}. Change the order of the chain, or give `{id}` a precondition",
        ids(&blocked)
    ))
}
