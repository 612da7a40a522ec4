//! Authorizations through a rule source, compared to logins through the same backend.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::calls::create_authenticator;
use cluster_tests::conformance::{Server, TestNode, TestedAuthenticator, merge};
use portcullis::wire::pb::v1;
use portcullis::wire::pb::v1::authenticator_status::Status;
use serde_json::{Value, json};

use crate::fleet::Fleet;
use crate::logins::{IN_FLIGHT, Measured, measure_server, require_allowed, unary_each};
use crate::node_program;
use crate::table::Table;

/// The rules of this many clients fit into the default cache.
const CLIENTS: u64 = 5000;

/// The server has this rule for each user.
pub(crate) const OWN_TOPICS: &str = "devices/${username}/#";

/// What is added to the usual settings of a server.
pub(crate) struct LookupSettings {
    pub(crate) of_users: Value,
    pub(crate) of_rules: Value,
}

pub(crate) async fn measure(
    table: &mut Table,
    span: Duration,
    server: &impl Server,
    users: u64,
    lookups: &LookupSettings,
) -> Result<()> {
    let fleet = Fleet::of_at_most(users.min(CLIENTS));
    let node = TestNode::start(node_program::path()?).await?;
    for (kind, is_cached) in [("uncached", false), ("cached", true)] {
        let chain = node
            .create_for(server, lookups.of_users.clone(), json!({}))
            .await?
            .chain;
        let mut settings = server.settings();
        merge(&mut settings, lookups.of_rules.clone());
        merge(
            &mut settings,
            json!({"password_hash_algorithm": null, "cache": {"enable": is_cached, "ttl": "1h"}}),
        );
        let source = json!({"chain": chain, "mechanism": "rules", "backend": server.backend(), "settings": settings});
        let created = create_authenticator(&node.client, source).await?;
        let source = TestedAuthenticator {
            chain: created.chain,
            id: created.id,
        };
        node.wait_for_status(&source, Status::Connected).await?;

        let login = move |number| v1::AuthenticateRequest {
            listener: chain.clone(),

            ..fleet.login(number)
        };
        let mut questions = Vec::new();
        for number in 0..fleet.size() {
            questions.push(first_question(&node, login(number)).await?);
        }
        let questions = Arc::from(questions);
        for _ in table.rounds() {
            let measured = repeat_questions(&node, Arc::clone(&questions), span).await?;
            let reference = unary_each(vec![node.client.clone()], node.pid()?, span, login.clone()).await?;
            let what = format!("{kind} rules from {}, beside a login", server.backend());
            table.compare(&what, "1/s", measured.per_second, reference.per_second, "");
            table.compare(
                &format!("{what}: processor time"),
                "µs",
                measured.micros_each,
                reference.micros_each,
                "≤ 1",
            );
        }
    }
    node.passed()
}

/// Logs a client in, and asks once about its own topic, which fills the cache.
async fn first_question(node: &TestNode, login: v1::AuthenticateRequest) -> Result<v1::AuthorizeRequest> {
    let response = node.client.login().authenticate(login.clone()).await?.into_inner();
    require_allowed(&response)?;
    let access = v1::Access {
        action: v1::Action::Publish.into(),
        topic: format!("devices/{}/state", login.username),
        ..Default::default()
    };
    let question = v1::AuthorizeRequest {
        listener: login.listener,
        username: login.username,
        client_id: login.client_id,
        accesses: vec![access],
        ticket: response.ticket,
        ..Default::default()
    };
    node.client.login().authorize(question.clone()).await?;
    Ok(question)
}

async fn repeat_questions(node: &TestNode, questions: Arc<[v1::AuthorizeRequest]>, span: Duration) -> Result<Measured> {
    let client = node.client.clone();
    measure_server(node.pid()?, span, move |task, turn| {
        let question = questions
            .get((turn * IN_FLIGHT + task) as usize % questions.len())
            .cloned();
        let mut service = client.login();
        async move {
            let response = service.authorize(question.context("no question")?).await?.into_inner();
            let decision = response.permissions.first().map(v1::Permission::decision);
            ensure!(
                decision == Some(v1::Decision::Allow),
                "an access was not allowed: {response:?}"
            );
            Ok(())
        }
    })
    .await
}
