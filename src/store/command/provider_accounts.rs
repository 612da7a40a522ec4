//! The accounts of people who sign in at an OpenID provider. Each sign-in sets their role anew.

use serde::{Deserialize, Serialize};

use super::{ApplyResult, Definition, Secrets, accounts, check_name, check_namespace, sessions, sign_in};
use crate::history::action::ChangeAction;
use crate::history::changes::{ChangeSummary, role_detail};
use crate::operators::records::{AccountRecord, NewSession, Role, SecretHash};
use crate::operators::sign_in::{PROVIDER_ACCOUNT_PREFIX, ProviderIdentity, ProviderLink};
use crate::revocations::validity::NamespaceDeletion;
use crate::state::key;
use crate::state::transaction::{ApplyError, Transaction};
use crate::writes::reply::{Refusal, Reply};

/// The rest of all accounts is kept for those with passwords, so that an admin can always create one.
const MAX_PROVIDER_ACCOUNTS: usize = 900;
const MAX_USED_ATTEMPTS: usize = 20;

/// What the claims of a person give.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountRights {
    pub role: Role,
    pub namespace: Option<String>,
}

/// Creates, changes or deletes the account of a person. Refused if the sign-in settings have changed since the claims were checked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetProviderAccount {
    pub name: String,
    pub identity: ProviderIdentity,
    /// `None` deletes the account.
    pub rights: Option<AccountRights>,
    /// Whether the person had no account when the claims were checked. Only the record of the change depends on it.
    pub is_first: bool,
    pub settings_revision: u64,
}

impl SetProviderAccount {
    fn create(&self, tx: &mut Transaction<'_>, rights: &AccountRights) -> ApplyResult {
        check_name("name", &self.name)?;
        let all = tx.list::<AccountRecord>(key::ACCOUNTS)?;
        let linked: Vec<_> = all.iter().filter(|(_, account)| account.provider.is_some()).collect();
        if let Some((_, own)) = linked.iter().find(|(_, account)| account.is_of(&self.identity)) {
            return Err(Refusal::already_exists("account", &own.name).into());
        }
        if linked.len() >= MAX_PROVIDER_ACCOUNTS {
            let why = format!(
                "cannot be added to the {MAX_PROVIDER_ACCOUNTS} accounts of providers: an admin must delete some"
            );
            return Err(Refusal::invalid("account", why).into());
        }
        let mut account = accounts::without_password(tx, &self.name, rights.role, rights.namespace.clone());
        account.provider = Some(ProviderLink {
            identity: self.identity.clone(),
            used_attempts: Vec::new(),
        });
        accounts::insert(tx, &account)
    }
}

impl Definition for SetProviderAccount {
    const SINCE: u32 = 4;
    const ROLE: Option<Role> = None;
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        let Some(AccountRights { role, namespace }) = &self.rights else {
            let detail = [Some("its claims give no role any more".to_owned())];
            return Some(ChangeSummary::of_cluster(ChangeAction::LostAccount, &self.name).with_detail(detail));
        };
        let detail = [
            Some(role_detail(*role)),
            namespace.as_ref().map(|name| format!("namespace {name}")),
            Some("from its claims".to_owned()),
        ];
        let action = if self.is_first {
            ChangeAction::CreatedAccount
        } else {
            ChangeAction::UpdatedAccount
        };
        Some(ChangeSummary::of_cluster(action, &self.name).with_detail(detail))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        require_settings(tx, self.settings_revision)?;
        let name = &self.name;
        let key = key::account(name);
        let account: Option<AccountRecord> = tx.get(&key)?;
        let is_of_other = account.as_ref().is_some_and(|account| !account.is_of(&self.identity));
        if is_of_other || !name.starts_with(PROVIDER_ACCOUNT_PREFIX) {
            return Err(Refusal::already_exists("account", name).into());
        }
        let Some(rights) = &self.rights else {
            tx.remove(key);
            return sessions::end_all_except(tx, name, None);
        };

        accounts::check_role(rights.role, rights.namespace.as_deref())?;
        if let Some(namespace) = &rights.namespace {
            require_living_namespace(tx, namespace)?;
        }
        let Some(mut account) = account else {
            return self.create(tx, rights);
        };
        // Open pages of another namespace must not go on.
        if account.namespace != rights.namespace {
            sessions::end_all_except(tx, name, None)?;
        }
        account.role = rights.role;
        account.namespace.clone_from(&rights.namespace);
        account.revision = tx.index;
        tx.put("account", key, &account)?;
        Ok(Reply::Done)
    }
}

/// What a sign-in at the provider is for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionStep {
    Open(NewSession),
    /// The sign-in counts as a password that was entered again in this session.
    Confirm(SecretHash),
}

/// Uses up one sign-in at the provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UseProviderSignIn {
    pub account: String,
    pub identity: ProviderIdentity,
    pub attempt: SecretHash,
    pub settings_revision: u64,
    pub step: SessionStep,
}

impl Definition for UseProviderSignIn {
    const SINCE: u32 = 4;
    const ROLE: Option<Role> = None;
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        None
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        require_settings(tx, self.settings_revision)?;
        let name = &self.account;
        let key = key::account(name);
        let mut account: AccountRecord = tx.require("account", name, &key)?;
        let link = account.provider.as_mut();
        let Some(link) = link.filter(|link| link.identity == self.identity) else {
            return Err(Refusal::not_found("account", name).into());
        };
        if link.used_attempts.contains(&self.attempt) {
            return Err(Refusal::already_exists("sign-in of", name).into());
        }
        link.used_attempts.insert(0, self.attempt);
        link.used_attempts.truncate(MAX_USED_ATTEMPTS);
        tx.put("account", key, &account)?;
        match &self.step {
            SessionStep::Open(session) => sessions::insert(tx, &account.name, session),
            SessionStep::Confirm(hash) => sessions::confirm(tx, &account.name, hash),
        }
    }
}

fn require_settings(tx: &Transaction<'_>, revision: u64) -> Result<(), ApplyError> {
    let actual = sign_in::stored(tx)?.revision;
    if actual != revision {
        return Err(Refusal::revision_mismatch("settings", "sign-in", revision, actual).into());
    }
    Ok(())
}

/// A group at the provider can outlive its tenant, and must not bring it back.
fn require_living_namespace(tx: &Transaction<'_>, namespace: &str) -> Result<(), ApplyError> {
    check_namespace(namespace)?;
    let deletion: Option<NamespaceDeletion> = tx.get(&key::deleted_namespace(namespace))?;
    if deletion.is_some_and(|deletion| !deletion.is_created_again) {
        return Err(Refusal::invalid("namespace", format!("`{namespace}` was deleted")).into());
    }
    Ok(())
}
