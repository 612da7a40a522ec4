//! The log entries of format 0, and the commands that have the same effect today.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use portcullis_model::auth::{
    AuthenticatorKey, AuthenticatorRecord, NoAuthenticator, OnFailure, PasswordRecord, Timestamp, UserKey, UserOwner,
};
use serde::{Deserialize, Serialize};

use super::records::OldUser;
use crate::command;
use crate::command::{
    AuthenticatorChange, Command, NewUser, OnConflict, PasswordUpgrade, Position, SettingsChange, UserChange,
};
use crate::error::StoreError;
use crate::operators::records::{
    AccountChange, NewAccount, NewSession, OperatorRecord, Role, SecretHash, SetupTokenRecord,
};
use crate::state::value;
use crate::writes::entry::{CommittedEntry, Envelope, Payload, WriteOptions};

/// The layout of openraft 0.10.0-alpha.37.
#[derive(Serialize, Deserialize)]
struct OldLogId {
    term: u64,
    leader: u64,
    index: u64,
}

#[derive(Deserialize)]
#[expect(dead_code, reason = "a new cluster has other members")]
enum OldPayload<'a> {
    Blank,
    Command(&'a [u8]),
    /// The voters, and the peer address, API address and incarnation of each member.
    Membership(Vec<BTreeSet<u64>>, BTreeMap<u64, (String, String, u64)>),
}

#[derive(Deserialize)]
struct OldEnvelope {
    at: Timestamp,
    by: String,
    request_id: String,
    command: OldCommand,
}

/// The revision that a command expects.
type IfRevision = Option<u64>;
type OldRows = Vec<(String, OldUser)>;

#[derive(Deserialize)]
#[expect(dead_code, reason = "a new cluster has no sessions, and new keys")]
enum OldCommand {
    CreateUser(UserKey, OldUser),
    UpdateUser(UserKey, OldUserChange, IfRevision),
    DeleteUser(UserKey, IfRevision),
    ImportUsers(UserOwner, OldRows, OnConflict),
    CreateAuthenticator(OldAuthenticator),
    UpdateAuthenticator(AuthenticatorKey, AuthenticatorChange, IfRevision),
    DeleteAuthenticator(AuthenticatorKey, IfRevision),
    MoveAuthenticator(AuthenticatorKey, Position),
    ReorderAuthenticators(String, Vec<String>),
    CreateOperator(String, String, Role, SecretHash),
    DeleteOperator(String, IfRevision),
    UpdateSettings(OldSettingsChange, IfRevision),
    RetireNode(u64, u64),
    DeleteUsers(UserOwner, Vec<String>),
    UpgradePasswords(UserOwner, Vec<PasswordUpgrade>),
    BootstrapUsers(UserOwner, String, OldRows, bool),
    CreateUsers(Vec<(UserKey, OldUser)>),
    RotateKeys(u32, [u8; 32], [u8; 32]),
    Found(String, String, SecretHash, SetupTokenRecord),
    OfferSetup(SetupTokenRecord),
    SetUp(SecretHash, NewAccount, NewSession),
    CreateAccount(NewAccount),
    UpdateAccount(String, AccountChange, IfRevision),
    DeleteAccount(String, IfRevision),
    OpenSession(String, u64, NewSession),
    RenewSession(String, SecretHash),
    ConfirmSession(String, SecretHash),
    EndSession(String, SecretHash),
    EndOtherSessions(String, SecretHash),
    UpdateSettingsAndSessions(SettingsChange, IfRevision),
    ReorderAuthenticatorsFrom(String, Vec<String>, Vec<String>),
}

#[derive(Deserialize)]
struct OldUserChange {
    password: Option<PasswordRecord>,
    is_superuser: Option<bool>,
    disabled: Option<bool>,
    expires_at: Option<Option<Timestamp>>,
    attributes: Option<BTreeMap<String, String>>,
}

#[derive(Deserialize)]
struct OldAuthenticator {
    key: AuthenticatorKey,
    mechanism: String,
    backend: String,
    enabled: bool,
    settings: String,
    precondition: String,
    on_failure: OnFailure,
    timeout: Duration,
}

#[derive(Deserialize)]
struct OldSettingsChange {
    no_authenticator: Option<NoAuthenticator>,
    detailed_reasons: Option<bool>,
    max_staleness: Option<Duration>,
}

/// Whether an entry of a journal has format 0. `None` for the empty entry of a new leader, which is the same in format 1.
pub fn is_log_entry(bytes: &[u8]) -> Option<bool> {
    match value::decode_frame(bytes) {
        Ok((OldLogId { .. }, OldPayload::Blank)) => None,
        _ => Some(convert(bytes).is_ok()),
    }
}

/// An entry that changes nothing of what a new cluster keeps becomes a blank one.
pub(super) fn convert(bytes: &[u8]) -> Result<CommittedEntry, StoreError> {
    let (id, payload): (OldLogId, OldPayload<'_>) = value::decode_frame(bytes)?;
    let envelope = match payload {
        OldPayload::Command(bytes) => envelope(value::decode_frame(bytes)?),
        OldPayload::Blank | OldPayload::Membership(..) => None,
    };
    Ok(CommittedEntry {
        index: id.index + 1,
        position: value::encode(&id)?.into(),
        payload: envelope.map(Box::new).map_or(Payload::Blank, Payload::Command),
        has_caller: true,
    })
}

fn envelope(old: OldEnvelope) -> Option<Envelope> {
    let options = WriteOptions {
        request_id: old.request_id,
        if_revision: old.command.if_revision(),
        ..WriteOptions::by(&old.by)
    };
    Some(Envelope {
        at: old.at,
        options,
        command: old.command.convert()?,
        has_doubtful_time: false,
        required_role: None,
    })
}

fn users<K>(old: Vec<(K, OldUser)>) -> Vec<(K, NewUser)> {
    old.into_iter().map(|(key, user)| (key, user.into())).collect()
}

impl OldCommand {
    const fn if_revision(&self) -> IfRevision {
        match self {
            Self::UpdateUser(.., revision)
            | Self::DeleteUser(.., revision)
            | Self::UpdateAuthenticator(.., revision)
            | Self::DeleteAuthenticator(.., revision)
            | Self::DeleteOperator(.., revision)
            | Self::UpdateSettings(.., revision)
            | Self::UpdateAccount(.., revision)
            | Self::DeleteAccount(.., revision)
            | Self::UpdateSettingsAndSessions(.., revision) => *revision,
            _ => None,
        }
    }

    fn convert(self) -> Option<Command> {
        Some(match self {
            Self::CreateUser(key, user) => Command::from(command::CreateUsers {
                users: vec![(key, user.into())],
            }),
            Self::CreateUsers(old) => command::CreateUsers { users: users(old) }.into(),
            Self::UpdateUser(key, old, _) => Command::from(command::UpdateUser {
                key,
                change: Box::new(UserChange {
                    password: old.password,
                    is_superuser: old.is_superuser,
                    disabled: old.disabled,
                    expires_at: old.expires_at,
                    attributes: old.attributes,
                    ..UserChange::default()
                }),
            }),
            Self::DeleteUser(key, _) => Command::from(command::DeleteUser {
                key,
                can_restore: false,
            }),
            Self::DeleteUsers(owner, user_ids) => command::DeleteUsers { owner, user_ids }.into(),
            Self::ImportUsers(owner, rows, on_conflict) => Command::from(command::ImportUsers {
                namespaces: Vec::new(),
                stated_fields: Vec::new(),
                owner,
                rows: users(rows),
                on_conflict,
            }),
            Self::BootstrapUsers(owner, source, rows, is_last) => Command::from(command::BootstrapUsers {
                namespaces: Vec::new(),
                owner,
                source,
                rows: users(rows),
                is_last,
            }),
            Self::UpgradePasswords(owner, upgrades) => command::UpgradePasswords { owner, upgrades }.into(),
            Self::CreateAuthenticator(old) => {
                Command::from(command::CreateAuthenticator(Box::new(AuthenticatorRecord {
                    key: old.key,
                    mechanism: old.mechanism,
                    backend: old.backend,
                    enabled: old.enabled,
                    settings: old.settings,
                    precondition: old.precondition,
                    on_failure: old.on_failure,
                    timeout: old.timeout,
                    revision: 0,
                    updated_at: Timestamp::default(),
                    updated_by: String::new(),
                })))
            }
            Self::UpdateAuthenticator(key, change, _) => command::UpdateAuthenticator { key, change }.into(),
            Self::DeleteAuthenticator(key, _) => command::DeleteAuthenticator { key }.into(),
            Self::MoveAuthenticator(key, position) => command::MoveAuthenticator { key, position }.into(),
            Self::ReorderAuthenticators(chain, ids) => Command::from(command::ReorderAuthenticators {
                chain,
                ids,
                expected: None,
            }),
            Self::ReorderAuthenticatorsFrom(chain, expected, ids) => Command::from(command::ReorderAuthenticators {
                chain,
                ids,
                expected: Some(expected),
            }),
            Self::CreateOperator(id, name, role, hash) => {
                command::CreateOperator(Box::new(OperatorRecord::new(&id, &name, role, hash))).into()
            }
            Self::DeleteOperator(id, _) => command::DeleteOperator { id }.into(),
            Self::UpdateSettings(old, _) => Command::from(command::UpdateSettings {
                change: SettingsChange {
                    no_authenticator: old.no_authenticator,
                    detailed_reasons: old.detailed_reasons,
                    max_staleness: old.max_staleness,
                    ..SettingsChange::default()
                },
            }),
            Self::UpdateSettingsAndSessions(change, _) => command::UpdateSettings { change }.into(),
            Self::RetireNode(id, incarnation) => command::RetireNode { id, incarnation }.into(),
            Self::Found(operator_id, operator_name, secret_hash, setup_token) => {
                Command::from(command::InitializeCluster {
                    operator_id,
                    operator_name,
                    secret_hash,
                    setup_token,
                })
            }
            Self::OfferSetup(token) => command::IssueSetupToken(token).into(),
            Self::SetUp(token_hash, account, session) => Command::from(command::CreateFirstAccount {
                token_hash,
                account,
                session: Box::new(session),
            }),
            Self::CreateAccount(account) => command::CreateAccount { account }.into(),
            Self::UpdateAccount(name, change, _) => command::UpdateAccount { name, change }.into(),
            Self::DeleteAccount(name, _) => command::DeleteAccount { name }.into(),
            Self::RotateKeys(..)
            | Self::OpenSession(..)
            | Self::RenewSession(..)
            | Self::ConfirmSession(..)
            | Self::EndSession(..)
            | Self::EndOtherSessions(..) => return None,
        })
    }
}
