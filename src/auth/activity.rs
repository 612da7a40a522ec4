//! What a node reports about its logins: counts by chain, and the latest denials.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use super::{AuthenticatorKey, LoginOutcome, Reason, Timestamp};

const MAX_CHAINS: usize = 256;
const MAX_DENIALS: usize = 50;

/// Logins that were allowed, denied, not found, and that failed.
pub type LoginCounts = [u64; 4];

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LoginActivity {
    /// Since the node has started.
    pub chains: BTreeMap<String, LoginCounts>,
    /// Newest first.
    pub denials: VecDeque<Denial>,
}

/// Equal denials of one client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Denial {
    pub login: DeniedLogin,
    /// Of the last one.
    pub at: Timestamp,
    pub count: u64,
}

/// Names are as the log shows them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeniedLogin {
    pub username: String,
    pub client_id: String,
    /// Whether the names are those that the client has sent.
    pub has_real_names: bool,
    pub listener: String,
    pub peer_host: String,
    pub reason: Reason,
    /// The authenticator that denied or failed. Its id is empty if none knows the client.
    pub step: AuthenticatorKey,
}

impl LoginActivity {
    /// `is_decided`: whether an authenticator has ended the login.
    pub fn count(&mut self, chain: &str, outcome: &LoginOutcome, is_decided: bool) {
        if !self.chains.contains_key(chain) && self.chains.len() < MAX_CHAINS {
            self.chains.insert(chain.to_owned(), LoginCounts::default());
        }
        let Some([allowed, denied, not_found, failed]) = self.chains.get_mut(chain) else {
            return;
        };
        *match outcome {
            LoginOutcome::Allow(_) => allowed,
            LoginOutcome::Deny(reason) if reason.is_failure() => failed,
            LoginOutcome::Deny(_) if is_decided => denied,
            LoginOutcome::Deny(_) => not_found,
            LoginOutcome::Continue(_) => return,
        } += 1;
    }

    pub fn add_denial(&mut self, login: DeniedLogin, at: Timestamp) {
        let earlier = self.denials.iter().position(|denial| denial.login == login);
        let count = earlier
            .and_then(|index| self.denials.remove(index))
            .map_or(1, |denial| denial.count + 1);
        self.denials.push_front(Denial { login, at, count });
        self.denials.truncate(MAX_DENIALS);
    }
}
