//! A question about a client that has logged in earlier, with all that its caller knows of that login.

use std::fmt;

use portcullis_model::auth::{Chain, Timestamp};

use super::client::{LoginTime, StoreView};
use super::ticket;

/// The kind of caller decides how far the node believes a name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Asker {
    /// A broker at an adapter. Its clients choose their names, and can be connected without a login.
    #[default]
    Broker,
    /// A caller of `Authorize`. It vouches for the names.
    Service,
    /// A caller of `CheckClients`. It need not have the API key with which the clients have logged in.
    Watcher,
}

/// How the caller of a login will ask about the client afterwards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LaterQuestions {
    /// The caller asks nothing later. Proxies work in this way.
    #[default]
    None,
    /// The caller sends both names.
    ByNames,
    /// The caller sends both names, or the user name alone, as go-auth does for the superuser flag.
    ByUsername,
    /// The caller sends the ticket if it can, and otherwise both names.
    ByTicketOrNames,
    /// The caller always sends the ticket.
    ByTicket,
}

/// What a broker has kept of the login of a connected client. Each part can be missing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PastLogin {
    pub ticket: String,
    /// The operator has declared that each client of this broker that has logged in has a ticket.
    pub requires_ticket: bool,
    /// The broker is the Mosquitto plugin, which keeps the ticket of each login while its client is connected.
    pub keeps_tickets: bool,
    /// The broker has reported the end of the session, so this question does not keep its login remembered.
    pub is_dormant: bool,
    /// The revision that the deciding node had applied.
    pub revision: Option<u64>,
    pub at: Option<Timestamp>,
    pub authenticator: String,
    /// The name that the client's token or certificate has proved, or else the ID of its user.
    pub subject: String,
    /// The mountpoint or virtual host of the connection, if the broker keeps a session for the client ID in each.
    pub session_scope: Option<String>,
    /// Whether the connection has the tag that its login got for an alias. `None` if the broker passes no tags on.
    pub is_tagged: Option<bool>,
}

#[derive(Clone, Copy)]
pub(crate) struct Question<'a> {
    pub(crate) view: StoreView<'a>,
    /// The chain that would decide a login with this listener now.
    pub(crate) chain: &'a Chain,

    pub(crate) past: &'a PastLogin,
    pub(crate) asker: Asker,
    /// The id of the caller's API key.
    pub(crate) operator: &'a str,
    /// The only chain that this key may use.
    pub(crate) only_chain: Option<&'a str>,
    pub(crate) expiry: ExpiryCheck,
    /// An operator asks, who knows the client by the name that its login has proved.
    pub(crate) is_check: bool,
}

/// How the expiry of a login counts for a question.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ExpiryCheck {
    #[default]
    Exact,
    /// The broker closes the connection at the expiry, and then asks about the will as about any other message.
    SparesWill,
    /// The connection has ended, and the broker asks for its will.
    Offline,
    /// The broker asks for a retained message, or for a queue that it checks again after the next login. So a client that only has to
    /// log in again keeps its rights.
    Stored,
}

impl PastLogin {
    /// Reads what [`fmt::Display`] has written. Other text says nothing.
    pub fn parse(session: &str) -> Self {
        let mut words = session.splitn(3, ' ');
        let mut past = Self {
            keeps_tickets: true,
            revision: words.next().and_then(|revision| revision.parse().ok()),
            ..Self::default()
        };
        match words.next().unwrap_or_default() {
            ticket if ticket::has_form_of_ticket(ticket) => ticket.clone_into(&mut past.ticket),
            authenticator => authenticator.clone_into(&mut past.authenticator),
        }
        words.next().unwrap_or_default().clone_into(&mut past.subject);
        past
    }

    pub(super) const fn time(&self) -> LoginTime {
        match (self.revision, self.at) {
            (Some(revision), _) => LoginTime::Revision(revision),
            (None, Some(at)) => LoginTime::Time(at),
            (None, None) => LoginTime::Unknown,
        }
    }
}

/// The session that the Mosquitto plugin keeps with a connection: the revision, the ticket or else the authenticator, and the subject.
/// The released plugin reads the first and the third word itself.
impl fmt::Display for PastLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let second = if self.ticket.is_empty() {
            &self.authenticator
        } else {
            &self.ticket
        };
        write!(f, "{} {second} {}", self.revision.unwrap_or_default(), self.subject)
    }
}
