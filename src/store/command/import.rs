//! Imports many users at once, all or none. The last row of a name wins.

use std::ops::AddAssign;

use serde::{Deserialize, Serialize};

use super::users::{check_authenticator, record};
use super::{ApplyResult, Definition, Secrets, check_name};
use crate::auth::{AuthenticatorKey, NewUser, UserRecord};
use crate::error::StoreError;
use crate::history::ChangeSummary;
use crate::key;
use crate::operators::Role;
use crate::reply::{Refusal, Reply};
use crate::requests::{RememberedRequest, import_of};
use crate::secrets::SecretField;
use crate::transaction::{ApplyError, Transaction};

/// Bootstrap files that are remembered for an authenticator.
const MAX_SOURCES: usize = 16;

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
    }
}

/// Users of one authenticator in the order of their file: the last row of a name wins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportUsers {
    pub owner: AuthenticatorKey,
    pub rows: Vec<(String, NewUser)>,
    pub on_conflict: OnConflict,
}

impl Definition for ImportUsers {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Editor);
    const SECRETS: Secrets<Self> = Some(|command| passwords(&command.owner, &mut command.rows));

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::new("imported users", self.owner.clone(), ""))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        import(tx, &self.owner, &self.rows, self.on_conflict)
    }

    /// The batches of an import share one record.
    fn is_other_change(&self, tx: &Transaction<'_>, first: &Reply) -> Option<bool> {
        let Reply::Imported(counts) = first else { return None };
        let Self { owner, rows, .. } = self;
        let exists = |name: &str| tx.exists(&key::user(&owner.chain, &owner.id, name));
        Some(counts.total() != rows.len() as u64 || !rows.iter().all(|(name, _)| exists(name)))
    }
}

/// Counts each row once. `on_conflict` is about users that existed before the import. A later row replaces a user that this import
/// has written, in this batch or an earlier one.
fn import(
    tx: &mut Transaction<'_>,
    owner: &AuthenticatorKey,
    rows: &[(String, NewUser)],
    on_conflict: OnConflict,
) -> ApplyResult {
    check_authenticator(tx, owner)?;
    let mut counts = ImportCounts::default();
    for (row, (user_id, user)) in rows.iter().enumerate() {
        check_name("user_id", user_id).map_err(|refusal| in_row(row, refusal.into()))?;
        let key = key::user(&owner.chain, &owner.id, user_id);
        match tx.get::<UserRecord>(&key)? {
            Some(old) if on_conflict == OnConflict::Skip && !is_of_this_import(tx, &old)? => {
                counts.skipped += 1;
                continue;
            }
            Some(old) if user.equals(&old) => {
                counts.unchanged += 1;
                continue;
            }
            Some(_) => counts.replaced += 1,
            None => counts.created += 1,
        }
        let record = record(tx, user);
        tx.put("attributes", key, &record).map_err(|error| in_row(row, error))?;
    }
    Ok(Reply::Imported(counts))
}

/// Rows of the file that an authenticator is first filled from. Existing users stay as they are. Refused once any node has
/// imported `source` to its end.
///
/// The first node that reads the file to its end closes it for all nodes, so users that are deleted afterwards stay deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BootstrapUsers {
    pub owner: AuthenticatorKey,
    pub source: String,
    pub rows: Vec<(String, NewUser)>,
    pub is_last: bool,
}

impl Definition for BootstrapUsers {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = Some(|command| passwords(&command.owner, &mut command.rows));

    fn summary(&self) -> Option<ChangeSummary> {
        (!self.rows.is_empty()).then(|| ChangeSummary::new("imported users", self.owner.clone(), ""))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let Self {
            owner,
            source,
            rows,
            is_last,
        } = self;
        check_name("source", source)?;
        let key = key::bootstraps(owner);
        let mut sources: Vec<String> = tx.get(&key)?.unwrap_or_default();
        if sources.iter().any(|other| other == source) {
            return Err(Refusal::already_exists("bootstrap", source).into());
        }
        let reply = import(tx, owner, rows, OnConflict::Skip)?;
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

fn passwords<'a>(owner: &AuthenticatorKey, rows: &'a mut [(String, NewUser)]) -> Vec<SecretField<'a>> {
    rows.iter_mut()
        .map(|(name, user)| (key::user(&owner.chain, &owner.id, name), user.password.expose_mut()))
        .collect()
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
    Ok(request.is_some_and(|request| request.by == tx.options.by && import_of(&request.request_id) == Some(import)))
}

fn in_row(row: usize, error: ApplyError) -> ApplyError {
    match error {
        ApplyError::Refused(Refusal::Invalid { field, why }) => {
            Refusal::invalid(format!("rows[{row}].{field}"), why).into()
        }
        error => error,
    }
}
