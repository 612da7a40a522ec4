//! Imports many users at once, all or none. The last row of a name wins.

use std::borrow::Cow;
use std::ops::AddAssign;

use portcullis_model::auth::{Feature, NewUser, PasswordRecord, Since, StatedFields, UserOwner, UserRecord, is_unset};
use serde::{Deserialize, Serialize};

use super::users::{check_authenticator, digest, record};
use super::{ApplyResult, Definition, Secrets, check_name, check_namespace};
use crate::encryption::secrets::SecretField;
use crate::error::StoreError;
use crate::history::action::ChangeAction;
use crate::history::changes::ChangeSummary;
use crate::operators::records::Role;
use crate::revocations;
use crate::revocations::log::{RevocationCause, Revoked};
use crate::revocations::validity;
use crate::state::key;
use crate::state::transaction::{ApplyError, Transaction};
use crate::writes::reply::{Refusal, Reply};
use crate::writes::requests::{RememberedRequest, import_of};
use crate::writes::restrictions::LiftedRestrictions;

/// Bootstrap files that are remembered for an authenticator.
const MAX_SOURCES: usize = 16;
/// A batch that revokes more users does not name them, or a large import would displace all other revocations.
const MAX_NAMED_IN_IMPORT: usize = 100;

/// What an import does with a user that existed before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum OnConflict {
    #[default]
    Replace,
    Skip,
}

/// What an import did with its users.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportCounts {
    pub created: u64,
    pub replaced: u64,
    /// Users that were already equal to their row.
    pub unchanged: u64,
    /// Users that [`OnConflict::Skip`] has kept.
    pub skipped: u64,
    /// Replaced users that have lost a restriction. Apply counts them from [`Feature::MergingImports`] on.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<3>")]
    pub restrictions_lifted: u64,
}

impl ImportCounts {
    pub fn total(&self) -> u64 {
        self.created + self.replaced + self.unchanged + self.skipped
    }
}

impl AddAssign for ImportCounts {
    fn add_assign(&mut self, other: Self) {
        self.created += other.created;
        self.replaced += other.replaced;
        self.unchanged += other.unchanged;
        self.skipped += other.skipped;
        self.restrictions_lifted += other.restrictions_lifted;
    }
}

/// Users of one authenticator in the order of their file: the last row of a name wins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportUsers {
    pub owner: UserOwner,
    pub rows: Vec<(String, NewUser)>,
    pub on_conflict: OnConflict,
    /// The namespace of each row. Empty if all have that of `owner`.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<2>")]
    pub namespaces: Vec<String>,
    /// The fields that each row changes in an existing user. If the list is empty, the rows replace whole users.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<3>")]
    pub stated_fields: Vec<StatedFields>,
}

impl ImportUsers {
    pub(super) fn without_new_users(&self, tx: &Transaction<'_>) -> Self {
        let owners = RowOwners::new(&self.owner, &self.namespaces);
        let mut kept = Self {
            owner: self.owner.clone(),
            on_conflict: self.on_conflict,
            rows: Vec::new(),
            namespaces: Vec::new(),
            stated_fields: Vec::new(),
        };
        for (row, (name, user)) in self.rows.iter().enumerate() {
            if tx.exists(&owners.key(row, name)) {
                kept.rows.push((name.clone(), user.clone()));
                kept.namespaces.extend(self.namespaces.get(row).cloned());
                kept.stated_fields.extend(self.stated_fields.get(row));
            }
        }
        kept
    }
}

impl Definition for ImportUsers {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Editor);
    const SECRETS: Secrets<Self> =
        Some(|command| passwords(RowOwners::new(&command.owner, &command.namespaces), &mut command.rows));

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::new(ChangeAction::ImportedUsers, self.owner.clone(), ""))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        import(
            tx,
            RowOwners::new(&self.owner, &self.namespaces),
            &self.rows,
            self.on_conflict,
            &self.stated_fields,
        )
    }

    /// The batches of an import share one record.
    fn is_other_change(&self, tx: &Transaction<'_>, first: &Reply) -> Option<bool> {
        let Reply::Imported(counts) = first else { return None };
        let owners = RowOwners::new(&self.owner, &self.namespaces);
        let rows = &self.rows;
        let exists = |(row, (name, _)): (usize, &(String, NewUser))| tx.exists(&owners.key(row, name));
        Some(counts.total() != rows.len() as u64 || !rows.iter().enumerate().all(exists))
    }
}

/// Finds the owner of each row of an import.
#[derive(Clone, Copy)]
struct RowOwners<'a> {
    owner: &'a UserOwner,
    /// The namespace of each row. Empty if all have that of `owner`.
    namespaces: &'a [String],
}

impl<'a> RowOwners<'a> {
    fn new(owner: &'a UserOwner, namespaces: &'a [String]) -> Self {
        Self { owner, namespaces }
    }

    fn of(self, row: usize) -> Cow<'a, UserOwner> {
        match self.namespaces.get(row) {
            Some(namespace) => Cow::Owned(self.owner.in_namespace(namespace)),
            None => Cow::Borrowed(self.owner),
        }
    }

    fn key(self, row: usize, name: &str) -> Vec<u8> {
        let owner = self.of(row);
        key::user(owner.chain(), owner.stored_id(), name)
    }
}

/// Counts each row once. `on_conflict` is about users that existed before the import. A later row replaces a user that this import
/// has written, in this batch or an earlier one.
fn import(
    tx: &mut Transaction<'_>,
    owners: RowOwners<'_>,
    rows: &[(String, NewUser)],
    on_conflict: OnConflict,
    stated_fields: &[StatedFields],
) -> ApplyResult {
    check_authenticator(tx, owners.owner)?;
    for namespace in owners.namespaces {
        check_namespace(namespace)?;
    }

    let mut counts = ImportCounts::default();
    let mut revoked = Vec::new();
    for (row, (user_id, user)) in rows.iter().enumerate() {
        check_name("user_id", user_id).map_err(|refusal| in_row(row, refusal.into()))?;
        let key = owners.key(row, user_id);
        let new = match tx.get::<UserRecord>(&key)? {
            None => {
                counts.created += 1;
                validity::create_namespace(tx, owners.of(row).namespace())?;
                record(tx, &stated_fields.get(row).copied().unwrap_or_default().create(user))
            }
            Some(old) if on_conflict == OnConflict::Skip && !is_of_this_import(tx, &old)? => {
                counts.skipped += 1;
                continue;
            }
            Some(old) => {
                let mut user = with_upgraded_password(user, &old);
                if let Some(stated) = stated_fields.get(row) {
                    user = Cow::Owned(stated.merge(&user, &old));
                }
                if user.adds_nothing_to(&old) {
                    counts.unchanged += 1;
                    continue;
                }
                counts.replaced += 1;
                let is_lifted = tx.has(Feature::MergingImports) && !LiftedRestrictions::between(&old, &user).is_empty();
                if is_lifted && !is_of_this_import(tx, &old)? {
                    counts.restrictions_lifted += 1;
                }
                if let Some(cause) = revocation_cause(&user, &old) {
                    revoked.push((cause, owners.of(row).user(user_id)));
                }
                replacement(tx, &user, &old)
            }
        };
        tx.put("attributes", key, &new).map_err(|error| in_row(row, error))?;
    }

    if revoked.len() > MAX_NAMED_IN_IMPORT {
        revocations::record(tx, RevocationCause::UsersImported, Revoked::Owner(owners.owner.clone()))?;
    } else {
        for (cause, user) in revoked {
            revocations::record(tx, cause, Revoked::User(user))?;
        }
    }
    Ok(Reply::Imported(counts))
}

/// A file can still have the hash that a login has replaced by a stronger one. The password is the same then.
fn with_upgraded_password<'a>(user: &'a NewUser, old: &UserRecord) -> Cow<'a, NewUser> {
    if !was_upgraded_from(old, &user.password) {
        return Cow::Borrowed(user);
    }
    Cow::Owned(NewUser {
        password: old.password.clone(),
        ..user.clone()
    })
}

pub(crate) fn was_upgraded_from(user: &UserRecord, encrypted: &PasswordRecord) -> bool {
    user.weaker_hash != 0 && user.weaker_hash == digest(encrypted)
}

/// Whether the stored password still works after the import.
fn keeps_password(user: &NewUser, old: &UserRecord) -> bool {
    user.password == old.password || user.old_password.hash.as_ref() == Some(&old.password)
}

fn revocation_cause(user: &NewUser, old: &UserRecord) -> Option<RevocationCause> {
    if user.disabled && !old.disabled {
        return Some(RevocationCause::UserDisabled);
    }
    if keeps_password(user, old) {
        return None;
    }
    Some(RevocationCause::PasswordReplaced)
}

fn replacement(tx: &Transaction<'_>, user: &NewUser, old: &UserRecord) -> UserRecord {
    let mut new = record(tx, user);
    if old.last_login.day >= new.last_login.day {
        new.last_login = old.last_login;
    }
    if keeps_password(user, old) {
        new.valid_from = validity::keeping_logins(tx, old);
    }
    if user.password == old.password {
        new.weaker_hash = old.weaker_hash;
    }
    new
}

/// Rows of the file that an authenticator is first filled from. Existing users stay as they are. Refused once any node has
/// imported `source` to its end.
///
/// The first node that reads the file to its end closes it for all nodes, so users that are deleted afterwards stay deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BootstrapUsers {
    pub owner: UserOwner,
    pub source: String,
    pub rows: Vec<(String, NewUser)>,
    pub is_last: bool,
    /// The namespace of each row. Empty if all have that of `owner`.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<2>")]
    pub namespaces: Vec<String>,
}

impl Definition for BootstrapUsers {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> =
        Some(|command| passwords(RowOwners::new(&command.owner, &command.namespaces), &mut command.rows));

    fn summary(&self) -> Option<ChangeSummary> {
        if self.rows.is_empty() {
            return None;
        }
        Some(ChangeSummary::new(ChangeAction::ImportedUsers, self.owner.clone(), ""))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let Self {
            owner,
            source,
            rows,
            is_last,
            namespaces,
        } = self;
        check_name("source", source)?;
        let key = key::bootstraps(&owner.authenticator());
        let mut sources: Vec<String> = tx.get(&key)?.unwrap_or_default();
        if sources.iter().any(|other| other == source) {
            return Err(Refusal::already_exists("bootstrap", source).into());
        }
        let reply = import(tx, RowOwners::new(owner, namespaces), rows, OnConflict::Skip, &[])?;
        if *is_last {
            sources.push(source.to_owned());
            sources.drain(..sources.len().saturating_sub(MAX_SOURCES));
            tx.put("source", key, &sources)?;
        }
        Ok(reply)
    }

    /// All nodes repeat a bootstrap.
    fn is_other_change(&self, _: &Transaction<'_>, _: &Reply) -> Option<bool> {
        Some(false)
    }
}

/// Old passwords come last, so that each row keeps its position.
fn passwords<'a>(owners: RowOwners<'_>, rows: &'a mut [(String, NewUser)]) -> Vec<SecretField<'a>> {
    let mut current = Vec::with_capacity(rows.len());
    let mut old = Vec::new();
    for (row, (name, user)) in rows.iter_mut().enumerate() {
        if let Some(hash) = &mut user.old_password.hash {
            old.push(SecretField::password(owners.key(row, name), hash));
        }
        current.push(SecretField::password(owners.key(row, name), &mut user.password));
    }
    current.append(&mut old);
    current
}

/// Whether the last change of the user was made by this batch, or by an earlier batch of the same import.
fn is_of_this_import(tx: &Transaction<'_>, user: &UserRecord) -> Result<bool, StoreError> {
    if user.revision == tx.index {
        return Ok(true);
    }
    let Some(import) = import_of(&tx.options.request_id) else {
        return Ok(false);
    };
    let request: Option<RememberedRequest> = tx.get(&key::numbered(key::REQUESTS, &[user.revision]))?;
    Ok(request.is_some_and(|request| request.by == tx.author() && import_of(&request.request_id) == Some(import)))
}

fn in_row(row: usize, error: ApplyError) -> ApplyError {
    match error {
        ApplyError::Refused(Refusal::Invalid { field, why }) => {
            Refusal::invalid(format!("rows[{row}].{field}"), why).into()
        }
        error => error,
    }
}
