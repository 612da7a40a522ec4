//! The `Configuration` service.

use std::sync::Arc;

use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::configuration_server::Configuration;
use portcullis_model::fields::Violation;
use tonic::Request;

use super::chain_rules::chain_rules;
use super::convert::{RpcResult, required, with_caller};
use super::{authenticators, cluster_settings, preview, sign_in};
use crate::admin::{
    AdminContext, AdminError, AdminServices, ChainRulesPatch, ConfigurationService, DeclaredChain, DeclaredState,
    DumpedChain, HistoryService, PreviewService, ReadFor, SafeguardService, WholeCluster, chain_or_global, op,
};

pub(super) struct ConfigurationApi {
    pub(super) context: Arc<AdminContext>,
    pub(super) configuration: Arc<ConfigurationService>,
    pub(super) history: Arc<HistoryService>,
    pub(super) previews: Arc<PreviewService>,
    pub(super) safeguards: Arc<SafeguardService>,
}

impl ConfigurationApi {
    pub(super) fn new(admin: &AdminServices) -> Self {
        Self {
            context: Arc::clone(&admin.context),
            configuration: Arc::clone(&admin.configuration),
            history: Arc::clone(&admin.history),
            previews: Arc::clone(&admin.previews),
            safeguards: Arc::clone(&admin.safeguards),
        }
    }
}

#[tonic::async_trait]
impl Configuration for ConfigurationApi {
    async fn dump(&self, request: Request<pb::DumpRequest>) -> RpcResult<pb::DeclaredState> {
        let (caller, _) = with_caller(request)?;
        let call = self.context.call(op::DumpConfiguration, caller, WholeCluster)?;
        let state = self.configuration.dump(&call).await?;
        let response = pb::DeclaredState {
            revision: state.revision,
            cluster_id: state.cluster_id,
            settings: Some(cluster_settings::message(state.settings)),
            sign_in: state.sign_in.map(|view| sign_in::message(&self.history, view)),
            chains: state.chains.into_iter().map(dumped).collect(),
            sites: state.sites,
        };
        Ok(response.into())
    }

    async fn preview(&self, request: Request<pb::PreviewRequest>) -> RpcResult<pb::PreviewResponse> {
        let (caller, request) = with_caller(request)?;
        self.context.call(op::Preview, caller.clone(), ())?;
        let change = required(request.change, "change").map_err(AdminError::from)?;
        self.context.ensure_linearizable(ReadFor::Response).await?;
        Ok(preview::response(self, caller, change)?.into())
    }

    async fn apply(&self, request: Request<pb::ApplyRequest>) -> RpcResult<pb::ApplyResponse> {
        let (caller, mut request) = with_caller(request)?;
        let call = self.context.call(op::ApplyConfiguration, caller, WholeCluster)?;
        let sent = required(request.state.take(), "state").map_err(AdminError::from)?;
        let (settings, faults) = cluster_settings::change(&sent.settings.unwrap_or_default(), &[]);
        let mut faults: Vec<_> = faults.into_iter().map(|fault| fault.within("settings")).collect();
        let chains = sent
            .chains
            .into_iter()
            .enumerate()
            .map(|(at, chain)| declared(at, chain, &mut faults))
            .collect();
        let state = DeclaredState {
            revision: sent.revision,
            cluster_id: sent.cluster_id,
            settings,
            sign_in: sign_in::patch(sent.sign_in.unwrap_or_default()),
            chains,
            sites: sent.sites,
            faults,
        };
        Ok(self
            .configuration
            .apply_configuration(&call, state, &request)
            .await?
            .into())
    }
}

fn dumped(chain: DumpedChain) -> pb::DeclaredChain {
    let sets = chain.rule_sets.into_iter().map(|(key, set)| pb::DeclaredRules {
        namespace: key.namespace,
        group: key.name,
        acl: set.acl.into_iter().map(Into::into).collect(),
    });
    let mut rules = chain_rules(&chain.rules, chain.name.clone());
    if chain.names_tenant_topics {
        rules.share_tenant_topics.get_or_insert(false);
    }
    pb::DeclaredChain {
        authenticators: chain
            .authenticators
            .into_iter()
            .map(authenticators::authenticator)
            .collect(),
        rules: Some(rules),
        rule_sets: sets.collect(),
        name: chain.name,
    }
}

fn declared(at: usize, sent: pb::DeclaredChain, faults: &mut Vec<Violation>) -> DeclaredChain {
    let rules = sent.rules.map(|rules| {
        let no_match = pb::Decision::try_from(rules.no_match);
        if !matches!(
            no_match,
            Ok(pb::Decision::Unspecified | pb::Decision::Allow | pb::Decision::Deny)
        ) {
            faults.push(Violation::new(
                format!("chains[{at}].rules.no_match"),
                "must be ALLOW or DENY",
            ));
        }
        ChainRulesPatch {
            acl: Some(rules.acl.into_iter().map(Into::into).collect()),
            allows_no_match: Some(no_match == Ok(pb::Decision::Allow)),
            denies_forgotten: rules.deny_forgotten,
            client_id_prefix: rules.client_id_prefix,
            shares_tenant_topics: rules.share_tenant_topics,
            emqx_ignores_denials: None,
        }
    });
    DeclaredChain {
        name: chain_or_global(&sent.name),
        authenticators: sent.authenticators.into_iter().map(authenticators::draft).collect(),
        rules,
        rule_sets: sent.rule_sets,
    }
}
