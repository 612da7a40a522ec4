//! Issues the leases with which a broker decides about messages by itself.

use portcullis_model::auth::{ClientIdentity, ClientRules, SourcePurpose};

use super::request::LoginRequest;
use super::service::{LoginError, LoginService};
use crate::permissions::Lease;

/// A lease, and the state that it comes from.
pub(crate) struct IssuedLease {
    pub(crate) lease: Lease,
    /// The lease reflects at least the changes up to this revision.
    pub(crate) revision: u64,
    /// See [`LoginService::lease_epoch`].
    pub(crate) epoch: String,
}

impl LoginService {
    /// The rules of a client that has just logged in, for a broker that cannot ask later.
    pub(crate) async fn rules_for_connection(
        &self,
        request: &LoginRequest,
        authenticator: &str,
        identity: &ClientIdentity,
    ) -> ClientRules {
        let mut rules = self.rules_at_login(&request.credentials, authenticator, identity);
        rules
            .list_sources(SourcePurpose::Connection, self.decider().source_call(request))
            .await;
        rules
    }

    /// Revisions can be compared only within an epoch. A restore begins a new one, because it replaces the key of tickets.
    pub(crate) fn lease_epoch(&self) -> Option<String> {
        Some(self.caches.memory.key(&self.store)?.id.clone())
    }

    /// Call this before a series of leases for clients without tickets, which can just have logged in at another node.
    pub(crate) async fn fetch_new_logins(&self) {
        self.caches.fetch_logins(&self.cluster, &self.store).await;
    }

    /// Issues the lease of a client that is given like an authorization without topics. It counts and logs nothing.
    ///
    /// Returns `None` if the broker must ask about the client's next message.
    pub(crate) async fn lease(
        &self,
        mut request: LoginRequest,
        is_offline: bool,
    ) -> Result<Option<IssuedLease>, LoginError> {
        let Some(epoch) = self.lease_epoch() else {
            return Ok(None);
        };
        let (chain, freshness) = match self.admit(&mut request).await {
            Ok(admitted) => admitted,
            Err(error @ LoginError::Undecided { .. }) => return Err(error),
            Err(LoginError::Invalid(_) | LoginError::OtherChain { .. } | LoginError::OtherNamespace(_)) => {
                return Ok(None);
            }
        };
        let decider = self.decider();
        let mut client = decider.permissions(&request, &chain, is_offline);
        // The client has logged in at a node that is ahead.
        if client.login_revision > freshness.revision {
            return Ok(None);
        }
        if client.has_sources() {
            Box::pin(client.list_sources(decider.source_call(&request))).await;
        }
        Ok(Some(IssuedLease {
            lease: client.lease(&chain, decider.view(&request.credentials)),
            revision: freshness.revision,
            epoch,
        }))
    }
}
