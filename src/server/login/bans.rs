//! Denies banned clients: by the names that they send, and by those that their login proves.

use std::time::Duration;

use crate::auth::{
    Ban, ClientIdentity, Credentials, Decision, LoginOutcome, LoginStep, Reason, StepVerdict, Timestamp,
};
use crate::store::{BannedNames, Store};

pub(super) fn names_of(client: &Credentials) -> BannedNames<'_> {
    BannedNames {
        namespace: &client.namespace.name,
        username: &client.username,
        client_id: &client.client_id,
        address: &client.peer_host,
    }
}

pub(super) fn of_client(store: &Store, client: &Credentials, now: Timestamp) -> Option<Ban> {
    store.ban_of(names_of(client), now)
}

/// The holder of a token or a certificate can send any user name, and its namespace can be known only now.
pub(super) fn of_identity(
    store: &Store,
    client: &Credentials,
    identity: &ClientIdentity,
    now: Timestamp,
) -> Option<Ban> {
    let sent = BannedNames {
        namespace: identity.namespace(&client.namespace),
        ..names_of(client)
    };
    let proven = BannedNames {
        username: identity.subject.as_deref().unwrap_or_default(),
        client_id: &identity.client_id_override,
        address: "",
        ..sent
    };
    let user = identity.user.as_ref().map(|user| BannedNames {
        username: &user.user_id,
        ..proven
    });
    [sent, proven]
        .into_iter()
        .chain(user)
        .find_map(|names| store.ban_of(names, now))
}

pub(super) fn denial(ban: &Ban, steps: Vec<LoginStep>) -> Decision {
    let reason = Some(&ban.reason)
        .filter(|reason| !reason.is_empty())
        .map(|reason| format!(": {reason}"));
    let detail = format!(
        "the {} `{}` is banned{}",
        ban.subject.kind(),
        ban.subject,
        reason.unwrap_or_default()
    );
    refusal("Bans", Reason::Banned, detail, steps)
}

/// A denial by a check that is no authenticator, after these steps.
pub(super) fn refusal(check: &str, reason: Reason, detail: String, mut steps: Vec<LoginStep>) -> Decision {
    steps.push(LoginStep {
        authenticator: check.to_owned(),
        verdict: StepVerdict::Denied,
        reason: Some(reason),
        detail,
        took: Duration::ZERO,
        times: Default::default(),
    });
    Decision {
        outcome: LoginOutcome::Deny(reason),
        authenticator: check.to_owned(),
        steps,
        last_message: Vec::new(),
    }
}
