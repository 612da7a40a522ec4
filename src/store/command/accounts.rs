//! Creates, changes and deletes accounts. The first one needs a setup token.

use portcullis_model::auth::{Feature, PasswordRecord, Timestamp};
use serde::{Deserialize, Serialize};

use super::{ApplyResult, Definition, Secrets, operators, sessions};
use crate::encryption::secrets::SecretField;
use crate::error::StoreError;
use crate::history::action::ChangeAction;
use crate::history::changes::{ChangeSummary, named, role_detail};
use crate::operators::records::{
    AccountChange, AccountRecord, NewAccount, NewSession, OperatorRecord, Role, SecretHash, SetupTokenRecord,
    name_error_at,
};
use crate::operators::seen_by::SeenBy;
use crate::revocations::validity;
use crate::state::key;
use crate::state::transaction::{ApplyError, Transaction};
use crate::writes::reply::{Refusal, Reply};

/// Commands about sessions and admins read all accounts.
const MAX_ACCOUNTS: usize = 1000;

/// The first command of a cluster: creates the first admin's API key and the token for the first account.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InitializeCluster {
    pub operator_id: String,
    pub operator_name: String,
    pub secret_hash: SecretHash,
    pub setup_token: SetupTokenRecord,
}

impl Definition for InitializeCluster {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::of_cluster(ChangeAction::CreatedCluster, ""))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let Self {
            operator_id,
            operator_name,
            secret_hash,
            setup_token,
        } = self;
        if operators::has_other_admin(tx, &[])? {
            return Err(Refusal::already_exists("operator", operator_name).into());
        }
        operators::create(
            tx,
            OperatorRecord::new(operator_id, operator_name, Role::Admin, *secret_hash),
        )?;
        issue_setup_token(tx, setup_token)
    }
}

/// Replaces the token for the first account. Refused once an account exists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssueSetupToken(pub SetupTokenRecord);

impl Definition for IssueSetupToken {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::of_cluster(ChangeAction::CreatedSetupToken, ""))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        issue_setup_token(tx, &self.0)
    }
}

fn issue_setup_token(tx: &mut Transaction<'_>, token: &SetupTokenRecord) -> ApplyResult {
    check_no_account(tx)?;
    if token.expires_at <= tx.at {
        return Err(Refusal::invalid("expires_at", "must be in the future").into());
    }
    tx.put("token", vec![key::SETUP_TOKEN], token)?;
    Ok(Reply::Done)
}

/// Creates the first account and its session, and deletes the token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateFirstAccount {
    pub token_hash: SecretHash,
    pub account: NewAccount,
    pub session: Box<NewSession>,
}

impl Definition for CreateFirstAccount {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = None;
    const SECRETS: Secrets<Self> = Some(|command| vec![password_of(&mut command.account)]);

    fn summary(&self) -> Option<ChangeSummary> {
        Some(creation(&self.account))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let Self {
            token_hash,
            account,
            session,
        } = self;
        check_no_account(tx)?;
        let token: Option<SetupTokenRecord> = tx.get(&[key::SETUP_TOKEN])?;
        let Some(token) = token.filter(|token| token.token_hash == *token_hash) else {
            return Err(Refusal::invalid("token", "is not the latest setup token").into());
        };
        if token.expires_at <= tx.at {
            return Err(Refusal::invalid("token", "has expired").into());
        }
        if account.role != Role::Admin {
            return Err(Refusal::invalid("role", "must be admin for the first account").into());
        }
        create(tx, account)?;
        sessions::open(tx, &account.name, tx.index, session)
    }
}

/// Creates an account. Refused if an account or an API key has that name in any case.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateAccount {
    pub account: NewAccount,
}

impl Definition for CreateAccount {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = Some(|command| vec![password_of(&mut command.account)]);

    fn summary(&self) -> Option<ChangeSummary> {
        Some(creation(&self.account))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        create(tx, &self.account)
    }

    fn reply(&self, tx: &Transaction<'_>) -> Result<Option<Self::Reply>, StoreError> {
        tx.get(&key::account(&self.account.name))
    }
}

fn password_of(account: &mut NewAccount) -> SecretField<'_> {
    SecretField::password(key::account(&account.name), &mut account.password)
}

fn creation(account: &NewAccount) -> ChangeSummary {
    ChangeSummary::of_cluster(ChangeAction::CreatedAccount, &account.name)
        .with_detail([Some(role_detail(account.role))])
}

fn create(tx: &mut Transaction<'_>, account: &NewAccount) -> ApplyResult {
    check_name(tx, &account.name)?;
    let record = AccountRecord {
        password: account.password.clone(),
        lacks_password: false,
        password_changed_at: tx.at,
        password_seen_by: tx.options.seen_by.clone(),
        ..without_password(tx, &account.name, account.role, account.namespace.clone())
    };
    insert(tx, &record)
}

pub(super) fn check_name(tx: &Transaction<'_>, name: &str) -> Result<(), Refusal> {
    match name_error_at(tx.version, name) {
        Some(error) => Err(Refusal::invalid("name", error)),
        None => Ok(()),
    }
}

/// The record of a new account that has no password yet.
pub(super) fn without_password(
    tx: &Transaction<'_>,
    name: &str,
    role: Role,
    namespace: Option<String>,
) -> AccountRecord {
    AccountRecord {
        name: name.to_owned(),
        role,
        password: PasswordRecord::new(""),
        revision: tx.index,
        created_at: tx.at,
        created_by: tx.author().to_owned(),
        password_changed_at: Timestamp::default(),
        password_revision: tx.index,
        namespace,
        lacks_password: true,
        invitation: None,
        second_factor: None,
        provider: None,
        password_seen_by: SeenBy::NotRecorded,
    }
}

/// Stores a new account.
pub(super) fn insert(tx: &mut Transaction<'_>, record: &AccountRecord) -> ApplyResult {
    let AccountRecord { name, namespace, .. } = record;
    check_role(record.role, namespace.as_deref())?;
    let key = key::account(name);
    if tx.exists(&key) {
        return Err(Refusal::already_exists("account", name).into());
    }
    // Records name their author by this name or by the id of an API key.
    if tx.exists(&key::operator(&name.to_ascii_lowercase())) {
        return Err(Refusal::already_exists("operator", name).into());
    }
    if tx.keys_with(&[key::ACCOUNTS])?.len() >= MAX_ACCOUNTS {
        return Err(Refusal::invalid("name", format!("there are already {MAX_ACCOUNTS} accounts")).into());
    }
    validity::create_namespace(tx, namespace.as_deref().unwrap_or_default())?;
    tx.put("password", key, record)?;
    tx.remove(vec![key::SETUP_TOKEN]);
    Ok(Reply::Done)
}

/// An account that does not come from a provider. Only such an account can get a password, a second factor or a role here.
pub(super) fn require_local(tx: &Transaction<'_>, name: &str) -> Result<AccountRecord, ApplyError> {
    let account: AccountRecord = tx.require("account", name, &key::account(name))?;
    if account.provider.is_some() {
        let why = "is that of an account of single sign-on: change it at the provider";
        return Err(Refusal::invalid("name", why).into());
    }
    Ok(account)
}

/// Sets a password, and ends all that the old one or an invitation has allowed.
pub(super) fn set_password(
    tx: &mut Transaction<'_>,
    account: &mut AccountRecord,
    password: &PasswordRecord,
    kept_session: Option<&SecretHash>,
) -> ApplyResult {
    account.password = password.clone();
    account.password_changed_at = tx.at;
    account.password_seen_by = tx.options.seen_by.clone();
    account.password_revision = tx.index;
    account.lacks_password = false;
    account.invitation = None;
    // Only a caller with the old password can have sent the wrong codes.
    if let Some(factor) = &mut account.second_factor {
        factor.forget_wrong_codes();
    }
    sessions::end_all_except(tx, &account.name, kept_session)
}

/// Changes the role or the password of an account. Refused if no admin would be left.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateAccount {
    pub name: String,
    pub change: AccountChange,
}

impl Definition for UpdateAccount {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = Some(|command| {
        let hash = command.change.password.iter_mut();
        hash.map(|hash| SecretField::password(key::account(&command.name), hash))
            .collect()
    });
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        let Self { name, change } = self;
        let detail = [
            change.role.map(role_detail),
            named(change.password.is_some(), "password"),
        ];
        Some(ChangeSummary::of_cluster(ChangeAction::ChangedAccount, name).with_detail(detail))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let Self { name, change } = self;
        let key = key::account(name);
        let mut account = require_local(tx, name)?;
        tx.check_revision("account", name, account.revision)?;
        if let Some(role) = change.role {
            check_role(role, account.namespace.as_deref())?;
            if account.role == Role::Admin && role != Role::Admin && !operators::has_other_admin(tx, &key)? {
                return Err(Refusal::invalid("role", "the last admin must stay an admin").into());
            }
            account.role = role;
        }
        if let Some(password) = &change.password {
            set_password(tx, &mut account, password, change.kept_session.as_ref())?;
        }
        account.revision = tx.index;
        tx.put("password", key, &account)?;
        Ok(Reply::Done)
    }

    fn reply(&self, tx: &Transaction<'_>) -> Result<Option<Self::Reply>, StoreError> {
        tx.get(&key::account(&self.name))
    }

    /// Every account may change its own password.
    fn required_role(&self, by: &str) -> Option<Role> {
        if self.change.role.is_none() && self.name == by {
            Some(Role::Viewer)
        } else {
            Self::ROLE
        }
    }
}

/// Deletes an account with its sessions. Refused for the last admin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteAccount {
    pub name: String,
}

impl Definition for DeleteAccount {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::of_cluster(ChangeAction::DeletedAccount, &self.name))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let Self { name } = self;
        let key = key::account(name);
        let account: AccountRecord = tx.require("account", name, &key)?;
        tx.check_revision("account", name, account.revision)?;
        if account.role == Role::Admin && !operators::has_other_admin(tx, &key)? {
            return Err(Refusal::invalid("name", "the last admin cannot be deleted").into());
        }
        tx.remove(key);
        sessions::end_all_except(tx, name, None)
    }
}

/// Deletes an account and these API keys, or nothing. Refused if no admin would be left. The account can be gone already.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteAccountAndKeys {
    pub name: String,
    pub key_ids: Vec<String>,
}

impl DeleteAccountAndKeys {
    /// Whether the account is gone, and can have seen all the keys. A misspelt name must not delete any.
    fn is_for_former_account(&self, tx: &Transaction<'_>) -> Result<bool, ApplyError> {
        if !tx.has(Feature::SeenSecrets) || tx.exists(&key::account(&self.name)) {
            return Ok(false);
        }
        for id in &self.key_ids {
            let key: OperatorRecord = tx.require("operator", id, &key::operator(id))?;
            let is_possible = match key.seen_by {
                SeenBy::NotRecorded => true,
                SeenBy::NoAccount => false,
                SeenBy::Colleague(colleague) => colleague.account.eq_ignore_ascii_case(&self.name),
            };
            if !is_possible {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl Definition for DeleteAccountAndKeys {
    const SINCE: u32 = 4;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        let keys = format!("with the API keys {}", self.key_ids.join(", "));
        Some(ChangeSummary::of_cluster(ChangeAction::DeletedAccount, &self.name).with_detail([Some(keys)]))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        if !self.is_for_former_account(tx)? {
            let name = self.name.clone();
            DeleteAccount { name }.apply(tx)?;
        }
        // The expected revision is that of the account.
        tx.if_revision = None;
        for id in &self.key_ids {
            operators::DeleteOperator { id: id.clone() }.apply(tx)?;
        }
        Ok(Reply::Done)
    }
}

fn check_no_account(tx: &Transaction<'_>) -> Result<(), ApplyError> {
    match tx.list::<AccountRecord>(key::ACCOUNTS)?.first() {
        Some((_, account)) => Err(Refusal::already_exists("account", &account.name).into()),
        None => Ok(()),
    }
}

pub(super) fn check_role(role: Role, namespace: Option<&str>) -> Result<(), Refusal> {
    if role == Role::Admin && namespace.is_some() {
        return Err(Refusal::invalid("role", "must not be `admin` in a namespace"));
    }
    match role {
        Role::Client => Err(Refusal::invalid("role", "must be viewer, editor or admin")),
        Role::Viewer | Role::Editor | Role::Admin => Ok(()),
    }
}
