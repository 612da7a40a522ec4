//! How accounts sign in: with passwords, with a second factor, or at an OpenID provider.

use portcullis_model::auth::Timestamp;
use serde::{Deserialize, Serialize};

use super::records::SecretHash;
use crate::encryption::secrets::SecretText;
use crate::handle::Store;
use crate::state::key;

/// The name of each account of a provider begins with this. No account with a password can have such a name.
pub const PROVIDER_ACCOUNT_PREFIX: &str = "sso:";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignInRecord {
    /// The settings of the OpenID provider, as JSON.
    pub provider: Option<SecretText>,
    pub refuses_passwords: bool,
    /// An account with a password can do nothing until it has a second factor.
    pub requires_second_factor: bool,
    pub revision: u64,
    pub updated_at: Timestamp,
    pub updated_by: String,
}

/// Who a person is at a provider (OpenID Connect Core 1.0, section 5.7).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProviderIdentity {
    pub issuer: String,
    pub subject: String,
}

/// What an account of a provider has in place of a password.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProviderLink {
    pub identity: ProviderIdentity,
    /// The hashes of `state` in its last sign-ins, the newest first. Each works once.
    pub used_attempts: Vec<SecretHash>,
}

impl Store {
    pub fn sign_in(&self) -> SignInRecord {
        self.decrypted_sign_in(&[key::SIGN_IN]).unwrap_or_default()
    }

    /// Every page asks this, so the provider is not decrypted.
    pub fn requires_second_factor(&self) -> bool {
        let record: Option<SignInRecord> = self.get(&[key::SIGN_IN]);
        record.is_some_and(|record| record.requires_second_factor)
    }

    /// The settings of a provider that an admin is testing. They open no session.
    pub fn provider_draft(&self) -> Option<SignInRecord> {
        self.decrypted_sign_in(&key::PROVIDER_DRAFT)
    }

    fn decrypted_sign_in(&self, key: &[u8]) -> Option<SignInRecord> {
        let mut record = self.get(key)?;
        self.decrypt_provider(&mut record);
        Some(record)
    }

    pub(crate) fn decrypt_provider(&self, record: &mut SignInRecord) {
        if let Some(provider) = &mut record.provider {
            self.view()
                .decoded
                .load()
                .decrypt(&[key::SIGN_IN], provider.expose_mut());
        }
    }
}
