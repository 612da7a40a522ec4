//! Keeps the login of a Mosquitto client for as long as its session needs it.
//!
//! The plugin asks about the last will, the queue and the retained messages of a client without its ticket. It reports a session that
//! has left none of them behind, if that was the first one with its names. So random client IDs do not fill the table, and a device
//! that returns causes no writes.

use portcullis_model::auth::ClientNames;

use super::client::Client;
use super::cut_off::cut_off;
use super::memory::{LoginMemory, later_namespaces};
use super::question::Question;
use super::remembered::{self, LoginPlace};

impl LoginMemory {
    /// Takes a question with the ticket of this client as a sign that it is connected.
    pub(super) fn keep_session(&self, client: &Client, question: Question<'_>) {
        if !question.past.keeps_tickets {
            return;
        }
        let view = question.view;
        let is_remembered = remembered::keep_latest(&self.table, LoginPlace::of(question), question.operator, view.now);
        if !is_remembered && cut_off(client, client.user(view.store).as_ref(), view).is_none() {
            remembered::restore(&self.table, client, question);
        }
    }

    /// Lets the entries of a login expire soon. It does nothing without a valid ticket.
    pub(crate) fn end_session(&self, question: Question<'_>) {
        let Ok(client) = self.holder_of_ticket(question) else {
            return;
        };
        let sent = LoginPlace::of(question);
        let with_username = |username| ClientNames { username, ..sent.names };
        // The plugin gives the proven name to a client that has sent none.
        let nameless = LoginPlace {
            names: with_username(""),
            ..sent
        };
        let proven = LoginPlace {
            names: with_username(&client.subject),
            is_proven_name: true,
            ..sent
        };
        for namespace in later_namespaces(question.view.sent, &client) {
            for place in [sent, nameless, proven] {
                remembered::shorten(&self.table, LoginPlace { namespace, ..place }, &client, question);
            }
        }
    }
}
