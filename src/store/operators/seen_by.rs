//! Who has seen a secret: an API key, an invitation, the token of a site, or a password that another operator has set.
//!
//! The record is written with the secret, and never changes. What an API key makes counts as seen by the person who has seen that key.

use portcullis_model::auth::Timestamp;
use serde::{Deserialize, Serialize};

use super::records::AccountRecord;
use super::sign_in::ProviderIdentity;

/// The list grows only while admins keep passwords that other admins have set for them.
const MAX_WITH_PASSWORD: usize = 32;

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
    /// The others who could sign in to the account at that time, because they had set its password. Their own lists are empty.
    pub with_password: Vec<Self>,
}

impl Colleague {
    pub fn of(account: &AccountRecord) -> Self {
        Self {
            account: account.name.clone(),
            account_created_at: account.created_at,
            provider: account.provider.as_ref().map(|link| link.identity.clone()),
            with_password: Self::knowing_password_of(account),
        }
    }

    /// The other admin who has set the password of an account, and those who could sign in as that admin.
    pub fn knowing_password_of(account: &AccountRecord) -> Vec<Self> {
        let setter = account.password_seen_by.colleague();
        let Some(mut setter) = setter.filter(|setter| !setter.owns(account)).cloned() else {
            return Vec::new();
        };
        let mut all = std::mem::take(&mut setter.with_password);
        all.retain(|other| !other.owns(account));
        all.insert(0, setter);
        all.truncate(MAX_WITH_PASSWORD);
        all
    }

    /// This person, and those who could act in their name.
    pub fn with_others(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(&self.with_password)
    }

    /// A later account with the same name can belong to another person. Only a provider says that a person has returned.
    pub fn owns(&self, account: &AccountRecord) -> bool {
        match &self.provider {
            Some(identity) => account.is_of(identity),
            None => account.name == self.account && account.created_at == self.account_created_at,
        }
    }
}
