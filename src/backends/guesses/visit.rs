//! Finds out whether the authenticators of a chain have seen a client before.

use std::net::IpAddr;

use portcullis_model::auth::{GuessEvent, LookupName, Timestamp, UserPresence, parse_address};

use super::attempt::{Attempt, LinkAnswer, LinkName};
use super::budget_key::SHARED_ID;
use super::known::needs_renewal;
use super::limiter::GuessLimiter;

/// One way to recognise a client.
#[derive(Clone, Copy)]
pub(super) struct Mark {
    pub(super) tag: u64,
    pub(super) last_seen: Option<Timestamp>,
}

/// The tag of a mark that has been seen before.
pub(super) fn known_tag(mark: Option<Mark>) -> Option<u64> {
    let mark = mark?;
    mark.last_seen.is_some().then_some(mark.tag)
}

/// An attempt at one authenticator.
pub(super) struct Visit {
    pub(super) link: usize,
    pub(super) presence: UserPresence,
    /// The tag of the name.
    pub(super) name: u64,
    /// The tag of the password.
    pub(super) secret: u64,
    /// This ID separates the budgets of passwords that have met no user.
    pub(super) scope: u64,
    /// The client ID in its network.
    pub(super) client: Option<Mark>,
    /// The network alone, for clients whose ID changes.
    pub(super) network: Option<Mark>,
    /// The client ID, for a client that this backend passes on to a later authenticator.
    pub(super) passer: Option<Mark>,
    /// The attempt is a SCRAM proof of an unknown client that has failed before.
    pub(super) is_retry: bool,
    /// A login that is cancelled has no answer, and counts as wrong.
    pub(super) answer: LinkAnswer,
}

impl Visit {
    /// Whether the client has logged in with this name, or may have done so with another ID.
    pub(super) fn is_known(&self) -> bool {
        known_tag(self.client).is_some() || known_tag(self.network).is_some()
    }
}

impl GuessLimiter {
    /// The tags by which a client is known after a login with this name: that of its ID, and that of its network.
    pub fn tags_of_client(&self, chain: &str, name: &LookupName<'_>, client_id: &str, address: &str) -> Vec<u64> {
        let tag_of = |id| self.tags().client(chain, name, id, parse_address(address));
        [client_id, ""].into_iter().filter_map(tag_of).collect()
    }

    /// Renews the tags of a known client. A broker has readmitted that client, so no node has seen its login.
    pub fn keep_known(&self, tags: &[u64]) {
        let at = self.clock.now();
        for &client in tags {
            if needs_renewal(self.known.last_login(client, at), at) {
                self.record(GuessEvent::Known { client, at });
            }
        }
    }

    pub(super) fn visit(
        &self,
        attempt: &Attempt<'_>,
        link: &LinkName<'_>,
        address: Option<IpAddr>,
        now: Timestamp,
    ) -> Visit {
        let tags = self.tags();
        let mark = |tag| Mark {
            tag,
            last_seen: self.known.last_login(tag, now),
        };
        let address = if attempt.has_secret_id { None } else { address };
        let name = tags.name(&link.name, link.presence);
        let mut visit = Visit {
            link: link.link,
            presence: link.presence,
            name,
            secret: tags.secret(name, attempt.secret),
            scope: match link.presence {
                UserPresence::Stored => SHARED_ID,
                UserPresence::Absent => tags.missing_user(attempt.chain, &link.name, attempt.is_proof),
                UserPresence::Remote => tags.authenticator(link.authenticator),
            },
            client: None,
            network: None,
            passer: None,
            is_retry: false,
            answer: LinkAnswer::Wrong,
        };

        if !attempt.client_id.is_empty() {
            visit.client = tags
                .client(attempt.chain, &link.name, attempt.client_id, address)
                .map(mark);
        }
        if let Some(client) = &mut visit.client {
            if attempt.is_signed_in {
                client.last_seen = Some(now);
            }
            // Most logins end here, and need no further hashes.
            if !needs_renewal(client.last_seen, now) {
                return visit;
            }
            if link.presence == UserPresence::Remote && client.last_seen.is_none() {
                visit.passer = Some(mark(tags.passer(client.tag)));
            }
        }
        visit.network = tags.client(attempt.chain, &link.name, "", address).map(mark);
        visit
    }
}
