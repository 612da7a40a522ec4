//! Opens, renews and ends sessions of accounts. The clock is that of the commands, so all nodes end the same sessions.

use std::time::Duration;

use portcullis_model::auth::{BoundedTable, ClusterSettings};
use serde::{Deserialize, Serialize};

use super::{ApplyResult, Definition, Secrets, check_note, sign_in};
use crate::error::StoreError;
use crate::history::changes::ChangeSummary;
use crate::operators::records::{AccountRecord, NewSession, Role, SecretHash, SessionRecord, session_id};
use crate::operators::sign_in::PROVIDER_ACCOUNT_PREFIX;
use crate::state::key;
use crate::state::transaction::{ApplyError, Transaction};
use crate::writes::reply::{Refusal, Reply};

/// Beyond this number the oldest session of the account ends.
const MAX_OF_ONE_ACCOUNT: usize = 20;

/// How long a password that was entered again counts.
const CONFIRMED_FOR: Duration = Duration::from_secs(5 * 60);

/// Opens a session. Refused if the password has changed since it was verified, or if the account has a second factor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenSession {
    pub account: String,
    pub password_revision: u64,
    pub session: NewSession,
}

impl Definition for OpenSession {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = None;
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        None
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        open(tx, &self.account, self.password_revision, &self.session)
    }
}

pub(super) fn open(tx: &mut Transaction<'_>, name: &str, password_revision: u64, session: &NewSession) -> ApplyResult {
    let account: AccountRecord = tx.require("account", name, &key::account(name))?;
    if password_revision != account.password_revision {
        let actual = account.password_revision;
        return Err(Refusal::revision_mismatch("password", name, password_revision, actual).into());
    }
    if account.second_factor.is_some() {
        return Err(Refusal::invalid("code", "is required, because the account has a second factor now").into());
    }
    insert(tx, &account.name, session)
}

/// Stores a session of an account that has proved who it is.
pub(super) fn insert(tx: &mut Transaction<'_>, account: &str, session: &NewSession) -> ApplyResult {
    if !account.starts_with(PROVIDER_ACCOUNT_PREFIX) && sign_in::stored(tx)?.refuses_passwords {
        return Err(Refusal::invalid("passwords", "are turned off").into());
    }
    check_note("address", &session.address)?;
    check_note("agent", &session.agent)?;
    make_room(tx, account)?;
    let record = SessionRecord {
        hash: session.hash,
        account: account.to_owned(),
        opened_at: tx.at,
        renewed_at: tx.at,
        address: session.address.clone(),
        agent: session.agent.clone(),
        confirmed_until: None,
    };
    put(tx, &record)
}

/// Deletes expired sessions of all accounts, and the oldest ones of this account beyond the limit.
fn make_room(tx: &mut Transaction<'_>, account: &str) -> Result<(), StoreError> {
    let settings = settings(tx)?;
    let mut own = Vec::new();
    for (key, session) in tx.list::<SessionRecord>(key::SESSIONS)? {
        if !session.is_open(&settings, tx.at) {
            tx.remove(key);
        } else if session.account == account {
            own.push((session.opened_at, key));
        }
    }
    own.sort();
    let surplus = (own.len() + 1).saturating_sub(BoundedTable::SessionsOfAccount.limit(MAX_OF_ONE_ACCOUNT));
    for (_, key) in own.into_iter().take(surplus) {
        BoundedTable::SessionsOfAccount.note_full();
        tx.remove(key);
    }
    Ok(())
}

/// Records that a session is in use. An expired session stays expired.
///
/// Deletes an expired session, so that no late command revives it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewSession {
    pub account: String,
    pub hash: SecretHash,
}

impl Definition for RenewSession {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = None;
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        None
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let Self { account, hash } = self;
        match find(tx, account, hash)? {
            Some(mut session) if session.is_open(&settings(tx)?, tx.at) => {
                // The clock of the node that renewed it before may be ahead.
                session.renewed_at = session.renewed_at.max(tx.at);
                put(tx, &session)
            }
            _ => end(tx, account, hash),
        }
    }
}

/// Records that the account's password was entered again in this session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfirmSession {
    pub account: String,
    pub hash: SecretHash,
}

impl Definition for ConfirmSession {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = None;
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        None
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        confirm(tx, &self.account, &self.hash)
    }
}

pub(super) fn confirm(tx: &mut Transaction<'_>, account: &str, hash: &SecretHash) -> ApplyResult {
    let mut session = require_open(tx, account, hash)?;
    session.confirmed_until = Some(tx.at.plus(CONFIRMED_FOR));
    put(tx, &session)
}

pub(super) fn require_open(
    tx: &Transaction<'_>,
    account: &str,
    hash: &SecretHash,
) -> Result<SessionRecord, ApplyError> {
    let settings = settings(tx)?;
    let session = find(tx, account, hash)?.filter(|session| session.is_open(&settings, tx.at));
    Ok(session.ok_or_else(|| Refusal::not_found("session", &session_id(hash)))?)
}

/// Ends a session. Accepted if the session does not exist.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndSession {
    pub account: String,
    pub hash: SecretHash,
}

impl Definition for EndSession {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = None;
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        None
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        end(tx, &self.account, &self.hash)
    }
}

pub(super) fn end(tx: &mut Transaction<'_>, account: &str, hash: &SecretHash) -> ApplyResult {
    if find(tx, account, hash)?.is_some() {
        tx.remove(key::session(hash));
    }
    Ok(Reply::Done)
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndOtherSessions {
    pub account: String,
    pub kept: SecretHash,
}

impl Definition for EndOtherSessions {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = None;
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        None
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        end_all_except(tx, &self.account, Some(&self.kept))
    }
}

pub(super) fn end_all_except(tx: &mut Transaction<'_>, account: &str, kept: Option<&SecretHash>) -> ApplyResult {
    for (key, session) in tx.list::<SessionRecord>(key::SESSIONS)? {
        if session.account.eq_ignore_ascii_case(account) && Some(&session.hash) != kept {
            tx.remove(key);
        }
    }
    Ok(Reply::Done)
}

/// The session, if it belongs to the account.
fn find(tx: &Transaction<'_>, account: &str, hash: &SecretHash) -> Result<Option<SessionRecord>, StoreError> {
    let session: Option<SessionRecord> = tx.get(&key::session(hash))?;
    Ok(session.filter(|session| session.account.eq_ignore_ascii_case(account)))
}

fn put(tx: &mut Transaction<'_>, session: &SessionRecord) -> ApplyResult {
    tx.put("agent", key::session(&session.hash), session)?;
    Ok(Reply::Done)
}

fn settings(tx: &Transaction<'_>) -> Result<ClusterSettings, StoreError> {
    Ok(tx.get(&[key::SETTINGS])?.unwrap_or_default())
}
