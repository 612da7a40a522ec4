//! Retried writes with a request id.

use std::collections::BTreeSet;

use anyhow::Result;
use cluster_tests::calls::{create_user, is_allowed, new_user};
use cluster_tests::{Cluster, Options, node_binary};
use tokio::task::JoinSet;
use tonic::Code;

use crate::command_line::cli::ask;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_is_applied_once_per_request_id() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 3).await?;
    a_repeated_request_id_is_applied_once(&cluster).await?;
    concurrent_writes_with_one_request_id_are_applied_once(&cluster).await?;
    another_change_with_the_same_id_is_refused(&cluster).await?;
    a_new_leader_remembers_request_ids(&mut cluster).await?;
    cluster.passed()
}

async fn a_repeated_request_id_is_applied_once(cluster: &Cluster) -> Result<()> {
    let mut revisions = BTreeSet::new();
    for id in cluster.ids() {
        let request = new_user("ada", "lovelace", "request-1");
        revisions.insert(
            cluster
                .client(id)
                .await?
                .users()
                .create(request)
                .await?
                .into_inner()
                .revision,
        );
    }
    assert_eq!(revisions.len(), 1, "the nodes answered with {revisions:?}");
    let other = create_user(&cluster.client(1).await?, "ada", "lovelace").await;
    assert_eq!(other.err().map(|status| status.code()), Some(Code::AlreadyExists));
    assert_eq!(cluster.agree().await?.users, 1);
    Ok(())
}

async fn concurrent_writes_with_one_request_id_are_applied_once(cluster: &Cluster) -> Result<()> {
    let mut racers = JoinSet::new();
    for racer in 0..12 {
        let client = cluster.client(1 + racer % 3).await?;
        racers.spawn(async move { client.users().create(new_user("grace", "hopper", "request-2")).await });
    }
    let mut revisions = BTreeSet::new();
    while let Some(response) = racers.join_next().await {
        revisions.insert(response??.into_inner().revision);
    }
    assert_eq!(revisions.len(), 1, "the nodes answered with {revisions:?}");
    Ok(())
}

async fn a_new_leader_remembers_request_ids(cluster: &mut Cluster) -> Result<()> {
    let leader = cluster.leader().await?;
    let request = new_user("joan", "clarke", "request-3");
    let first = cluster
        .client(leader)
        .await?
        .users()
        .create(request.clone())
        .await?
        .into_inner();
    cluster.node_mut(leader)?.kill().await?;
    let next = cluster.leader().await?;
    let second = cluster.client(next).await?.users().create(request).await?.into_inner();
    assert_eq!(first.revision, second.revision);
    Ok(())
}

/// Runs a command with a request id. Returns false if it is refused because of that id.
async fn is_accepted(cluster: &Cluster, node: u64, id: &str, (command, input): (&str, &str)) -> Result<bool> {
    let arguments: Vec<_> = ["--request-id", id].into_iter().chain(command.split(' ')).collect();
    let output = ask(cluster, node, &arguments, input).await?;
    let is_refused = String::from_utf8_lossy(&output.stderr).contains("was already used");
    assert_ne!(output.status.success(), is_refused, "{command}: {output:?}");
    Ok(!is_refused)
}

async fn another_change_with_the_same_id_is_refused(cluster: &Cluster) -> Result<()> {
    let (create, update) = ("user create eve --password-stdin", "user update eve --password-stdin");
    let import = "user import - --format csv --type plain";
    let account = "operator account create ann --role viewer --password-stdin";
    let changes = [
        ((create, "one"), (create, "two")),
        (
            ("user update eve --attribute a=1", ""),
            ("user update eve --attribute a=2", ""),
        ),
        (("user update eve --superuser true", ""), ("user delete eve", "")),
        ((update, "three"), (update, "four")),
        ((import, "user_id,password\ni,1\n"), (import, "user_id,password\nj,1\n")),
        ((import, "user_id,password\nk,1\n"), (import, "user_id,password\nk,2\n")),
        (("rules set --no-match allow", ""), ("rules set --no-match deny", "")),
        ((account, "the first password"), (account, "the second password")),
    ];
    let (leader, follower) = (cluster.leader().await?, cluster.follower().await?);
    for (number, (first, other)) in changes.into_iter().enumerate() {
        let id = format!("job-{number}");
        assert!(is_accepted(cluster, leader, &id, first).await?, "{first:?}");
        assert!(!is_accepted(cluster, follower, &id, other).await?, "{other:?}");
        assert!(
            is_accepted(cluster, follower, &id, first).await?,
            "the retry of {first:?}"
        );
    }
    assert!(is_allowed(&cluster.client(follower).await?, "eve", "three").await?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_is_not_dropped_when_the_log_no_longer_has_the_first_one_with_its_id() -> Result<()> {
    let cluster = Options::new(node_binary!(), 1)
        .set("raft", "keep_entries", 0)
        .start()
        .await?;
    let (create, update) = ("user create eve --password-stdin", "user update bob --password-stdin");
    let client = cluster.client(1).await?;
    create_user(&client, "bob", "one").await?;
    assert!(is_accepted(&cluster, 1, "create", (create, "one")).await?);
    assert!(is_accepted(&cluster, 1, "update", (update, "two")).await?);
    cluster_tests::calls::shorten_log(&client, 0).await?;
    assert!(!is_accepted(&cluster, 1, "update", (update, "three")).await?);
    assert!(!is_accepted(&cluster, 1, "create", (create, "two")).await?);
    assert!(is_accepted(&cluster, 1, "create", (create, "one")).await?);
    // The names of these two flags before release 0.1.0.
    let resume = "user import - --format csv --type plain --import-id old --resume-after-row 1";
    let output = ask(
        &cluster,
        1,
        &resume.split(' ').collect::<Vec<_>>(),
        "user_id,password\na,1\nb,2\n",
    )
    .await?;
    assert!(output.status.success(), "{output:?}");
    assert!(!is_allowed(&client, "a", "1").await? && is_allowed(&client, "b", "2").await?);
    assert!(
        !is_accepted(
            &cluster,
            1,
            "old",
            (
                "user import - --format csv --type plain --skip-rows 1",
                "user_id,password\na,1\nc,2\n"
            )
        )
        .await?
    );
    cluster.passed()
}
