//! Creates, rotates and deletes API keys. The last admin stays, because only an admin can create another.

use super::rules::check_chain;
use super::{ApplyResult, check_name};
use crate::auth::{KeyScope, Timestamp};
use crate::store::command::{Refusal, Reply};
use crate::store::error::StoreError;
use crate::store::key;
use crate::store::operators::{AccountRecord, OperatorRecord, Role, SecretHash};
use crate::store::transaction::{ApplyError, Transaction};

pub(super) fn create(tx: &mut Transaction<'_>, record: OperatorRecord) -> ApplyResult {
    check_name("id", &record.id)?;
    check_name("name", &record.name)?;
    let key = key::operator(&record.id);
    if tx.exists(&key) {
        return Err(Refusal::already_exists("operator", &record.id).into());
    }
    if let Some(chain) = &record.scope.chain {
        check_chain(tx, chain)?;
    }
    if record.certificate.is_some() {
        let mut others = tx.list::<OperatorRecord>(key::OPERATORS)?.into_iter();
        if let Some((_, other)) = others.find(|(_, other)| other.certificate == record.certificate) {
            return Err(
                Refusal::invalid("certificate_sha256", format!("belongs to the operator `{}`", other.id)).into(),
            );
        }
    }
    let record = OperatorRecord {
        revision: tx.index,
        created_at: tx.at,
        created_by: tx.options.by.clone(),
        ..record
    };
    tx.put("name", key, &record)?;
    Ok(Reply::Done)
}

pub(super) fn rotate(
    tx: &mut Transaction<'_>,
    id: &str,
    secret_hash: SecretHash,
    previous_until: Timestamp,
    expires_at: Option<Timestamp>,
) -> ApplyResult {
    let key = key::operator(id);
    let mut operator: OperatorRecord = tx.require("operator", id, &key)?;
    // The old secret must not outlive its own expiry.
    let until = operator
        .scope
        .expires_at
        .map_or(previous_until, |end| end.min(previous_until));
    operator.previous_secret = Some((operator.secret_hash, until));
    (operator.secret_hash, operator.scope.expires_at, operator.revision) = (secret_hash, expires_at, tx.index);
    tx.put("id", key, &operator)?;
    Ok(Reply::Done)
}

/// The node that accepted a write may not have heard of a revocation yet. So the order of the log decides.
pub(super) fn check_author(tx: &Transaction<'_>, required: Option<Role>) -> Result<(), ApplyError> {
    let by = &tx.options.by;
    let role = match tx.get::<OperatorRecord>(&key::operator(by))? {
        Some(operator) => Some(operator.role).filter(|_| !operator.scope.has_expired(tx.at)),
        None => tx.get::<AccountRecord>(&key::account(by))?.map(|account| account.role),
    };
    if role < required {
        Err(Refusal::Revoked(by.clone()).into())
    } else {
        Ok(())
    }
}

pub(super) fn delete(tx: &mut Transaction<'_>, id: &str) -> ApplyResult {
    let key = key::operator(id);
    let operator: OperatorRecord = tx.require("operator", id, &key)?;
    tx.check_revision("operator", id, operator.revision)?;
    if operator.role == Role::Admin && !has_other_admin(tx, &key)? {
        return Err(Refusal::invalid("id", "the last admin cannot be deleted").into());
    }
    tx.remove(key);
    Ok(Reply::Done)
}

/// Whether an API key or an account other than `key` has the role of an admin. Keys with limits do not count, because they
/// cannot create one without limits.
pub(super) fn has_other_admin(tx: &Transaction<'_>, key: &[u8]) -> Result<bool, StoreError> {
    let operators = tx.list::<OperatorRecord>(key::OPERATORS)?.into_iter();
    let accounts = tx.list::<AccountRecord>(key::ACCOUNTS)?.into_iter();
    let mut roles = operators
        .filter(|(_, operator)| operator.scope == KeyScope::default())
        .map(|(key, operator)| (key, operator.role))
        .chain(accounts.map(|(key, account)| (key, account.role)));
    Ok(roles.any(|(other, role)| other != key && role == Role::Admin))
}

pub(super) fn record_use(tx: &mut Transaction<'_>, ids: &[String]) -> ApplyResult {
    for key in ids.iter().map(|id| key::operator(id)) {
        if let Some(mut operator) = tx.get::<OperatorRecord>(&key)? {
            operator.last_used_at = Some(tx.at);
            tx.put("id", key, &operator)?;
        }
    }
    Ok(Reply::Done)
}
