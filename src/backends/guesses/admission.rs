//! Reserves the guesses of an attempt, and decides how far along the chain it may go.

use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use portcullis_model::auth::{GuessLimit, GuessRefusal, Reason, UserPresence};
use tokio::time::timeout_at;

use super::attempt::{Attempt, AttemptResult, LinkName};
use super::budget_key::{GuessTarget, Holder};
use super::budgets::Admission;
use super::claims::{Claim, ClaimPlan, ClaimState};
use super::limiter::GuessLimiter;
use super::reservation::GuessReservation;
use super::tags::{is_token, parse_address};
use super::visit::known_tag;

const MIN_RETRY_AFTER: Duration = Duration::from_millis(1);

/// Clients with a new ID have used up the budget of their network.
struct NetworkUsedUp;

/// Lowers the number of waiting attempts when it is dropped.
struct WaitingAttempt<'a>(&'a AtomicUsize);

impl Drop for WaitingAttempt<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

impl GuessLimiter {
    /// Reserves a guess for each name whose password the chain can compare. `names` are in the order of the chain.
    pub async fn admit<'n>(
        &self,
        attempt: &Attempt<'_>,
        names: impl Iterator<Item = LinkName<'n>>,
        limits: GuessLimit,
    ) -> GuessReservation<'_> {
        let mut reservation = GuessReservation::new(self, limits);
        if is_token(attempt.secret) {
            return reservation;
        }
        let address = parse_address(attempt.address);
        for name in names {
            // A token in place of the name is as hard to guess as one in place of the password.
            if name.presence != UserPresence::Stored && is_token(name.name.text.as_bytes()) {
                continue;
            }
            reservation
                .visits
                .push(self.visit(attempt, &name, address, reservation.started));
            if name.presence == UserPresence::Stored {
                break;
            }
        }

        let prover_address = match address {
            Some(address) if attempt.is_proof => Some(self.address_tag(address)),
            _ => None,
        };
        // If the budget of its network is used up, the client tries again as a stranger.
        for trusts_network in [true, false] {
            reservation.choose_claims(ClaimPlan {
                limiter: self,
                is_proof: attempt.is_proof,
                prover_address,
                trusts_network,
                now: reservation.started,
                claims: Vec::new(),
            });
            match reservation.reserve(attempt.deadline).await {
                Ok(()) => break,
                Err(NetworkUsedUp) => reservation.release_all(),
            }
        }

        if !reservation.is_known && !attempt.is_address_exempt && limits.address > 0 {
            reservation.address = address.map(|address| self.counted_address(address, attempt.tenant));
        }
        reservation.end_before_useless_lookups(attempt);
        reservation.check_address();
        reservation.let_other_credentials_pass(attempt);
        reservation.result = AttemptResult::Inconclusive;
        reservation
    }

    /// Waits while other checks hold the rest of the budget. Denying would punish a fleet that shares a name for its speed.
    async fn wait_for_turn(&self, claim: &Claim, limits: GuessLimit, deadline: Instant) -> Admission {
        let shard = self.names.of(claim.key.name);
        shard.waiting.fetch_add(1, Ordering::SeqCst);
        let _waiting = WaitingAttempt(&shard.waiting);
        loop {
            let released = pin!(shard.released.notified());
            let admission = self
                .budgets(claim.key.name)
                .reserve(claim.key, claim.secret, limits, self.clock.now());
            if admission != Admission::Busy || timeout_at(deadline.into(), released).await.is_err() {
                return admission;
            }
        }
    }
}

impl GuessReservation<'_> {
    fn choose_claims(&mut self, plan: ClaimPlan<'_>) {
        let trusts_network = plan.trusts_network;
        self.claims = plan.claims_for(&mut self.visits);
        self.is_known = self.visits.iter().any(|visit| {
            let is_known_by_id = known_tag(visit.client).is_some() || known_tag(visit.passer).is_some();
            is_known_by_id || (trusts_network && visit.is_known())
        });
    }

    /// Asks the budgets in order, until one of them ends the login.
    async fn reserve(&mut self, deadline: Instant) -> Result<(), NetworkUsedUp> {
        let limiter = self.limiter;
        // A client with a budget of its own does not queue with strangers at a backend that it only passes, or never reaches.
        let mut has_own_budget = false;
        for claim in &mut self.claims {
            let holder = claim.key.holder();
            has_own_budget |= matches!(holder, Holder::Client | Holder::Network);
            let mut admission =
                limiter
                    .budgets(claim.key.name)
                    .reserve(claim.key, claim.secret, self.limits, self.started);
            let skips_queue =
                has_own_budget && holder == Holder::Strangers && claim.key.target() != GuessTarget::StoredUser;
            if admission == Admission::Busy && !skips_queue {
                // The wait is boxed, so that the future of a login stays small.
                admission = Box::pin(limiter.wait_for_turn(claim, self.limits, deadline)).await;
            }

            let refusal = match admission {
                Admission::Repeat => {
                    claim.state = ClaimState::Repeat;
                    continue;
                }
                Admission::Reserved => {
                    claim.state = ClaimState::Reserved;
                    continue;
                }
                Admission::Busy => GuessRefusal {
                    link: claim.link,
                    reason: Reason::Overloaded,
                    retry_after: MIN_RETRY_AFTER,
                },
                Admission::LockedUntil(_) if holder == Holder::Network => return Err(NetworkUsedUp),
                Admission::LockedUntil(end) => {
                    let remaining = Duration::from_millis(end.0.saturating_sub(limiter.clock.now().0));
                    GuessRefusal {
                        link: claim.link,
                        reason: Reason::Locked,
                        retry_after: remaining.max(MIN_RETRY_AFTER),
                    }
                }
            };
            if claim.key.target() != GuessTarget::BackendMiss {
                self.end_at(refusal);
                break;
            }
            self.pass_only.push(refusal);
        }
        Ok(())
    }

    /// A backend that cannot allow the login is only asked if a later authenticator can.
    fn end_before_useless_lookups(&mut self, attempt: &Attempt<'_>) {
        if self.pass_only.is_empty() || attempt.can_use_certificate {
            return;
        }
        let useless = self
            .pass_only
            .iter()
            .find(|refusal| !self.is_worth_passing(refusal.link));
        if let Some(&refusal) = useless {
            self.end_at(refusal);
        }
    }

    /// Whether the client has passed this backend before, or a later authenticator can allow the login.
    fn is_worth_passing(&self, link: usize) -> bool {
        if self
            .visit_at(link)
            .is_some_and(|visit| known_tag(visit.passer).is_some())
        {
            return true;
        }
        let can_allow = |link: usize| self.pass_only.iter().all(|refusal| refusal.link != link);
        self.claims
            .iter()
            .any(|claim| claim.link > link && can_allow(claim.link))
    }

    /// Whether this authenticator has refused the password before, or a proof of the same client.
    fn is_repeat_at(&self, link: usize) -> bool {
        let mut claims = self.claims.iter().filter(|claim| claim.link == link);
        claims.any(|claim| claim.state == ClaimState::Repeat) || self.visit_at(link).is_some_and(|visit| visit.is_retry)
    }

    /// An address over its limit gets as far as the first authenticator that has not seen this password yet.
    fn check_address(&mut self) {
        let Some(address) = self.address else {
            return;
        };
        let mut links = self.claims.iter().map(|claim| claim.link);
        let Some(link) = links.find(|link| !self.is_repeat_at(*link)) else {
            return;
        };
        if let Some(retry_after) = self.limiter.check_address(address, self.limits) {
            self.end_at(GuessRefusal {
                link,
                reason: Reason::RateLimited,
                retry_after,
            });
        }
    }

    /// Without a user there is no password to protect. So the login goes on, and a certificate or a token can still admit it.
    fn let_other_credentials_pass(&mut self, attempt: &Attempt<'_>) {
        if attempt.is_proof || self.visits.iter().any(|visit| visit.presence != UserPresence::Absent) {
            return;
        }
        if let Some(refusal) = self.refusal.take() {
            self.release_all();
            self.pass_only.push(refusal);
        }
    }

    fn end_at(&mut self, refusal: GuessRefusal) {
        self.release_from(refusal.link);
        self.refusal = Some(refusal);
    }
}
