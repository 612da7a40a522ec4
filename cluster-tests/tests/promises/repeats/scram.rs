//! The last step of a SCRAM exchange, which uses its exchange up.

use anyhow::Result;
use cluster_tests::calls::{authenticate, create_authenticator, create_user_of, message, update_authenticator};
use cluster_tests::proxy::Fault;
use cluster_tests::scram::Exchange;
use cluster_tests::{Cluster, node_binary};
use portcullis::wire::Client;
use portcullis::wire::pb::v1::{AuthenticateRequest, Decision, GetUserRequest, Reason};
use prost::Message as _;
use prost_reflect::DynamicMessage;
use serde_json::json;
use tonic::Code;

use super::Nodes;
use crate::api::any_method::{AnyMethodClient, method_named};

const METHOD: &str = "SCRAM-SHA-256";

async fn last_step(client: &Client, name: &str, password: &str) -> Result<AuthenticateRequest> {
    Exchange::begin(client, METHOD, name, password).await?.last_request()
}

/// The client of the tests would repeat the call until its deadline.
async fn assert_undecided(cluster: &Cluster, node: u64, request: &AuthenticateRequest) -> Result<()> {
    let client = AnyMethodClient::connect(cluster, node, cluster.api_key()).await?;
    let method = method_named("Login/Authenticate")?;
    let sent = DynamicMessage::decode(method.input(), request.encode_to_vec().as_slice())?;
    let error = client
        .call(&method, vec![sent])
        .await
        .map(serde_json::to_value)
        .unwrap_err();
    assert_eq!(error.code(), Code::Unavailable, "{error}");
    assert!(error.message().contains("begin the exchange again"), "{error}");
    Ok(())
}

async fn wrong_passwords(client: &Client, name: &str) -> Result<u32> {
    let request: GetUserRequest = message(json!({"authenticator": "scram", "userId": name}))?;
    let user = client.users().get(request).await?.into_inner();
    Ok(user.lock.map_or(0, |lock| lock.wrong_passwords))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_last_step_is_neither_denied_nor_allowed_again_and_is_no_guess() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let client = cluster.client(1).await?;
    let scram = json!({"id": "scram", "mechanism": "scram", "backend": "built_in_database"});
    create_authenticator(&client, scram).await?;
    create_user_of(&client, "", "scram", "ann", "pw").await?;

    let right = last_step(&client, "ann", "pw").await?;
    assert_eq!(authenticate(&client, right.clone()).await?.decision(), Decision::Allow);
    for _ in 0..20 {
        assert_undecided(&cluster, 1, &right).await?;
    }
    assert_eq!(wrong_passwords(&client, "ann").await?, 0);

    let wrong = last_step(&client, "ann", "wrong").await?;
    assert_eq!(
        authenticate(&client, wrong.clone()).await?.reason(),
        Reason::ScramBadProof
    );
    assert_undecided(&cluster, 1, &wrong).await?;
    assert_eq!(wrong_passwords(&client, "ann").await?, 1);

    let again = last_step(&client, "ann", "pw").await?;
    assert_eq!(authenticate(&client, again).await?.decision(), Decision::Allow);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_lacks_a_change_decides_a_last_step_only_when_it_has_caught_up() -> Result<()> {
    let nodes = Nodes::start().await?;
    let cluster = &nodes.cluster;
    let leader = cluster.client(nodes.leader).await?;
    let lagging = cluster.client(nodes.lagging).await?;
    create_user_of(&leader, "", "scram", "old", "pw").await?;
    cluster.agree().await?;
    cluster.isolate(nodes.lagging, Fault::Cut);

    create_user_of(&leader, "", "scram", "new", "pw").await?;
    assert_undecided(cluster, nodes.lagging, &last_step(&leader, "new", "pw").await?).await?;
    // This challenge has the salt of a decoy, so the right password gives a wrong proof.
    assert_undecided(cluster, nodes.leader, &last_step(&lagging, "new", "pw").await?).await?;
    assert_eq!(wrong_passwords(&leader, "new").await?, 0);
    let unchanged = last_step(&leader, "old", "pw").await?;
    assert_eq!(authenticate(&lagging, unchanged).await?.decision(), Decision::Allow);

    let changed = json!({"id": "scram", "settings": {"iteration_count": 5000}});
    update_authenticator(&leader, changed, &["settings"]).await?;
    let with_new_settings = last_step(&leader, "old", "pw").await?;
    assert_undecided(cluster, nodes.lagging, &with_new_settings).await?;
    cluster.heal();
    cluster.agree().await?;
    assert_eq!(
        authenticate(&lagging, with_new_settings).await?.decision(),
        Decision::Allow
    );
    nodes.cluster.passed()
}
