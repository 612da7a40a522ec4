//! Puts the staged changes of a site in force. Records get local revisions, and end logins as the same local change would.

use std::collections::{BTreeSet, HashSet};

use portcullis_model::auth::{
    AuthenticatorKey, AuthenticatorRecord, Ban, ChainRules, ClusterSettings, Moment, RuleSet, UserKey, UserOwner,
    UserRecord,
};
use serde::Serialize;

use super::{CopyStep, Definition as _, DeleteAuthenticator, EndLogins, users};
use crate::revocations;
use crate::revocations::log::{RevocationCause, Revoked};
use crate::revocations::validity;
use crate::revocations::validity::NamespaceDeletion;
use crate::sites::{
    CENTRE_AUTHOR, CopiedChain, CopiedRecord, CopyMark, Position, StagedChange, StagedRecord, decision_settings,
    own_ban, staged_file_losses, with_own_settings, write_both_bans,
};
use crate::state::transaction::{ApplyError, Transaction};
use crate::state::{key, value};
use crate::writes::reply::Refusal;

type Written = Result<(), ApplyError>;

/// A refusal leaves the copy and the staged changes as they are.
pub(super) fn to_staged(tx: &mut Transaction<'_>, step: CopyStep, replaces_chain: bool) -> Written {
    let old: Option<CopiedChain> = tx.get(&[key::COPIED_CHAIN])?;
    let copy = staged_chain(tx, old.as_ref())?;
    let chain = &copy.scope.chain;
    if old.as_ref().is_none_or(|old| old.scope.chain != *chain) {
        clear_own_chain(tx, chain, replaces_chain)?;
    }

    let mut postponed = HashSet::new();
    if step == CopyStep::SwitchButKeepFiles {
        postponed = staged_file_losses(tx, &copy)?;
    }
    let mut owners = HashSet::new();
    for staged_key in tx.keys_with(&[key::STAGED])? {
        if postponed.contains(&staged_key) {
            continue;
        }
        let change: StagedChange = tx.require("staged change", "", &staged_key)?;
        tx.remove(staged_key);
        owners.extend(key::to_user(&change.key).map(|user| user.owner()));
        match change.new {
            Some(new) => put(tx, chain, change.key, new)?,
            None => remove(tx, &change.key)?,
        }
        tx.end_piece()?;
    }
    check_whole(tx, &copy, old.as_ref(), &owners)?;
    set_order(tx, &copy)
}

/// Deletes all that the centre has sent. The settings stay.
pub(super) fn to_nothing(tx: &mut Transaction<'_>) -> Written {
    for mark in tx.keys_with(&[key::COPY_MARKS])? {
        remove(tx, &Position::from_bytes(mark.get(1..).unwrap_or_default()).key)?;
        tx.end_piece()?;
    }
    Ok(())
}

fn inconsistent(why: &str) -> ApplyError {
    Refusal::invalid("copy", format!("is inconsistent: {why}")).into()
}

fn staged_chain(tx: &Transaction<'_>, old: Option<&CopiedChain>) -> Result<CopiedChain, ApplyError> {
    let staged: Option<StagedChange> = tx.get(&key::staged(&Position::of(&[key::COPIED_CHAIN])))?;
    let copy = match staged.as_ref().map(StagedChange::record) {
        Some(Some(CopiedRecord::Chain(copy))) => Some(&**copy),
        Some(_) => None,
        None => old,
    };
    copy.cloned().ok_or_else(|| inconsistent("it names no chain"))
}

/// Deletes what the site itself has in the chain that it begins to follow.
fn clear_own_chain(tx: &mut Transaction<'_>, chain: &str, replaces_chain: bool) -> Written {
    let ids: Vec<String> = tx.get(&key::chain(chain))?.unwrap_or_default();
    let rule_sets = tx.keys_with(&key::within_chain(key::RULE_SETS, chain))?;
    let rules: ChainRules = tx.get(&key::chain_rules(chain))?.unwrap_or_default();
    let is_empty = ids.is_empty() && rule_sets.is_empty() && rules.acl.is_empty();
    if !is_empty && !replaces_chain {
        return Err(Refusal::already_exists("chain", chain).into());
    }
    for id in ids {
        let chain = chain.to_owned();
        let key = AuthenticatorKey { chain, id };
        DeleteAuthenticator { key }.apply(tx)?;
    }
    for key in rule_sets.into_iter().chain([key::chain_rules(chain)]) {
        tx.remove(key);
    }
    // These bans remain from an earlier copy, and the centre can have lifted them since.
    for (key, ban) in tx.list::<Ban>(key::BANS)? {
        if replaces_chain && ban.created_by == CENTRE_AUTHOR && !tx.exists(&key::copy_mark(&Position::of(&key))) {
            tx.remove(key);
        }
    }
    // From now on the centre says which tenants are deleted.
    for key in tx.keys_with(&[key::DELETED_NAMESPACES])? {
        if !tx.exists(&key::copy_mark(&Position::of(&key))) {
            tx.remove(key);
        }
    }
    Ok(())
}

/// Refuses a copy that no centre can have had. `owners` are those of the changed users, and their order makes no difference.
fn check_whole(
    tx: &Transaction<'_>,
    copy: &CopiedChain,
    old: Option<&CopiedChain>,
    owners: &HashSet<UserOwner>,
) -> Written {
    let chain = &copy.scope.chain;
    let listed: BTreeSet<_> = copy.order.iter().map(|id| key::authenticator(chain, id)).collect();
    let stored = tx.keys_with(&key::within_chain(key::AUTHENTICATORS, chain))?;
    if listed != stored || listed.len() != copy.order.len() {
        return Err(inconsistent("its order does not name each authenticator once"));
    }
    for owner in owners {
        if users::check_authenticator(tx, owner).is_err() && !tx.keys_with(&key::users_of(owner))?.is_empty() {
            return Err(inconsistent("it has a user without an authenticator"));
        }
    }
    if let Some(old) = old.filter(|old| old.scope.chain != *chain)
        && tx.exists(&key::chain(&old.scope.chain))
    {
        return Err(inconsistent("it has two chains"));
    }
    Ok(())
}

fn set_order(tx: &mut Transaction<'_>, copy: &CopiedChain) -> Written {
    let key = key::chain(&copy.scope.chain);
    let present: Vec<String> = tx.get(&key)?.unwrap_or_default();
    if present == copy.order {
        return Ok(());
    }
    write(tx, key, &copy.order)
}

/// The centre has checked the size of the record, and a local revision must not make it too large.
fn write<T: Serialize>(tx: &mut Transaction<'_>, key: Vec<u8>, record: &T) -> Written {
    tx.set(key, Some(value::encode_for(tx.version, record)?));
    Ok(())
}

fn put(tx: &mut Transaction<'_>, chain: &str, key: Vec<u8>, new: StagedRecord) -> Written {
    if new.record.chain().is_some_and(|other| other != chain) {
        return Err(inconsistent("it has two chains"));
    }
    let mark_key = key::copy_mark(&Position::of(&key));
    let old_mark: Option<CopyMark> = tx.get(&mark_key)?;
    let mut mark = CopyMark {
        fingerprint: new.fingerprint,
        logins_from: logins_from(&new.record),
        ..CopyMark::default()
    };
    let keeps_logins = old_mark.as_ref().is_some_and(|old| old.logins_from == mark.logins_from);
    match new.record {
        CopiedRecord::Chain(copy) => put_chain(tx, &copy)?,
        CopiedRecord::ChainRules(_, rules) => {
            let rules = ChainRules {
                revision: tx.index,
                updated_at: tx.at,
                updated_by: CENTRE_AUTHOR.to_owned(),
                ..*rules
            };
            write(tx, key, &rules)?;
        }
        CopiedRecord::Authenticator(record, _) => put_authenticator(tx, key, *record, keeps_logins)?,
        CopiedRecord::User(user_key, user) => put_user(tx, user_key, *user, keeps_logins)?,
        CopiedRecord::RuleSet(_, set) => {
            // The time stays that of the centre, because it is compared with the deletion of a namespace.
            let set = RuleSet {
                revision: tx.index,
                updated_by: CENTRE_AUTHOR.to_owned(),
                ..set
            };
            write(tx, key, &set)?;
        }
        CopiedRecord::Ban(ban) => {
            let own = own_ban(tx, &key)?.filter(|own| own.created_by != CENTRE_AUTHOR);
            mark.own_ban = own.map(Box::new);
            mark.centre_ban = Some(ban.clone());
            write_both_bans(tx, key, &mark)?;
            let Ban { namespace, subject, .. } = *ban;
            revocations::record(tx, RevocationCause::Banned, Revoked::Ban { namespace, subject })?;
        }
        CopiedRecord::NamespaceDeletion(name, deletion) => put_deletion(tx, &name, deletion, keeps_logins)?,
        CopiedRecord::FilePiece(piece) => write(tx, key, &piece)?,
    }
    write(tx, mark_key, &mark)
}

fn logins_from(record: &CopiedRecord) -> Moment {
    match record {
        CopiedRecord::Authenticator(_, moment) => *moment,
        CopiedRecord::User(_, user) => user.valid_from,
        CopiedRecord::NamespaceDeletion(_, deletion) => deletion.moment,
        CopiedRecord::Chain(_)
        | CopiedRecord::ChainRules(..)
        | CopiedRecord::RuleSet(..)
        | CopiedRecord::Ban(_)
        | CopiedRecord::FilePiece(_) => Moment::default(),
    }
}

fn put_chain(tx: &mut Transaction<'_>, copy: &CopiedChain) -> Written {
    let own: ClusterSettings = tx.get(&[key::SETTINGS])?.unwrap_or_default();
    if decision_settings(&own) != copy.settings {
        let settings = ClusterSettings {
            revision: tx.index,
            updated_at: tx.at,
            updated_by: CENTRE_AUTHOR.to_owned(),
            ..with_own_settings(&copy.settings, &own)
        };
        write(tx, vec![key::SETTINGS], &settings)?;
    }
    write(tx, vec![key::COPIED_CHAIN], copy)
}

fn put_authenticator(
    tx: &mut Transaction<'_>,
    key: Vec<u8>,
    mut record: AuthenticatorRecord,
    keeps_logins: bool,
) -> Written {
    let old: Option<AuthenticatorRecord> = tx.get(&key)?;
    record.revision = tx.index;
    record.updated_at = tx.at;
    CENTRE_AUTHOR.clone_into(&mut record.updated_by);
    write(tx, key, &record)?;

    let Some(old) = old else {
        return validity::end_logins(tx, &record.key);
    };
    if !keeps_logins {
        EndLogins(record.key).apply(tx)?;
    } else if old.enabled && !record.enabled && !record.is_rule_source() {
        revocations::record(tx, RevocationCause::LoginsEnded, Revoked::Owner(record.key.into()))?;
    }
    Ok(())
}

fn put_user(tx: &mut Transaction<'_>, user_key: UserKey, mut user: UserRecord, keeps_logins: bool) -> Written {
    let key = users::to_key(&user_key);
    user.revision = tx.index;
    user.updated_at = tx.at;
    user.valid_from = Moment::default();
    let Some(old) = tx.get::<UserRecord>(&key)? else {
        return write(tx, key, &user);
    };

    if keeps_logins {
        user.valid_from = old.logins_valid_from();
    }
    user.last_login = old.last_login;
    if user.old_password.until == old.old_password.until {
        user.old_password.since_revision = old.old_password.since_revision;
    } else if user.old_password.hash.is_some() {
        user.old_password.since_revision = tx.index;
        user.last_login.is_old_password = user.last_login.time().is_some();
    } else {
        user.last_login.is_old_password = false;
    }
    if user.disabled && !old.disabled {
        revocations::record(tx, RevocationCause::UserDisabled, Revoked::User(user_key))?;
    } else if !keeps_logins {
        revocations::record(tx, RevocationCause::PasswordReplaced, Revoked::User(user_key))?;
    }
    write(tx, key, &user)
}

fn put_deletion(tx: &mut Transaction<'_>, name: &str, at_centre: NamespaceDeletion, keeps_logins: bool) -> Written {
    let key = key::deleted_namespace(name);
    let known = tx.get::<NamespaceDeletion>(&key)?.filter(|_| keeps_logins);
    if known.is_none() {
        let in_all_chains = Revoked::Owner(UserOwner::whole_namespace(name));
        revocations::record(tx, RevocationCause::NamespaceDeleted, in_all_chains)?;
    }
    let deletion = NamespaceDeletion {
        moment: known.map_or(tx.moment(), |known| known.moment),
        is_created_again: at_centre.is_created_again,
        time_at_centre: Some(at_centre.moment.at),
    };
    write(tx, key, &deletion)
}

/// Only a record with a mark is removed, so a centre cannot delete what the site has added.
fn remove(tx: &mut Transaction<'_>, key: &[u8]) -> Written {
    let mark_key = key::copy_mark(&Position::of(key));
    let Some(mark) = tx.get::<CopyMark>(&mark_key)? else {
        return Ok(());
    };
    tx.remove(mark_key);
    match key.first() {
        Some(&key::AUTHENTICATORS) => {
            if let Some(AuthenticatorRecord { key, .. }) = tx.get(key)? {
                DeleteAuthenticator { key }.apply(tx)?;
            }
            return Ok(());
        }
        Some(&key::BANS) => {
            if let Some(own) = mark.own_ban {
                return write(tx, key.to_vec(), &own);
            }
        }
        _ => {}
    }
    if let Some(user) = key::to_user(key).filter(|_| tx.exists(key)) {
        revocations::record(tx, RevocationCause::UserDeleted, Revoked::User(user))?;
    }
    tx.remove(key.to_vec());
    Ok(())
}
