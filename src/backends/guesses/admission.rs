//! Reserves the guesses of an attempt, and decides how far along the chain it may go.

use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use portcullis_model::auth::{GuessLimit, GuessRefusal, Reason, UserPresence};
use tokio::time::timeout_at;

use super::attempt::{Attempt, AttemptResult, LinkName};
use super::budget_key::{Holder, Target};
use super::budgets::Admission;
use super::claims::{Claim, ClaimPlan, ClaimState};
use super::limiter::GuessLimiter;
use super::reservation::GuessReservation;
use super::tags::{is_token, parse_address};
use super::visit::known_tag;

/// Clients with a new ID have used up the budget of their network.
struct NetworkUsedUp;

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
            reservation
                .visits
                .push(self.visit(attempt, &name, address, reservation.started));
            if name.presence == UserPresence::Stored {
                break;
            }
        }
        for trusts_network in [true, false] {
            let plan = ClaimPlan {
                limiter: self,
                is_proof: attempt.is_proof,
                prover_address: match address {
                    Some(address) if attempt.is_proof => Some(self.address_tag(address)),
                    _ => None,
                },
                trusts_network,
                now: reservation.started,
                claims: Vec::new(),
            };
            reservation.claims = plan.claims_for(&mut reservation.visits);
            reservation.is_known = reservation.visits.iter().any(|visit| {
                known_tag(visit.client).or(known_tag(visit.passer)).is_some() || trusts_network && visit.is_known()
            });
            match reservation.reserve(attempt.deadline).await {
                Ok(()) => break,
                Err(NetworkUsedUp) => reservation.release_from(0),
            }
        }
        if !reservation.is_known && !attempt.is_address_exempt && limits.address > 0 {
            reservation.address = address;
        }
        reservation.end_before_useless_lookups(attempt);
        reservation.check_address();
        reservation.let_other_credentials_pass(attempt);
        reservation.result = AttemptResult::Inconclusive;
        reservation
    }

    /// Waits while other checks hold the rest of the budget. Denying would punish a fleet that shares a name for its speed.
    async fn wait_for_turn(&self, claim: &Claim, limits: GuessLimit, deadline: Instant) -> Admission {
        struct Waiting<'a>(&'a AtomicUsize);
        impl Drop for Waiting<'_> {
            fn drop(&mut self) {
                self.0.fetch_sub(1, Ordering::SeqCst);
            }
        }
        let shard = self.names.of(claim.key.name);
        shard.waiting.fetch_add(1, Ordering::SeqCst);
        let _waiting = Waiting(&shard.waiting);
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
            let skips_queue = has_own_budget && holder == Holder::Strangers && claim.key.target() != Target::StoredUser;
            if admission == Admission::Busy && !skips_queue {
                // Boxed, so that the future of a login stays small.
                admission = Box::pin(limiter.wait_for_turn(claim, self.limits, deadline)).await;
            }
            let mut refusal = GuessRefusal {
                link: claim.link,
                reason: Reason::Overloaded,
                retry_after: Duration::from_millis(1),
            };
            match admission {
                Admission::Repeat => claim.state = ClaimState::Repeat,
                Admission::Reserved => claim.state = ClaimState::Reserved,
                Admission::Busy => {}
                Admission::LockedUntil(_) if holder == Holder::Network => return Err(NetworkUsedUp),
                Admission::LockedUntil(end) => {
                    refusal.reason = Reason::Locked;
                    refusal.retry_after = Duration::from_millis(end.0.saturating_sub(limiter.clock.now().0).max(1));
                }
            }
            if claim.state != ClaimState::Unreserved {
                continue;
            }
            if claim.key.target() != Target::BackendMiss {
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
        let can_allow = |link: usize| self.pass_only.iter().all(|refusal| refusal.link != link);
        let is_useful = |link: usize| {
            let has_passed = self
                .visit_at(link)
                .is_some_and(|visit| known_tag(visit.passer).is_some());
            has_passed
                || self
                    .claims
                    .iter()
                    .any(|claim| claim.link > link && can_allow(claim.link))
        };
        if let Some(&refusal) = self.pass_only.iter().find(|refusal| !is_useful(refusal.link)) {
            self.end_at(refusal);
        }
    }

    /// An address over its limit gets as far as the first authenticator that has not seen this password yet.
    fn check_address(&mut self) {
        let Some(address) = self.address else {
            return;
        };
        let is_repeat = |link: usize| {
            let mut claims = self.claims.iter().filter(|claim| claim.link == link);
            claims.any(|claim| claim.state == ClaimState::Repeat)
                || self.visit_at(link).is_some_and(|visit| visit.is_retry)
        };
        let Some(link) = self
            .claims
            .iter()
            .map(|claim| claim.link)
            .find(|link| !is_repeat(*link))
        else {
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
            self.release_from(0);
            self.pass_only.push(refusal);
        }
    }

    fn end_at(&mut self, refusal: GuessRefusal) {
        self.release_from(refusal.link);
        self.refusal = Some(refusal);
    }
}
