//! Ends the logins of connected clients whose users and credentials stay as they are.

use portcullis_model::auth::{AuthenticatorKey, AuthenticatorRecord, Feature, UserOwner};
use serde::{Deserialize, Serialize};

use super::{ApplyResult, Definition, Secrets};
use crate::history::changes::ChangeSummary;
use crate::operators::records::Role;
use crate::revocations;
use crate::revocations::log::{RevocationCause, Revoked};
use crate::revocations::validity;
use crate::state::key;
use crate::state::transaction::Transaction;
use crate::writes::reply::Reply;

/// Cuts off the clients that an authenticator has admitted by a token, a backend or a certificate without a user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndLogins(pub AuthenticatorKey);

impl Definition for EndLogins {
    const SINCE: u32 = Feature::Tickets.version();
    const ROLE: Option<Role> = Some(Role::Editor);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    /// The audit log already has the call that causes this command.
    fn summary(&self) -> Option<ChangeSummary> {
        None
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let Self(authenticator) = self;
        let key = key::authenticator(&authenticator.chain, &authenticator.id);
        let record: AuthenticatorRecord = tx.require("authenticator", &authenticator.id, &key)?;
        validity::end_logins(tx, authenticator)?;
        // A rule source has admitted no client. The write above makes brokers fetch their topic lists again.
        if record.is_rule_source() {
            return Ok(Reply::Done);
        }
        revocations::record(
            tx,
            RevocationCause::LoginsEnded,
            Revoked::Owner(authenticator.clone().into()),
        )?;
        Ok(Reply::Done)
    }
}

/// Tells the brokers to check all their clients and cached rules, for example after the key of the tickets was replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnnounceEndOfTickets;

impl Definition for AnnounceEndOfTickets {
    const SINCE: u32 = Feature::Tickets.version();
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        None
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        if tx.has(Feature::Tickets) {
            revocations::record(tx, RevocationCause::LoginsEnded, Revoked::Owner(UserOwner::default()))?;
            tx.record_change_of_all_rights();
        }
        Ok(Reply::Done)
    }
}
