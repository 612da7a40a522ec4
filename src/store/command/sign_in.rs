//! Changes the ways in which accounts sign in.

use serde::{Deserialize, Serialize};

use super::{ApplyResult, Definition, Secrets, sessions};
use crate::encryption::secrets;
use crate::encryption::secrets::SecretText;
use crate::error::StoreError;
use crate::history::action::ChangeAction;
use crate::history::changes::{ChangeSummary, VersionedObject};
use crate::operators::records::{Role, SessionRecord};
use crate::operators::sign_in::{PROVIDER_ACCOUNT_PREFIX, SignInRecord};
use crate::state::key;
use crate::state::transaction::Transaction;
use crate::writes::reply::{Refusal, Reply};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProviderChange {
    #[default]
    Keep,
    Remove,
    Set(SecretText),
}

/// Changes the sign-in settings, and ends the sessions that the new ones might not have opened.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateSignIn {
    pub provider: ProviderChange,
    pub refuses_passwords: Option<bool>,
    pub requires_second_factor: Option<bool>,
}

impl UpdateSignIn {
    pub fn applied_to(&self, old: &SignInRecord) -> SignInRecord {
        let provider = match &self.provider {
            ProviderChange::Keep => old.provider.clone(),
            ProviderChange::Remove => None,
            ProviderChange::Set(settings) => Some(settings.clone()),
        };
        SignInRecord {
            provider,
            refuses_passwords: self.refuses_passwords.unwrap_or(old.refuses_passwords),
            requires_second_factor: self.requires_second_factor.unwrap_or(old.requires_second_factor),
            ..old.clone()
        }
    }
}

impl Definition for UpdateSignIn {
    const SINCE: u32 = 4;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = Some(|command| match &mut command.provider {
        ProviderChange::Set(settings) => vec![secrets::provider(settings)],
        ProviderChange::Keep | ProviderChange::Remove => Vec::new(),
    });
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::of_cluster(ChangeAction::ChangedSignInSettings, ""))
    }

    fn versioned_objects(&self) -> Vec<VersionedObject> {
        vec![VersionedObject::SignIn]
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let old = stored(tx)?;
        tx.check_revision("settings", "sign-in", old.revision)?;
        let new = stamped(tx, self.applied_to(&old));
        if new.refuses_passwords && new.provider.is_none() {
            return Err(Refusal::invalid("allow_passwords", "must stay on without a provider").into());
        }
        tx.put("provider", vec![key::SIGN_IN], &new)?;

        let has_other_provider = self.provider != ProviderChange::Keep;
        if has_other_provider {
            tx.remove(key::PROVIDER_DRAFT.to_vec());
        }
        for (_, session) in tx.list::<SessionRecord>(key::SESSIONS)? {
            let is_of_provider = session.account.starts_with(PROVIDER_ACCOUNT_PREFIX);
            let must_end = if is_of_provider {
                has_other_provider
            } else {
                new.refuses_passwords
            };
            if must_end {
                sessions::end(tx, &session.account, &session.hash)?;
            }
        }
        Ok(Reply::Done)
    }
}

/// Stores the settings of a provider for a test. Every node needs them, because the provider can send the browser to any.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetProviderDraft {
    pub provider: SecretText,
}

impl Definition for SetProviderDraft {
    const SINCE: u32 = 4;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = Some(|command| vec![secrets::provider(&mut command.provider)]);

    fn summary(&self) -> Option<ChangeSummary> {
        None
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let draft = SignInRecord {
            provider: Some(self.provider.clone()),
            ..SignInRecord::default()
        };
        let draft = stamped(tx, draft);
        tx.put("provider", key::PROVIDER_DRAFT.to_vec(), &draft)?;
        Ok(Reply::Done)
    }
}

pub(super) fn stored(tx: &Transaction<'_>) -> Result<SignInRecord, StoreError> {
    Ok(tx.get(&[key::SIGN_IN])?.unwrap_or_default())
}

fn stamped(tx: &Transaction<'_>, record: SignInRecord) -> SignInRecord {
    SignInRecord {
        revision: tx.index,
        updated_at: tx.at,
        updated_by: tx.author().to_owned(),
        ..record
    }
}
