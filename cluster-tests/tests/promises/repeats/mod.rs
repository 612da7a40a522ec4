//! A caller loses a response, and sends its request again: at the same node, at another one, and at one that lags.

mod case;
mod scram;
mod warnings;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::calls::{create_authenticator, create_operator, status};
use cluster_tests::ports::PortBlock;
use cluster_tests::proxy::Fault;
use cluster_tests::{Cluster, Options, node_binary, wait_for};
use futures_util::future::join_all;
use portcullis::wire::pb::v1::Role;
use serde_json::{Value, json};
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use self::case::{Case, Expected, FirstAttempt, cases, has_request_id};
use crate::api::any_method::{AnyMethodClient, name_of, public_methods};

/// A first attempt and its preparations take less time, so the node has none of them when it gets the repetition.
const LAG: Duration = Duration::from_millis(120);

/// These fields of a decision say which node has made it, and how quickly.
const FIELDS_OF_NODE: [&str; 8] = [
    "node",
    "revision",
    "staleness",
    "ticket",
    "took",
    "queued",
    "backend",
    "hashing",
];

#[test]
fn each_method_that_may_be_repeated_has_a_case() {
    let mut repeatable = public_methods();
    repeatable
        .retain(|method| method.options().has_field_by_name("idempotency_level") || has_request_id(&method.input()));
    let repeatable: BTreeSet<_> = repeatable.iter().map(name_of).collect();
    let tested: BTreeSet<_> = cases().iter().map(|case| case.method().to_owned()).collect();
    assert_eq!(repeatable, tested);
}

struct Nodes {
    cluster: Cluster,
    leader: u64,
    other: u64,
    lagging: u64,
    closed_url: String,
    _ports: PortBlock,
}

impl Nodes {
    async fn start() -> Result<Self> {
        let cluster = Options::new(node_binary!(), 3).with_steady_leader().start().await?;
        let leader = cluster.leader().await?;
        let scram = json!({"id": "scram", "mechanism": "scram", "backend": "built_in_database"});
        create_authenticator(&cluster.client(leader).await?, scram).await?;
        cluster.agree().await?;
        let followers = cluster.others(leader);
        let mut ports = PortBlock::reserve()?;
        Ok(Self {
            cluster,
            leader,
            other: followers[0],
            lagging: followers[1],
            closed_url: format!("https://{}", ports.take()?),
            _ports: ports,
        })
    }

    async fn client(&self, node: u64) -> Result<AnyMethodClient> {
        AnyMethodClient::connect(&self.cluster, node, self.cluster.api_key()).await
    }

    async fn revision(&self, node: u64) -> Result<u64> {
        Ok(status(&self.cluster.client(node).await?).await?.applied_index)
    }

    async fn wait_until_cut_off(&self) -> Result<()> {
        let client = self.cluster.client(self.lagging).await?;
        let has_lost_quorum = async || Ok((!status(&client).await?.has_quorum()).then_some(()));
        wait_for("the loss of the quorum", has_lost_quorum).await
    }
}

fn says_try_again(error: &Status) -> bool {
    matches!(
        error.code(),
        Code::Unavailable | Code::DeadlineExceeded | Code::ResourceExhausted
    )
}

fn says_start_again(error: &Status) -> bool {
    let outcome = error
        .get_details_error_info()
        .and_then(|mut info| info.metadata.remove("outcome"));
    outcome.as_deref() == Some("secret_lost") && error.message().contains("new request id")
}

/// Repeats a request as long as the node says so.
async fn repeat_until_final(first: &FirstAttempt, node: &AnyMethodClient) -> Result<Result<Value, Status>> {
    wait_for("a final answer", async || match first.repeat(node).await {
        Err(error) if says_try_again(&error) => Err(error.into()),
        answer => Ok(Some(answer)),
    })
    .await
}

fn without(json: Value, ignored: &[&str]) -> Value {
    match json {
        Value::Object(mut fields) => {
            fields.retain(|name, _| !ignored.contains(&name.as_str()));
            let cleaned = fields.into_iter().map(|(name, field)| (name, without(field, ignored)));
            Value::Object(cleaned.collect())
        }
        Value::Array(items) => items.into_iter().map(|item| without(item, ignored)).collect(),
        other => other,
    }
}

/// Says what is wrong with the final answer to a repetition.
fn fault_of(case: &Case, first: &FirstAttempt, answer: Result<Value, Status>) -> Option<String> {
    let mut ignored: &[&str] = &[];
    if case.method().starts_with("Login/") {
        ignored = &FIELDS_OF_NODE;
    } else if case.expected == Expected::FirstResponseWithoutComparisons {
        ignored = &["warnings", "changedTwins"];
    }
    let described = |answer: Result<Value, Status>| match answer {
        Ok(response) => without(response, ignored).to_string(),
        Err(error) => format!("{:?}: {}", error.code(), error.message()),
    };
    let is_right = match case.expected {
        Expected::Success => answer.is_ok(),
        Expected::StartAgain => answer.as_ref().is_err_and(says_start_again),
        _ => described(answer.clone()) == described(first.response.clone()),
    };
    (!is_right).then(|| {
        format!(
            "{}\n  The first response: {}",
            described(answer),
            described(first.response.clone())
        )
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_request_gets_its_first_result_at_each_node() -> Result<()> {
    let nodes = Nodes::start().await?;
    let leader = nodes.client(nodes.leader).await?;
    let lagging = nodes.client(nodes.lagging).await?;
    let other = nodes.client(nodes.other).await?;
    nodes.cluster.proxy(nodes.leader, nodes.lagging)?.set(Fault::Delay(LAG));

    let mut faults = Vec::new();
    let mut lagged = 0;
    for (number, case) in cases().iter().enumerate() {
        let name = format!("case-{number:03}");
        let first = match case.attempt(&leader, &name, &nodes.closed_url).await {
            Ok(first) => first,
            Err(error) => {
                faults.push(format!("The first attempt has failed: {error:#}"));
                continue;
            }
        };
        lagged += u32::from(nodes.revision(nodes.lagging).await? < nodes.revision(nodes.leader).await?);
        for (place, node) in [("a lagging", &lagging), ("the same", &leader), ("another", &other)] {
            if let Some(fault) = fault_of(case, &first, repeat_until_final(&first, node).await?) {
                faults.push(format!("{}\n  At {place} node: {fault}", case.line));
                break;
            }
        }
    }
    ensure!(faults.is_empty(), "{}", faults.join("\n"));
    ensure!(lagged > 10, "the node has lagged in only {lagged} cases");
    nodes.cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_cut_off_refuses_no_repeated_request_for_good() -> Result<()> {
    let nodes = Nodes::start().await?;
    let leader = nodes.client(nodes.leader).await?;
    let cut_off = nodes.client(nodes.lagging).await?;
    // Closed connections fail at once, so the leader does not wait for this node in the calls that go to all.
    nodes.cluster.isolate(nodes.lagging, Fault::Cut);
    let new_key = create_operator(&nodes.cluster.client(nodes.leader).await?, "new", Role::Viewer).await?;
    let with_new_key = AnyMethodClient::connect(&nodes.cluster, nodes.lagging, &new_key.api_key).await?;

    let cases = cases();
    let mut attempts = Vec::new();
    for (number, case) in cases.iter().enumerate() {
        let name = format!("case-{number:03}");
        attempts.push(case.attempt(&leader, &name, &nodes.closed_url).await?);
    }
    nodes.wait_until_cut_off().await?;

    let mut faults = Vec::new();
    let answers = join_all(attempts.iter().map(|first| first.repeat(&cut_off))).await;
    for ((case, first), answer) in cases.iter().zip(&attempts).zip(answers) {
        if !answer.as_ref().is_err_and(says_try_again)
            && let Some(fault) = fault_of(case, first, answer)
        {
            faults.push(format!("{}\n  {fault}", case.line));
        }
    }
    let refusal = attempts[0].repeat(&with_new_key).await.unwrap_err();
    if !says_try_again(&refusal) {
        faults.push(format!("With a key that the node lacks: {refusal}"));
    }
    ensure!(faults.is_empty(), "{}", faults.join("\n"));
    nodes.cluster.passed()
}
