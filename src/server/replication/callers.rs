//! Finds the site that a token belongs to.

use std::net::IpAddr;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use portcullis_store::SecretHash;
use portcullis_store::sites::SiteRecord;
use sha2::{Digest as _, Sha256};

use super::services::FeedService;
use crate::admin::centre::tokens::split_token;
use crate::admin::error::AdminError;

/// A site that has shown its token. It can read its own scope, and report its logins.
#[derive(Clone, Debug)]
pub struct SiteCaller {
    name: String,
    pub(super) secret_hash: SecretHash,
    pub(super) address: IpAddr,
}

impl FeedService {
    /// The site that a token belongs to, also a deleted one. Reads memory only.
    pub fn authenticate_site(&self, token: &str, address: IpAddr) -> Option<SiteCaller> {
        let (name, secret) = split_token(token)?;
        let caller = SiteCaller {
            name: name.to_owned(),
            secret_hash: Sha256::digest(secret).into(),
            address,
        };
        self.site_of(&caller).is_ok().then_some(caller)
    }

    /// The record of a site as it is now. Fails if its token has ended since the call began.
    pub(super) fn site_of(&self, caller: &SiteCaller) -> Result<SiteRecord, AdminError> {
        let is_sent = |hash: &SecretHash| verify_slices_are_equal(hash, &caller.secret_hash).is_ok();
        let has_token = |site: &SiteRecord| {
            // A site that still has its previous token must also learn of its deletion.
            let previous = site
                .previous_key
                .filter(|(_, until)| site.is_deleted || self.context.clock.now() < *until);
            site.key.iter().any(is_sent) || previous.is_some_and(|(hash, _)| is_sent(&hash))
        };
        let mut sites = self.context.store.sites_named(&caller.name).into_iter();
        let site = sites.find(has_token);
        site.ok_or_else(|| AdminError::Forbidden("the token of the site was replaced".to_owned()))
    }
}
