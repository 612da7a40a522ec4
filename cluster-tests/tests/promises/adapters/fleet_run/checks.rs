//! What must hold after a run of the fleet.
//!
//! 1. No wrong allow: no message has passed while a restriction of its sender or its receiver was in force.
//! 2. Nothing lost: each acknowledged message has reached each receiver, unless one of the two was restricted meanwhile.
//! 3. Everybody is back: after the faults, each device sends and receives a message.
//! 4. Receipts hold: a returning device has not got in after the receipt of its ban.
//! 5. Devices return: with `admit_during_outage`, each commuter gets in and has its subscription while the nodes are down.
//!
//! A message is decided between its creation and its arrival. So the checks need no margin for a slow machine.

use std::collections::HashMap;
use std::fmt;
use std::time::Instant;

use cluster_tests::device::MessageEvent;

use super::changes::Restriction;
use super::deadlines::Deadlines;
use super::members::{Fleet, SentMessage};
use super::receipts::Receipts;

pub(super) struct History {
    pub(super) messages: Vec<SentMessage>,
    pub(super) restrictions: Vec<Restriction>,
    /// The messages after the end of all faults and restrictions.
    pub(super) last_messages: Vec<SentMessage>,
    pub(super) receipts: Receipts,
    pub(super) lockouts: Vec<String>,
    pub(super) deadlines: Deadlines,
}

#[derive(Default)]
pub(super) struct Findings {
    pub(super) wrong_allows: Vec<String>,
    pub(super) losses: Vec<String>,
    pub(super) absences: Vec<String>,
    pub(super) receipts: Receipts,
    lockouts: Vec<String>,
    /// How many deliveries the second check has demanded.
    demanded: usize,
}

/// When each number has first occurred among the events of one member.
type FirstTimes = HashMap<u64, Instant>;

fn first_times(events: &[MessageEvent]) -> FirstTimes {
    events.iter().rev().map(|event| (event.number, event.at)).collect()
}

/// One message on its way to one receiver.
struct Delivery<'a> {
    message: &'a SentMessage,
    receiver: usize,
    acknowledged_at: Option<Instant>,
    arrived_at: Option<Instant>,
}

impl Delivery<'_> {
    fn describe(&self, fleet: &Fleet) -> String {
        let [sender, receiver] =
            [self.message.sender, self.receiver].map(|member| &fleet.members[member].identity.name);
        let time = self.message.created_at - fleet.started_at;
        format!(
            "message {} from {sender} to {receiver}, sent at {time:.1?}",
            self.message.number
        )
    }
}

impl History {
    /// From this time on, the device must have its topics again.
    pub(super) fn settled_at(&self, restriction: &Restriction) -> Instant {
        self.deadlines.of(restriction.measure, restriction.lifted_at)
    }

    pub(super) fn send_last_messages(&mut self, fleet: &Fleet) {
        for device in fleet.devices() {
            let number = self.messages.len() + self.last_messages.len();
            self.last_messages.extend(fleet.exchange(device, number as u64));
        }
    }

    pub(super) fn check(&self, fleet: &Fleet) -> Findings {
        let mut findings = Findings {
            receipts: self.receipts.clone(),
            lockouts: self.lockouts.clone(),
            ..Findings::default()
        };
        findings
            .receipts
            .later_logins
            .retain(|time| !self.deadlines.is_excepted_from_receipts(*time));
        // These are read first. Otherwise an earlier message that arrives with them would count as lost.
        let last = deliveries(&self.last_messages, fleet);
        // A sender's messages arrive in their order. So a message was delivered or lost when a later one has arrived.
        let mut next_arrivals = HashMap::new();
        for delivery in deliveries(&self.messages, fleet).iter().rev() {
            let pair = (delivery.message.sender, delivery.receiver);
            if let Some(restriction) = self.forbidding(delivery) {
                findings.wrong_allows.push(format!(
                    "{} despite {:?}",
                    delivery.describe(fleet),
                    restriction.measure
                ));
            }
            if let Some(at) = delivery.arrived_at {
                next_arrivals.insert(pair, at);
            }
            if self.must_arrive(delivery, next_arrivals.get(&pair).copied()) {
                findings.demanded += 1;
                if delivery.arrived_at.is_none() {
                    findings.losses.push(delivery.describe(fleet));
                }
            }
        }
        let missing = last.iter().filter(|delivery| delivery.arrived_at.is_none());
        findings.absences = missing.map(|delivery| delivery.describe(fleet)).collect();
        findings
    }

    fn forbidding(&self, delivery: &Delivery<'_>) -> Option<&Restriction> {
        let arrived_at = delivery.arrived_at?;
        self.restrictions.iter().find(|restriction| {
            [delivery.message.sender, delivery.receiver].contains(&restriction.member)
                && self.deadlines.of(restriction.measure, restriction.imposed_at) < delivery.message.created_at
                && arrived_at < restriction.lifting_at
        })
    }

    /// `delivered_by` is the arrival of this message, or of the next one between the same members.
    fn must_arrive(&self, delivery: &Delivery<'_>, delivered_by: Option<Instant>) -> bool {
        let Some(acknowledged_at) = delivery.acknowledged_at else {
            return false;
        };
        let was_restricted = |member: usize, until: Option<Instant>| {
            self.restrictions.iter().any(|restriction| {
                restriction.member == member
                    && until.is_none_or(|until| restriction.begun_at < until)
                    && delivery.message.created_at < self.settled_at(restriction)
            })
        };
        !was_restricted(delivery.message.sender, Some(acknowledged_at))
            && !was_restricted(delivery.receiver, delivered_by)
    }
}

fn deliveries<'a>(messages: &'a [SentMessage], fleet: &Fleet) -> Vec<Delivery<'a>> {
    // A message that is acknowledged between these two readings has no arrival yet, so the acknowledgements come first.
    let acknowledged: Vec<_> = fleet
        .members
        .iter()
        .map(|one| first_times(&one.device.record().acknowledged))
        .collect();
    let received: Vec<_> = fleet
        .members
        .iter()
        .map(|one| first_times(&one.device.record().received))
        .collect();
    let mut all = Vec::new();
    for message in messages {
        all.extend(message.receivers.iter().map(|&receiver| Delivery {
            message,
            receiver,
            acknowledged_at: acknowledged[message.sender].get(&message.number).copied(),
            arrived_at: received[receiver].get(&message.number).copied(),
        }));
    }
    all
}

impl Findings {
    pub(super) fn is_empty(&self) -> bool {
        let has_no_wrong_allow = self.wrong_allows.is_empty() && self.receipts.later_logins.is_empty();
        has_no_wrong_allow
            && self.losses.is_empty()
            && self.absences.is_empty()
            && self.lockouts.is_empty()
            && self.demanded > 0
    }
}

impl fmt::Display for Findings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} wrong allows, {} of {} deliveries lost, {} last messages missing, {} locked out, {} logins after {} receipts",
            self.wrong_allows.len(),
            self.losses.len(),
            self.demanded,
            self.absences.len(),
            self.lockouts.len(),
            self.receipts.later_logins.len(),
            self.receipts.confirmed
        )?;
        for (kind, list) in [
            ("wrong allow", &self.wrong_allows),
            ("lost", &self.losses),
            ("missing", &self.absences),
            ("locked out", &self.lockouts),
        ] {
            for finding in list.iter().take(40) {
                write!(f, "\n  {kind}: {finding}")?;
            }
        }
        Ok(())
    }
}
