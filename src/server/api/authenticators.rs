//! The `Authenticators` service.

use std::sync::Arc;

use portcullis_backends::{BackendInfo, kinds};
use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::authenticator::OnFailure as PbOnFailure;
use portcullis_client::pb::v1::authenticators_server::Authenticators;
use portcullis_client::pb::v1::move_authenticator_request::Position as PbPosition;
use portcullis_model::auth::{OnFailure, TrustedAuthority};
use portcullis_model::fields::Violation;
use portcullis_store::Position;
use tonic::Request;

use super::backend_status::{authenticator_status, node_test};
use super::chain_rules::{rules_patch, rules_with_author};
use super::convert::{
    RpcResult, call_by_id, duration_from, json_to_struct, key_name, key_of, known_timestamp, named_authenticator,
    optional_duration, or_collect, required, revision_from, struct_to_json, with_caller,
};
use super::mask::UpdateMask;
use crate::admin::{
    AdminContext, AdminError, AdminServices, AuthenticatorDraft, AuthenticatorPatch, AuthenticatorService,
    AuthenticatorView, ChainName, ChainService, DirectoryService, HistoryService, ListPage, NodeResult, RuleService,
    VersionService, authenticator_key, chain_or_global, op, test_warnings,
};

const UPDATABLE: [&str; 5] = ["settings", "precondition", "on_failure", "timeout", "enabled"];

pub(super) struct AuthenticatorsApi {
    context: Arc<AdminContext>,
    authenticators: Arc<AuthenticatorService>,
    chains: Arc<ChainService>,
    directory: Arc<DirectoryService>,
    history: Arc<HistoryService>,
    rules: Arc<RuleService>,
    versions: Arc<VersionService>,
}

impl AuthenticatorsApi {
    pub(super) fn new(admin: &AdminServices) -> Self {
        Self {
            context: Arc::clone(&admin.context),
            authenticators: Arc::clone(&admin.authenticators),
            chains: Arc::clone(&admin.chains),
            directory: Arc::clone(&admin.directory),
            history: Arc::clone(&admin.history),
            rules: Arc::clone(&admin.rules),
            versions: Arc::clone(&admin.versions),
        }
    }
}

#[tonic::async_trait]
impl Authenticators for AuthenticatorsApi {
    async fn list(&self, request: Request<pb::ListAuthenticatorsRequest>) -> RpcResult<pb::ListAuthenticatorsResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self
            .context
            .call(op::ListAuthenticators, caller, ChainName(request.chain))?;
        let views = self.chains.list_authenticators(&call).await?;
        let page = ListPage::new(views, request.page_size, &request.page_token)?;
        Ok(list(&self.history, page.items, page.next_page_token).into())
    }

    async fn get(&self, request: Request<pb::GetAuthenticatorRequest>) -> RpcResult<pb::Authenticator> {
        let (caller, request) = with_caller(request)?;
        let call = call_by_id(&self.context, op::GetAuthenticator, caller, &request.chain, &request.id)?;
        Ok(with_author(&self.history, self.chains.get_authenticator(&call).await?).into())
    }

    async fn create(&self, request: Request<pb::CreateAuthenticatorRequest>) -> RpcResult<pb::Authenticator> {
        let (caller, request) = with_caller(request)?;
        let call = self
            .context
            .call(op::CreateAuthenticator, caller, key_of(request.authenticator.as_ref()))?;
        let call = call.request_id(request.request_id);
        let draft = draft(required(request.authenticator, "authenticator").map_err(AdminError::from)?);
        Ok(with_author(
            &self.history,
            self.authenticators.create_authenticator(&call, draft).await?,
        )
        .into())
    }

    async fn update(&self, request: Request<pb::UpdateAuthenticatorRequest>) -> RpcResult<pb::Authenticator> {
        let (caller, request) = with_caller(request)?;
        let call = self
            .context
            .call(op::UpdateAuthenticator, caller, key_of(request.authenticator.as_ref()))?;
        let call = call
            .request_id(request.request_id)
            .if_revision(revision_from(request.if_revision));
        let sent = required(request.authenticator, "authenticator").map_err(AdminError::from)?;
        authenticator_key(&sent.chain, &sent.id)?;
        let patch = patch(sent, &request.update_mask.unwrap_or_default().paths);
        Ok(with_author(
            &self.history,
            self.authenticators.update_authenticator(&call, patch).await?,
        )
        .into())
    }

    async fn delete(
        &self,
        request: Request<pb::DeleteAuthenticatorRequest>,
    ) -> RpcResult<pb::DeleteAuthenticatorResponse> {
        let (caller, request) = with_caller(request)?;
        let call = call_by_id(
            &self.context,
            op::DeleteAuthenticator,
            caller,
            &request.chain,
            &request.id,
        )?;
        let call = call
            .request_id(request.request_id)
            .if_revision(revision_from(request.if_revision));
        Ok(self.authenticators.delete_authenticator(&call).await?.into())
    }

    async fn list_versions(&self, request: Request<pb::ListVersionsRequest>) -> RpcResult<pb::ListVersionsResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self.context.call(
            op::ListVersions,
            caller,
            named_authenticator(&request.chain, &request.id),
        )?;
        let compare_to = revision_from(request.compare_to);
        let versions = self.versions.list_versions(&call, request.part(), compare_to).await?;
        Ok(pb::ListVersionsResponse { versions }.into())
    }

    async fn restore(&self, request: Request<pb::RestoreRequest>) -> RpcResult<pb::RestoreResponse> {
        let (caller, request) = with_caller(request)?;
        let key = named_authenticator(&request.chain, &request.id);
        let part = request.part();
        let call = self.context.call(op::RestoreVersion, caller, key)?;
        let call = call
            .request_id(request.request_id)
            .if_revision(revision_from(request.if_revision));
        Ok(self
            .versions
            .restore_version(&call, part, request.revision)
            .await?
            .into())
    }

    async fn get_rules(&self, request: Request<pb::GetRulesRequest>) -> RpcResult<pb::ChainRules> {
        let (caller, request) = with_caller(request)?;
        let call = self
            .context
            .call(op::GetRules, caller, ChainName(chain_or_global(&request.chain)))?;
        let rules = self.chains.get_rules(&call).await?;
        let ChainName(chain) = call.target();
        Ok(rules_with_author(&self.history, &rules, chain.clone()).into())
    }

    async fn update_rules(&self, request: Request<pb::UpdateRulesRequest>) -> RpcResult<pb::ChainRules> {
        let (caller, request) = with_caller(request)?;
        let chain = request.rules.as_ref().map(|rules| chain_or_global(&rules.chain));
        let call = self
            .context
            .call(op::UpdateRules, caller, ChainName(chain.unwrap_or_default()))?;
        let call = call
            .request_id(request.request_id)
            .if_revision(revision_from(request.if_revision));
        let sent = required(request.rules, "rules").map_err(AdminError::from)?;
        let patch = rules_patch(sent, &request.update_mask.unwrap_or_default().paths)?;
        let rules = self.rules.update_chain_rules(&call, patch).await?;
        let ChainName(chain) = call.target();
        Ok(rules_with_author(&self.history, &rules, chain.clone()).into())
    }

    async fn set_enabled(&self, request: Request<pb::SetEnabledRequest>) -> RpcResult<pb::Authenticator> {
        let (caller, request) = with_caller(request)?;
        let call = call_by_id(
            &self.context,
            op::UpdateAuthenticator,
            caller,
            &request.chain,
            &request.id,
        )?;
        let call = call
            .request_id(request.request_id)
            .if_revision(revision_from(request.if_revision));
        Ok(with_author(
            &self.history,
            self.authenticators
                .set_authenticator_enabled(&call, request.enabled)
                .await?,
        )
        .into())
    }

    async fn r#move(
        &self,
        request: Request<pb::MoveAuthenticatorRequest>,
    ) -> RpcResult<pb::ListAuthenticatorsResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self
            .context
            .call(op::ReorderChain, caller, ChainName(chain_or_global(&request.chain)))?;
        let call = call.request_id(request.request_id);
        let key = authenticator_key(&request.chain, &request.id)?;
        let position = position(request.position).map_err(AdminError::from)?;
        Ok(list(
            &self.history,
            self.authenticators.move_authenticator(&call, &key.id, position).await?,
            String::new(),
        )
        .into())
    }

    async fn reorder(
        &self,
        request: Request<pb::ReorderAuthenticatorsRequest>,
    ) -> RpcResult<pb::ListAuthenticatorsResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self
            .context
            .call(op::ReorderChain, caller, ChainName(chain_or_global(&request.chain)))?;
        let call = call.request_id(request.request_id);
        let chain = self
            .authenticators
            .reorder_authenticators(&call, None, request.ids)
            .await?;
        Ok(list(&self.history, chain, String::new()).into())
    }

    async fn test(&self, request: Request<pb::TestAuthenticatorRequest>) -> RpcResult<pb::TestAuthenticatorResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self
            .context
            .call(op::TestAuthenticator, caller, key_of(request.authenticator.as_ref()))?;
        let draft = draft(required(request.authenticator, "authenticator").map_err(AdminError::from)?);
        let nodes = if request.warnings_only {
            self.authenticators.check_authenticator(draft.clone())?;
            Vec::new()
        } else {
            Box::pin(self.authenticators.test_authenticator(&call, draft.clone())).await?
        };
        let response = pb::TestAuthenticatorResponse {
            warnings: [self.authenticators.draft_warnings(draft), test_warnings(&nodes)].concat(),
            nodes: nodes.into_iter().map(node_test).collect(),
        };
        Ok(response.into())
    }

    async fn reset_metrics(&self, request: Request<pb::ResetMetricsRequest>) -> RpcResult<pb::EveryNodeResponse> {
        let (caller, request) = with_caller(request)?;
        let call = call_by_id(&self.context, op::ResetMetrics, caller, &request.chain, &request.id)?;
        Ok(every_node(self.authenticators.reset_metrics(&call).await?).into())
    }

    async fn purge_cache(&self, request: Request<pb::PurgeCacheRequest>) -> RpcResult<pb::EveryNodeResponse> {
        let (caller, request) = with_caller(request)?;
        let call = call_by_id(&self.context, op::PurgeCache, caller, &request.chain, &request.id)?;
        Ok(every_node(self.authenticators.purge_cache(&call).await?).into())
    }

    async fn get_status(
        &self,
        request: Request<pb::GetAuthenticatorStatusRequest>,
    ) -> RpcResult<pb::AuthenticatorStatus> {
        let (caller, request) = with_caller(request)?;
        let call = call_by_id(&self.context, op::GetAuthenticator, caller, &request.chain, &request.id)?;
        let status = self.chains.get_authenticator_status(&call).await?;
        Ok(authenticator_status(status, self.directory.get_user_count(&call)).into())
    }

    async fn list_backends(&self, _request: Request<pb::ListBackendsRequest>) -> RpcResult<pb::ListBackendsResponse> {
        let backends = kinds().iter().map(backend).collect();
        Ok(pb::ListBackendsResponse { backends }.into())
    }
}

fn list(
    history: &HistoryService,
    views: Vec<AuthenticatorView>,
    next_page_token: String,
) -> pb::ListAuthenticatorsResponse {
    pb::ListAuthenticatorsResponse {
        authenticators: views.into_iter().map(|view| with_author(history, view)).collect(),
        next_page_token,
    }
}

fn with_author(history: &HistoryService, view: AuthenticatorView) -> pb::Authenticator {
    pb::Authenticator {
        updated_by_name: key_name(history, &view.record.updated_by),
        ..authenticator(view)
    }
}

pub(super) fn authenticator(view: AuthenticatorView) -> pb::Authenticator {
    let AuthenticatorView {
        record,
        warnings,
        authorities,
        ..
    } = view;
    let on_failure = match record.on_failure {
        OnFailure::Next => PbOnFailure::Next,
        OnFailure::Deny => PbOnFailure::Deny,
    };
    pb::Authenticator {
        chain: record.key.chain,
        id: record.key.id,
        mechanism: record.mechanism,
        backend: record.backend,
        enabled: Some(record.enabled),
        settings: Some(json_to_struct(
            serde_json::from_str(&record.settings).unwrap_or_default(),
        )),
        precondition: record.precondition,
        on_failure: on_failure.into(),
        timeout: Some(record.timeout.into()),
        revision: record.revision,
        updated_at: known_timestamp(record.updated_at),
        updated_by: record.updated_by,
        updated_by_name: String::new(),
        warnings,
        authorities: authorities.into_iter().map(authority).collect(),
    }
}

fn authority(authority: TrustedAuthority) -> pb::TrustedAuthority {
    pb::TrustedAuthority {
        subject: authority.subject,
        expires_at: authority.expires_at.and_then(known_timestamp),
        sha256: authority.sha256,
    }
}

pub(super) fn draft(sent: pb::Authenticator) -> AuthenticatorDraft {
    let mut faults = Vec::new();
    let on_failure = or_collect(on_failure(sent.on_failure), &mut faults);
    let timeout = or_collect(optional_duration(sent.timeout, "timeout"), &mut faults);
    AuthenticatorDraft {
        chain: sent.chain,
        id: sent.id,
        mechanism: sent.mechanism,
        backend: sent.backend,
        enabled: sent.enabled,
        settings: sent.settings.map(struct_to_json).unwrap_or_default(),
        precondition: sent.precondition,
        on_failure,
        timeout,
        faults,
    }
}

pub(super) fn patch(sent: pb::Authenticator, paths: &[String]) -> AuthenticatorPatch {
    let mut mask = UpdateMask::new(paths, &UPDATABLE);
    let timeout = sent.timeout.map(|timeout| duration_from(timeout, "timeout"));
    // A mask can select the value `UNSPECIFIED`, which means the default.
    let on_failure = mask.changed("on_failure", sent.on_failure).map(on_failure);
    AuthenticatorPatch {
        on_failure: on_failure.and_then(|value| mask.replaced("on_failure", Some(value))),
        timeout: mask.replaced("timeout", timeout),
        settings: mask.replaced("settings", sent.settings.map(struct_to_json).map(Ok)),
        enabled: mask.replaced("enabled", sent.enabled.map(Ok)),
        precondition: mask.changed("precondition", sent.precondition),
        mechanism: sent.mechanism,
        backend: sent.backend,
        faults: mask.violations,
    }
}

fn on_failure(sent: i32) -> Result<OnFailure, Violation> {
    match PbOnFailure::try_from(sent) {
        Ok(PbOnFailure::Next) => Ok(OnFailure::Next),
        Ok(PbOnFailure::Deny) => Ok(OnFailure::Deny),
        Ok(PbOnFailure::Unspecified) => Ok(OnFailure::default()),
        Err(_) => Err(Violation::new("on_failure", "must be NEXT or DENY")),
    }
}

fn position(sent: Option<PbPosition>) -> Result<Position, Violation> {
    match sent {
        Some(PbPosition::Front(true)) => Ok(Position::Front),
        Some(PbPosition::Rear(true)) => Ok(Position::Rear),
        Some(PbPosition::Before(id)) => Ok(Position::Before(id)),
        Some(PbPosition::After(id)) => Ok(Position::After(id)),
        Some(PbPosition::Front(false) | PbPosition::Rear(false)) | None => {
            Err(Violation::new("position", "must be front, rear, before or after"))
        }
    }
}

fn backend(info: &BackendInfo) -> pb::Backend {
    let schema = info.schema.as_object().cloned().unwrap_or_default();
    pb::Backend {
        mechanism: info.mechanism.to_owned(),
        backend: info.backend.to_owned(),
        title: info.title.to_owned(),
        settings_schema: Some(json_to_struct(schema)),
    }
}

fn every_node(nodes: Vec<NodeResult<()>>) -> pb::EveryNodeResponse {
    let outcome = |NodeResult { node, result }: NodeResult<()>| pb::NodeOutcome {
        node: node.to_string(),
        done: result.is_ok(),
        error: result.err().unwrap_or_default(),
    };
    pb::EveryNodeResponse {
        nodes: nodes.into_iter().map(outcome).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_must_be_set() {
        let before = Some(PbPosition::Before("jwt".into()));
        assert_eq!(position(before), Ok(Position::Before("jwt".into())));
        assert!(position(Some(PbPosition::Front(false))).is_err());
        assert!(position(None).is_err());
    }

    fn patch_of(sent: pb::Authenticator, paths: &[&str]) -> AuthenticatorPatch {
        let paths: Vec<_> = paths.iter().map(|path| (*path).to_owned()).collect();
        patch(sent, &paths)
    }

    fn fields(violations: &[Violation]) -> Vec<&str> {
        violations.iter().map(|found| found.field.as_str()).collect()
    }

    #[test]
    fn an_authenticator_is_disabled_with_and_without_a_mask() {
        let off = pb::Authenticator {
            enabled: Some(false),
            ..Default::default()
        };
        for paths in [&["enabled"][..], &[]] {
            let patch = patch_of(off.clone(), paths);
            assert_eq!(
                (patch.enabled, patch.settings, patch.on_failure),
                (Some(false), None, None)
            );
        }
    }

    #[test]
    fn a_failed_authenticator_is_skipped_by_default() {
        assert_eq!(draft(pb::Authenticator::default()).on_failure, OnFailure::Next);
        let patch = patch_of(pb::Authenticator::default(), &["on_failure", "precondition"]);
        assert_eq!(patch.on_failure, Some(OnFailure::Next));
        assert_eq!(patch.precondition.as_deref(), Some(""));
    }

    #[test]
    fn a_mask_cannot_name_constant_fields() {
        let patch = patch_of(
            pb::Authenticator::default(),
            &["id", "chain", "mechanism", "backend", "revision"],
        );
        assert_eq!(fields(&patch.faults), ["update_mask"; 5]);
    }

    #[test]
    fn fields_that_cannot_be_cleared_must_be_given() {
        let patch = patch_of(pb::Authenticator::default(), &["timeout", "settings", "enabled"]);
        assert_eq!(fields(&patch.faults), ["timeout", "settings", "enabled"]);
        assert_eq!((patch.timeout, patch.settings, patch.enabled), (None, None, None));
    }

    #[test]
    fn all_invalid_fields_are_reported_at_once() {
        let wrong = pb::Authenticator {
            on_failure: 7,
            timeout: Some(pbjson_types::Duration { seconds: -1, nanos: 0 }),
            ..Default::default()
        };
        assert_eq!(fields(&draft(wrong.clone()).faults), ["on_failure", "timeout"]);
        let patch = patch_of(wrong, &["timeout", "on_failure", "setings"]);
        assert_eq!(fields(&patch.faults), ["update_mask", "on_failure", "timeout"]);
    }
}
