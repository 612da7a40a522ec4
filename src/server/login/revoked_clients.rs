//! Decides whether a client that is connected must be disconnected.

use std::fmt;

use super::client_rules::{FoundUser, RuleSources};
use super::removals::Moment;
use super::request::LoginRequest;
use super::service::{LoginError, LoginService};
use crate::auth::{AuthenticatorKey, Timestamp};
use crate::fields::Violation;

/// In one request.
pub const MAX_CHECKED_CLIENTS: usize = 1000;

/// What a broker knows of the login of a connected client. Each part can be missing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PastLogin {
    /// That the deciding node had applied.
    pub revision: Option<u64>,
    pub at: Option<Timestamp>,
    pub authenticator: String,
    /// The name that its token or certificate has proved.
    pub subject: String,
}

impl PastLogin {
    /// Reads what [`fmt::Display`] has written. Other text says nothing.
    pub fn parse(text: &str) -> Self {
        let mut parts = text.splitn(3, ' ');
        let revision = parts.next().and_then(|revision| revision.parse().ok());
        let mut next = || parts.next().unwrap_or_default().to_owned();
        Self {
            revision,
            at: None,
            authenticator: next(),
            subject: next(),
        }
    }

    fn is_before(&self, (revision, at): Moment) -> bool {
        self.revision
            .map_or_else(|| self.at.is_some_and(|login| login < at), |login| login < revision)
    }
}

/// For a broker that keeps it with the connection. The id of an authenticator has no space.
impl fmt::Display for PastLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} {} {}",
            self.revision.unwrap_or_default(),
            self.authenticator,
            self.subject
        )
    }
}

impl RuleSources<'_> {
    /// Whether the credential of a login was revoked after it, even if its user can log in again.
    pub(super) fn is_revoked_since(&self, login: &PastLogin, user: Option<&FoundUser<'_>>) -> bool {
        if login.revision.is_none() && login.at.is_none() {
            return false;
        }
        let is_later = |moment: Option<&Moment>| moment.is_some_and(|moment| login.is_before(*moment));
        let Some(FoundUser { link, name, record }) = user else {
            let is_own = |key: &AuthenticatorKey| {
                key.chain == self.chain.name && [&key.id, ""].contains(&login.authenticator.as_str())
            };
            return self.removals(|index| {
                index
                    .revoked_authenticators
                    .iter()
                    .any(|(key, moment)| is_own(key) && is_later(Some(moment)))
            });
        };
        // Each revocation of a user that exists has changed it.
        login.is_before((record.revision, record.updated_at))
            && self.removals(|index| {
                let authenticator = AuthenticatorKey {
                    chain: self.chain.name.clone(),
                    id: link.id.clone(),
                };
                let owner = authenticator.in_namespace(name.namespace);
                let moments = [
                    index.revoked_users.get(&owner.user(name.user_id)),
                    index.revoked_owners.get(&owner),
                    index.revoked_owners.get(&authenticator),
                    index.revoked_authenticators.get(&authenticator),
                    index.oldest.as_ref(),
                ];
                moments.into_iter().any(is_later)
            })
    }
}

impl LoginService {
    /// The positions of the clients that must be disconnected. Each is given like an authorization without topics.
    pub async fn revoked_clients(&self, clients: Vec<LoginRequest>) -> Result<Vec<u32>, LoginError> {
        if clients.len() > MAX_CHECKED_CLIENTS {
            return Err(LoginError::Invalid(vec![Violation::new(
                "clients",
                format!("must have at most {MAX_CHECKED_CLIENTS} entries"),
            )]));
        }
        let mut revoked = Vec::new();
        for (position, mut client) in (0..).zip(clients) {
            match self.client_rules(&mut client).await {
                Ok((rules, _)) => revoked.extend(rules.blocked.map(|_| position)),
                Err(error @ LoginError::Undecided { .. }) => return Err(error),
                // This caller cannot have admitted such a client, and it must not keep the others from being checked.
                Err(LoginError::Invalid(_) | LoginError::OtherChain { .. } | LoginError::OtherNamespace(_)) => {}
            }
        }
        Ok(revoked)
    }
}
