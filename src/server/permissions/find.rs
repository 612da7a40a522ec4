//! Finds out who the client of a question is: by its ticket, else by a remembered login, else by its names.

use std::time::Duration;

use portcullis_model::auth::Reason;

use super::aliases::keep_same_tag;
use super::client::{Client, LoginTime, Source};
use super::cut_off::cut_off;
use super::least::{Basis, Candidate, ClientPermissions};
use super::memory::LoginMemory;
use super::question::{Asker, ExpiryCheck, Question};
use super::remembered::{LoginPlace, RememberedClient};
use super::ticket::Tickets;
use super::{forgotten, remembered};
use crate::legacy;

/// A caller's time of a connection can be this much too early, and still mean the remembered login.
const CLOCK_MARGIN: Duration = Duration::from_secs(3);

impl LoginMemory {
    pub(crate) fn permissions(&self, question: Question<'_>) -> ClientPermissions {
        if !question.past.ticket.is_empty() {
            // A ticket that does not open is no reason to believe the names.
            let candidate = match self.holder_of_ticket(question) {
                Ok(client) => {
                    self.keep_session(&client, question);
                    Candidate::from(client)
                }
                Err(reason) => Candidate::refused(question, reason),
            };
            return ClientPermissions::new(Basis::Ticket, vec![candidate], question);
        }
        if question.past.requires_ticket {
            let mut candidates = vec![Candidate::without_login(question)];
            // The client can have logged in before there were tickets, and have rules that deny it something.
            if legacy::permissions::is_guess_in_force(question.view) {
                candidates.push(legacy::permissions::guess(self, question));
            }
            return ClientPermissions::new(Basis::NoTicket, candidates, question);
        }
        // A login at one broker says nothing about the clients of another.
        let operator = (question.asker == Asker::Broker).then_some(question.operator);
        let remembered = self.remembered_clients(question, operator);
        if !remembered.is_empty() {
            return ClientPermissions::new(Basis::RememberedLogin, remembered, question);
        }
        if let Some(granted) = legacy::permissions::granted(self, question) {
            return ClientPermissions::new(Basis::RememberedLogin, vec![granted], question);
        }
        if let Some(sender) = self.sender_with_earlier_key(question) {
            return sender;
        }
        let mut candidates = self.clients_by_names(question);
        let is_user = |candidate: &Candidate| matches!(candidate.client.source, Source::User { .. });
        let is_vouched_user = question.asker == Asker::Service && candidates.iter().all(is_user);
        if !is_vouched_user && self.table.can_have_dropped(question) {
            candidates = vec![Candidate::refused(question, Reason::LoginForgotten)];
        }
        for candidate in &mut candidates {
            forgotten::spare_if_older_than_its_user(&mut candidate.client, self, question.view.store);
        }
        if candidates
            .iter()
            .all(|candidate| forgotten::has_foreign_client_id(&candidate.client, question))
        {
            candidates = vec![Candidate::refused(question, Reason::ClientIdMismatch)];
        }
        ClientPermissions::new(Basis::Names, candidates, question)
    }

    pub(super) fn holder_of_ticket(&self, question: Question<'_>) -> Result<Client, Reason> {
        let view = question.view;
        let key = self.key(view.store).ok_or(Reason::TicketInvalid)?;
        let tickets = Tickets {
            key: &key,
            table: &self.table,
            now: view.now,
        };
        let client = tickets.open(&question.past.ticket, view.sent.names())?;
        if is_within_scope(&client, question) {
            Ok(client)
        } else {
            Err(Reason::TicketInvalid)
        }
    }

    fn clients_by_names(&self, question: Question<'_>) -> Vec<Candidate> {
        let is_vouched = question.asker == Asker::Service;
        if !is_vouched && question.view.store.chain_rules(&question.chain.name).denies_forgotten {
            vec![Candidate::refused(question, Reason::LoginForgotten)]
        } else if legacy::permissions::is_guess_in_force(question.view) {
            vec![legacy::permissions::guess(self, question)]
        } else if forgotten::is_certificate_of_other_namespace(question) {
            vec![Candidate::refused(question, Reason::CertificateNameMismatch)]
        } else if is_vouched {
            vec![forgotten::vouched_client(self, question)]
        } else {
            forgotten::possible_clients(self, question)
        }
    }

    /// A broker can have got a new API key since it has accepted a retained message. The login of another key gives no connection
    /// a right, because it counts only for what the broker has stored.
    fn sender_with_earlier_key(&self, question: Question<'_>) -> Option<ClientPermissions> {
        if question.expiry != ExpiryCheck::Stored {
            return None;
        }
        let remembered = self.remembered_clients(question, None);
        if remembered.is_empty() {
            return None;
        }
        let mut permissions = ClientPermissions::new(Basis::RememberedLogin, remembered, question);
        permissions.is_of_other_key = true;
        Some(permissions)
    }

    /// Without `operator`, the logins of all API keys count.
    fn remembered_clients(&self, question: Question<'_>, operator: Option<&str>) -> Vec<Candidate> {
        let view = question.view;
        if self.key(view.store).is_none() {
            return Vec::new();
        }
        let place = LoginPlace::of(question);
        let mut found = remembered::find(&self.table, place, operator, view.now);
        if found.is_empty() && question.is_check {
            let by_proven_name = LoginPlace {
                is_proven_name: true,
                ..place
            };
            found = remembered::find(&self.table, by_proven_name, operator, view.now);
        }
        found.retain(|found| is_within_scope(&found.client, question) && fits_past_login(&found.client, question));
        if let Some(is_tagged) = question.past.is_tagged {
            keep_same_tag(&mut found, is_tagged);
        }
        if found.iter().any(|found| found.is_of(question.operator)) {
            found.retain(|found| found.is_of(question.operator));
        } else {
            drop_superseded(&mut found, question);
        }
        if let Some((latest, earlier)) = found.split_first() {
            latest.keep(&self.table, view.now);
            for login in earlier {
                login.keep_if_at_risk(&self.table, view.now);
            }
        }
        found
            .into_iter()
            .map(|found| with_known_time(found, question).into())
            .collect()
    }
}

fn is_within_scope(client: &Client, question: Question<'_>) -> bool {
    let namespace = &question.view.sent.namespace;
    question.only_chain.is_none_or(|chain| chain == client.chain)
        && (!namespace.is_from_key || namespace.name == client.namespace)
}

fn fits_past_login(client: &Client, question: Question<'_>) -> bool {
    let authenticator = &question.past.authenticator;
    (authenticator.is_empty() || *authenticator == client.authenticator)
        && client.is_in_scope(question.past.session_scope.as_deref())
}

/// A remembered login is the latest one of its client, but the caller can know when the very connection has begun.
fn with_known_time(found: RememberedClient, question: Question<'_>) -> Client {
    let is_user = matches!(found.client.source, Source::User { .. });
    let login = match question.past.time() {
        // A caller that vouches for a name asks about the user as it is now.
        LoginTime::Unknown if is_user && question.asker == Asker::Service => LoginTime::Unknown,
        LoginTime::Unknown => found.client.login,
        LoginTime::Time(at) if (at..=at.plus(CLOCK_MARGIN)).contains(&found.logged_in_at()) => found.client.login,
        known => known,
    };
    Client { login, ..found.client }
}

/// A device that has moved to another broker leaves its login behind. When that is cut off, it must not count for the new connection.
fn drop_superseded(found: &mut Vec<RememberedClient>, question: Question<'_>) {
    let view = question.view;
    let is_valid =
        |found: &RememberedClient| cut_off(&found.client, found.client.user(view.store).as_ref(), view).is_none();
    let [latest, _, ..] = found.as_slice() else {
        return;
    };
    if !is_valid(latest) {
        return;
    }
    let is_older_connection = match (question.past.time(), latest.client.login) {
        (LoginTime::Revision(own), LoginTime::Revision(latest)) => own < latest,
        (LoginTime::Time(own), _) => own < latest.logged_in_at(),
        _ => false,
    };
    if !is_older_connection {
        found.retain(is_valid);
    }
}
