//! Decides whether a client may publish or subscribe.

use std::sync::atomic::Ordering;

use super::request::LoginRequest;
use super::service::{LoginError, LoginService};
use crate::auth::{ClientRules, Permission};
use crate::cluster::Freshness;

/// What a broker checks by itself, so that an authorization can allow more.
#[derive(Clone, Copy, Debug, Default)]
pub struct BrokerChecks {
    /// It asks about each delivery, so a subscription needs only some permitted topics.
    pub filters_deliveries: bool,
    /// The client's connection has ended. The broker asks for its will, or for a queue that it checks again after the next login. So the
    /// rules of an expired token still apply.
    pub is_offline: bool,
}

impl LoginService {
    /// Decides each access of the request. Of its credentials, only the listener and the names matter.
    pub async fn authorize(&self, request: LoginRequest) -> Result<(Vec<Permission>, Freshness), LoginError> {
        self.authorize_with(request, BrokerChecks::default()).await
    }

    /// Like [`Self::authorize`], for a broker with further checks.
    pub async fn authorize_with(
        &self,
        mut request: LoginRequest,
        checks: BrokerChecks,
    ) -> Result<(Vec<Permission>, Freshness), LoginError> {
        let (chain, freshness) = self.admit(&mut request).await?;
        let names = request.credentials.names();
        let rules = self.decider().rules(&request, &chain, checks.is_offline);
        let permissions = request.accesses.iter().map(|access| {
            let mut permission = rules.decide(access, names);
            if checks.filters_deliveries && permission.denial.is_some() && rules.allows_part_of(access, names) {
                permission.denial = None;
            }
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
        Ok((self.decider().rules(request, &chain, false), freshness))
    }
}
