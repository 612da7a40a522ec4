//! Makes the copy of a site its own.

use std::time::Duration;

use portcullis_backends::{SecretReference, named_secrets};
use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::Finding;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_model::auth::{AuthenticatorFeed as _, Feature, GLOBAL_CHAIN};
use portcullis_store::command;
use portcullis_store::sites::{CopiedChain, Following};

use super::follow::{CONFIGURED, ask_centre};
use super::service::OwnCopyService;
use crate::admin::access::{Call, op};
use crate::admin::context::handle::ReadFor;
use crate::admin::error::AdminError;

/// The command is for emergencies, in which the line is usually down.
const LAST_CALL_TIMEOUT: Duration = Duration::from_secs(3);
const NOT_TOLD: &str = "the centre has not learned of this, so its receipts will wrongly count this site as stopped after its \
                        `max_offline`: tell its admin";

/// What a cluster does only because of the scope of its copy. Each text follows the word "it".
fn effects_of_scope(copy: &CopiedChain) -> Vec<String> {
    let mut effects = Vec::new();
    if copy.scope.chain != GLOBAL_CHAIN {
        effects.push(format!(
            "uses the chain `{}` for the listeners that have none",
            copy.scope.chain
        ));
    }
    if let Some(tenant) = &copy.scope.namespace {
        effects.push(format!("limits all brokers to the tenant `{tenant}`"));
    }
    for id in &copy.lacking_users {
        effects.push(format!("denies the names that `{id}` does not know"));
    }
    effects
}

impl OwnCopyService {
    pub async fn unfollow_centre(
        &self,
        call: &Call<op::FollowCentre>,
        lifts_limits: bool,
    ) -> Result<pb::UnfollowResponse, AdminError> {
        if self.has_configured_centre() {
            return Err(AdminError::Precondition(CONFIGURED.to_owned()));
        }
        self.context.ensure_linearizable(ReadFor::Change).await?;
        let limits = self.context.store.site_limits();
        let mut response = pb::UnfollowResponse::default();
        if let Some(following) = self.context.store.following() {
            response.revision = self.context.write(&call.options, command::Unfollow).await?.revision;
            if following.state.digest.is_some() && !self.tell_centre(&following, response.revision).await {
                response.warnings.push(NOT_TOLD.to_owned());
            }
        } else if !lifts_limits || limits.is_none() {
            return Err(AdminError::Precondition("this cluster follows no centre".to_owned()));
        }
        if lifts_limits && self.context.store.site_limits().is_some() {
            response.revision = self
                .context
                .write(&call.options, command::LiftSiteLimits)
                .await?
                .revision;
        }
        // A cluster that is not finalised cannot keep its limits.
        if self.context.store.site_limits().is_none() {
            for effect in limits.as_deref().map(effects_of_scope).unwrap_or_default() {
                response.warnings.push(format!("this cluster no longer {effect}"));
            }
        }
        response.warnings.extend(self.frozen_files());
        Ok(response)
    }

    /// A file with the same name on the disk can be older than the copied one, so it does not take its place.
    fn frozen_files(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for record in self.context.store.authenticators() {
            let copied = self.context.store.copied_files(&record.key);
            for SecretReference { name, .. } in named_secrets(&record.settings) {
                if copied.contains_key(&name) {
                    warnings.push(format!(
                        "`{}` keeps `{name}` as the centre has sent it: to renew that, give the new file another name",
                        record.key.id
                    ));
                }
            }
        }
        warnings
    }

    /// Returns whether the centre has understood that this machine keeps its copy.
    async fn tell_centre(&self, following: &Following, revision: u64) -> bool {
        let poll = pb::PollSiteRequest {
            position: Some(pb::CopyPosition {
                run: self.own_run(revision),
                ..pb::CopyPosition::default()
            }),
            has_unfollowed: true,
            ..self.poll_of_this_machine()
        };
        let credentials = self.context.store.centre_credentials(following);
        let answer =
            tokio::time::timeout(LAST_CALL_TIMEOUT, ask_centre(&following.endpoints, &credentials, poll)).await;
        matches!(answer, Ok(Ok(scope)) if Feature::UnattendedSites.is_in(scope.cluster_version))
    }

    pub(crate) fn check_former_site(&self) -> Vec<Finding> {
        if self.context.store.following().is_some() {
            return Vec::new();
        }
        let finding =
            |severity, found: String, advice| Finding::new(severity, "security", "former site", found, advice);
        let frozen = self.frozen_files().into_iter();
        let mut findings = Vec::from_iter(frozen.map(|found| finding(Severity::Warning, found, "")));
        for effect in self
            .context
            .store
            .site_limits()
            .as_deref()
            .map(effects_of_scope)
            .unwrap_or_default()
        {
            let advice = "`portcullis site unfollow --lift-limits` ends that.";
            findings.push(finding(Severity::Ok, format!("it still {effect}"), advice));
        }
        findings
    }

    pub(crate) fn own_run(&self, revision: u64) -> Option<pb::SiteRun> {
        let id = self.context.store.site_runs()?.present;
        Some(pb::SiteRun { id, revision })
    }

    /// The fields of a poll that do not concern the copy.
    pub(crate) fn poll_of_this_machine(&self) -> pb::PollSiteRequest {
        let earlier = self.context.store.site_runs().unwrap_or_default().earlier.into_iter();
        pb::PollSiteRequest {
            cluster_id: self.context.own_cluster_id(),
            release: env!("CARGO_PKG_VERSION").to_owned(),
            time_ms: self.context.clock.now().0,
            earlier_runs: earlier
                .map(|run| pb::SiteRun {
                    id: run.id,
                    revision: run.revision,
                })
                .collect(),
            ..pb::PollSiteRequest::default()
        }
    }
}
