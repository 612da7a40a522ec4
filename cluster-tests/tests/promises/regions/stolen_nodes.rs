//! What the folder of a learner gives a thief, and what the removal of a compromised node ends.

use std::path::Path;
use std::process::Output;

use anyhow::{Context as _, Result};
use cluster_tests::browser::{PASSWORD, WebClient};
use cluster_tests::calls::{create_operator, create_user, ensure_account, list_nodes};
use cluster_tests::other_version::{peer_node, peers_as};
use cluster_tests::{Cluster, Options, TIMEOUT, node_binary};
use portcullis::wire::pb::peer::v1::leader_request::Request;
use portcullis::wire::pb::peer::v1::leader_response::Response;
use portcullis::wire::pb::peer::v1::membership_change::Change;
use portcullis::wire::pb::peer::v1::{Member, MembershipChange};
use portcullis::wire::pb::v1;
use portcullis_cluster::ClusterError;
use portcullis_cluster::raft::decode;
use portcullis_model::auth::Timestamp;
use portcullis_store::{Envelope, NEWEST_VERSION, OperatorRecord, Role, WriteOptions, command};

use super::absence::succeed_soon;
use crate::command_line::cli;
use crate::command_line::shell::Shell;

async fn recover_on(cluster: &Cluster, id: u64) -> Result<Output> {
    let config = cluster.node(id)?.config_file();
    cli::run(
        &["operator", "recover", "--config", config.to_str().context("a path")?],
        &[],
        "",
    )
    .await
}

/// A write that creates an admin key, and names no node as its origin.
fn new_admin_key(by: &str) -> Result<Request> {
    let key = OperatorRecord::new("thief", "thief", Role::Admin, [1; 32]);
    let envelope = Envelope {
        at: Timestamp(1),
        options: WriteOptions::by(by),
        command: command::CreateOperator(key.into()).into(),
        has_doubtful_time: false,
        required_role: None,
    };
    Ok(Request::Write(envelope.encode(NEWEST_VERSION)?.into()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_gets_no_admin_key_no_vote_and_no_further_member() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 1).await?;
    // The token alone makes it a learner.
    let mut nodes = cluster.client(1).await?.nodes();
    let token = nodes
        .create_join_token(v1::CreateJoinTokenRequest {
            ttl: None,
            learner: true,
        })
        .await?;
    cluster.start_empty_node(2, token.get_ref()).await?;
    cluster.node_ready(2).await?;
    let recovered = recover_on(&cluster, 2).await?;
    assert!(
        !recovered.status.success() && recovered.stdout.is_empty(),
        "{recovered:?}"
    );

    // The leader refuses the same without the checks of the learner's program.
    let thief = peers_as(&cluster, 2, &cluster.node(2)?.data_dir().join("identity")).await?;
    let change = |change| Request::Membership(MembershipChange { change: Some(change) });
    let accomplice = Member {
        id: 3,
        ..Member::default()
    };
    for request in [
        new_admin_key("system")?,
        new_admin_key("admin")?,
        change(Change::Promote(2)),
        change(Change::Add(accomplice)),
    ] {
        let response = thief.forward(&peer_node(&cluster, 1)?, request, TIMEOUT).await?;
        let Some(Response::Error(error)) = response else {
            panic!("{response:?}");
        };
        let error = decode::<ClusterError>(&error)?.to_string();
        assert!(error.contains("a learner"), "{error}");
    }

    // A promotion that is refused leaves no right to a vote behind.
    cluster.node_mut(2)?.kill().await?;
    let refused = Shell::new(&cluster, 1)?.run("cluster promote 2").await?;
    assert!(!refused.status.success(), "{refused:?}");
    cluster.node_mut(2)?.start()?;
    cluster.node_ready(2).await?;
    let thief = peers_as(&cluster, 2, &cluster.node(2)?.data_dir().join("identity")).await?;
    let response = thief
        .forward(&peer_node(&cluster, 1)?, change(Change::Promote(2)), TIMEOUT)
        .await?;
    let Some(Response::Error(error)) = response else {
        panic!("{response:?}");
    };
    let error = decode::<ClusterError>(&error)?.to_string();
    assert!(error.contains("has joined as a learner"), "{error}");

    // Operators can work through a learner, and can promote it.
    create_user(&cluster.client(2).await?, "ada", "lovelace").await?;
    cluster.add_learner(3).await?;
    cluster.node_mut(3)?.kill().await?;
    cluster
        .node_mut(3)?
        .set_environment("PORTCULLIS__CLUSTER__LEARNER", Path::new("false"));
    cluster.node_mut(3)?.start()?;
    cluster
        .wait_for_log(3, "only `portcullis cluster promote 3` gives it a vote")
        .await?;
    succeed_soon(&Shell::new(&cluster, 2)?, "cluster promote 2").await?;
    let members = list_nodes(&cluster.client(1).await?).await?.nodes;
    let votes: Vec<_> = members
        .iter()
        .map(|node| (node.voter, node.joining && !node.voter))
        .collect();
    assert_eq!(votes, [(true, false), (true, false), (false, false)]);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_dashboard_gives_a_token_for_a_learner() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 1).await?;
    ensure_account(&cluster.client(1).await?, "ada", v1::Role::Admin, PASSWORD).await?;
    let url = format!("http://{}", cluster.node(1)?.http);
    let web = WebClient::new(url)?.sign_in("ada", PASSWORD).await?;
    let submit = async |password| {
        let fields = [("sure", "true"), ("learner", "on"), ("password", password)];
        anyhow::Ok(web.post("/cluster/join", &fields).await?.body)
    };
    let refused = submit("mistyped").await?;
    assert!(refused.contains(r#"name="learner" checked"#), "{refused}");

    let page = submit(PASSWORD).await?;
    let after = |start: &str| {
        page.split_once(start)
            .and_then(|(_, rest)| rest.split(['<', ' ']).next())
    };
    let token = v1::JoinToken {
        token: after("minutes.</p><code>").context("the page has no token")?.to_owned(),
        peer_address: after("--join ").context("the page has no address")?.to_owned(),
        ttl: None,
    };
    cluster.start_empty_node(2, &token).await?;
    cluster
        .wait_for_log(2, "only `portcullis cluster promote 2` gives it a vote")
        .await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_removal_of_a_compromised_node_ends_its_admin_key_and_names_what_it_has_made() -> Result<()> {
    let mut cluster = Options::new(node_binary!(), 3).with_steady_leader().start().await?;
    let stolen = String::from_utf8(recover_on(&cluster, 3).await?.stdout)?
        .trim()
        .to_owned();
    cluster.agree().await?;
    let thief = cluster.client_with_key(2, Some(stolen)).await?;
    let second = create_operator(&thief, "second", v1::Role::Admin).await?;
    create_user(
        &cluster.client_with_key(2, Some(second.api_key)).await?,
        "mallory",
        "password",
    )
    .await?;
    create_user(&cluster.client(3).await?, "through-3", "password").await?;
    create_user(&cluster.client(2).await?, "through-2", "password").await?;
    cluster.node_mut(3)?.kill().await?;

    let printed = succeed_soon(&Shell::new(&cluster, 1)?, "cluster remove 3 --compromised").await?;
    for change in ["created API key", "created user mallory", "created user through-3"] {
        assert!(printed.contains(change), "{printed}");
    }
    assert!(!printed.contains("through-2"), "{printed}");
    cluster.agree().await?;
    assert!(list_nodes(&thief).await.is_err(), "the recovered key still works");
    cluster.passed()
}
