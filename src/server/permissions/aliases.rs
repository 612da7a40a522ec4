//! Keeps a client from taking rights away from another by sending its name.
//!
//! A token whose claim gives the user name can be sent with any other name, its *alias*. A broker without tickets asks with that
//! alias, and clients with equal names get only what all of them may do. So a login is refused if its alias is in use.
//! A client that proves the name is never refused. On RabbitMQ a tag then tells the two apart.

use portcullis_model::auth::{ClientNames, Credentials, NameKind};

use super::client::{Client, Source, StoreView};
use super::cut_off::cut_off;
use super::memory::{LoginMemory, NewLogin};
use super::question::LaterQuestions;
use super::remembered::{self, LoginPlace, RememberedClient, identity_of};

impl Client {
    pub(crate) fn has_alias(&self, sent: &Credentials) -> bool {
        matches!(self.source, Source::Backend(_)) && self.rule_name.is_some() && !self.has_proved_sent_name(sent)
    }

    fn has_proved_sent_name(&self, sent: &Credentials) -> bool {
        let is_user_of_name = matches!(&self.source, Source::User { id_type, .. } if *id_type == NameKind::Username);
        !sent.username.is_empty()
            && (is_user_of_name || self.subject == sent.username || self.proven_name(sent) == sent.username)
    }
}

impl LoginMemory {
    /// Whether the alias of this login would take rights away from a client that has logged in before.
    pub(crate) fn is_alias_in_use(&self, login: NewLogin<'_>, view: StoreView<'_>) -> bool {
        let sent = view.sent;
        let client_ids: &[&str] = match login.later {
            LaterQuestions::ByNames => &[&sent.client_id],
            LaterQuestions::ByUsername => &[&sent.client_id, ""],
            LaterQuestions::None | LaterQuestions::ByTicket | LaterQuestions::ByTicketOrNames => return false,
        };
        if !login.client.has_alias(sent) {
            return false;
        }
        // With a client ID, the broker closes the earlier connection. So a device may come back with the token of another subject.
        let is_protected =
            |other: &Client| other.has_proved_sent_name(sent) || sent.client_id.is_empty() && other.has_alias(sent);
        let is_displaced = |other: &Client| {
            identity_of(other) != identity_of(login.client)
                && other.is_in_scope(login.client.session_scope())
                && is_protected(other)
                && cut_off(other, other.user(view.store).as_ref(), view).is_none()
        };
        client_ids.iter().any(|client_id| {
            let place = LoginPlace {
                names: ClientNames {
                    client_id,
                    ..sent.names()
                },
                namespace: &sent.namespace.name,
                listener: &sent.listener,
                chain: &login.chain.name,
                is_proven_name: false,
            };
            let found = remembered::find(&self.table, place, Some(login.operator), view.now);
            found.iter().any(|other| is_displaced(&other.client))
        })
    }
}

/// Keeps the logins that a connection with or without the tag can have. A connection without it can be older than the tags.
pub(super) fn keep_same_tag(found: &mut Vec<RememberedClient>, is_tagged: bool) {
    if is_tagged || found.iter().any(|one| !one.client.is_tagged()) {
        found.retain(|one| one.client.is_tagged() == is_tagged);
    }
}
