//! Decides whether a client may publish or subscribe.

use std::sync::atomic::Ordering;

use super::service::{LoginError, LoginRequest, LoginService};
use crate::auth::{ClientRules, Permission};
use crate::cluster::Freshness;

impl LoginService {
    /// Decides each access of the request. Of its credentials, only the listener and the names matter.
    pub async fn authorize(&self, mut request: LoginRequest) -> Result<(Vec<Permission>, Freshness), LoginError> {
        let (rules, freshness) = self.client_rules(&mut request).await?;
        let permissions = request.accesses.iter().map(|access| {
            let permission = rules.decide(access, request.credentials.names());
            if permission.denial.is_some() {
                self.authorizations.denied.fetch_add(1, Ordering::Relaxed);
                self.log
                    .record_denied_access(&request.credentials, access, &permission, self.clock.instant());
            } else {
                self.authorizations.allowed.fetch_add(1, Ordering::Relaxed);
            }
            permission
        });
        Ok((permissions.collect(), freshness))
    }

    /// The rules of a client that has logged in earlier.
    pub async fn client_rules(&self, request: &mut LoginRequest) -> Result<(ClientRules, Freshness), LoginError> {
        let (chain, freshness) = self.admit(request).await?;
        let sources = self.rule_sources(&request.credentials.listener, &chain);
        Ok((sources.find(request.credentials.names()), freshness))
    }
}
