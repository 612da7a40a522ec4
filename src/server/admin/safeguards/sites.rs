//! Finds what a change of the authenticators does at sites.

use std::collections::BTreeMap;

use portcullis_backends::{LimitCause, SiteLimit};
use portcullis_model::auth::AuthenticatorRecord;

use super::Consequence;
use super::service::SafeguardService;
use crate::admin::centre::advice::{SiteKind, limits_with};
use crate::admin::grammar::some_sites;

impl SafeguardService {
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
        for site in self.context.store.sites() {
            let terms = &site.terms;
            let kind = SiteKind {
                chain: terms.scope.chain.clone(),
                secrets_of: terms.secrets_of.clone(),
                has_groups: !terms.scope.groups.is_empty(),
                has_namespace: terms.scope.namespace.is_some(),
                has_public_files: self.centre.gets_public_files(&site),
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
