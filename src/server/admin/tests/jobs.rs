//! Jobs of the dashboard wait for their operator, but not for ever.

use std::io::{Seek as _, Write as _};
use std::time::Duration;

use portcullis_model::auth::UserOwner;
use tokio::time::{Instant, interval};

use super::{TIMEOUT, TestNode};
use crate::admin::{AuthenticatorDraft, BulkAction, BulkChange, Call, ImportOptions, Upload};

async fn create_database(node: &TestNode) -> UserOwner {
    let draft = AuthenticatorDraft {
        mechanism: "password_based".into(),
        backend: "built_in_database".into(),
        ..AuthenticatorDraft::default()
    };
    let creation = Call::system(draft.key());
    let created = node
        .admin
        .authenticators
        .create_authenticator(&creation, draft)
        .await
        .unwrap();
    created.record.key.into()
}

async fn wait_until(condition: impl Fn() -> bool) {
    let started = Instant::now();
    let mut ticks = interval(Duration::from_millis(10));
    while !condition() {
        assert!(started.elapsed() < TIMEOUT);
        ticks.tick().await;
    }
}

/// Moves the time of tokio ahead, and then lets the tasks that are due run for a moment.
async fn skip_minutes(minutes: u64) {
    tokio::time::pause();
    tokio::time::advance(Duration::from_mins(minutes)).await;
    tokio::time::resume();
    let skipped = Instant::now();
    wait_until(|| skipped.elapsed() > Duration::from_millis(100)).await;
}

async fn assert_waits_for(minutes: u64, is_waiting: impl Fn() -> bool) {
    wait_until(&is_waiting).await;
    skip_minutes(0).await;
    skip_minutes(minutes - 2).await;
    assert!(is_waiting());
    skip_minutes(2).await;
    wait_until(|| !is_waiting()).await;
}

#[tokio::test]
async fn a_stopped_change_of_many_users_can_continue_for_an_hour() {
    let (node, _) = TestNode::start().await;
    let call = Call::system(create_database(&node).await);
    let change = BulkChange {
        title: String::new(),
        group: String::new(),
        names: (0..100_000).map(|number| format!("meter-{number}")).collect(),
        action: BulkAction::Delete,
    };
    let id = node.admin.bulk.start_bulk_change(&call, change).await.unwrap();
    let jobs = &node.bulk_changes;
    jobs.stop(&id);
    assert_waits_for(60, || jobs.reports()[0].can_continue).await;
    assert!(jobs.resume(&id).is_err());
}

#[tokio::test]
async fn the_file_of_a_check_is_kept_for_a_quarter_of_an_hour() {
    let (node, _) = TestNode::start().await;
    let call = Call::system(create_database(&node).await);
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(b"user_id,password\nada,lovelace\n").unwrap();
    file.rewind().unwrap();
    let upload = Upload {
        name: "users.csv".to_owned(),
        rows: 1,
        file,
        session: "ann".to_owned(),
    };
    let options = ImportOptions {
        dry_run: true,
        ..ImportOptions::default()
    };
    let permit = node.admin.imports.reserve_import(&call).unwrap();
    node.admin
        .imports
        .import_in_background(&call, permit, options, upload)
        .await
        .unwrap();
    assert_waits_for(15, || node.imports.reports()[0].kept_for == "ann").await;
}
