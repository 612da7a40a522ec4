//! Tests of the store through its public interface.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use portcullis_model::auth::{
    AuthenticatorFeed, AuthenticatorKey, AuthenticatorRecord, NoAuthenticator, OnFailure, PasswordRecord, Timestamp,
    UserDirectory, UserKey, UserRecord,
};
use tempfile::TempDir;

use super::*;
use crate::disk::Disk;

mod accounts;
mod applying;
mod bans;
mod bootstraps;
mod configuration;
mod damage;
mod deleted_users;
mod groups;
mod history;
mod keys;
mod merging;
mod model;
mod namespaces;
mod paging;
mod refusals;
mod reused_ids;
mod revocations;
mod rights_changes;
mod rotation;
mod rules;
mod sessions;
mod sites;
mod snapshots;
mod twins;
mod upgrades;

const BUILT_IN: &str = "password_based:built_in_database";

/// Also returns why the database was rebuilt, if it was.
fn open(dir: &Path, snapshot: Option<&Path>) -> (Store, Option<String>) {
    Store::open(dir, 7, snapshot, &Settings::default()).unwrap()
}

fn new_store() -> (TempDir, Store) {
    let dir = TempDir::new().unwrap();
    let (store, damage) = open(dir.path(), None);
    assert_eq!(damage, None);
    (dir, store)
}

/// A store of the newest cluster version, with a built-in database.
fn finalised_store() -> (TempDir, Store) {
    let (dir, store) = new_store();
    accept(&store, command::SetClusterVersion(NEWEST_VERSION));
    accept(&store, create_authenticator(BUILT_IN));
    (dir, store)
}

/// Applies a command that must not be refused, and returns its revision.
#[track_caller]
fn accept(store: &Store, command: impl Into<Command>) -> u64 {
    let reply = apply(store, command.into());
    assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
    store.applied().index
}

/// Applies a command that must be refused and change nothing.
#[track_caller]
fn refusal_of(store: &Store, command: impl Into<Command>) -> Refusal {
    let hash_before = store.applied().state_hash;
    let Reply::Refused(refusal) = apply(store, command.into()) else {
        panic!("the command was accepted");
    };
    assert_eq!(store.applied().state_hash, hash_before);
    refusal
}

/// The revocations that the last command has recorded.
fn last_revocations(store: &Store) -> Vec<(RevocationCause, Revoked)> {
    let page = store.revocations_after(store.applied().index - 1, usize::MAX);
    page.revocations
        .into_iter()
        .map(|found| (found.cause, found.revoked))
        .collect()
}

fn write_snapshot(store: &Store, dir: &Path) -> std::path::PathBuf {
    let file = dir.join("snapshot");
    store.begin_snapshot().unwrap().write(&file, "cluster").unwrap();
    file
}

fn install(store: &Store, snapshot: &Path) -> Result<SnapshotHeader, StoreError> {
    store.replace(store.load(snapshot)?)
}

fn entry(index: u64, payload: Payload) -> CommittedEntry {
    CommittedEntry {
        has_caller: true,
        index,
        position: Bytes::from(format!("log-{index}")),
        payload,
    }
}

fn command_entry(index: u64, at: u64, options: WriteOptions, command: Command) -> CommittedEntry {
    let envelope = Envelope {
        at: Timestamp(at),
        options,
        command,
        has_doubtful_time: false,
        required_role: None,
    };
    entry(index, Payload::Command(Box::new(envelope)))
}

fn request(index: u64, request_id: &str, command: Command) -> CommittedEntry {
    let options = WriteOptions {
        request_id: request_id.into(),
        ..WriteOptions::by("root")
    };
    command_entry(index, 1000 + index, options, command)
}

/// Replaces the reply by `Done` if it is a record.
fn without_record(reply: Reply) -> Reply {
    match reply {
        Reply::AuthenticatorDeleted { .. }
        | Reply::UsersDeleted { .. }
        | Reply::Imported { .. }
        | Reply::Removed(_)
        | Reply::Refused(_) => reply,
        _ => Reply::Done,
    }
}

/// Applies commands one after the other. Returns their replies without records.
fn apply_all(store: &Store, commands: impl IntoIterator<Item = Command>) -> Vec<Reply> {
    let commands = (store.applied().index + 1..).zip(commands);
    let entries: Vec<_> = commands.map(|(index, command)| request(index, "", command)).collect();
    let outcomes = store.apply(&entries).unwrap().into_iter();
    outcomes.map(|outcome| without_record(outcome.reply)).collect()
}

fn apply(store: &Store, command: Command) -> Reply {
    apply_all(store, [command]).remove(0)
}

/// Applies a command that expects a revision.
fn apply_if(store: &Store, revision: u64, command: Command) -> Reply {
    let options = WriteOptions {
        if_revision: Some(revision),
        ..WriteOptions::by("root")
    };
    let entry = command_entry(store.applied().index + 1, 1000, options, command);
    without_record(store.apply(&[entry]).unwrap().remove(0).reply)
}

fn authenticator_key(id: &str) -> AuthenticatorKey {
    AuthenticatorKey {
        chain: "global".into(),
        id: id.into(),
    }
}

fn create_authenticator(id: &str) -> Command {
    let record = AuthenticatorRecord {
        key: authenticator_key(id),
        mechanism: "password_based".into(),
        backend: "built_in_database".into(),
        enabled: true,
        settings: "{}".into(),
        precondition: String::new(),
        on_failure: OnFailure::Deny,
        timeout: Duration::from_secs(5),
        revision: 0,
        updated_at: Timestamp::default(),
        updated_by: String::new(),
    };
    command::CreateAuthenticator(record.into()).into()
}

fn user_key(user_id: &str) -> UserKey {
    UserKey {
        chain: "global".into(),
        authenticator: BUILT_IN.into(),
        user_id: user_id.into(),
    }
}

fn new_user(password: &str) -> NewUser {
    NewUser::new(PasswordRecord::new(password))
}

fn create_user(user_id: &str) -> Command {
    create_user_with(user_id, new_user("$hash$"))
}

fn create_user_with(user_id: &str, user: NewUser) -> Command {
    Command::from(command::CreateUsers {
        users: vec![(user_key(user_id), user)],
    })
}

fn update_user(user_id: &str, change: UserChange) -> Command {
    Command::from(command::UpdateUser {
        key: user_key(user_id),
        change: Box::new(change),
    })
}

fn delete_user(user_id: &str) -> Command {
    Command::from(command::DeleteUser {
        key: user_key(user_id),
        can_restore: false,
    })
}

fn delete_authenticator(id: &str) -> Command {
    Command::from(command::DeleteAuthenticator {
        key: authenticator_key(id),
    })
}

fn import(on_conflict: OnConflict, rows: &[(&str, &str)]) -> Command {
    Command::from(command::ImportUsers {
        owner: authenticator_key(BUILT_IN).into(),
        rows: rows
            .iter()
            .map(|(name, password)| ((*name).to_owned(), new_user(password)))
            .collect(),
        on_conflict,
        namespaces: Default::default(),
        stated_fields: Vec::new(),
    })
}

fn create_operator(id: &str, role: Role) -> Command {
    Command::from(command::CreateOperator(Box::new(crate::OperatorRecord::new(
        id,
        &format!("{id}'s key"),
        role,
        [3; 32],
    ))))
}

fn read(store: &Store, user_id: &str) -> Option<UserRecord> {
    store
        .user("global", BUILT_IN, user_id)
        .map(|user| UserRecord::clone(&user))
}

fn query(limit: usize) -> UserQuery {
    UserQuery {
        owner: authenticator_key(BUILT_IN).into(),
        limit,
        with_total: true,
        ..UserQuery::default()
    }
}

fn names(page: &UserPage) -> Vec<&str> {
    page.users.iter().map(|(key, _)| key.user_id.as_str()).collect()
}

/// Everything that readers can see.
fn contents(store: &Store) -> impl PartialEq + std::fmt::Debug + use<> {
    let users = store.users(&query(100_000)).unwrap().users;
    for (key, record) in &users {
        assert_eq!(
            store.user(&key.chain, &key.authenticator, &key.user_id).as_ref(),
            Some(record)
        );
    }
    let users: Vec<_> = users
        .into_iter()
        .map(|(key, record)| (key, UserRecord::clone(&record)))
        .collect();
    let retired: Vec<_> = (0..10).filter(|id| store.is_retired(*id)).collect();
    let accounts = store.accounts();
    let sessions: Vec<_> = accounts
        .iter()
        .map(|account| store.sessions_of(&account.name))
        .collect();
    (
        store.applied(),
        users,
        store.user_count(),
        store.authenticators(),
        store.operators(),
        store.settings(),
        retired,
        (accounts, sessions, store.setup_token()),
    )
}

/// A log that changes most tables.
fn sample_log() -> Vec<CommittedEntry> {
    let mut commands = vec![create_authenticator(BUILT_IN), create_authenticator("jwt")];
    commands.extend((0..20).map(|n| create_user(&format!("user-{n:02}"))));
    commands.extend([
        delete_user("user-03"),
        delete_user("nobody"),
        create_operator("alice", Role::Admin),
        import(OnConflict::Replace, &[("user-04", "new"), ("new", "a"), ("new", "b")]),
        Command::from(command::MoveAuthenticator {
            key: authenticator_key("jwt"),
            position: Position::Front,
        }),
        command::RetireNode { id: 4, incarnation: 9 }.into(),
        Command::from(command::UpdateSettings {
            change: SettingsChange {
                detailed_reasons: Some(true),
                ..SettingsChange::default()
            },
        }),
    ]);
    let mut log = vec![
        entry(0, Payload::Membership(Bytes::from_static(b"three nodes"))),
        entry(1, Payload::Blank),
    ];
    log.extend(
        (2..)
            .zip(commands)
            .map(|(index, command)| request(index, &format!("request-{index}"), command)),
    );
    log
}
