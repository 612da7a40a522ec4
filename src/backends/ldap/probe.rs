//! Finds mistakes in the settings with which a directory answers every search, but no client can log in.

use std::sync::atomic::Ordering;

use portcullis_model::auth::ProviderError;

use super::connection::{NO_SUCH_OBJECT, SUCCESS};
use super::entry::LdapEntry;
use super::lookup::LdapLookup;
use super::query::LdapQuery;
use crate::lookups::account::bad_response;

impl LdapLookup {
    /// Runs the search for an unknown user, and checks that the constant part of the base exists.
    pub(super) async fn check_base(&self) -> Result<(), ProviderError> {
        let template = &self.settings.query;
        let Some(example) = template.example() else {
            return Ok(());
        };
        let base = template.constant_base();
        let is_constant = example.base == base;
        let found = self.search(example).await?;
        if found.result.rc != NO_SUCH_OBJECT {
            found.single()?;
            return Ok(());
        }
        if !is_constant {
            // The user that searches may see the entries of clients, but not the one above them.
            if base.is_empty() || self.has_found.load(Ordering::Relaxed) {
                return Ok(());
            }
            let Some(parent) = LdapQuery::entry(&base) else {
                return Ok(());
            };
            if self.search(parent).await?.result.rc != NO_SUCH_OBJECT {
                return Ok(());
            }
        }
        Err(bad_response(format!(
            "the directory has no `{base}`, or `username` may not search it: check `base_dn`"
        )))
    }

    /// Fails if the method is `hash`, and the directory has clients but shows the password of none.
    pub(super) async fn check_passwords(&self) -> Result<(), ProviderError> {
        let Some(attribute) = &self.settings.method.password_attribute else {
            return Ok(());
        };
        let base = self.settings.query.constant_base();
        let all = self.settings.query.filter_for_all();
        let is_client =
            |entry: &LdapEntry| !is_same_dn(&entry.dn, &self.settings.username) && !is_same_dn(&entry.dn, &base);
        let mut has_clients = false;
        // The first entries can be clients without a password.
        for filter in [all.clone(), format!("(&{all}({attribute}=*))")] {
            let Some(query) = LdapQuery::new(&base, &filter) else {
                return Ok(());
            };
            let found = self.search(query).await?;
            let clients: Vec<_> = found.entries.iter().filter(|entry| is_client(entry)).collect();
            has_clients |= !clients.is_empty();
            // A server can refuse a search that no index serves.
            let is_refused = found.entries.is_empty() && found.result.rc != SUCCESS;
            if !has_clients || is_refused || clients.iter().any(|entry| !entry.values(attribute).is_empty()) {
                return Ok(());
            }
        }
        Err(bad_response(format!(
            "no entry shows `{attribute}`: allow `username` to read it, or set `method.type` to `bind`"
        )))
    }
}

fn is_same_dn(one: &str, other: &str) -> bool {
    one.replace(' ', "").eq_ignore_ascii_case(&other.replace(' ', ""))
}
