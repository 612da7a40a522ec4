//! Keeps the login of a Mosquitto client for as long as its session needs it.
//!
//! The plugin has no ticket when it asks about a last will, a retained message or a restored queue, so those need the remembered login.
//! It reports the end of a session that leaves none of them, which keeps random client IDs from filling the table. It reports only
//! the first session of a client, because an earlier one can have retained a message.

use portcullis_model::auth::ClientNames;

use super::client::Client;
use super::cut_off::cut_off;
use super::memory::{LoginMemory, later_namespaces};
use super::question::Question;
use super::remembered::{self, LoginPlace};

impl LoginMemory {
    /// Takes a question with the ticket of this client as a sign that it is connected.
    pub(super) fn keep_session(&self, client: &Client, question: Question<'_>) {
        if !question.past.keeps_tickets || question.past.is_dormant {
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
