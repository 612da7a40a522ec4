//! Replicated changes and their replies, as data.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::AddAssign;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::cipher::WrappedKeys;
use super::operators::{
    AccountChange, AccountRecord, NewAccount, NewSession, OperatorRecord, Role, SecretHash, SetupTokenRecord,
};
use crate::auth::{
    AclRule, AuthenticatorKey, AuthenticatorRecord, ChainRules, ClusterKey, ClusterSettings, NoAuthenticator,
    OnFailure, PasswordRecord, Timestamp, UserKey, UserRecord,
};

/// Who writes, and under which conditions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteOptions {
    /// The operator's id, the account's name, or `system`.
    pub by: String,
    /// A retry with the same id is applied once. Empty: no id.
    pub request_id: String,
    /// Refuse the change if the object is at another revision.
    pub if_revision: Option<u64>,
    pub origin: Origin,
}

/// Where a write comes from. Empty for the writes of the nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The node that took the call.
    pub node: u64,
    /// The caller's IP address.
    pub address: String,
    /// `grpc`, `cli` or `dashboard`.
    pub interface: String,
}

impl WriteOptions {
    /// A write by this operator or account, without conditions.
    pub fn by(name: &str) -> Self {
        Self {
            by: name.to_owned(),
            ..Self::default()
        }
    }

    /// A write that a node makes by itself.
    pub fn system() -> Self {
        Self::by("system")
    }
}

/// A proposed change. It carries the time, because apply must not read a clock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Envelope {
    pub at: Timestamp,
    pub options: WriteOptions,
    pub command: Command,
    /// The role that the author must still have when the command is applied.
    pub required_role: Option<Role>,
}

/// A committed log entry.
#[derive(Clone, Debug)]
pub struct CommittedEntry {
    pub index: u64,
    /// The log id, encoded by the `raft` module; never empty.
    pub position: Bytes,
    pub payload: Payload,
}

#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "almost all entries are commands")]
pub enum Payload {
    Blank,
    /// A new membership with its log id, encoded by the `raft` module.
    Membership(Bytes),
    Command(Envelope),
}

/// A replicated change. It is refused if what it changes does not exist, or what it creates does, unless noted otherwise.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Creates all users or none.
    CreateUsers {
        users: Vec<(UserKey, NewUser)>,
    },
    UpdateUser {
        key: UserKey,
        change: UserChange,
    },
    /// `can_restore`: keeps the user for [`Command::RestoreUser`], for half an hour.
    DeleteUser {
        key: UserKey,
        can_restore: bool,
    },
    /// Restores a user that the same operator deleted, at the revision `deletion`.
    RestoreUser {
        key: UserKey,
        deletion: u64,
    },
    /// Users that do not exist are counted in the reply.
    DeleteUsers {
        owner: AuthenticatorKey,
        user_ids: Vec<String>,
    },
    /// Users of one authenticator in the order of their file: the last row of a name wins.
    ImportUsers {
        owner: AuthenticatorKey,
        rows: Vec<(String, NewUser)>,
        on_conflict: OnConflict,
    },
    /// Rows of the file that an authenticator is first filled from. Existing users stay as they are. Refused once any node has
    /// imported `source` to its end.
    BootstrapUsers {
        owner: AuthenticatorKey,
        source: String,
        rows: Vec<(String, NewUser)>,
        is_last: bool,
    },
    /// Replaces weak password hashes after logins. Skips users that have changed since.
    UpgradePasswords {
        owner: AuthenticatorKey,
        upgrades: Vec<PasswordUpgrade>,
    },
    /// Adds an authenticator at the end of its chain. Its revision, time and author are set when it is applied.
    CreateAuthenticator(Box<AuthenticatorRecord>),
    UpdateAuthenticator {
        key: AuthenticatorKey,
        change: AuthenticatorChange,
    },
    /// Deletes an authenticator with its users. Accepted if it does not exist.
    DeleteAuthenticator {
        key: AuthenticatorKey,
    },
    MoveAuthenticator {
        key: AuthenticatorKey,
        position: Position,
    },
    /// Sets the order of a chain. Refused unless `ids` names each authenticator once, and the present order is `expected`, if given.
    ReorderAuthenticators {
        chain: String,
        ids: Vec<String>,
        expected: Option<Vec<String>>,
    },
    /// Creates an API key.
    CreateOperator(Box<OperatorRecord>),
    /// Refused for the last admin.
    DeleteOperator {
        id: String,
    },
    /// The first command of a cluster: creates the first admin's API key and the token for the first account.
    InitializeCluster {
        operator_id: String,
        operator_name: String,
        secret_hash: SecretHash,
        setup_token: SetupTokenRecord,
    },
    /// Replaces the token for the first account. Refused once an account exists.
    IssueSetupToken(SetupTokenRecord),
    /// Creates the first account and its session, and deletes the token.
    CreateFirstAccount {
        token_hash: SecretHash,
        account: NewAccount,
        session: Box<NewSession>,
    },
    /// Refused if an account or an API key has that name in any case.
    CreateAccount {
        account: NewAccount,
    },
    /// Refused if no admin would be left.
    UpdateAccount {
        name: String,
        change: AccountChange,
    },
    /// Deletes an account with its sessions. Refused for the last admin.
    DeleteAccount {
        name: String,
    },
    /// Refused if the password has changed since it was verified.
    OpenSession {
        account: String,
        password_revision: u64,
        session: NewSession,
    },
    /// Records that a session is in use. An expired session stays expired.
    RenewSession {
        account: String,
        hash: SecretHash,
    },
    /// Records that the account's password was entered again in this session.
    ConfirmSession {
        account: String,
        hash: SecretHash,
    },
    /// Accepted if the session does not exist.
    EndSession {
        account: String,
        hash: SecretHash,
    },
    EndOtherSessions {
        account: String,
        kept: SecretHash,
    },
    UpdateSettings {
        change: SettingsChange,
    },
    /// Removes a node for good: its id is never accepted again.
    RetireNode {
        id: u64,
        incarnation: u64,
    },
    /// Adds a key that encrypts SCRAM exchanges, and drops the oldest. Refused unless `newest` is the id of the newest key (0: none),
    /// so that two leaders do not both add one. `decoy` and `cache` are used only the first time.
    RotateKeys {
        newest: u32,
        sealing: ClusterKey,
        decoy: ClusterKey,
        cache: ClusterKey,
    },
    /// Changes the permission rules of a chain. `None` keeps a value.
    UpdateChainRules {
        chain: String,
        acl: Option<Vec<AclRule>>,
        allows_no_match: Option<bool>,
    },
    /// Gives an API key a new secret and a new expiry. The old secret works until `previous_until`.
    RotateOperator {
        id: String,
        secret_hash: SecretHash,
        previous_until: Timestamp,
        expires_at: Option<Timestamp>,
    },
    /// Refused unless its version follows the stored one.
    SetKeyRing(WrappedKeys),
    /// Encrypts records with a new data key, and keeps their revisions. Skips records that have changed since.
    RewriteRecords(Vec<RewrittenRecord>),
    /// Records that the API keys with these ids were used.
    RecordKeyUse(Vec<String>),
    /// Records that this cluster was restored from the cluster with this id.
    RecordRestore(String),
    /// Raises the cluster version. A lower number changes nothing.
    SetClusterVersion(u32),
    /// No node can join with the shared secret that has this SHA-256 hash.
    RevokeJoinSecret([u8; 32]),
    #[cfg(feature = "next-version")]
    NextVersionProbe,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RewrittenRecord {
    pub key: Vec<u8>,
    pub(super) old_hash: u64,
    pub(super) new: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewUser {
    pub password: PasswordRecord,
    /// Clients skip authorization for this user.
    pub is_superuser: bool,
    pub disabled: bool,
    /// The user cannot log in from then on.
    pub expires_at: Option<Timestamp>,
    /// Returned to the client at login.
    pub attributes: BTreeMap<String, String>,
    pub acl: Vec<AclRule>,
}

impl NewUser {
    /// Whether storing it would change nothing but the revision.
    pub fn equals(&self, stored: &UserRecord) -> bool {
        let Self {
            password,
            is_superuser,
            disabled,
            expires_at,
            attributes,
            acl,
        } = self;
        (password, attributes, acl) == (&stored.password, &stored.attributes, &stored.acl)
            && (*is_superuser, *disabled, *expires_at) == (stored.is_superuser, stored.disabled, stored.expires_at)
    }
}

/// New values for some fields of a user.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserChange {
    pub password: Option<PasswordRecord>,
    pub is_superuser: Option<bool>,
    pub disabled: Option<bool>,
    /// `Some(None)` removes the expiry.
    pub expires_at: Option<Option<Timestamp>>,
    /// Replaces all attributes.
    pub attributes: Option<BTreeMap<String, String>>,
    /// Replaces all rules.
    pub acl: Option<Vec<AclRule>>,
}

/// A stronger hash of the same password.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PasswordUpgrade {
    pub user_id: String,
    /// The revision of the user when the password was verified.
    pub if_revision: u64,
    pub password: PasswordRecord,
}

/// What an import does with a user that existed before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum OnConflict {
    #[default]
    Replace,
    Skip,
}

/// What an import did with its users.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportCounts {
    pub created: u64,
    pub replaced: u64,
    /// Users that were already equal to their row.
    pub unchanged: u64,
    /// Users that [`OnConflict::Skip`] has kept.
    pub skipped: u64,
}

impl ImportCounts {
    pub fn total(&self) -> u64 {
        self.created + self.replaced + self.unchanged + self.skipped
    }
}

impl AddAssign for ImportCounts {
    fn add_assign(&mut self, other: Self) {
        self.created += other.created;
        self.replaced += other.replaced;
        self.unchanged += other.unchanged;
        self.skipped += other.skipped;
    }
}

/// New values for some fields of an authenticator.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuthenticatorChange {
    /// Replaces all settings.
    pub settings: Option<String>,
    /// Empty: no precondition.
    pub precondition: Option<String>,
    pub on_failure: Option<OnFailure>,
    pub timeout: Option<Duration>,
    pub enabled: Option<bool>,
}

/// Leaves out the settings, which can contain secrets.
impl fmt::Debug for AuthenticatorChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuthenticatorChange")
            .field("enabled", &self.enabled)
            .finish_non_exhaustive()
    }
}

/// A place in a chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Position {
    Front,
    Rear,
    Before(String),
    After(String),
}

/// New values for some of the cluster's settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingsChange {
    pub no_authenticator: Option<NoAuthenticator>,
    pub detailed_reasons: Option<bool>,
    pub max_staleness: Option<Duration>,
    pub session_idle: Option<Duration>,
    pub session_lifetime: Option<Duration>,
}

/// The result of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcome {
    /// The Raft index at which it was applied. For a retry: the index of the first attempt.
    pub revision: u64,
    pub reply: Reply,
}

/// What a command returns. Records are returned as they are stored now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    Done,
    /// Nothing has changed.
    Refused(Refusal),
    /// The written user. Of several users: the first.
    User {
        key: UserKey,
        user: Box<UserRecord>,
    },
    UsersDeleted {
        deleted: u64,
        missing: u64,
    },
    Imported(ImportCounts),
    Authenticator(Box<AuthenticatorRecord>),
    /// `users`: how many were deleted with it.
    AuthenticatorDeleted {
        existed: bool,
        users: u64,
    },
    Chain(Vec<AuthenticatorRecord>),
    Operator(Arc<OperatorRecord>),
    Account(Arc<AccountRecord>),
    Settings(Arc<ClusterSettings>),
    ChainRules(Arc<ChainRules>),
}

/// Why a command has changed nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    #[error("{kind} `{name}` already exists")]
    AlreadyExists { kind: String, name: String },
    #[error("{kind} `{name}` does not exist")]
    NotFound { kind: String, name: String },
    #[error("{kind} `{name}` is at revision {actual}, not {expected}")]
    RevisionMismatch {
        kind: String,
        name: String,
        expected: u64,
        actual: u64,
    },
    #[error("`{field}`: {why}")]
    Invalid { field: String, why: String },
    /// One of several users that are created together.
    #[error("user `{user_id}` of `{authenticator}` already exists")]
    UserExists { user_id: String, authenticator: String },
    #[error("operator `{0}` was deleted, has expired or has lost its role")]
    Revoked(String),
}

impl Refusal {
    pub(super) fn already_exists(kind: &str, name: &str) -> Self {
        Self::AlreadyExists {
            kind: kind.to_owned(),
            name: shortened(name),
        }
    }

    pub(super) fn not_found(kind: &str, name: &str) -> Self {
        Self::NotFound {
            kind: kind.to_owned(),
            name: shortened(name),
        }
    }

    pub(super) fn revision_mismatch(kind: &str, name: &str, expected: u64, actual: u64) -> Self {
        Self::RevisionMismatch {
            kind: kind.to_owned(),
            name: shortened(name),
            expected,
            actual,
        }
    }

    pub(super) fn invalid(field: impl Into<String>, why: impl Into<String>) -> Self {
        Self::Invalid {
            field: field.into(),
            why: why.into(),
        }
    }
}

/// A name for a refusal. Refusals are stored with their requests, and a name that was not accepted can have any length.
pub(super) fn shortened(name: &str) -> String {
    const MAX_BYTES: usize = 256;
    match name.char_indices().find(|(at, _)| *at >= MAX_BYTES) {
        Some((end, _)) => format!("{}…", name.get(..end).unwrap_or_default()),
        None => name.to_owned(),
    }
}
