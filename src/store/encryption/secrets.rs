//! The secrets in commands and records: password hashes, second factors, and the settings of authenticators and of the sign-in.
//!
//! The node that accepts a write encrypts them, and reads of the store decrypt them. Apply sees only ciphertext and needs no key.

use std::fmt;
use std::sync::Arc;

use portcullis_model::auth::{AuthenticatorKey, AuthenticatorRecord, PasswordRecord, UserRecord};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use zeroize::{Zeroize as _, Zeroizing};

use super::cipher::{OpenKeys, WrappedKeys};
use crate::command::{Command, RewrittenRecord, user_place};
use crate::error::StoreError;
use crate::handle::Store;
use crate::history::changes::{Version, VersionContent};
use crate::operators::records::AccountRecord;
use crate::operators::sign_in::SignInRecord;
use crate::sites::Following;
use crate::state::{key, value};
use crate::writes::reply::Reply;

/// Limits of the records that one command encrypts again.
const MAX_RECORDS: usize = 250;
const MAX_BYTES: usize = 256 << 10;

impl Store {
    /// `None` until the cluster has created its keys.
    pub fn wrapped_keys(&self) -> Option<WrappedKeys> {
        self.get(&[key::KEY_RING])
    }

    /// `None` while this node is sealed: it does not have the root key.
    pub fn open_keys(&self) -> Option<Arc<OpenKeys>> {
        self.view().decoded.load().keys.clone()
    }

    /// Encrypts the secrets of a command. `None` if it has some and this node is sealed.
    pub fn encrypt(&self, mut command: Command) -> Option<Command> {
        let keys = self.open_keys();
        for SecretField { place, value } in command.secrets() {
            let keys = keys.as_ref()?;
            match value {
                SecretValue::Password(hash) => *hash = keys.encrypt_password(&place, hash)?,
                SecretValue::Text(text) => *text = keys.encrypt(&place, text)?,
            }
        }
        Some(command)
    }

    /// Reverses [`Self::encrypt`].
    pub fn decrypted(&self, mut command: Command) -> Command {
        let decoded = self.view().decoded.load_full();
        for SecretField { place, value } in command.secrets() {
            decoded.decrypt(&place, value.into_text());
        }
        command
    }

    /// Decrypts the users and authenticators that a command has returned.
    pub fn decrypt(&self, reply: &mut Reply) {
        let decoded = self.view().decoded.load_full();
        match reply {
            Reply::User { key, user } => decoded.decrypt_user(&user_place(key), user),
            Reply::Authenticator(record) => decoded.decrypt_settings(record),
            Reply::Chain(records) => records.iter_mut().for_each(|record| decoded.decrypt_settings(record)),
            _ => {}
        }
    }

    /// The next records behind the key `after` that use an old data key, encrypted with the newest one. Blocking.
    pub fn reencrypted_records(&self, keys: &OpenKeys, after: &[u8]) -> Result<Vec<RewrittenRecord>, StoreError> {
        let view = Arc::clone(&self.view());
        let owners = view.blocks.prefixes(&[key::USERS], usize::MAX);
        let users = owners
            .iter()
            .flat_map(|(owner, _)| view.blocks.records_from(owner, after));
        let mut others = Vec::new();
        for table in [
            key::AUTHENTICATORS,
            key::ACCOUNTS,
            key::HISTORY,
            key::SIGN_IN,
            key::FOLLOWING,
        ] {
            others.extend(view.keys_with(&[table])?);
        }
        let others = others
            .into_iter()
            .filter_map(|key| view.read(&key, |bytes| Some((key.clone(), bytes?.to_vec()))));
        let mut records = Vec::new();
        let mut bytes = 0;
        let version = self.cluster_version();
        for (key, old) in users.chain(others) {
            if key.as_slice() > after
                && let Some(new) = replace_secret(version, &key, &old, |place, text| keys.reencrypt(place, text))
            {
                bytes += key.len() + new.len();
                records.push(RewrittenRecord {
                    old_hash: value::hash(&key, &old),
                    key,
                    new,
                });
            }
            if records.len() == MAX_RECORDS || bytes > MAX_BYTES {
                break;
            }
        }
        Ok(records)
    }
}

impl Command {
    /// Empties its password hashes and settings, and returns them in their order.
    pub fn take_secrets(&mut self) -> Vec<Zeroizing<String>> {
        let secrets = self.secrets().into_iter();
        secrets
            .map(|secret| std::mem::take(secret.value.into_text()).into())
            .collect()
    }
}

/// A text that the store encrypts. Its `Debug` prints `***`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SecretText(String);

impl SecretText {
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    pub fn expose(&self) -> &str {
        &self.0
    }

    pub(crate) const fn expose_mut(&mut self) -> &mut String {
        &mut self.0
    }
}

impl fmt::Debug for SecretText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

impl Drop for SecretText {
    fn drop(&mut self) {
        self.0.zeroize();
    }
}

/// A secret inside a command or a record.
pub(crate) struct SecretField<'a> {
    /// The key of the record. The ciphertext is bound to it.
    pub(crate) place: Vec<u8>,
    pub(crate) value: SecretValue<'a>,
}

pub(crate) enum SecretValue<'a> {
    Password(&'a mut PasswordRecord),
    Text(&'a mut String),
}

impl<'a> SecretValue<'a> {
    fn into_text(self) -> &'a mut String {
        match self {
            Self::Password(hash) => hash.expose_mut(),
            Self::Text(text) => text,
        }
    }
}

impl<'a> SecretField<'a> {
    pub(crate) fn password(place: Vec<u8>, password: &'a mut PasswordRecord) -> Self {
        Self {
            place,
            value: SecretValue::Password(password),
        }
    }

    pub(crate) const fn text(place: Vec<u8>, text: &'a mut SecretText) -> Self {
        Self {
            place,
            value: SecretValue::Text(text.expose_mut()),
        }
    }

    pub(crate) fn settings(authenticator: &AuthenticatorKey, text: &'a mut String) -> Self {
        Self {
            place: key::authenticator(&authenticator.chain, &authenticator.id),
            value: SecretValue::Text(text),
        }
    }
}

pub(crate) fn settings(record: &mut AuthenticatorRecord) -> SecretField<'_> {
    SecretField::settings(&record.key, &mut record.settings)
}

pub(crate) fn provider(settings: &mut SecretText) -> SecretField<'_> {
    SecretField::text(vec![key::SIGN_IN], settings)
}

fn of_sign_in(record: &mut SignInRecord) -> Vec<SecretField<'_>> {
    record.provider.iter_mut().map(provider).collect()
}

/// Replaces each secret of a record with `new(place, text)`. Returns `None` if there is no secret or no replacement.
pub(crate) fn replace_secret(
    version: u32,
    key: &[u8],
    bytes: &[u8],
    new: impl Fn(&[u8], &str) -> Option<String>,
) -> Option<Vec<u8>> {
    match *key.first()? {
        key::USERS => {
            let mut user = value::decode::<UserRecord>(bytes).ok()?;
            let mut is_changed = false;
            for hash in std::iter::once(&mut user.password).chain(&mut user.old_password.hash) {
                if let Some(text) = new(key, hash.expose()) {
                    *hash.expose_mut() = text;
                    is_changed = true;
                }
            }
            if !is_changed {
                return None;
            }
            value::encode_for(version, &user).ok()
        }
        key::ACCOUNTS => rewrite(version, new, bytes, |account: &mut AccountRecord| {
            let mut secrets = vec![SecretField::password(key.to_vec(), &mut account.password)];
            if let Some(factor) = &mut account.second_factor {
                secrets.push(SecretField::text(
                    key::second_factor_secret(&account.name),
                    &mut factor.secret,
                ));
            }
            secrets
        }),
        key::AUTHENTICATORS => rewrite(version, new, bytes, |record| vec![settings(record)]),
        key::SIGN_IN => rewrite(version, new, bytes, of_sign_in),
        key::FOLLOWING => rewrite(version, new, bytes, |following: &mut Following| {
            vec![SecretField::text(key.to_vec(), &mut following.credentials)]
        }),
        _ => rewrite(version, new, bytes, |old: &mut Version| match &mut old.content {
            Some(VersionContent::Authenticator(record)) => vec![settings(record)],
            Some(VersionContent::SignIn(record)) => of_sign_in(record),
            _ => Vec::new(),
        }),
    }
}

fn rewrite<T: Serialize + DeserializeOwned>(
    version: u32,
    new: impl Fn(&[u8], &str) -> Option<String>,
    bytes: &[u8],
    secrets: impl FnOnce(&mut T) -> Vec<SecretField<'_>>,
) -> Option<Vec<u8>> {
    let mut record = value::decode(bytes).ok()?;
    let mut is_changed = false;
    for SecretField { place, value } in secrets(&mut record) {
        let text = value.into_text();
        if let Some(replacement) = new(&place, text) {
            *text = replacement;
            is_changed = true;
        }
    }
    if !is_changed {
        return None;
    }
    value::encode_for(version, &record).ok()
}
