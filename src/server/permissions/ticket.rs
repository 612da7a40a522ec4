//! Tickets: a sealed [`Client`] that its broker keeps with the connection, and sends with each question.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use portcullis_model::auth::encoding::{decode_frame, encode_frame};
use portcullis_model::auth::{CacheTag, ClientNames, Reason, Timestamp};
use serde::{Deserialize, Serialize};

use super::client::{Client, LoginTime};
use super::key::{LoginKey, Purpose};
use super::remembered;
use super::table::{LoginTable, digest};

/// Names the format. No id of an authenticator has a slash, so the two cannot be confused in a session of Mosquitto.
const PREFIX: &str = "t1/";
/// The limit of a ticket as text.
const MAX_TICKET_BYTES: usize = 8 << 10;

#[derive(Serialize, Deserialize)]
struct TicketContent {
    /// A digest of each pair of user name and client ID with which the ticket works.
    names: Vec<[u8; 8]>,
    client: TicketClient,
}

#[derive(Serialize, Deserialize)]
enum TicketClient {
    Whole(Client),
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
            client: TicketClient::Whole(client.clone()),
        };
        let ticket = self.seal(&content)?;
        if ticket.len() <= MAX_TICKET_BYTES {
            return Some(ticket);
        }
        content.client = TicketClient::Remembered {
            digest: remembered::keep_for_tickets(self.table, client, self.now)?,
            login: client.login,
        };
        self.seal(&content)
    }

    /// The client of a ticket, or the reason why it is denied.
    pub(super) fn open(self, ticket: &str, names: ClientNames<'_>) -> Result<Client, Reason> {
        let content = self.unseal(ticket).ok_or(Reason::TicketInvalid)?;
        if !content.names.contains(&names_digest(names)) {
            return Err(Reason::TicketInvalid);
        }
        match content.client {
            TicketClient::Whole(client) => Ok(client),
            TicketClient::Remembered { digest, login } => {
                let client = remembered::of_ticket(self.table, digest, self.now).ok_or(Reason::LoginForgotten)?;
                Ok(Client { login, ..client })
            }
        }
    }

    fn seal(self, content: &TicketContent) -> Option<String> {
        let sealed = self.key.seal(Purpose::Ticket, encode_frame(content).ok()?)?;
        let mut ticket = PREFIX.to_owned();
        URL_SAFE_NO_PAD.encode_string(sealed, &mut ticket);
        Some(ticket)
    }

    fn unseal(self, ticket: &str) -> Option<TicketContent> {
        if ticket.len() > MAX_TICKET_BYTES {
            return None;
        }
        let text = ticket.strip_prefix(PREFIX)?;
        let mut sealed = URL_SAFE_NO_PAD.decode(text).ok()?;
        let (content, _) = decode_frame(self.key.open(Purpose::Ticket, &mut sealed)?).ok()?;
        Some(content)
    }
}

fn names_digest(names: ClientNames<'_>) -> [u8; 8] {
    digest(&[names.username.as_bytes(), names.client_id.as_bytes()])
}

#[cfg(test)]
mod tests;
