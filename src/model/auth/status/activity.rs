//! What a node reports about its logins: counts by chain, the latest denials, and the first logins of brokers.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::auth::{AuthenticatorKey, BoundedTable, LoginOutcome, LoginStep, Reason, Timestamp, TopicDenial};

const MAX_CHAINS: usize = 256;
const MAX_DENIALS: usize = 50;
const MAX_FIRST_LOGINS: usize = 16;

/// Logins that were allowed, denied, not found, and that failed.
pub type LoginCounts = [u64; 4];

/// The parts of a [`LoginActivity`] that release 0.1.0 does not know.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct LoginDetails {
    steps_of_denials: Vec<Arc<[LoginStep]>>,
    first_logins: VecDeque<FirstLogin>,
    namespaces_of_denials: Vec<String>,
}

/// The logins of a node, in the encoding of release 0.1.0. The skipped fields are sent as [`LoginDetails`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LoginActivity {
    /// The logins of each chain since the node has started.
    pub chains: BTreeMap<String, LoginCounts>,
    /// The newest denial comes first.
    pub denials: VecDeque<Denial>,
    /// Each broker has one entry, and the newest comes first.
    #[serde(skip)]
    pub first_logins: VecDeque<FirstLogin>,
    /// These have their own field in a report, and only the reporting node has them here.
    #[serde(skip)]
    pub topics: Vec<TopicDenial>,
}

/// The first login from a broker or proxy that this node has allowed, or until then the last one that it has denied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FirstLogin {
    /// The id of the broker's API key, or `nats`.
    pub broker: String,
    pub at: Timestamp,
    /// The user name or client ID, as the log shows it.
    pub client: String,
    pub denial: Option<DeniedLogin>,
}

/// Equal denials of one client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Denial {
    pub login: DeniedLogin,
    /// The time of the last denial.
    pub at: Timestamp,
    pub count: u64,
    /// The steps of the last denial.
    #[serde(skip)]
    pub steps: Arc<[LoginStep]>,
}

/// A denied login, with its names as the log shows them.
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
    #[serde(skip)]
    pub namespace: String,
}

impl LoginActivity {
    /// Counts a login. `is_decided` says whether an authenticator has ended the login.
    pub fn count(&mut self, chain: &str, outcome: &LoginOutcome, is_decided: bool) {
        let Some([allowed, denied, not_found, failed]) = self.counts_of(chain) else {
            return;
        };
        let counter = match outcome {
            LoginOutcome::Allow(_) => allowed,
            LoginOutcome::Deny(reason) if reason.is_failure() => failed,
            LoginOutcome::Deny(_) if is_decided => denied,
            LoginOutcome::Deny(_) => not_found,
            LoginOutcome::Continue(_) => return,
        };
        *counter += 1;
    }

    /// Counts a login that a broker has allowed by itself.
    pub fn count_allowed(&mut self, chain: &str) {
        if let Some([allowed, ..]) = self.counts_of(chain) {
            *allowed += 1;
        }
    }

    fn counts_of(&mut self, chain: &str) -> Option<&mut LoginCounts> {
        if self.chains.contains_key(chain) {
            return self.chains.get_mut(chain);
        }
        // Deleted chains keep their counts. Further ones share a row without a name, so that the sum stays right.
        let is_full = BoundedTable::CountedChains.overflows(self.chains.len() + 1, MAX_CHAINS);
        let row = if is_full { "" } else { chain };
        Some(self.chains.entry(row.to_owned()).or_default())
    }

    pub fn add_denial(&mut self, login: DeniedLogin, at: Timestamp, steps: Arc<[LoginStep]>) {
        let earlier = self.denials.iter().position(|denial| denial.login == login);
        let count = earlier
            .and_then(|index| self.denials.remove(index))
            .map_or(1, |denial| denial.count + 1);
        self.denials.push_front(Denial {
            login,
            at,
            count,
            steps,
        });
        self.denials.truncate(MAX_DENIALS);
    }

    pub fn add_first_login(&mut self, login: FirstLogin) {
        self.first_logins.retain(|other| other.broker != login.broker);
        self.first_logins.push_front(login);
        self.first_logins.truncate(MAX_FIRST_LOGINS);
    }

    pub fn details(&self) -> LoginDetails {
        let steps = self.denials.iter().map(|denial| Arc::clone(&denial.steps));
        let namespaces = self.denials.iter().map(|denial| denial.login.namespace.clone());
        LoginDetails {
            steps_of_denials: steps.collect(),
            first_logins: self.first_logins.clone(),
            namespaces_of_denials: namespaces.collect(),
        }
    }

    pub fn add_details(&mut self, details: LoginDetails) {
        for (denial, steps) in self.denials.iter_mut().zip(details.steps_of_denials) {
            denial.steps = steps;
        }
        for (denial, namespace) in self.denials.iter_mut().zip(details.namespaces_of_denials) {
            denial.login.namespace = namespace;
        }
        self.first_logins = details.first_logins;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::StepVerdict;

    #[test]
    fn the_sum_has_the_logins_of_all_chains_that_have_ever_existed() {
        let mut activity = LoginActivity::default();
        (0..1000).for_each(|chain| activity.count_allowed(&chain.to_string()));
        assert_eq!(activity.chains.len(), MAX_CHAINS + 1);
        assert_eq!(activity.chains.values().flatten().sum::<u64>(), 1000);
    }

    #[test]
    fn steps_travel_beside_the_encoding_of_the_first_release() {
        let login = DeniedLogin {
            username: "ann".into(),
            client_id: String::new(),
            has_real_names: true,
            listener: String::new(),
            peer_host: String::new(),
            reason: Reason::UnknownUser,
            step: AuthenticatorKey::default(),
            namespace: Default::default(),
        };
        let step = LoginStep {
            authenticator: "db".into(),
            verdict: StepVerdict::NotFound,
            reason: Some(Reason::UnknownUser),
            detail: String::new(),
            took: Default::default(),
            times: Default::default(),
        };
        let mut activity = LoginActivity::default();
        activity.add_denial(login, Timestamp(7), Arc::new([step]));
        let bytes = postcard::to_vec(&activity).unwrap();
        assert_eq!(bytes, b"\0\x01\x03ann\0\x01\0\0\x03\0\0\x07\x01");
        let mut received: LoginActivity = postcard::from_bytes(&bytes).unwrap();
        assert!(received.denials[0].steps.is_empty());
        received.add_details(postcard::from_bytes(&postcard::to_vec(&activity.details()).unwrap()).unwrap());
        assert_eq!(received.denials, activity.denials);
    }
}
