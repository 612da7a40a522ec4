//! The times at which a client loses its rights, and the cases in which such a time does not end its connection or its will.

use std::time::Duration;

use portcullis_model::auth::{Reason, Timestamp, UserRecord};

use super::client::{Client, LoginTime, Source, StoreView};
use super::cut_off::{cut_off, is_in_deleted_namespace};
use super::facts::KeptLogin;
use super::question::{ExpiryCheck, Question};

/// A broker that closes a connection at its expiry asks about the will within this time. It covers rounding and the broker's clock.
const WILL_MARGIN: Duration = Duration::from_secs(5);

/// Whether a broker may keep a client connected. Later variants are worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    Valid,
    /// The client has lost its topics, but its authenticator has `disconnect_after_expire = false`.
    ExpiredToken,
    /// The client has lost its topics until an operator extends its user. It may stay at a broker that checks deliveries.
    ExpiredUser,
    Revoked,
}

/// Removes the expiries that do not count for this question.
pub(super) fn spare(client: &mut Client, user: Option<&mut UserRecord>, question: Question<'_>) {
    let now = question.view.now;
    let is_recent = |end: &mut Timestamp| *end <= now && now < end.plus(WILL_MARGIN);
    match question.expiry {
        ExpiryCheck::Exact => {}
        ExpiryCheck::Offline | ExpiryCheck::Stored => remove_end_of_login(client),
        ExpiryCheck::SparesWill => {
            if client.ends_at().as_mut().is_some_and(is_recent) {
                remove_end_of_login(client);
            }
            if let Some(user) = user {
                user.expires_at.take_if(is_recent);
            }
        }
    }
}

fn remove_end_of_login(client: &mut Client) {
    if let KeptLogin::Whole(facts) = &mut client.kept {
        facts.ends_at = None;
        facts.starts_at = None;
    }
    if let Source::Backend(rights) = &mut client.source {
        rights.expires_at = None;
    }
}

/// The next time at which the rights of the client change by themselves.
pub(super) fn next(client: &Client, user: Option<&UserRecord>, now: Timestamp) -> Option<Timestamp> {
    let of_rights = match &client.source {
        Source::Backend(rights) if rights.is_superuser || client.has_own_rights() => rights.expires_at,
        Source::Backend(_) => None,
        Source::User { .. } | Source::NoLogin => user.and_then(|user| user.expires_at),
    };
    of_rights
        .into_iter()
        .chain(client.ends_at())
        .filter(|end| *end > now)
        .min()
}

/// The standing of a client that is cut off. It is revoked, unless it would be valid without an expiry that leaves it its login.
pub(super) fn standing_of_cut_off(client: &Client, user: Option<&UserRecord>, view: StoreView<'_>) -> Standing {
    let mut client = client.clone();
    let mut user = user.cloned();
    let standing = match (&mut client.source, &mut user) {
        (Source::User { .. }, Some(user)) => {
            user.expires_at = None;
            Standing::ExpiredUser
        }
        (Source::Backend(rights), _) if client.kept.facts().is_some() => {
            rights.expires_at = None;
            Standing::ExpiredToken
        }
        _ => return Standing::Revoked,
    };
    if cut_off(&client, user.as_ref(), view).is_some() {
        return Standing::Revoked;
    }
    standing
}

/// Whether a client that is cut off would have its rights again after a new login.
pub(super) fn has_only_lost_login(client: &Client, user: Option<&UserRecord>, view: StoreView<'_>) -> bool {
    // A namespace that was created again belongs to another tenant.
    if is_in_deleted_namespace(client, view) {
        return false;
    }
    let mut client = client.clone();
    client.login = LoginTime::Unknown;
    remove_end_of_login(&mut client);
    cut_off(&client, user, view).is_none()
}

/// Whether a client is cut off because its authenticator is deleted or disabled, and another one could admit it.
pub(super) fn can_have_moved(client: &Client, reason: Reason, question: Question<'_>) -> bool {
    if !matches!(reason, Reason::Disabled | Reason::UnknownUser) || is_in_deleted_namespace(client, question.view) {
        return false;
    }
    let state = question
        .view
        .store
        .authenticator_state(&client.chain, &client.authenticator);
    !state.is_some_and(|state| state.is_enabled) && question.chain.has_enabled_link()
}
