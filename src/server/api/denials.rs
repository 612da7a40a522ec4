//! The `Denials` service.

use portcullis_backends::LimitedAddress;
use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::denials_server::Denials;
use portcullis_model::auth::{Reason, network_name};
use tonic::Request;

use super::convert::{RpcResult, optional_timestamp, timestamp, with_caller};
use super::login_messages::{reason, step};
use crate::admin::{Admin, AdminError, ChainName, ClusterDenial, DenialFilter, DenialList, WholeCluster, op};

#[tonic::async_trait]
impl Denials for Admin {
    async fn list(&self, request: Request<pb::ListDenialsRequest>) -> RpcResult<pb::ListDenialsResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self.call(op::ListDenials, caller, ChainName(request.chain.clone()))?;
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
            self.list_denials(&call, filter, request.page_size, &request.page_token)?;
        let response = pb::ListDenialsResponse {
            denials: page.items.into_iter().map(denial).collect(),
            next_page_token: page.next_page_token,
            known_since: Some(timestamp(known_since)),
        };
        Ok(response.into())
    }

    async fn list_limited_addresses(
        &self,
        request: Request<pb::ListLimitedAddressesRequest>,
    ) -> RpcResult<pb::ListLimitedAddressesResponse> {
        let (caller, _) = with_caller(request)?;
        let call = self.call(op::ListLimitedAddresses, caller, WholeCluster)?;
        let addresses = self
            .list_limited_addresses(&call)
            .into_iter()
            .map(limited_address)
            .collect();
        Ok(pb::ListLimitedAddressesResponse { addresses }.into())
    }

    async fn unlock_address(&self, request: Request<pb::UnlockAddressRequest>) -> RpcResult<pb::UnlockAddressResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self.call(op::UnlockAddress, caller, WholeCluster)?;
        Ok(self.unlock_address(&call, &request.address).await?.into())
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
