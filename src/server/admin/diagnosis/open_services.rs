//! Finds the HTTP services that admit a made-up client.
//!
//! Only `doctor` runs this check. In the background, its logins would fill the logs of a service.

use std::time::Duration;

use futures_util::future::join_all;
use portcullis_client::pb::v1::Finding;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_model::auth::{AuthenticatorKey, ProviderStatus};
use portcullis_store::Role;
use tokio::time::timeout;

use super::service::DiagnosisService;
use crate::admin::chains::list::AuthenticatorView;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
const CHECK: &str = "chains";

impl DiagnosisService {
    pub(in crate::admin) async fn add_open_services(&self, findings: &mut Vec<Finding>) {
        let mut services = self.chains.authenticators(Role::Viewer, "");
        services
            .retain(|view| view.record.enabled && view.record.backend == "http" && view.record.mechanism != "scram");
        let check = async |view: &AuthenticatorView| {
            let warning = self.warning_of_test(&view.record.key).await?;
            let advice = "Check its `url` and `response_mode`, and how the service answers an unknown client.";
            Some(Finding::new(Severity::Warning, CHECK, &view.name(), warning, advice))
        };
        let mut checks = Vec::new();
        for view in &services {
            checks.push(check(view));
        }
        for finding in join_all(checks).await.into_iter().flatten() {
            findings.retain(|other| other.check != CHECK || other.severity() != Severity::Ok);
            findings.push(finding);
        }
    }

    /// Other checks report a service that does not answer.
    async fn warning_of_test(&self, key: &AuthenticatorKey) -> Option<String> {
        let chain = self.context.reconciler.chains().named(&key.chain)?;
        let provider = match chain.link(&key.id) {
            Some(link) => &link.provider,
            None => &chain.sources.iter().find(|source| source.id == key.id)?.provider,
        };
        if provider.health().status != ProviderStatus::Connected {
            return None;
        }
        let error = timeout(ANSWER_TIMEOUT, provider.test()).await.ok()?.err()?;
        error.is_health_check.then_some(error.detail)
    }
}
