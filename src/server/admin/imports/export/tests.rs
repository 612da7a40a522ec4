//! Exports while the store changes, exports of large users, and callers who stop reading.

use std::collections::BTreeMap;

use bytes::Bytes;
use portcullis_model::auth::{AuthenticatorRecord, OnFailure, PasswordRecord, Timestamp, UserOwner};
use portcullis_store::{
    Command, CommittedEntry, Envelope, NewUser, OnConflict, Payload, Settings, Store, WriteOptions, command,
};
use tempfile::TempDir;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::{
    AdminError, Export, ExportResult, ExportUsersResponse, MAX_CHUNK_BYTES, PAGE_USERS, READ_TIMEOUT, spawn_blocking,
};
use portcullis_foreign::user_files::ImportFormat;

const HASH: &str = "$sha256$prefix$c2FsdA$00";

fn owner() -> UserOwner {
    UserOwner::from_stored("global", "built-in")
}

fn apply(store: &Store, command: Command) {
    let index = store.applied().index + 1;
    let envelope = Envelope {
        at: Timestamp(1000),
        options: WriteOptions::by("root"),
        command,
        has_doubtful_time: false,
        required_role: None,
    };
    let entry = CommittedEntry {
        has_caller: true,
        index,
        position: Bytes::from(index.to_string()),
        payload: Payload::Command(Box::new(envelope)),
    };
    store.apply(&[entry]).unwrap();
}

fn user(attributes: BTreeMap<String, String>) -> NewUser {
    NewUser {
        password: PasswordRecord::new(HASH),
        is_superuser: false,
        disabled: false,
        expires_at: None,
        attributes,
        acl: Vec::new(),
        client_id: String::new(),
        groups: Default::default(),
        last_login: Default::default(),
        valid_from: Default::default(),
        weaker_hash: 0,
        old_password: Default::default(),
    }
}

fn import(store: &Store, rows: Vec<(String, NewUser)>) {
    let command = Command::from(command::ImportUsers {
        owner: owner(),
        rows,
        on_conflict: OnConflict::Replace,
        namespaces: Default::default(),
        stated_fields: Vec::new(),
    });
    apply(store, command);
}

fn delete(store: &Store, user_ids: Vec<String>) {
    let command = Command::from(command::DeleteUsers {
        owner: owner(),
        user_ids,
    });
    apply(store, command);
}

/// A store with an authenticator and users of these names.
fn store_of(names: impl Iterator<Item = String>) -> (TempDir, Store) {
    let folder = TempDir::new().unwrap();
    let (store, _) = Store::open(folder.path(), 1, None, &Settings::default()).unwrap();
    let record = AuthenticatorRecord {
        key: owner().authenticator(),
        mechanism: "password_based".into(),
        backend: "built_in_database".into(),
        enabled: true,
        settings: "{}".into(),
        precondition: String::new(),
        on_failure: OnFailure::Deny,
        timeout: std::time::Duration::from_secs(5),
        revision: 0,
        updated_at: Timestamp(0),
        updated_by: String::new(),
    };
    apply(&store, command::CreateAuthenticator(Box::new(record)).into());
    import(&store, names.map(|name| (name, user(BTreeMap::new()))).collect());
    (folder, store)
}

fn start(store: &Store, prefix: &str) -> (mpsc::Receiver<ExportResult>, JoinHandle<Result<(), AdminError>>) {
    let (chunks, received) = mpsc::channel(1);
    let export = Export::new(store.clone(), owner(), prefix.into(), ImportFormat::Ndjson, chunks);
    (received, spawn_blocking(move || export.run("root")))
}

async fn rest(mut chunks: mpsc::Receiver<ExportResult>) -> Vec<ExportUsersResponse> {
    let mut received = Vec::new();
    while let Some(chunk) = chunks.recv().await {
        received.push(chunk.unwrap());
    }
    received
}

fn names(chunks: &[ExportUsersResponse]) -> Vec<String> {
    let text: Vec<u8> = chunks.iter().flat_map(|chunk| chunk.data.to_vec()).collect();
    let name = |line: &str| {
        let user: serde_json::Value = serde_json::from_str(line).unwrap();
        user["user_id"].as_str().unwrap().to_owned()
    };
    String::from_utf8(text).unwrap().lines().map(name).collect()
}

fn numbered(n: usize) -> String {
    format!("user-{n:05}")
}

#[tokio::test]
async fn users_that_exist_during_the_whole_export_are_in_the_file_once() {
    let stable = 4 * PAGE_USERS;
    let (_folder, store) = store_of((0..stable).map(numbered));
    let (mut chunks, export) = start(&store, "");
    let mut received = Vec::new();
    let mut round = 0;
    while let Some(chunk) = chunks.recv().await {
        received.push(chunk.unwrap());
        // Before and after the position of the export.
        let others: Vec<_> = (0..stable)
            .step_by(97)
            .map(|n| format!("{}-{round}", numbered(n)))
            .collect();
        import(
            &store,
            others
                .iter()
                .map(|name| (name.clone(), user(BTreeMap::new())))
                .collect(),
        );
        let attributes = BTreeMap::from([("round".to_owned(), round.to_string())]);
        import(&store, vec![(numbered(stable - 1), user(attributes))]);
        delete(&store, others.into_iter().step_by(2).collect());
        round += 1;
    }
    assert_eq!(export.await.unwrap(), Ok(()));
    let exported = names(&received);
    assert!(round > 2 && exported.is_sorted_by(|one, other| one < other));
    let of_stable: Vec<_> = exported.iter().filter(|name| name.len() == numbered(0).len()).collect();
    assert_eq!(of_stable.len(), stable);
    assert_eq!(received.last().unwrap().users, exported.len() as u64);
}

#[tokio::test]
async fn large_users_are_split_into_chunks_of_limited_size() {
    // The largest record, of the characters that are longest in JSON.
    let attributes: BTreeMap<_, _> = (0..14).map(|n| (n.to_string(), "\u{1}".repeat(1000))).collect();
    let (_folder, store) = store_of(std::iter::empty());
    import(
        &store,
        (0..20).map(|n| (numbered(n), user(attributes.clone()))).collect(),
    );
    let (chunks, _export) = start(&store, "");
    let received = rest(chunks).await;
    assert!(received.len() > 5 && received.iter().all(|chunk| chunk.data.len() <= MAX_CHUNK_BYTES));
    assert_eq!(names(&received).len(), 20);
    let counts: Vec<_> = received.iter().map(|chunk| chunk.users).collect();
    assert_eq!(
        (counts[0], counts[counts.len() - 2], counts[counts.len() - 1]),
        (0, 0, 20)
    );
}

#[tokio::test]
async fn an_export_with_a_prefix_contains_only_such_names() {
    let (_folder, store) = store_of(["a", "b1", "b\n2", "c"].map(str::to_owned).into_iter());
    let (chunks, _export) = start(&store, "b");
    assert_eq!(names(&rest(chunks).await), ["b\n2", "b1"]);
}

#[tokio::test]
async fn an_export_ends_when_the_caller_cancels_it() {
    let (_folder, store) = store_of((0..4 * PAGE_USERS).map(numbered));
    let (mut chunks, export) = start(&store, "");
    assert!(chunks.recv().await.is_some());
    drop(chunks);
    assert!(matches!(export.await.unwrap(), Err(AdminError::Precondition(_))));
}

#[tokio::test(start_paused = true)]
async fn an_export_fails_if_the_caller_does_not_read() {
    let (_folder, store) = store_of((0..4 * PAGE_USERS).map(numbered));
    let (_chunks, export) = start(&store, "");
    // Paused time stands still while a blocking thread works.
    while !export.is_finished() {
        tokio::time::advance(READ_TIMEOUT).await;
    }
    assert!(matches!(export.await.unwrap(), Err(AdminError::Deadline(_))));
}

#[tokio::test]
async fn an_export_fails_if_the_authenticator_is_deleted_meanwhile() {
    let (_folder, store) = store_of((0..4 * PAGE_USERS).map(numbered));
    let (mut chunks, export) = start(&store, "");
    assert!(chunks.recv().await.is_some());
    apply(
        &store,
        command::DeleteAuthenticator {
            key: owner().authenticator(),
        }
        .into(),
    );
    while chunks.recv().await.is_some() {}
    assert!(matches!(export.await.unwrap(), Err(AdminError::NotFound { .. })));
}
