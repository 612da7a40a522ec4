//! Invitations: links with which the owner of an account chooses its password.

use portcullis_model::auth::{PasswordRecord, Timestamp};
use serde::{Deserialize, Serialize};

use super::{ApplyResult, Definition, Secrets, accounts};
use crate::encryption::secrets::SecretField;
use crate::error::StoreError;
use crate::history::action::ChangeAction;
use crate::history::changes::{ChangeSummary, role_detail};
use crate::operators::records::{AccountRecord, InvitationRecord, OperatorRecord, Role, SecretHash};
use crate::operators::seen_by::Colleague;
use crate::state::key;
use crate::state::transaction::{ApplyError, Transaction};
use crate::writes::actor::Actor;
use crate::writes::reply::{Refusal, Reply};

/// Creates an account without a password, or replaces the invitation of an existing account. That keeps its password for now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InviteAccount {
    pub name: String,
    /// With a role, the account must be new. Without one, it must exist.
    pub role: Option<Role>,
    pub namespace: Option<String>,
    pub token_hash: SecretHash,
    pub expires_at: Timestamp,
}

impl Definition for InviteAccount {
    const SINCE: u32 = 4;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(
            ChangeSummary::of_cluster(ChangeAction::InvitedAccount, &self.name)
                .with_detail([self.role.map(role_detail)]),
        )
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let name = &self.name;
        let invitation = Some(InvitationRecord {
            token_hash: self.token_hash,
            expires_at: self.expires_at,
            by: tx.author().to_owned(),
            seen_by: tx.options.seen_by.clone(),
        });
        if let Some(role) = self.role {
            accounts::check_name(tx, name)?;
            let mut account = accounts::without_password(tx, name, role, self.namespace.clone());
            account.invitation = invitation;
            return accounts::insert(tx, &account);
        }

        let key = key::account(name);
        let mut account = accounts::require_local(tx, name)?;
        account.invitation = invitation;
        account.revision = tx.index;
        tx.put("name", key, &account)?;
        Ok(Reply::Done)
    }

    fn reply(&self, tx: &Transaction<'_>) -> Result<Option<Self::Reply>, StoreError> {
        tx.get(&key::account(&self.name))
    }
}

/// Sets the password of an account, and ends its invitation and its sessions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptInvitation {
    pub name: String,
    pub token_hash: SecretHash,
    pub password: PasswordRecord,
}

impl Definition for AcceptInvitation {
    const SINCE: u32 = 4;
    const ROLE: Option<Role> = None;
    const SECRETS: Secrets<Self> = Some(|command| {
        vec![SecretField::password(
            key::account(&command.name),
            &mut command.password,
        )]
    });

    fn summary(&self) -> Option<ChangeSummary> {
        let detail = [Some("password, by invitation".to_owned())];
        Some(ChangeSummary::of_cluster(ChangeAction::ChangedAccount, &self.name).with_detail(detail))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let key = key::account(&self.name);
        let mut account: AccountRecord = tx.require("account", &self.name, &key)?;
        let invitation = account.invitation.as_ref();
        let Some(invitation) = invitation.filter(|invitation| invitation.is_open_for(&self.token_hash, tx.at)) else {
            return Err(Refusal::invalid("token", InvitationRecord::NOT_OPEN).into());
        };
        // An admin that has left must not come back through a link that it has kept.
        if !is_still_admin(tx, invitation)? {
            return Err(Refusal::invalid(
                "token",
                "is from an operator that is no admin any more. Ask for a new link.",
            )
            .into());
        }
        accounts::set_password(tx, &mut account, &self.password, None)?;
        account.revision = tx.index;
        tx.put("password", key, &account)?;
        Ok(Reply::Done)
    }
}

/// Lets the open invitations of an API key end with the secret that has made them.
pub(super) fn end_those_of_key(tx: &mut Transaction<'_>, id: &str, until: Timestamp) -> Result<(), ApplyError> {
    for (key, mut account) in tx.list::<AccountRecord>(key::ACCOUNTS)? {
        if let Some(invitation) = &mut account.invitation
            && invitation.by == id
            && invitation.expires_at > until
        {
            invitation.expires_at = until;
            tx.put("account", key, &account)?;
        }
    }
    Ok(())
}

fn is_still_admin(tx: &Transaction<'_>, invitation: &InvitationRecord) -> Result<bool, StoreError> {
    if let Some(colleague) = invitation.seen_by.colleague() {
        let mut admins = tx.list::<AccountRecord>(key::ACCOUNTS)?;
        admins.retain(|(_, account)| account.role == Role::Admin);
        let is_admin = |one: &Colleague| admins.iter().any(|(_, account)| one.owns(account));
        if !colleague.with_others().all(is_admin) {
            return Ok(false);
        }
    }
    let by = &invitation.by;
    // The role of an API key cannot change, and no other key gets its id.
    if by == Actor::SYSTEM_NAME || tx.get::<OperatorRecord>(&key::operator(by))?.is_some() {
        return Ok(true);
    }
    let inviter: Option<AccountRecord> = tx.get(&key::account(by))?;
    Ok(inviter.is_some_and(|inviter| inviter.role == Role::Admin))
}
