//! Callers that still hold the revisions of a lost cluster, after its restore from an older backup.

use anyhow::{Context as _, Result};
use cluster_tests::calls::{authenticate, create_user, credentials, message, reason_of};
use cluster_tests::command_line::{restore, succeed};
use cluster_tests::{Cluster, Options, node_binary, wait_for};
use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use serde_json::json;
use tonic::Status;

/// Each restored cluster makes more writes than the lost one, so that it would use all its revisions again.
const LOST_WRITES: u64 = 20;

/// The cluster has the nodes 1 to `nodes`, and the client talks to the last one.
async fn restored(lost: &Cluster, backup: &str, root_key: &str, nodes: u64) -> Result<(Cluster, Client)> {
    let mut cluster = Options::new(node_binary!(), nodes).prepare().await?;
    restore(&cluster, 1, backup, root_key).await?;
    cluster.start_all()?;
    let client = wait_for("a login at the restored cluster", async || {
        let client = cluster.client_with_key(nodes, Some(lost.api_key().to_owned())).await?;
        authenticate(&client, credentials("ada", "pw")).await?;
        Ok(Some(client))
    });
    let client = client.await?;
    Ok((cluster, client))
}

async fn mark(client: &Client, if_revision: u64) -> Result<v1::User, Status> {
    let user = json!({"userId": "ada", "attributes": {"mark": uuid::Uuid::new_v4().to_string()}});
    let request: v1::UpdateUserRequest = message(json!({"user": user, "ifRevision": if_revision})).unwrap();
    Ok(client.users().update(request).await?.into_inner())
}

async fn receipt(client: &Client, revision: u64) -> Result<v1::Receipt, Status> {
    let request = v1::GetReceiptRequest {
        revision,
        ..Default::default()
    };
    Ok(client.users().get_receipt(request).await?.into_inner())
}

async fn revocations_after(client: &Client, revision: u64) -> Result<v1::Revocations> {
    let request = v1::WatchRevocationsRequest {
        after_revision: Some(revision),
    };
    let mut stream = client.login().watch_revocations(request).await?.into_inner();
    stream.message().await?.context("the stream has ended")
}

/// `lost` is the revision of a change of the user `ada` that the backup lacks. Returns the revision of a later one.
async fn check_callers(client: &Client, lost: u64) -> Result<u64> {
    let mut login = credentials("ada", "pw");
    login.min_revision = lost;
    assert_eq!(authenticate(client, login).await?.decision(), v1::Decision::Allow);

    let mut latest = 0;
    for _ in 0..2 * LOST_WRITES {
        assert_eq!(reason_of(&mark(client, lost).await.unwrap_err()), "REVISION_MISMATCH");
        latest = mark(client, 0).await?.revision;
    }
    let refusal = receipt(client, lost).await.unwrap_err();
    assert!(
        refusal.message().contains("was lost when the cluster was restored"),
        "{refusal}"
    );
    assert!(!receipt(client, latest).await?.confirmed_nodes.is_empty());
    assert!(revocations_after(client, lost).await?.check_everybody);
    assert!(!revocations_after(client, latest).await?.check_everybody);

    // A client that has logged in at the lost cluster is cut off by a new password in the restored one.
    let change: v1::UpdateUserRequest = message(json!({"user": {"userId": "bob"}, "password": {"password": "new"}}))?;
    client.users().update(change).await?;
    let check: v1::CheckClientsRequest = message(json!({"clients": [{"username": "bob", "loginRevision": lost}]}))?;
    assert_eq!(client.login().check_clients(check).await?.get_ref().revoked, [0]);
    Ok(latest)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn callers_go_on_after_a_restore_and_no_revision_promises_a_lost_write() -> Result<()> {
    let mut original = Cluster::start(node_binary!(), 1).await?;
    let client = original.client(1).await?;
    create_user(&client, "bob", "pw").await?;
    let kept = create_user(&client, "ada", "pw").await?.revision;
    let folder = tempfile::tempdir()?;
    let backup = folder.path().join("backup").display().to_string();
    succeed(&original, &["cluster", "backup", &backup]).await?;
    let root_key = succeed(&original, &["cluster", "export-root-key"]).await?;
    let mut lost = 0;
    for _ in 0..LOST_WRITES {
        lost = mark(&client, 0).await?.revision;
    }
    let mut with_ticket: v1::AuthorizeRequest =
        message(json!({"username": "ada", "accesses": [{"action": "PUBLISH", "topic": "a"}]}))?;
    with_ticket.ticket = authenticate(&client, credentials("ada", "pw")).await?.ticket;
    original.node_mut(1)?.kill().await?;

    let (first, client) = restored(&original, &backup, root_key.trim(), 3).await?;
    let lost_again = check_callers(&client, lost).await?;
    assert_eq!(receipt(&client, kept).await?.revision, kept);
    let permissions = client.login().authorize(with_ticket).await?.into_inner().permissions;
    assert_eq!(permissions[0].reason(), v1::Reason::TicketInvalid);
    first.passed()?;

    // The first restore was a mistake, and the same backup is restored again.
    let (second, client) = restored(&original, &backup, root_key.trim(), 1).await?;
    check_callers(&client, lost_again).await?;
    second.passed()?;
    original.passed()
}
