//! Sets, removes and uses the second factor of an account. The log orders all codes, so each works once, and every guess counts.

use portcullis_model::auth::Timestamp;
use serde::{Deserialize, Serialize};

use super::{ApplyResult, Definition, Secrets, accounts, sessions};
use crate::encryption::secrets::{SecretField, SecretText};
use crate::error::StoreError;
use crate::history::action::ChangeAction;
use crate::history::changes::ChangeSummary;
use crate::operators::records::{AccountRecord, NewSession, Role, SecretHash};
use crate::operators::second_factor::{RightCode, SecondFactorRecord};
use crate::state::key;
use crate::state::transaction::Transaction;
use crate::writes::reply::{Refusal, Reply};

/// Gives the account of an open session a new second factor, and ends its other sessions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetSecondFactor {
    pub account: String,
    pub session: SecretHash,
    pub secret: SecretText,
    /// The time step of the code that has shown that the app has the secret.
    pub step: u64,
    pub recovery_codes: Vec<SecretHash>,
}

impl Definition for SetSecondFactor {
    const SINCE: u32 = 4;
    const ROLE: Option<Role> = None;
    const SECRETS: Secrets<Self> = Some(|command| {
        let place = key::second_factor_secret(&command.account);
        vec![SecretField::text(place, &mut command.secret)]
    });
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(change_of(&self.account, "second factor set"))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let name = &self.account;
        sessions::require_open(tx, name, &self.session)?;
        let mut account = accounts::require_local(tx, name)?;
        account.second_factor = Some(SecondFactorRecord {
            secret: self.secret.clone(),
            last_step: self.step,
            recovery_codes: self.recovery_codes.clone(),
            wrong_codes: 0,
            paused_until: Timestamp::default(),
        });
        account.revision = tx.index;
        put(tx, &account)?;
        sessions::end_all_except(tx, name, Some(&self.session))
    }
}

/// Removes the second factor of an account, and ends its sessions. A lost phone can have one of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveSecondFactor {
    pub account: String,
    pub kept_session: Option<SecretHash>,
}

impl Definition for RemoveSecondFactor {
    const SINCE: u32 = 4;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    /// Every account may remove its own second factor.
    fn required_role(&self, by: &str) -> Option<Role> {
        if self.account == by {
            Some(Role::Viewer)
        } else {
            Self::ROLE
        }
    }

    fn summary(&self) -> Option<ChangeSummary> {
        Some(change_of(&self.account, "second factor removed"))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let name = &self.account;
        let mut account: AccountRecord = tx.require("account", name, &key::account(name))?;
        second_factor_of(&mut account)?;
        account.second_factor = None;
        account.revision = tx.index;
        put(tx, &account)?;
        sessions::end_all_except(tx, name, self.kept_session.as_ref())
    }

    fn reply(&self, tx: &Transaction<'_>) -> Result<Option<Self::Reply>, StoreError> {
        tx.get(&key::account(&self.account))
    }
}

/// Counts a wrong code. During a pause it is refused as a right one is, so that the response shows no difference.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordWrongCode {
    pub account: String,
}

impl Definition for RecordWrongCode {
    const SINCE: u32 = 4;
    const ROLE: Option<Role> = None;
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        None
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let name = &self.account;
        let mut account: AccountRecord = tx.require("account", name, &key::account(name))?;
        let factor = second_factor_of(&mut account)?;
        check_not_paused(factor, tx)?;
        factor.count_wrong_code(tx.at);
        put(tx, &account)
    }
}

/// Uses a code up, and opens a session. Refused if the account has changed since its password and the code were checked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenSessionWithCode {
    pub account: String,
    pub revision: u64,
    pub code: RightCode,
    pub session: NewSession,
}

impl Definition for OpenSessionWithCode {
    const SINCE: u32 = 4;
    const ROLE: Option<Role> = None;
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        None
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let name = &self.account;
        let mut account: AccountRecord = tx.require("account", name, &key::account(name))?;
        if account.revision != self.revision {
            return Err(Refusal::revision_mismatch("account", name, self.revision, account.revision).into());
        }
        let factor = second_factor_of(&mut account)?;
        match self.code {
            RightCode::OfStep(step) => {
                check_not_paused(factor, tx)?;
                if step <= factor.last_step {
                    return Err(Refusal::invalid("code", "was used already. Wait for the next one.").into());
                }
                factor.last_step = step;
            }
            // A recovery code is too long to guess, so it also works during a pause that another person has caused.
            RightCode::Recovery(hash) => {
                if !factor.recovery_codes.contains(&hash) {
                    return Err(Refusal::invalid("code", "was used already").into());
                }
                factor.recovery_codes.retain(|other| *other != hash);
            }
        }
        factor.forget_wrong_codes();
        put(tx, &account)?;
        sessions::insert(tx, &account.name, &self.session)
    }
}

fn second_factor_of(account: &mut AccountRecord) -> Result<&mut SecondFactorRecord, Refusal> {
    let factor = account.second_factor.as_mut();
    factor.ok_or_else(|| Refusal::not_found("second factor of", &account.name))
}

fn check_not_paused(factor: &SecondFactorRecord, tx: &Transaction<'_>) -> Result<(), Refusal> {
    if factor.is_paused(tx.at, tx.version) {
        return Err(Refusal::invalid(SecondFactorRecord::PAUSED, "are too many"));
    }
    Ok(())
}

fn put(tx: &mut Transaction<'_>, account: &AccountRecord) -> ApplyResult {
    tx.put("account", key::account(&account.name), account)?;
    Ok(Reply::Done)
}

fn change_of(account: &str, detail: &str) -> ChangeSummary {
    ChangeSummary::of_cluster(ChangeAction::ChangedAccount, account).with_detail([Some(detail.to_owned())])
}
