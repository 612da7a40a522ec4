//! The `Denials` service.

use std::sync::Arc;

use portcullis_backends::LimitedAddress;
use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::denials_server::Denials;
use portcullis_model::auth::{Action, Reason, network_name};
use tonic::Request;

use super::convert::{RpcResult, optional_timestamp, timestamp, with_caller};
use super::login_messages::{reason, step};
use crate::admin::{
    AdminContext, AdminError, AdminServices, ChainName, ClusterDenial, ClusterTopicDenial, DenialFilter, DenialList,
    DenialService, DiagnosisService, TopicDenialFilter, WholeCluster, op,
};
use crate::words;

pub(super) struct DenialsApi {
    context: Arc<AdminContext>,
    denials: Arc<DenialService>,
    diagnosis: Arc<DiagnosisService>,
}

impl DenialsApi {
    pub(super) fn new(admin: &AdminServices) -> Self {
        Self {
            context: Arc::clone(&admin.context),
            denials: Arc::clone(&admin.denials),
            diagnosis: Arc::clone(&admin.diagnosis),
        }
    }
}

#[tonic::async_trait]
impl Denials for DenialsApi {
    async fn list(&self, request: Request<pb::ListDenialsRequest>) -> RpcResult<pb::ListDenialsResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self
            .context
            .call(op::ListDenials, caller, ChainName(request.chain.clone()))?;
        let wanted = Reason::ALL
            .iter()
            .copied()
            .find(|known| i32::from(reason(*known)) == request.reason);
        if wanted.is_none() && request.reason != i32::from(pb::Reason::Unspecified) {
            return Err(AdminError::invalid("reason", "is not known").into());
        }
        let filter = DenialFilter {
            since: optional_timestamp(request.since, "since").map_err(AdminError::from)?,
            until: optional_timestamp(request.until, "until").map_err(AdminError::from)?,
            client: request.client,
            reasons: wanted.into_iter().collect(),
            authenticator: request.authenticator,
            chain: request.chain,
            id: request.id,
            namespace: request.namespace,
        };
        let DenialList { page, known_since } =
            self.denials
                .list_denials(&call, filter, request.page_size, &request.page_token)?;
        let response = pb::ListDenialsResponse {
            denials: page.items.into_iter().map(denial).collect(),
            next_page_token: page.next_page_token,
            known_since: Some(timestamp(known_since)),
        };
        Ok(response.into())
    }

    async fn list_topics(
        &self,
        request: Request<pb::ListTopicDenialsRequest>,
    ) -> RpcResult<pb::ListTopicDenialsResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self.context.call(op::ListDenials, caller, ChainName(request.chain))?;
        let filter = TopicDenialFilter {
            since: optional_timestamp(request.since, "since").map_err(AdminError::from)?,
            until: optional_timestamp(request.until, "until").map_err(AdminError::from)?,
            client: request.client,
            topic: request.topic,
            namespace: request.namespace,
            ..TopicDenialFilter::default()
        };
        let list = self
            .denials
            .list_topic_denials(&call, filter, request.page_size, &request.page_token)?;
        let response = pb::ListTopicDenialsResponse {
            topics: list.page.items.iter().map(topic_denial).collect(),
            next_page_token: list.page.next_page_token,
            total_size: list.total as u64,
        };
        Ok(response.into())
    }

    async fn list_limited_addresses(
        &self,
        request: Request<pb::ListLimitedAddressesRequest>,
    ) -> RpcResult<pb::ListLimitedAddressesResponse> {
        let (caller, _) = with_caller(request)?;
        let call = self.context.call(op::ListLimitedAddresses, caller, WholeCluster)?;
        let addresses = self
            .diagnosis
            .list_limited_addresses(&call)
            .into_iter()
            .map(limited_address)
            .collect();
        Ok(pb::ListLimitedAddressesResponse { addresses }.into())
    }

    async fn unlock_address(&self, request: Request<pb::UnlockAddressRequest>) -> RpcResult<pb::UnlockAddressResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self.context.call(op::UnlockAddress, caller, WholeCluster)?;
        Ok(self.diagnosis.unlock_address(&call, &request.address).await?.into())
    }
}

fn limited_address(address: LimitedAddress) -> pb::LimitedAddress {
    pb::LimitedAddress {
        address: network_name(address.network),
        last_limited_at: Some(timestamp(address.last_limited_at)),
        until: address.until.map(timestamp),
    }
}

fn denial(denial: ClusterDenial) -> pb::Denial {
    pb::Denial {
        time: Some(timestamp(denial.last_at)),
        first_time: Some(timestamp(denial.first_at)),
        nodes: denial.nodes().collect(),
        count: denial.count,
        steps: denial.steps.iter().cloned().map(step).collect(),
        id: denial.id,
        username: denial.login.username,
        namespace: denial.login.namespace,
        client_id: denial.login.client_id,
        listener: denial.login.listener,
        peer_host: denial.login.peer_host,
        chain: denial.login.step.chain,
        authenticator: denial.login.step.id,
        reason: reason(denial.login.reason).into(),
    }
}

fn topic_denial(row: &ClusterTopicDenial) -> pb::TopicDenial {
    let denied = row.denied.as_ref().clone();
    let action = match denied.action {
        Action::Publish => pb::topic_denial::Action::Publish,
        Action::Subscribe => pb::topic_denial::Action::Subscribe,
        Action::Receive => pb::topic_denial::Action::Receive,
    };
    let source = pb::permission::Source::from_str_name(denied.origin.source.name());
    pb::TopicDenial {
        time: Some(timestamp(row.last_at)),
        first_time: Some(timestamp(row.first_at)),
        count: row.count,
        nodes: row.nodes().collect(),
        denied_by: words::denied_by(&denied),
        chain: denied.chain,
        namespace: denied.namespace,
        username: denied.username,
        client_id: denied.client_id,
        peer_host: denied.peer_host,
        action: action.into(),
        topic: denied.topic,
        qos: denied.qos,
        retain: denied.retain,
        reason: denied.origin.denial.map(reason).unwrap_or_default().into(),
        source: source.unwrap_or_default().into(),
        source_name: denied.origin.name,
        rule: denied.rule,
    }
}
