//! Decides whether a client that is connected must be disconnected.

use portcullis_model::fields::Violation;

use super::authorize::BrokerChecks;
use super::request::LoginRequest;
use super::service::{LoginError, LoginService};

/// The limit of clients in one request.
pub const MAX_CHECKED_CLIENTS: usize = 1000;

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
    pub async fn revoked_clients(&self, clients: Vec<LoginRequest>) -> Result<Vec<u32>, LoginError> {
        Self::check_client_count(clients.len())?;
        let mut revoked = Vec::new();
        for (position, mut client) in (0..).zip(clients) {
            match self.answer(&mut client, BrokerChecks::default()).await {
                Ok(answer) if answer.client.cut_off().is_some() => revoked.push(position),
                Ok(_) => {}
                Err(error @ LoginError::Undecided { .. }) => return Err(error),
                // This caller cannot have admitted such a client, and it must not keep the others from being checked.
                Err(LoginError::Invalid(_) | LoginError::OtherChain { .. } | LoginError::OtherNamespace(_)) => {}
            }
        }
        Ok(revoked)
    }
}
