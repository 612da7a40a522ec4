//! Creates, rotates and deletes API keys. The last admin stays, because only an admin can create another.

use portcullis_model::auth::{Feature, KeyScope, Since, Timestamp, is_unset};
use serde::{Deserialize, Serialize};

use super::rules::check_chain;
use super::{ApplyResult, Definition, Secrets, check_name, invitations};
use crate::error::StoreError;
use crate::history::action::ChangeAction;
use crate::history::changes::{ChangeSummary, role_detail};
use crate::operators::records::{AccountRecord, KeyHandover, OperatorRecord, Role, SecretHash};
use crate::operators::seen_by::SeenBy;
use crate::revocations::validity;
use crate::state::key;
use crate::state::transaction::Transaction;
use crate::writes::reply::{Refusal, Reply};

/// Creates an API key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateOperator(pub Box<OperatorRecord>);

impl Definition for CreateOperator {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;

    fn summary(&self) -> Option<ChangeSummary> {
        let detail = [Some(self.0.name.clone()), Some(role_detail(self.0.role))];
        Some(ChangeSummary::of_cluster(ChangeAction::CreatedApiKey, &self.0.id).with_detail(detail))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        create(tx, OperatorRecord::clone(&self.0))
    }

    fn reply(&self, tx: &Transaction<'_>) -> Result<Option<Self::Reply>, StoreError> {
        tx.get(&key::operator(&self.0.id))
    }

    /// Each attempt to create an API key has a new id.
    fn is_other_change(&self, _: &Transaction<'_>, _: &Reply) -> Option<bool> {
        Some(false)
    }
}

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
        created_by: tx.author().to_owned(),
        seen_by: tx.options.seen_by.clone(),
        ..record
    };
    validity::create_namespace(tx, record.scope.namespace.as_deref().unwrap_or_default())?;
    tx.put("name", key, &record)?;
    Ok(Reply::Done)
}

/// Gives an API key a new secret and a new expiry. The old secret works until `previous_until`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotateOperator {
    pub id: String,
    pub secret_hash: SecretHash,
    pub previous_until: Timestamp,
    pub expires_at: Option<Timestamp>,
    /// Who has probably seen the old secret. This counts only if the key has no record of it.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<5>")]
    pub guessed_seen_by: SeenBy,
}

impl Definition for RotateOperator {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::of_cluster(ChangeAction::RotatedApiKey, &self.id))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let Self {
            ref id,
            secret_hash,
            previous_until,
            expires_at,
            ref guessed_seen_by,
        } = *self;
        let key = key::operator(id);
        let mut operator: OperatorRecord = tx.require("operator", id, &key)?;
        // The old secret must not outlive its own expiry.
        let until = operator
            .scope
            .expires_at
            .map_or(previous_until, |end| end.min(previous_until));
        operator.previous_secret = Some((operator.secret_hash, until));
        operator.previous_seen_by = match operator.seen_by {
            SeenBy::NotRecorded => guessed_seen_by.clone(),
            recorded => recorded,
        };
        operator.secret_hash = secret_hash;
        operator.seen_by = tx.options.seen_by.clone();
        operator.scope.expires_at = expires_at;
        operator.revision = tx.index;
        // A key that rotates itself stays with the operator that has held it.
        if tx.has(Feature::KeyHolders) && tx.author() != id {
            operator.rotation = Some(KeyHandover {
                to: tx.author().to_owned(),
                at: tx.at,
            });
        }
        if tx.has(Feature::SeenSecrets) && tx.author() != id {
            invitations::end_those_of_key(tx, id, until)?;
        }
        tx.put("id", key, &operator)?;
        Ok(Reply::Done)
    }

    fn reply(&self, tx: &Transaction<'_>) -> Result<Option<Self::Reply>, StoreError> {
        tx.get(&key::operator(&self.id))
    }
}

/// Deletes an API key. Refused for the last admin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteOperator {
    pub id: String,
}

impl Definition for DeleteOperator {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::of_cluster(ChangeAction::DeletedApiKey, &self.id))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let Self { id } = self;
        let key = key::operator(id);
        let operator: OperatorRecord = tx.require("operator", id, &key)?;
        tx.check_revision("operator", id, operator.revision)?;
        if operator.role == Role::Admin && !has_other_admin(tx, &key)? {
            return Err(Refusal::invalid("id", "the last admin cannot be deleted").into());
        }
        tx.remove(key);
        Ok(Reply::Done)
    }
}

/// Whether an API key or an account other than `key` has the role of an admin. Keys with limits do not count, because they
/// cannot create one without limits. Nor do accounts without a password, which may never sign in.
pub(super) fn has_other_admin(tx: &Transaction<'_>, key: &[u8]) -> Result<bool, StoreError> {
    let operators = tx.list::<OperatorRecord>(key::OPERATORS)?.into_iter();
    let accounts = tx.list::<AccountRecord>(key::ACCOUNTS)?.into_iter();
    let accounts = accounts.filter(|(_, account)| !account.lacks_password);
    let mut roles = operators
        .filter(|(_, operator)| operator.scope == KeyScope::default())
        .map(|(key, operator)| (key, operator.role))
        .chain(accounts.map(|(key, account)| (key, account.role)));
    Ok(roles.any(|(other, role)| other != key && role == Role::Admin))
}

/// Records that the API keys with these ids were used.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordKeyUse(pub Vec<String>);

impl Definition for RecordKeyUse {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;

    fn summary(&self) -> Option<ChangeSummary> {
        None
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let Self(ids) = self;
        for key in ids.iter().map(|id| key::operator(id)) {
            if let Some(mut operator) = tx.get::<OperatorRecord>(&key)? {
                operator.last_used_at = Some(tx.at);
                tx.put("id", key, &operator)?;
            }
        }
        Ok(Reply::Done)
    }
}
