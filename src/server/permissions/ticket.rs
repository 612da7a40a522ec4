//! Tickets: a sealed [`Client`] that its broker keeps with the connection, and sends with each question.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use portcullis_model::auth::{CacheTag, ClientNames, Reason, Timestamp};
use serde::{Deserialize, Serialize};

use super::client::{Client, LoginTime};
use super::facts::{KeptLogin, LoginFacts};
use super::key::{LoginKey, Purpose};
use super::remembered;
use super::table::{LoginTable, digest};

/// Names the format. No id of an authenticator has a slash, so the two cannot be confused in a session of Mosquitto.
const PREFIX: &str = "t1/";
/// The limit of a ticket as text.
const MAX_TICKET_BYTES: usize = 8 << 10;

#[derive(Serialize, Deserialize)]
struct TicketContent<'a> {
    /// A digest of each pair of user name and client ID with which the ticket works.
    names: Vec<[u8; 8]>,
    client: TicketClient<'a>,
}

#[derive(Serialize, Deserialize)]
enum TicketClient<'a> {
    Whole(Cow<'a, Client>),
    /// The client is too long for a ticket, so the nodes remember it under this digest.
    Remembered {
        digest: CacheTag,
        login: LoginTime,
    },
}

/// Issues and opens the tickets of this cluster.
#[derive(Clone, Copy)]
pub(super) struct Tickets<'a> {
    pub(super) key: &'a LoginKey,
    pub(super) table: &'a LoginTable,
    pub(super) now: Timestamp,
}

pub(super) fn has_form_of_ticket(word: &str) -> bool {
    word.contains('/')
}

impl Tickets<'_> {
    /// A ticket that works with each of these names.
    pub(super) fn issue(self, client: &Client, names: &[ClientNames<'_>]) -> Option<String> {
        let mut content = TicketContent {
            names: names.iter().map(|names| names_digest(*names)).collect(),
            client: TicketClient::Whole(Cow::Borrowed(client)),
        };
        let ticket = self.seal(&content, &client.kept)?;
        if ticket.len() <= MAX_TICKET_BYTES {
            return Some(ticket);
        }
        // The address stays in the ticket, so that the logins of one client share their entry.
        let mut remembered = client.clone();
        let mut address = LoginFacts::of_empty_connection();
        if let KeptLogin::Whole(facts) = &mut remembered.kept {
            std::mem::swap(&mut facts.connection.peer_host, &mut address.connection.peer_host);
        }
        content.client = TicketClient::Remembered {
            digest: remembered::keep_for_tickets(self.table, &remembered, self.now)?,
            login: client.login,
        };
        self.seal(&content, &KeptLogin::Whole(Box::new(address)))
    }

    /// The client of a ticket, or the reason why it is denied.
    pub(super) fn open(self, ticket: &str, names: ClientNames<'_>) -> Result<Client, Reason> {
        let (content, kept) = self.unseal(ticket).ok_or(Reason::TicketInvalid)?;
        if !content.names.contains(&names_digest(names)) {
            return Err(Reason::TicketInvalid);
        }
        match content.client {
            TicketClient::Whole(client) => Ok(Client {
                kept,
                ..client.into_owned()
            }),
            TicketClient::Remembered { digest, login } => {
                let mut client = remembered::of_ticket(self.table, digest, self.now).ok_or(Reason::LoginForgotten)?;
                if let (KeptLogin::Whole(facts), KeptLogin::Whole(address)) = (&mut client.kept, kept) {
                    facts.connection.peer_host = address.connection.peer_host;
                }
                Ok(Client { login, ..client })
            }
        }
    }

    fn seal(self, content: &TicketContent<'_>, kept: &KeptLogin) -> Option<String> {
        let sealed = self.key.seal(Purpose::Ticket, kept.encode_behind(content)?)?;
        let mut ticket = String::with_capacity(PREFIX.len() + sealed.len().div_ceil(3) * 4);
        ticket.push_str(PREFIX);
        URL_SAFE_NO_PAD.encode_string(sealed, &mut ticket);
        Some(ticket)
    }

    fn unseal(self, ticket: &str) -> Option<(TicketContent<'static>, KeptLogin)> {
        if ticket.len() > MAX_TICKET_BYTES {
            return None;
        }
        let text = ticket.strip_prefix(PREFIX)?;
        let mut sealed = URL_SAFE_NO_PAD.decode(text).ok()?;
        KeptLogin::decode_behind(self.key.open(Purpose::Ticket, &mut sealed)?)
    }
}

fn names_digest(names: ClientNames<'_>) -> [u8; 8] {
    digest(&[names.username.as_bytes(), names.client_id.as_bytes()])
}

#[cfg(test)]
mod tests;
