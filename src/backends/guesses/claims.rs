//! Chooses the budgets that an attempt draws on.

use portcullis_model::auth::{Timestamp, UserPresence};

use super::attempt::LinkAnswer;
use super::budget::{WITHOUT_WAIT, as_retry};
use super::budget_key::{BudgetKey, GuessTarget, Holder, SHARED_ID};
use super::limiter::GuessLimiter;
use super::visit::{Visit, known_tag};

/// After this many SCRAM clients of a network have failed, its further ones count as retries. One more would make all strangers wait.
const FIRST_PROOFS_OF_NETWORK: usize = WITHOUT_WAIT - 1;
/// One address reaches its number earlier, so that it leaves the rest of its network alone.
const FIRST_PROOFS_OF_ADDRESS: usize = FIRST_PROOFS_OF_NETWORK - 1;

/// The share of an attempt in one budget.
#[derive(Clone, Copy)]
pub(super) struct Claim {
    pub(super) link: usize,
    pub(super) key: BudgetKey,
    pub(super) secret: u64,
    pub(super) state: ClaimState,
    /// Another claim counts the logins that the backend passes on.
    is_only_for_denials: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ClaimState {
    /// The budget has not been asked yet, or has refused.
    Unreserved,
    Reserved,
    /// The budget has counted this password before.
    Repeat,
}

impl Claim {
    /// Whether this answer of the authenticator is a guess in this budget.
    pub(super) fn counts(&self, answer: LinkAnswer) -> bool {
        match (self.key.target(), self.key.holder()) {
            (GuessTarget::BackendMiss, _) => answer == LinkAnswer::NotFound,
            _ if self.is_only_for_denials => answer == LinkAnswer::Wrong,
            (GuessTarget::BackendUser, Holder::Strangers) => answer == LinkAnswer::Wrong,
            _ => matches!(answer, LinkAnswer::Wrong | LinkAnswer::NotFound),
        }
    }
}

/// Returns a tag that is equal for all attempts of one outdated device: the tag of its password or, since proofs never repeat, that of the client.
pub(super) fn repeat_tag(key: BudgetKey, secret: u64) -> u64 {
    if key.holder() == Holder::NewProver {
        key.client
    } else {
        secret
    }
}

/// Collects the claims of one attempt.
pub(super) struct ClaimPlan<'a> {
    pub(super) limiter: &'a GuessLimiter,
    pub(super) is_proof: bool,
    /// The tag of the address, if the attempt is a proof.
    pub(super) prover_address: Option<u64>,
    /// Whether the client may draw on the budget of its network.
    pub(super) trusts_network: bool,
    pub(super) now: Timestamp,
    pub(super) claims: Vec<Claim>,
}

impl ClaimPlan<'_> {
    /// Returns the claims in the order of the chain.
    pub(super) fn claims_for(mut self, visits: &mut [Visit]) -> Vec<Claim> {
        let can_have_user = visits.iter().any(|visit| visit.presence != UserPresence::Absent);
        let had_user = visits.iter().any(Visit::is_known);
        for visit in visits {
            // Such a name is not the client's own, and a whole fleet may send it.
            let is_foreign = can_have_user || (had_user && !visit.is_known());
            if visit.presence == UserPresence::Absent && is_foreign {
                continue;
            }
            if self.is_proof {
                self.claim_for_proof(visit);
            } else {
                self.claim_for_password(visit);
            }
        }
        self.claims
    }

    fn claim_for_password(&mut self, visit: &Visit) {
        if let Some(client) = known_tag(visit.client) {
            self.claim(visit, key_of(visit, Holder::Client, client), visit.secret);
            if visit.presence == UserPresence::Remote {
                self.claim_misses_apart(visit, client);
            }
            return;
        }
        if let Some(network) = self.network_key(visit) {
            return self.claim(visit, network, visit.secret);
        }
        let key = match known_tag(visit.passer) {
            Some(passer) => key_of(visit, Holder::Client, passer),
            None => key_of(visit, Holder::Strangers, SHARED_ID),
        };
        self.claim(visit, key, visit.secret);
        if visit.presence == UserPresence::Remote {
            let misses = BudgetKey::new(visit.name, GuessTarget::BackendMiss, Holder::Strangers, visit.scope);
            self.claim(visit, misses, visit.secret);
        }
    }

    /// A backend with a fault answers as for an unknown user, and must not lock its devices out for a day.
    fn claim_misses_apart(&mut self, visit: &Visit, client: u64) {
        if let Some(denials) = self.claims.last_mut() {
            denials.is_only_for_denials = true;
        }
        let misses = BudgetKey::new(
            visit.name,
            GuessTarget::BackendMiss,
            Holder::Returning,
            client ^ visit.scope,
        );
        self.claim(visit, misses, visit.secret);
    }

    /// A node cannot see that two proofs come from the same password. So it recognises an outdated device by its ID, or, if that
    /// changes, by a series of clients at one address or in one network that fail and never come back.
    fn claim_for_proof(&mut self, visit: &mut Visit) {
        if let Some(client) = known_tag(visit.client) {
            return self.claim(visit, key_of(visit, Holder::Prover, client), visit.secret);
        }
        if let Some(client) = visit.client {
            let own = key_of(visit, Holder::NewProver, client.tag);
            self.claim(visit, own, visit.secret);
            visit.is_retry = self.count(own) > 0;
        }
        if !visit.is_retry
            && let Some(network) = self.network_key(visit)
        {
            return self.claim(visit, network, visit.secret);
        }
        let is_retry = self.claim_for_origins(visit);
        let secret = if is_retry { as_retry(visit.secret) } else { visit.secret };
        self.claim(visit, key_of(visit, Holder::Strangers, SHARED_ID), secret);
    }

    /// Counts a SCRAM client for its address and its network. Returns whether its proof counts as a retry.
    fn claim_for_origins(&mut self, visit: &Visit) -> bool {
        let client = visit.client.map_or(visit.secret, |client| client.tag);
        let origins = [
            (self.prover_address, FIRST_PROOFS_OF_ADDRESS),
            (visit.network.map(|network| network.tag), FIRST_PROOFS_OF_NETWORK),
        ];
        for (origin, first_proofs) in origins {
            let Some(origin) = origin else {
                continue;
            };
            let key = key_of(visit, Holder::Origin, origin);
            if visit.is_retry {
                // The client has come back, so its ID does not change.
                self.limiter.withdraw(key, client);
                continue;
            }
            self.claim(visit, key, client);
            if self.count(key) >= first_proofs {
                return true;
            }
        }
        visit.is_retry
    }

    fn network_key(&self, visit: &Visit) -> Option<BudgetKey> {
        if !self.trusts_network {
            return None;
        }
        let network = known_tag(visit.network)?;
        Some(key_of(visit, Holder::Network, network))
    }

    fn count(&self, key: BudgetKey) -> usize {
        self.limiter.budgets(key.name).count(key, self.now)
    }

    fn claim(&mut self, visit: &Visit, key: BudgetKey, secret: u64) {
        self.claims.push(Claim {
            link: visit.link,
            key,
            secret,
            state: ClaimState::Unreserved,
            is_only_for_denials: false,
        });
    }
}

fn key_of(visit: &Visit, holder: Holder, id: u64) -> BudgetKey {
    match visit.presence {
        UserPresence::Stored => BudgetKey::new(visit.name, GuessTarget::StoredUser, holder, id),
        UserPresence::Remote => BudgetKey::new(visit.name, GuessTarget::BackendUser, holder, id),
        UserPresence::Absent => BudgetKey::new(visit.name, GuessTarget::NoUser, holder, id ^ visit.scope),
    }
}
