//! Applies a log entry. The result depends only on the state and the entry, so that all nodes get the same state: no clock, no
//! randomness, no I/O, no order of a hash map.

mod accounts;
mod authenticators;
mod cluster;
mod deleted_users;
mod history;
mod import;
mod operators;
mod rules;
mod sessions;
mod users;

use super::command::{Command, CommittedEntry, Outcome, Payload, Refusal, Reply, WriteOptions};
use super::error::StoreError;
use super::key;
use super::operators::{NewAccount, OperatorRecord, Role};
use super::requests::{RequestIndex, is_other_change};
use super::transaction::{ApplyError, Changes, Transaction};
use super::view::View;
use crate::auth::{AuthenticatorKey, AuthenticatorRecord};

/// In bytes.
const MAX_NAME: usize = 1024;
const MAX_REQUEST_ID: usize = 256;

type ApplyResult = Result<Reply, ApplyError>;

/// Applies an entry to `changes`, which lie over the state of `view`.
pub(super) fn entry(
    view: &View,
    changes: &mut Changes,
    requests: &mut RequestIndex,
    entry: &CommittedEntry,
) -> Result<Outcome, StoreError> {
    let revision = entry.index;
    let Payload::Command(envelope) = &entry.payload else {
        let reply = Reply::Done;
        return Ok(Outcome { revision, reply });
    };
    if let Err(refusal) = check_options(&envelope.options) {
        let reply = Reply::Refused(refusal);
        return Ok(Outcome { revision, reply });
    }
    let mut tx = Transaction::new(view, changes, revision, envelope);
    let mut outcome = match requests.recall(&tx)? {
        Some(first) if is_other_change(&tx, &first, &envelope.command)? => Outcome {
            revision,
            reply: Reply::Refused(Refusal::reused_request_id(first.revision)),
        },
        Some(outcome) => outcome,
        None => {
            let checked = operators::check_author(&tx, envelope.required_role);
            let reply = match checked.and_then(|()| command(&mut tx, &envelope.command)) {
                Ok(reply) => {
                    history::record(&mut tx, &envelope.command, &reply)?;
                    reply
                }
                Err(ApplyError::Refused(refusal)) => {
                    tx.rollback();
                    Reply::Refused(refusal)
                }
                Err(ApplyError::Store(error)) => return Err(error),
            };
            let outcome = Outcome { revision, reply };
            requests.remember(&mut tx, &outcome)?;
            outcome
        }
    };
    // Records are not remembered with their requests, so a retry gets the present one too.
    if outcome.reply == Reply::Done {
        outcome.reply = written_record(&tx, &envelope.command)?.unwrap_or(Reply::Done);
    }
    Ok(outcome)
}

fn command(tx: &mut Transaction<'_>, command: &Command) -> ApplyResult {
    deleted_users::drop_expired(tx)?;
    match command {
        Command::CreateUsers { users } => users::create(tx, users),
        Command::UpdateUser { key, change } => users::update(tx, key, change),
        Command::DeleteUser { key, can_restore } => users::delete(tx, key, *can_restore),
        Command::RestoreUser { key, deletion } => deleted_users::restore(tx, key, *deletion),
        Command::DeleteUsers { owner, user_ids } => users::delete_many(tx, owner, user_ids),
        Command::ImportUsers {
            owner,
            rows,
            on_conflict,
        } => import::import(tx, owner, rows, *on_conflict),
        Command::BootstrapUsers {
            owner,
            source,
            rows,
            is_last,
        } => import::bootstrap(tx, owner, source, rows, *is_last),
        Command::UpgradePasswords { owner, upgrades } => users::upgrade_passwords(tx, owner, upgrades),
        Command::CreateAuthenticator(record) => authenticators::create(tx, AuthenticatorRecord::clone(record)),
        Command::UpdateAuthenticator { key, change } => authenticators::update(tx, key, change),
        Command::DeleteAuthenticator { key } => authenticators::delete(tx, key),
        Command::MoveAuthenticator { key, position } => authenticators::move_to(tx, key, position),
        Command::ReorderAuthenticators { chain, ids, expected } => {
            authenticators::reorder(tx, chain, ids, expected.as_deref())
        }
        Command::CreateOperator(record) => operators::create(tx, OperatorRecord::clone(record)),
        Command::RotateOperator {
            id,
            secret_hash,
            previous_until,
            expires_at,
        } => operators::rotate(tx, id, *secret_hash, *previous_until, *expires_at),
        Command::SetKeyRing(keys) => cluster::set_key_ring(tx, keys),
        Command::RewriteRecords(records) => Ok(cluster::rewrite(tx, records)),
        Command::RecordRestore(_) => Ok(Reply::Done),
        Command::SetClusterVersion(version) => cluster::raise_version(tx, *version),
        Command::RevokeJoinSecret(hash) => cluster::revoke_join_secret(tx, hash),
        #[cfg(feature = "next-version")]
        Command::NextVersionProbe => Ok(Reply::Done),
        Command::RecordKeyUse(ids) => operators::record_use(tx, ids),
        Command::DeleteOperator { id } => operators::delete(tx, id),
        Command::InitializeCluster {
            operator_id,
            operator_name,
            secret_hash,
            setup_token,
        } => {
            if operators::has_other_admin(tx, &[])? {
                return Err(Refusal::already_exists("operator", operator_name).into());
            }
            operators::create(
                tx,
                OperatorRecord::new(operator_id, operator_name, Role::Admin, *secret_hash),
            )?;
            accounts::issue_setup_token(tx, setup_token)
        }
        Command::IssueSetupToken(token) => accounts::issue_setup_token(tx, token),
        Command::CreateFirstAccount {
            token_hash,
            account,
            session,
        } => accounts::create_first(tx, token_hash, account, session),
        Command::CreateAccount { account } => accounts::create(tx, account),
        Command::UpdateAccount { name, change } => accounts::update(tx, name, change),
        Command::DeleteAccount { name } => accounts::delete(tx, name),
        Command::OpenSession {
            account,
            password_revision,
            session,
        } => sessions::open(tx, account, *password_revision, session),
        Command::RenewSession { account, hash } => sessions::renew(tx, account, hash),
        Command::ConfirmSession { account, hash } => sessions::confirm(tx, account, hash),
        Command::EndSession { account, hash } => sessions::end(tx, account, hash),
        Command::EndOtherSessions { account, kept } => sessions::end_all_except(tx, account, Some(kept)),
        Command::UpdateSettings { change } => cluster::update_settings(tx, change),
        Command::RetireNode { id, incarnation } => cluster::retire_node(tx, *id, *incarnation),
        Command::RotateKeys {
            newest,
            sealing,
            decoy,
            cache,
        } => cluster::rotate_keys(tx, *newest, sealing, decoy, cache),
        Command::UpdateChainRules {
            chain,
            acl,
            allows_no_match,
        } => rules::update(tx, chain, acl.clone(), *allows_no_match),
    }
}

/// The record that a successful command has written, as it is stored now.
fn written_record(tx: &Transaction<'_>, command: &Command) -> Result<Option<Reply>, StoreError> {
    let user_key = match command {
        Command::CreateUsers { users } => users.first().map(|(key, _)| key),
        Command::UpdateUser { key, .. } | Command::RestoreUser { key, .. } => Some(key),
        _ => None,
    };
    if let Some(key) = user_key {
        let user = tx.get(&key::user(&key.chain, &key.authenticator, &key.user_id))?;
        let key = key.clone();
        return Ok(user.map(|user| Reply::User { key, user }));
    }
    let authenticator = |key: &AuthenticatorKey| tx.get(&key::authenticator(&key.chain, &key.id));
    Ok(match command {
        Command::CreateAuthenticator(record) => authenticator(&record.key)?.map(Reply::Authenticator),
        Command::UpdateAuthenticator { key, .. } => authenticator(key)?.map(Reply::Authenticator),
        Command::MoveAuthenticator { key, .. } => Some(Reply::Chain(authenticators::chain(tx, &key.chain)?)),
        Command::ReorderAuthenticators { chain, .. } => Some(Reply::Chain(authenticators::chain(tx, chain)?)),
        Command::CreateOperator(record) => tx.get(&key::operator(&record.id))?.map(Reply::Operator),
        Command::RotateOperator { id, .. } => tx.get(&key::operator(id))?.map(Reply::Operator),
        Command::CreateAccount {
            account: NewAccount { name, .. },
        }
        | Command::UpdateAccount { name, .. } => tx.get(&key::account(name))?.map(Reply::Account),
        Command::UpdateChainRules { chain, .. } => tx.get(&key::chain_rules(chain))?.map(Reply::ChainRules),
        Command::UpdateSettings { .. } => tx.get(&[key::SETTINGS])?.map(Reply::Settings),
        _ => None,
    })
}

/// Checks a name. It becomes part of a key, whose parts are separated by NUL.
fn check_name(field: &str, name: &str) -> Result<(), Refusal> {
    if name.is_empty() {
        return Err(Refusal::invalid(field, "must not be empty"));
    }
    check_text(field, name, MAX_NAME)
}

/// Checks text that is stored next to a name. It can be empty.
fn check_note(field: &str, text: &str) -> Result<(), Refusal> {
    check_text(field, text, MAX_NAME)
}

fn check_options(options: &WriteOptions) -> Result<(), Refusal> {
    check_text("by", &options.by, MAX_NAME)?;
    check_text("request_id", &options.request_id, MAX_REQUEST_ID)
}

fn check_text(field: &str, text: &str, limit: usize) -> Result<(), Refusal> {
    if text.len() > limit {
        let why = format!("has {} bytes, the limit is {limit}", text.len());
        return Err(Refusal::invalid(field, why));
    }
    if text.contains('\0') {
        return Err(Refusal::invalid(field, "must not contain NUL"));
    }
    Ok(())
}
