//! Decides whether a client that is connected must be disconnected.

use portcullis_model::fields::Violation;

use super::authorize::BrokerChecks;
use super::request::LoginRequest;
use super::service::{LoginError, LoginService};
use crate::permissions::Standing;

/// The limit of clients in one request.
pub const MAX_CHECKED_CLIENTS: usize = 1000;

/// A client that must be disconnected.
pub(crate) struct RevokedClient {
    pub(crate) position: u32,
    /// A new login would give it its rights again.
    pub(crate) must_log_in: bool,
    pub(crate) has_lost_authenticator: bool,
}

impl LoginService {
    /// Refuses a request with more than [`MAX_CHECKED_CLIENTS`].
    pub fn check_client_count(count: usize) -> Result<(), LoginError> {
        if count > MAX_CHECKED_CLIENTS {
            return Err(LoginError::Invalid(vec![Violation::new(
                "clients",
                format!("must have at most {MAX_CHECKED_CLIENTS} entries"),
            )]));
        }
        Ok(())
    }

    /// The positions of the clients that must be disconnected. Each is given like an authorization without topics.
    /// A client is disconnected if its standing is at least as bad as `limit`.
    pub async fn revoked_clients(&self, clients: Vec<LoginRequest>, limit: Standing) -> Result<Vec<u32>, LoginError> {
        let revoked = self.find_revoked(clients, limit).await?;
        Ok(revoked.iter().map(|client| client.position).collect())
    }

    /// Like [`Self::revoked_clients`], and says which of them only have to log in again.
    pub(crate) async fn find_revoked(
        &self,
        clients: Vec<LoginRequest>,
        limit: Standing,
    ) -> Result<Vec<RevokedClient>, LoginError> {
        Self::check_client_count(clients.len())?;
        let mut revoked = Vec::new();
        for (position, mut client) in (0..).zip(clients) {
            match self.answer(&mut client, BrokerChecks::default()).await {
                Ok(answer) if answer.client.standing >= limit => revoked.push(RevokedClient {
                    position,
                    must_log_in: answer.client.must_log_in(),
                    has_lost_authenticator: answer.client.has_lost_authenticator(),
                }),
                Ok(_) => {}
                Err(error @ LoginError::Undecided { .. }) => return Err(error),
                // This caller cannot have admitted such a client, and it must not keep the others from being checked.
                Err(LoginError::Invalid(_) | LoginError::OtherChain { .. } | LoginError::OtherNamespace(_)) => {}
            }
        }
        Ok(revoked)
    }
}
