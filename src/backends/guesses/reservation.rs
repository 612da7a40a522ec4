//! An attempt in progress, which counts its result when it ends.

use std::sync::atomic::Ordering;

use portcullis_model::auth::{GuessEvent, GuessLimit, GuessRefusal, Timestamp};

use super::addresses::CountedAddress;
use super::attempt::{AttemptResult, LinkAnswer};
use super::claims::{Claim, ClaimState, repeat_tag};
use super::known::needs_renewal;
use super::limiter::GuessLimiter;
use super::tags::NO_ADDRESS;
use super::visit::{Mark, Visit};

/// An attempt in progress. If it is dropped without a result, it is [`AttemptResult::Inconclusive`].
pub struct GuessReservation<'a> {
    /// Where and why the login must end, if it may not ask the whole chain.
    pub refusal: Option<GuessRefusal>,
    /// The authenticators that may deny the login or pass it on, but not allow it.
    pub pass_only: Vec<GuessRefusal>,
    pub(super) limiter: &'a GuessLimiter,
    pub(super) limits: GuessLimit,
    pub(super) visits: Vec<Visit>,
    pub(super) claims: Vec<Claim>,
    pub(super) is_known: bool,
    /// The address that a wrong password counts for.
    pub(super) address: Option<CountedAddress>,
    pub(super) started: Timestamp,
    pub(super) result: AttemptResult,
}

impl<'a> GuessReservation<'a> {
    pub(super) fn new(limiter: &'a GuessLimiter, limits: GuessLimit) -> Self {
        Self {
            refusal: None,
            pass_only: Vec::new(),
            limiter,
            limits,
            visits: Vec::new(),
            claims: Vec::new(),
            is_known: false,
            address: None,
            started: limiter.clock.now(),
            result: AttemptResult::Unchecked,
        }
    }

    /// Whether the client has logged in with one of its names before.
    pub const fn is_known(&self) -> bool {
        self.is_known
    }

    /// The tag of the first name for which the password is compared.
    pub fn name(&self) -> Option<u64> {
        self.claims.first().map(|claim| claim.key.name)
    }

    /// Notes what the authenticator at each position of the chain has said.
    pub fn note_answers(&mut self, answer_at: impl Fn(usize) -> LinkAnswer) {
        for visit in &mut self.visits {
            visit.answer = answer_at(visit.link);
        }
    }

    pub fn end(mut self, result: AttemptResult) {
        self.result = result;
    }

    pub(super) fn visit_at(&self, link: usize) -> Option<&Visit> {
        self.visits.iter().find(|visit| visit.link == link)
    }

    pub(super) fn release_all(&mut self) {
        self.release_from(0);
    }

    /// Gives up all that the attempt holds at this authenticator and the later ones.
    pub(super) fn release_from(&mut self, link: usize) {
        self.pass_only.retain(|refusal| refusal.link < link);
        while let Some(claim) = self.claims.pop_if(|claim| claim.link >= link) {
            if claim.state == ClaimState::Reserved {
                self.limiter.release(claim.key, claim.secret);
            }
        }
    }

    fn make_known(&self, allowing_link: usize) {
        for visit in &self.visits {
            if visit.link == allowing_link {
                self.renew(visit.client);
                self.renew(visit.network);
            } else if visit.answer == LinkAnswer::NotFound {
                self.renew(visit.passer);
            }
        }
    }

    /// An outdated device stays known for as long as it retries, so it never draws on the budgets of strangers.
    fn keep_known(&self) {
        for visit in &self.visits {
            for mark in [visit.client, visit.network, visit.passer] {
                self.renew(mark.filter(|mark| mark.last_seen.is_some()));
            }
        }
    }

    fn renew(&self, mark: Option<Mark>) {
        if let Some(mark) = mark
            && needs_renewal(mark.last_seen, self.started)
        {
            self.limiter.record(GuessEvent::Known {
                client: mark.tag,
                at: self.started,
            });
        }
    }

    /// A right password can have been counted after an error, or before an operator has set it.
    fn withdraw_right_password(&self) {
        for claim in &self.claims {
            let is_accepted = self
                .visit_at(claim.link)
                .is_some_and(|visit| visit.answer == LinkAnswer::Right);
            if is_accepted && claim.state == ClaimState::Repeat {
                self.limiter.withdraw(claim.key, claim.secret);
            }
        }
    }

    /// Counts the password in each budget whose authenticator has compared it, and once for the address with this tag.
    /// Returns whether it is a new guess.
    fn count_guess(&self, address: Option<u64>) -> bool {
        let mut is_new = false;
        for claim in &self.claims {
            let Some(visit) = self.visit_at(claim.link) else {
                continue;
            };
            if claim.state == ClaimState::Reserved && claim.counts(visit.answer) {
                let address = if is_new || visit.is_retry { None } else { address };
                is_new |= self.limiter.record(GuessEvent::Wrong {
                    name: claim.key.name,
                    client: claim.key.client,
                    secret: claim.secret,
                    address: address.unwrap_or(NO_ADDRESS),
                    at: self.limiter.clock.now(),
                });
            }
        }
        if is_new {
            self.limiter.guesses.fetch_add(1, Ordering::Relaxed);
        }
        is_new
    }

    fn count_for_name_and_address(&self, address: CountedAddress) {
        let tag = address.tag;
        if self.count_guess(Some(tag)) {
            // This shows the address to operators before it has kept a client out.
            self.limiter.check_address(address, self.limits);
        }
        for claim in &self.claims {
            self.limiter.record(GuessEvent::Repeated {
                address: tag,
                guess: repeat_tag(claim.key, claim.secret),
                at: self.started,
            });
        }
    }
}

impl Drop for GuessReservation<'_> {
    fn drop(&mut self) {
        match self.result {
            AttemptResult::Right(allowing_link) => {
                self.withdraw_right_password();
                if let Some(link) = allowing_link {
                    self.make_known(link);
                }
            }
            AttemptResult::Wrong => {
                if let Some(address) = self.address {
                    self.count_for_name_and_address(address);
                } else {
                    self.count_guess(None);
                    self.keep_known();
                }
            }
            AttemptResult::Inconclusive => {
                self.count_guess(None);
            }
            AttemptResult::Unchecked => {}
        }
        // The guess is counted first, so that other attempts always find it either reserved or counted.
        self.release_all();
    }
}
