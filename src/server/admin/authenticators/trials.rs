//! Tests settings on each node, and resets metrics and caches there.

use std::time::Duration;

use portcullis_cluster::request;
use portcullis_model::auth::{Feature, Health, ProviderStatus};
use portcullis_store::command;

use super::create::AuthenticatorDraft;
use super::service::AuthenticatorService;
use crate::admin::access::{Call, op};
use crate::admin::context::auditing::audit_authenticator;
use crate::admin::context::handle::{NodeResult, ReadFor};
use crate::admin::error::AdminError;

const RESET_TIMEOUT: Duration = Duration::from_secs(1);
/// A backend can be slow.
const TEST_TIMEOUT: Duration = Duration::from_secs(20);

/// The result of a test on one node: the state of the backend and how long the test took.
pub type NodeTest = NodeResult<(Health, Duration)>;

impl NodeTest {
    /// Whether the backend failed the test. A node that did not test it does not count.
    pub fn has_failed(&self) -> bool {
        matches!(&self.result, Ok((health, _)) if health.status != ProviderStatus::Connected)
    }
}

impl AuthenticatorService {
    /// Sets the metrics of an authenticator to zero on all nodes.
    pub async fn reset_metrics(&self, call: &Call<op::ResetMetrics>) -> Result<Vec<NodeResult<()>>, AdminError> {
        let key = call.target.clone();
        audit_authenticator(&key);
        self.chains.catch_up_if_missing(&key, ReadFor::Change).await?;
        self.chains.authenticator_record(&key)?;
        let request = request::ResetMetrics { key };
        Ok(self.context.ask_nodes(None, request, RESET_TIMEOUT).await)
    }

    /// Empties the cache of an authenticator on all nodes, and cuts off its clients that are no built-in users.
    pub async fn purge_cache(&self, call: &Call<op::PurgeCache>) -> Result<Vec<NodeResult<()>>, AdminError> {
        let key = call.target.clone();
        audit_authenticator(&key);
        self.chains.catch_up_if_missing(&key, ReadFor::Change).await?;
        self.chains.authenticator_record(&key)?;
        let request = request::PurgeCache { key: key.clone() };
        let results = self.context.ask_nodes(None, request, RESET_TIMEOUT).await;
        // The logins end after the purge, because a login could otherwise still come from a cache, and count as new.
        if self.context.store.has(Feature::Tickets) {
            self.context.write(&call.options, command::EndLogins(key)).await?;
        }
        Ok(results)
    }

    /// Tests the settings on all nodes without storing them.
    pub async fn test_authenticator(
        &self,
        call: &Call<op::TestAuthenticator>,
        draft: AuthenticatorDraft,
    ) -> Result<Vec<NodeTest>, AdminError> {
        let by = call.options.by.name();
        let draft = draft.at(&call.target);
        // The draft can refer to the secrets of a stored authenticator.
        if self.record_to_test(by, draft.clone()).is_err() {
            self.chains.catch_up_if_missing(&call.target, ReadFor::Response).await?;
        }
        let record = Box::new(self.record_to_test(by, draft)?);
        let request = request::TestAuthenticator { record };
        Ok(self.context.ask_nodes(None, request, TEST_TIMEOUT).await)
    }
}

/// What the nodes that have passed a test still warn about, each text once.
pub fn test_warnings(tests: &[NodeTest]) -> Vec<String> {
    let mut warnings = Vec::new();
    for (health, _) in tests.iter().flat_map(|test| &test.result) {
        if health.status == ProviderStatus::Connected && !health.error.is_empty() && !warnings.contains(&health.error) {
            warnings.push(health.error.clone());
        }
    }
    warnings
}
