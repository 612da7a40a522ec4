//! The `RuleSets` service.

use std::collections::BTreeMap;
use std::sync::Arc;

use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::rule_set::Kind;
use portcullis_client::pb::v1::rule_sets_server::RuleSets;
use portcullis_model::auth::{RuleSet, RuleSetKind};
use portcullis_store::command::NewRuleSet;
use tonic::Request;

use super::applied_rules;
use super::convert::{RpcResult, key_name, known_timestamp, revision_from, with_caller};
use super::login_messages::access;
use crate::admin::{
    AdminContext, AdminError, AdminServices, AppliedRuleService, ChainName, ChainService, CheckedClient,
    DirectoryService, HistoryService, ReadFor, RuleService, RuleSetList, chain_or_global, op,
};

pub(super) struct RuleSetsApi {
    context: Arc<AdminContext>,
    applied_rules: Arc<AppliedRuleService>,
    chains: Arc<ChainService>,
    directory: Arc<DirectoryService>,
    history: Arc<HistoryService>,
    rules: Arc<RuleService>,
}

impl RuleSetsApi {
    pub(super) fn new(admin: &AdminServices) -> Self {
        Self {
            context: Arc::clone(&admin.context),
            applied_rules: Arc::clone(&admin.applied_rules),
            chains: Arc::clone(&admin.chains),
            directory: Arc::clone(&admin.directory),
            history: Arc::clone(&admin.history),
            rules: Arc::clone(&admin.rules),
        }
    }
}

#[tonic::async_trait]
impl RuleSets for RuleSetsApi {
    async fn list(&self, request: Request<pb::ListRuleSetsRequest>) -> RpcResult<pb::ListRuleSetsResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self
            .context
            .call(op::ListRuleSets, caller, ChainName(chain_or_global(&request.chain)))?;
        let kind = kind_from(request.kind)?;
        self.context.ensure_linearizable(ReadFor::Response).await?;
        let RuleSetList { page, total_size } =
            self.rules
                .list_rule_sets(&call, &request.namespace, kind, request.page_size, &request.page_token)?;
        let sets = page
            .items
            .into_iter()
            .map(|(name, set)| with_author(&self.history, kind, name, set))
            .collect();
        let mut groups_without_rules = BTreeMap::new();
        if kind == RuleSetKind::Group && request.page_token.is_empty() {
            groups_without_rules = self.applied_rules.groups_without_rules(&call, &request.namespace)?;
        }
        let response = pb::ListRuleSetsResponse {
            groups_without_rules,
            sets,
            next_page_token: page.next_page_token,
            total_size,
        };
        Ok(response.into())
    }

    async fn get(&self, request: Request<pb::GetRuleSetRequest>) -> RpcResult<pb::RuleSet> {
        let (caller, request) = with_caller(request)?;
        let call = self
            .context
            .call(op::ListRuleSets, caller, ChainName(chain_or_global(&request.chain)))?;
        let kind = kind_from(request.kind)?;
        self.context.ensure_linearizable(ReadFor::Response).await?;
        let set = self
            .rules
            .get_rule_set(&call, &request.namespace, kind, &request.name)?;
        let mut members = 0;
        if kind == RuleSetKind::Group {
            members = self.directory.count_group(&call, &request.namespace, &request.name)?;
        }
        Ok(pb::RuleSet {
            members,
            ..with_author(&self.history, kind, request.name, set)
        }
        .into())
    }

    async fn check(&self, request: Request<pb::CheckTopicRequest>) -> RpcResult<pb::CheckTopicResponse> {
        let (caller, request) = with_caller(request)?;
        let chain = self.chains.chain_of_listener(&request.listener);
        let call = self.context.call(op::ListRuleSets, caller, ChainName(chain))?;
        let access = request.access.and_then(access);
        let access = access.ok_or_else(|| AdminError::invalid("access", "needs an action and a topic"))?;
        let client = CheckedClient {
            namespace: request.namespace,
            username: request.username,
            client_id: request.client_id,
            peer_host: request.peer_host,
            authenticator: String::new(),
        };
        let applied = self.applied_rules.check_topic(&call, client, &access).await?;
        let decision = match applied.verdict {
            Some(Ok(())) => pb::Decision::Allow,
            _ => pb::Decision::Deny,
        };
        let response = pb::CheckTopicResponse {
            decision: decision.into(),
            applied_rules: Some(applied_rules::message(applied)),
        };
        Ok(response.into())
    }

    async fn set(&self, request: Request<pb::SetRuleSetsRequest>) -> RpcResult<pb::SetRuleSetsResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self
            .context
            .call(op::SetRuleSets, caller, ChainName(chain_or_global(&request.chain)))?
            .request_id(request.request_id)
            .if_revision(revision_from(request.if_revision));
        let sets = request.sets.into_iter().map(new_set).collect::<Result<Vec<_>, _>>()?;
        let response = self
            .rules
            .set_rule_sets(&call, &request.namespace, sets, request.only_new)
            .await?;
        Ok(response.into())
    }
}

pub(super) fn new_set(sent: pb::RuleSet) -> Result<NewRuleSet, AdminError> {
    Ok(NewRuleSet {
        kind: kind_from(sent.kind)?,
        name: sent.name,
        acl: sent.acl.into_iter().map(Into::into).collect(),
    })
}

fn kind_from(sent: i32) -> Result<RuleSetKind, AdminError> {
    match Kind::try_from(sent) {
        Ok(Kind::ClientId) => Ok(RuleSetKind::ClientId),
        Ok(Kind::Username) => Ok(RuleSetKind::Username),
        Ok(Kind::Group | Kind::Unspecified) => Ok(RuleSetKind::Group),
        Ok(Kind::Namespace) => Ok(RuleSetKind::Namespace),
        Err(_) => Err(AdminError::invalid("kind", "is not known")),
    }
}

fn with_author(history: &HistoryService, kind: RuleSetKind, name: String, set: RuleSet) -> pb::RuleSet {
    pb::RuleSet {
        updated_by_name: key_name(history, &set.updated_by),
        ..message(kind, name, set)
    }
}

pub(super) fn message(kind: RuleSetKind, name: String, set: RuleSet) -> pb::RuleSet {
    let kind = match kind {
        RuleSetKind::ClientId => Kind::ClientId,
        RuleSetKind::Username => Kind::Username,
        RuleSetKind::Group => Kind::Group,
        RuleSetKind::Namespace => Kind::Namespace,
    };
    pb::RuleSet {
        kind: kind.into(),
        name,
        acl: set.acl.into_iter().map(Into::into).collect(),
        revision: set.revision,
        updated_at: known_timestamp(set.updated_at),
        updated_by: set.updated_by,
        updated_by_name: String::new(),
        members: 0,
    }
}
