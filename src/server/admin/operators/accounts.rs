//! Accounts: operators who sign in to the dashboard with a password.

use std::sync::Arc;

use portcullis_hash::Algorithm;
use portcullis_model::auth::{Feature, LookupName, LookupSource, PasswordRecord, Secret, UserPresence};
use portcullis_model::fields::Violation;
use portcullis_model::text::non_empty;
use portcullis_store::{
    AccountChange, AccountRecord, Command, NewAccount, OperatorRecord, Role, TypedOutcome, WriteOptions,
    account_name_error, command,
};

use super::service::OperatorService;
use crate::admin::access::{Call, op};
use crate::admin::context::handle::{ReadFor, already_applied};
use crate::admin::error::{AdminError, nothing_to_change};

/// Hashes the passwords of accounts. Sign-in with an unknown name costs the same, so a change must also apply to stored hashes.
pub(crate) const ALGORITHM: Algorithm = Algorithm::recommended();

const MIN_PASSWORD_BYTES: usize = 12;
const MAX_PASSWORD_BYTES: usize = 1024;

/// The fields of an account to change.
#[derive(Clone, Debug, Default)]
pub struct AccountPatch {
    pub role: Option<Role>,
    /// Ends all sessions of the account.
    pub password: Option<Secret>,
}

impl OperatorService {
    /// All accounts, sorted by name.
    pub(crate) fn accounts(&self) -> Vec<Arc<AccountRecord>> {
        self.context.store.accounts()
    }

    /// Creates an account. An empty namespace means none.
    pub async fn create_account(
        &self,
        call: &Call<op::CreateAccount>,
        name: &str,
        role: Role,
        password: Secret,
        namespace: &str,
    ) -> Result<Arc<AccountRecord>, AdminError> {
        let options = &call.options;
        let mut violations = Vec::new();
        check_name(name, &mut violations);
        check_role(role, &mut violations);
        check_password("password", &password, &mut violations);
        AdminError::unless_empty(violations)?;
        let account = NewAccount {
            name: name.to_owned(),
            role,
            namespace: non_empty(call.namespace(namespace)?),
            password: self.hash_account_password(&password).await?,
        };
        let command = command::CreateAccount { account };
        let outcome = self
            .context
            .write_with_passwords(options, command, &[Some(password)])
            .await?;
        tracing::info!(account = name, ?role, by = options.by.name(), "account created");
        account_from_outcome(options, outcome)
    }

    /// Changes an account. Refused if no admin would be left. A new password lifts a lock.
    pub async fn update_account(
        &self,
        call: &Call<op::UpdateAccount>,
        name: &str,
        patch: AccountPatch,
    ) -> Result<Arc<AccountRecord>, AdminError> {
        let AccountPatch { role, password } = patch;
        let options = &call.options;
        let mut violations = Vec::new();
        if role.is_none() && password.is_none() {
            violations.push(nothing_to_change());
        }
        if let Some(role) = role {
            check_role(role, &mut violations);
        }
        if let Some(password) = &password {
            check_password("password", password, &mut violations);
        }
        AdminError::unless_empty(violations)?;
        let mut change = AccountChange {
            role,
            ..AccountChange::default()
        };
        if let Some(password) = &password {
            change.password = Some(self.hash_account_password(password).await?);
        }
        let command = command::UpdateAccount {
            name: name.to_owned(),
            change,
        };
        let new_password = password.is_some();
        let outcome = self.context.write_with_passwords(options, command, &[password]).await?;
        if new_password {
            self.unlock_account(name).await;
        }
        tracing::info!(
            account = name,
            ?role,
            new_password,
            by = options.by.name(),
            "account changed"
        );
        account_from_outcome(options, outcome)
    }

    /// Deletes an account together with these API keys, and ends its sessions. Refused if no admin would be left. Returns the revision.
    pub async fn delete_account(
        &self,
        call: &Call<op::DeleteAccount>,
        name: &str,
        key_ids: Vec<String>,
    ) -> Result<u64, AdminError> {
        let options = &call.options;
        let command = if key_ids.is_empty() {
            Command::from(command::DeleteAccount { name: name.to_owned() })
        } else {
            self.context.require_also(call, op::DeleteKey)?;
            let what = "deleting keys together with an account needs";
            self.context.require_feature(Feature::KeyHolders, what).await?;
            let name = name.to_owned();
            Command::from(command::DeleteAccountAndKeys { name, key_ids })
        };
        let revision = self.context.write(options, command).await?.revision;
        tracing::info!(account = name, by = options.by.name(), "account deleted");
        Ok(revision)
    }

    /// Forgets the wrong passwords of an account on all nodes.
    pub(in crate::admin) async fn unlock_account(&self, name: &str) {
        let tag = self.context.guesses.name_tag(&account_name(name), UserPresence::Stored);
        self.directory.unlock(tag).await;
    }

    pub(crate) async fn hash_account_password(&self, password: &Secret) -> Result<PasswordRecord, AdminError> {
        let hash = self.context.hasher.hash(&ALGORITHM, password.expose()).await?;
        Ok(PasswordRecord::new(hash))
    }

    /// All API keys, sorted by id.
    pub async fn list_operators(&self, _: &Call<op::ListKeys>) -> Result<Vec<Arc<OperatorRecord>>, AdminError> {
        self.context.ensure_linearizable(ReadFor::Response).await?;
        Ok(self.operators())
    }

    /// All accounts, sorted by name.
    pub async fn list_accounts(&self, _: &Call<op::ListAccounts>) -> Result<Vec<Arc<AccountRecord>>, AdminError> {
        self.context.ensure_linearizable(ReadFor::Response).await?;
        Ok(self.accounts())
    }
}

fn account_from_outcome(
    options: &WriteOptions,
    outcome: TypedOutcome<Arc<AccountRecord>>,
) -> Result<Arc<AccountRecord>, AdminError> {
    outcome.reply.ok_or_else(|| already_applied(options, outcome.revision))
}

/// The store checks the name too, but reports no other violations with it.
pub(crate) fn check_name(name: &str, violations: &mut Vec<Violation>) {
    if let Some(fault) = account_name_error(name) {
        violations.push(Violation::new("name", fault));
    }
}

pub(crate) fn check_password(field: &str, password: &Secret, violations: &mut Vec<Violation>) {
    if !(MIN_PASSWORD_BYTES..=MAX_PASSWORD_BYTES).contains(&password.expose().len()) {
        let why = format!("must have {MIN_PASSWORD_BYTES} to {MAX_PASSWORD_BYTES} bytes");
        violations.push(Violation::new(field, why));
    }
}

pub(in crate::admin) fn check_role(role: Role, violations: &mut Vec<Violation>) {
    if role == Role::Client {
        violations.push(Violation::new("role", "must be VIEWER, EDITOR or ADMIN"));
    }
}

/// The case of an account's name makes no difference.
pub(in crate::admin) fn account_name(name: &str) -> LookupName<'static> {
    LookupName {
        namespace: "".into(),
        kind: LookupSource::Account,
        text: name.to_ascii_lowercase().into(),
    }
}
