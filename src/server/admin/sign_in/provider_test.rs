//! Tests the OpenID provider on every node, because the provider can send a browser back to any of them.

use std::time::Duration;

use futures_util::future::{join, join_all};
use portcullis_backends::OpenIdProvider;
use portcullis_cluster::request::TestProvider;
use portcullis_model::auth::ProviderTest;

use super::service::SignInService;
use super::sign_in_settings::stored_text;
use crate::admin::context::handle::NodeResult;
use crate::admin::error::AdminError;

/// This is longer than a node takes for its test.
const NODE_TIMEOUT: Duration = Duration::from_secs(20);

/// A test that has failed on no node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SignInTest {
    /// The nodes on which the provider has passed. Each of the others has a warning.
    pub passed_nodes: Vec<u64>,
    pub warnings: Vec<String>,
    /// What only a sign-in can show.
    pub unchecked: Vec<String>,
}

impl SignInTest {
    fn add(&mut self, node: u64, test: ProviderTest) {
        self.passed_nodes.push(node);
        add_new(&mut self.warnings, test.warnings);
        add_new(&mut self.unchecked, test.unchecked);
    }
}

fn add_new(known: &mut Vec<String>, texts: Vec<String>) {
    for text in texts {
        if !known.contains(&text) {
            known.push(text);
        }
    }
}

impl SignInService {
    /// A node that does not answer fails no test, so that an admin can mend the provider while it is down.
    pub(super) async fn test_provider(&self, provider: &OpenIdProvider) -> Result<SignInTest, AdminError> {
        let results = self.test_on_each_node(provider).await;
        let mut all = SignInTest::default();
        let mut failures = Vec::new();
        for NodeResult { node, result } in results {
            match result {
                Ok(Ok(test)) => all.add(node, test),
                Ok(Err(why)) => failures.push((node, why)),
                Err(why) => all.warnings.push(format!("node {node} has not run the test: {why}")),
            }
        }
        let Some((_, first)) = failures.first() else {
            return Ok(all);
        };
        let mut why = format!("the test of the provider has failed: {first}");
        if !all.passed_nodes.is_empty() || failures.iter().any(|(_, other)| other != first) {
            let each: Vec<_> = failures
                .iter()
                .map(|(node, why)| format!("on node {node}: {why}"))
                .collect();
            why = format!("the test of the provider has failed {}", each.join("; and "));
        }
        Err(AdminError::Precondition(why))
    }

    async fn test_on_each_node(&self, provider: &OpenIdProvider) -> Vec<NodeResult<Result<ProviderTest, String>>> {
        let own_id = self.context.cluster.node_id();
        let request = TestProvider {
            settings: stored_text(provider),
        };
        let members = self.context.cluster.membership().members;
        let other_ids = members.keys().filter(|id| **id != own_id);
        let of_others = other_ids.map(|id| self.context.ask_nodes(Some(*id), request.clone(), NODE_TIMEOUT));
        let (own, others) = join(provider.test(&self.secret_access()), join_all(of_others)).await;

        let mut results: Vec<_> = others.into_iter().flatten().collect();
        results.push(NodeResult {
            node: own_id,
            result: Ok(own),
        });
        results.sort_by_key(|one| one.node);
        results
    }
}
