//! Who has seen a secret: an API key, an invitation, the token of a site, or a password that another operator has set.
//!
//! The record is written with the secret, and never changes. What an API key makes counts as seen by the person who has seen that key.

use portcullis_model::auth::Timestamp;
use serde::{Deserialize, Serialize};

use super::operators::AccountRecord;
use super::sign_in::ProviderIdentity;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SeenBy {
    /// The secret is from before cluster version 5, or a node has made it.
    #[default]
    NotRecorded,
    /// The secret descends from an API key that no account has seen, such as the first one.
    NoAccount,
    Colleague(Box<Colleague>),
}

impl SeenBy {
    pub fn colleague(&self) -> Option<&Colleague> {
        match self {
            Self::Colleague(colleague) => Some(colleague),
            Self::NotRecorded | Self::NoAccount => None,
        }
    }
}

impl From<Option<Colleague>> for SeenBy {
    fn from(colleague: Option<Colleague>) -> Self {
        colleague.map_or(Self::NoAccount, |colleague| Self::Colleague(Box::new(colleague)))
    }
}

/// A person who has an account, or has had one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Colleague {
    pub account: String,
    pub account_created_at: Timestamp,
    pub provider: Option<ProviderIdentity>,
}

impl Colleague {
    pub fn of(account: &AccountRecord) -> Self {
        Self {
            account: account.name.clone(),
            account_created_at: account.created_at,
            provider: account.provider.as_ref().map(|link| link.identity.clone()),
        }
    }

    /// A later account with the same name can belong to another person. Only a provider says that a person has returned.
    pub fn owns(&self, account: &AccountRecord) -> bool {
        match &self.provider {
            Some(identity) => account.is_of(identity),
            None => account.name == self.account && account.created_at == self.account_created_at,
        }
    }
}
