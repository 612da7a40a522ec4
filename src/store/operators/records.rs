//! Who administers the cluster: API keys, accounts with passwords, and the accounts' sessions.

use std::sync::Arc;

use portcullis_model::auth::{ClusterSettings, Feature, KeyScope, PasswordRecord, Since, Timestamp, is_unset};
use serde::{Deserialize, Serialize};

use super::second_factor::SecondFactorRecord;
use super::seen_by::SeenBy;
use super::sign_in::{ProviderIdentity, ProviderLink};
use crate::handle::Store;
use crate::state::key;
use crate::version::NEWEST_VERSION;
use crate::writes::actor::Actor;

/// What an operator may do. Each role includes those before it, except that a viewer may not log clients in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Role {
    /// A client may call only the `Login` service.
    Client,
    /// A viewer may read.
    Viewer,
    /// An editor may also write users and authenticators.
    Editor,
    /// An admin may do everything.
    Admin,
}

/// The SHA-256 of a random secret.
pub type SecretHash = [u8; 32];

/// An API key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperatorRecord {
    /// The public part of the key.
    pub id: String,
    pub name: String,
    pub role: Role,
    /// The hash of the secret part of the key.
    pub secret_hash: SecretHash,
    /// The secret from before a rotation, and when it stops working.
    pub previous_secret: Option<(SecretHash, Timestamp)>,
    /// The SHA-256 of a client certificate that takes the place of the key.
    pub certificate: Option<[u8; 32]>,
    pub scope: KeyScope,
    /// This time is updated once a day.
    pub last_used_at: Option<Timestamp>,
    pub revision: u64,
    pub created_at: Timestamp,
    pub created_by: String,
    /// The last rotation by another operator than the key itself.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<4>")]
    pub rotation: Option<KeyHandover>,
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<5>")]
    pub seen_by: SeenBy,
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<5>")]
    pub previous_seen_by: SeenBy,
}

/// When an operator has got the secret of an API key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyHandover {
    /// The name of an account, or the id of another API key.
    pub to: String,
    pub at: Timestamp,
}

impl OperatorRecord {
    /// Who has made the present secret: the operator that has last rotated the key, or else its creator.
    pub fn handover(&self) -> KeyHandover {
        self.rotation.clone().unwrap_or_else(|| self.creation())
    }

    pub fn creation(&self) -> KeyHandover {
        KeyHandover {
            to: self.created_by.clone(),
            at: self.created_at,
        }
    }

    /// When the previous secret stops working, if it still works.
    pub fn end_of_overlap(&self, now: Timestamp) -> Option<Timestamp> {
        let (_, until) = self.previous_secret?;
        (now < until && self.certificate.is_none()).then_some(until)
    }

    /// An API key without limits. Its revision, time and author are set when it is stored.
    pub fn new(id: &str, name: &str, role: Role, secret_hash: SecretHash) -> Self {
        Self {
            id: id.to_owned(),
            name: name.to_owned(),
            role,
            secret_hash,
            previous_secret: None,
            certificate: None,
            scope: KeyScope::default(),
            last_used_at: None,
            revision: 0,
            created_at: Timestamp::default(),
            created_by: String::new(),
            rotation: None,
            seen_by: SeenBy::NotRecorded,
            previous_seen_by: SeenBy::NotRecorded,
        }
    }
}

/// An operator who signs in to the dashboard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountRecord {
    /// The name as it was entered. No other account has the same name in another case.
    pub name: String,
    /// An account never has the role `Client`.
    pub role: Role,
    pub password: PasswordRecord,
    pub revision: u64,
    pub created_at: Timestamp,
    pub created_by: String,
    pub password_changed_at: Timestamp,
    /// The revision at which the password was set.
    pub password_revision: u64,
    /// The account works only in this namespace. An admin has none.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<2>")]
    pub namespace: Option<String>,
    /// No password was set yet, so [`Self::password`] means nothing.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<4>")]
    pub lacks_password: bool,
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<4>")]
    pub invitation: Option<InvitationRecord>,
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<4>")]
    pub second_factor: Option<SecondFactorRecord>,
    /// Its owner signs in at an OpenID provider, whose claims give the role and the namespace.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<4>")]
    pub provider: Option<ProviderLink>,
    /// Nothing is recorded for a password that the owner has chosen.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<5>")]
    pub password_seen_by: SeenBy,
}

impl AccountRecord {
    pub fn is_of(&self, identity: &ProviderIdentity) -> bool {
        self.provider.as_ref().is_some_and(|link| link.identity == *identity)
    }
}

/// A link with which the owner of an account chooses its password.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InvitationRecord {
    pub token_hash: SecretHash,
    pub expires_at: Timestamp,
    /// The account or the API key that has made the link.
    pub by: String,
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<5>")]
    pub seen_by: SeenBy,
}

impl InvitationRecord {
    /// What is wrong with a token for which [`Self::is_open_for`] is false.
    pub const NOT_OPEN: &str = "is wrong, used or expired. Ask an admin for a new link.";

    /// The comparison is that of two hashes, so its time reveals nothing about the token.
    pub fn is_open_for(&self, token_hash: &SecretHash, at: Timestamp) -> bool {
        self.token_hash == *token_hash && at < self.expires_at
    }
}

/// An account to be created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewAccount {
    /// See [`account_name_error`].
    pub name: String,
    /// An account never has the role `Client`.
    pub role: Role,
    pub password: PasswordRecord,
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<2>")]
    pub namespace: Option<String>,
}

/// New values for some fields of an account.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountChange {
    /// A new role applies to open sessions at once.
    pub role: Option<Role>,
    /// A new password ends the account's sessions.
    pub password: Option<PasswordRecord>,
    /// The session that a new password does not end.
    pub kept_session: Option<SecretHash>,
}

/// A session to be opened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewSession {
    /// The hash of the cookie.
    pub hash: SecretHash,
    /// The browser's IP address.
    pub address: String,
    /// The browser's `User-Agent`.
    pub agent: String,
}

/// A browser that is signed in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionRecord {
    /// The hash of the cookie.
    pub hash: SecretHash,
    /// The name of its account.
    pub account: String,
    pub opened_at: Timestamp,
    /// When the session was last used, to a few minutes.
    pub renewed_at: Timestamp,
    /// The browser's IP address.
    pub address: String,
    /// The browser's `User-Agent`.
    pub agent: String,
    /// Until then the account's password need not be entered again.
    pub confirmed_until: Option<Timestamp>,
}

impl SessionRecord {
    /// A name that can be shown, because it does not reveal the cookie.
    pub fn id(&self) -> String {
        session_id(&self.hash)
    }

    /// When the session ends unless it is used before.
    pub fn ends_at(&self, settings: &ClusterSettings) -> Timestamp {
        let idle = self.renewed_at.plus(settings.session_idle);
        idle.min(self.opened_at.plus(settings.session_lifetime))
    }

    pub fn is_open(&self, settings: &ClusterSettings, at: Timestamp) -> bool {
        at < self.ends_at(settings)
    }

    pub fn is_confirmed(&self, at: Timestamp) -> bool {
        self.confirmed_until.is_some_and(|until| at < until)
    }
}

/// The token that creates the first account.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetupTokenRecord {
    pub token_hash: SecretHash,
    pub expires_at: Timestamp,
}

impl Store {
    pub fn operator(&self, id: &str) -> Option<Arc<OperatorRecord>> {
        self.view().decoded.load().operators.get(id).cloned()
    }

    pub fn operator_with_certificate(&self, fingerprint: [u8; 32]) -> Option<Arc<OperatorRecord>> {
        let decoded = self.view().decoded.load();
        decoded
            .operators
            .values()
            .find(|operator| operator.certificate == Some(fingerprint))
            .cloned()
    }

    pub fn operators(&self) -> Vec<Arc<OperatorRecord>> {
        let decoded = self.view().decoded.load_full();
        decoded.operators.values().cloned().collect()
    }

    /// An account, by its name in any case.
    pub fn account(&self, name: &str) -> Option<Arc<AccountRecord>> {
        let key = key::account(name);
        let mut account: AccountRecord = self.get(&key)?;
        self.view().decoded.load().decrypt_password(&key, &mut account.password);
        Some(Arc::new(account))
    }

    /// Lists all accounts. Their password hashes stay encrypted.
    pub fn accounts(&self) -> Vec<Arc<AccountRecord>> {
        self.list(key::ACCOUNTS)
    }

    /// Whether an API key or an account exists, as in every initialised cluster.
    pub fn has_operators(&self) -> bool {
        !self.view().decoded.load().operators.is_empty() || self.has_accounts()
    }

    pub fn has_accounts(&self) -> bool {
        let accounts = self.view().keys_with(&[key::ACCOUNTS]);
        accounts.map_or(true, |accounts| !accounts.is_empty())
    }

    /// The token for the first account, which may have expired.
    pub fn setup_token(&self) -> Option<SetupTokenRecord> {
        self.get(&[key::SETUP_TOKEN])
    }

    /// The session of a cookie with this hash, which may have expired.
    pub fn session(&self, hash: &SecretHash) -> Option<Arc<SessionRecord>> {
        self.get(&key::session(hash))
    }

    /// All sessions of an account, the newest first. Some may have expired.
    pub fn sessions_of(&self, account: &str) -> Vec<Arc<SessionRecord>> {
        let mut sessions: Vec<Arc<SessionRecord>> = self.list(key::SESSIONS);
        sessions.retain(|session| session.account.eq_ignore_ascii_case(account));
        sessions.sort_by_key(|session| std::cmp::Reverse((session.opened_at, session.hash)));
        sessions
    }
}

const MAX_ACCOUNT_NAME: usize = 64;

/// Why an account cannot have this name. Names appear in URLs and commands, so they contain nothing that needs escaping there.
pub fn account_name_error(name: &str) -> Option<&'static str> {
    name_error_at(NEWEST_VERSION, name)
}

/// Nodes of an earlier release refuse a plus sign, and those of the first one compare the text of the refusal.
pub(crate) fn name_error_at(cluster_version: u32, name: &str) -> Option<&'static str> {
    let allows_plus = Feature::PlusInAccountNames.is_in(cluster_version);
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._@-".contains(&byte) || allows_plus && byte == b'+';
    let begins_well = name.bytes().next().is_some_and(|byte| byte.is_ascii_alphanumeric());
    let is_malformed = name.len() > MAX_ACCOUNT_NAME || !begins_well || !name.bytes().all(is_plain);
    if is_malformed && allows_plus {
        Some(
            "must have 1 to 64 letters, digits, dots, underscores, hyphens, plus signs or at signs, and begin with a letter or a digit",
        )
    } else if is_malformed {
        Some(
            "must have 1 to 64 letters, digits, dots, underscores, hyphens or at signs, and begin with a letter or a digit",
        )
    } else if Actor::is_reserved_name(name) {
        Some("is reserved for the nodes")
    } else {
        None
    }
}

/// The first eight bytes of the hash, in hex.
pub(crate) fn session_id(hash: &SecretHash) -> String {
    hex::encode(hash.first_chunk::<8>().map_or(&[][..], |head| head))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{ClusterSettings, SessionRecord, Timestamp, account_name_error, name_error_at};

    #[test]
    fn names_of_accounts_need_no_escaping_in_urls_and_commands() {
        for name in ["a", "Ann.Lee_2+ops@example-1.org", "0", &"a".repeat(64)] {
            assert_eq!(account_name_error(name), None, "{name}");
        }
        for name in [
            "",
            ".",
            "..",
            "-x",
            "@a",
            "a b",
            "a/b",
            "a%",
            "é",
            "a\0",
            "System",
            &"a".repeat(65),
        ] {
            assert!(account_name_error(name).is_some(), "{name}");
        }
        assert!(name_error_at(4, "ann+ops@example.org").is_some());
    }

    #[test]
    fn a_session_ends_when_idle_and_after_its_lifetime() {
        let settings = ClusterSettings {
            session_idle: Duration::from_secs(10),
            session_lifetime: Duration::from_secs(60),
            ..ClusterSettings::default()
        };
        let opened = SessionRecord {
            hash: [0xab; 32],
            account: "ann".into(),
            opened_at: Timestamp(1000),
            renewed_at: Timestamp(1000),
            address: String::new(),
            agent: String::new(),
            confirmed_until: None,
        };
        assert_eq!(opened.id(), "abababababababab");
        assert!(opened.is_open(&settings, Timestamp(10_999)) && !opened.is_open(&settings, Timestamp(11_000)));
        let used = SessionRecord {
            renewed_at: Timestamp(55_000),
            ..opened
        };
        assert!(used.is_open(&settings, Timestamp(60_999)) && !used.is_open(&settings, Timestamp(61_000)));
    }
}
