//! The `Sites` service.

use std::sync::Arc;

use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::sites_server::Sites;
use portcullis_model::text::non_empty;
use tonic::{Request, Status};

use super::convert::{RpcResult, duration_from, optional_duration, required, revision_from, with_caller};
use super::error::unauthenticated;
use super::mask::UpdateMask;
use crate::admin::{
    AdminContext, AdminError, AdminServices, OwnCopyService, SiteFilter, SitePatch, SiteService, WholeCluster, op,
};
use crate::replication::{FeedService, SiteCaller};

const UPDATABLE: [&str; 5] = ["chain", "namespace", "groups", "secrets_of", "max_offline"];

pub(super) struct SitesApi {
    context: Arc<AdminContext>,
    feed: Arc<FeedService>,
    own_copy: Arc<OwnCopyService>,
    sites: Arc<SiteService>,
}

impl SitesApi {
    pub(super) fn new(admin: &AdminServices) -> Self {
        Self {
            context: Arc::clone(&admin.context),
            feed: Arc::new(FeedService::new(admin)),
            own_copy: Arc::clone(&admin.own_copy),
            sites: Arc::clone(&admin.sites),
        }
    }
}

#[tonic::async_trait]
impl Sites for SitesApi {
    async fn list(&self, request: Request<pb::ListSitesRequest>) -> RpcResult<pb::ListSitesResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self.context.call(op::ListSites, caller, WholeCluster)?;
        let filter = SiteFilter {
            contains: request.contains,
            page_size: request.page_size,
            page_token: request.page_token,
        };
        Ok(self.sites.list_sites(&call, &filter).await?.into())
    }

    async fn get(&self, request: Request<pb::GetSiteRequest>) -> RpcResult<pb::Site> {
        let (caller, request) = with_caller(request)?;
        let call = self.context.call(op::ListSites, caller, WholeCluster)?;
        Ok(self.sites.get_site(&call, &request.name).await?.into())
    }

    async fn create(&self, request: Request<pb::CreateSiteRequest>) -> RpcResult<pb::SiteWithToken> {
        let (caller, request) = with_caller(request)?;
        let call = self.context.call(op::ManageSites, caller, WholeCluster)?;
        let site = required(request.site, "site").map_err(AdminError::from)?;
        Ok(self.sites.create_site(&call, &site).await?.into())
    }

    async fn update(&self, request: Request<pb::UpdateSiteRequest>) -> RpcResult<pb::Site> {
        let (caller, request) = with_caller(request)?;
        let call = self
            .context
            .call(op::ManageSites, caller, WholeCluster)?
            .if_revision(revision_from(request.if_revision));
        let site = required(request.site, "site").map_err(AdminError::from)?;
        let paths = request.update_mask.unwrap_or_default().paths;
        let mut mask = UpdateMask::new(&paths, &UPDATABLE);
        let max_offline = site.max_offline.map(|time| duration_from(time, "max_offline"));
        let patch = SitePatch {
            chain: mask.changed("chain", site.chain),
            namespace: mask.changed("namespace", site.namespace),
            groups: mask.changed("groups", site.groups),
            secrets_of: mask.changed("secrets_of", site.secrets_of),
            max_offline: mask.replaced("max_offline", max_offline),
        };
        AdminError::unless_empty(mask.violations)?;
        Ok(self.sites.update_site(&call, &site.name, patch).await?.into())
    }

    async fn rotate(&self, request: Request<pb::RotateSiteRequest>) -> RpcResult<pb::SiteWithToken> {
        let (caller, request) = with_caller(request)?;
        let call = self.context.call(op::ManageSites, caller, WholeCluster)?;
        let overlap = optional_duration(request.overlap, "overlap").map_err(AdminError::from)?;
        Ok(self
            .sites
            .rotate_site(&call, &request.name, overlap.unwrap_or_default())
            .await?
            .into())
    }

    async fn delete(&self, request: Request<pb::DeleteSiteRequest>) -> RpcResult<pb::DeleteSiteResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self
            .context
            .call(op::DeleteSite, caller, WholeCluster)?
            .if_revision(revision_from(request.if_revision));
        Ok(self.sites.delete_site(&call, &request.name).await?.into())
    }

    async fn accept_restore(&self, request: Request<pb::AcceptRestoreRequest>) -> RpcResult<pb::AcceptRestoreResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self.context.call(op::ManageSites, caller, WholeCluster)?;
        let revision = self.sites.accept_restore(&call, non_empty(request.name)).await?;
        Ok(pb::AcceptRestoreResponse { revision }.into())
    }

    async fn forget_machine(&self, request: Request<pb::ForgetMachineRequest>) -> RpcResult<pb::ForgetMachineResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self.context.call(op::ManageSites, caller, WholeCluster)?;
        let revision = self
            .sites
            .forget_machine(&call, &request.name, &request.machine)
            .await?;
        Ok(pb::ForgetMachineResponse { revision }.into())
    }

    async fn follow(&self, request: Request<pb::FollowRequest>) -> RpcResult<pb::SiteCopy> {
        let (caller, request) = with_caller(request)?;
        let call = self.context.call(op::FollowCentre, caller, WholeCluster)?;
        Ok(self.own_copy.follow_centre(&call, &request).await?.into())
    }

    async fn unfollow(&self, request: Request<pb::UnfollowRequest>) -> RpcResult<pb::UnfollowResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self.context.call(op::FollowCentre, caller, WholeCluster)?;
        Ok(self.own_copy.unfollow_centre(&call, request.lift_limits).await?.into())
    }

    async fn get_copy(&self, request: Request<pb::GetCopyRequest>) -> RpcResult<pb::SiteCopy> {
        let (caller, _) = with_caller(request)?;
        let call = self.context.call(op::GetCopy, caller, WholeCluster)?;
        Ok(self.own_copy.get_copy(&call)?.into())
    }

    async fn poll(&self, request: Request<pb::PollSiteRequest>) -> RpcResult<pb::PollSiteResponse> {
        let (site, request) = with_site(request)?;
        Ok(self.feed.answer_poll(&site, request).await?.into())
    }

    async fn fetch(&self, request: Request<pb::FetchRecordsRequest>) -> RpcResult<pb::FetchRecordsResponse> {
        let (site, request) = with_site(request)?;
        Ok(self.feed.answer_fetch(&site, request).await?.into())
    }

    async fn fetch_changes(&self, request: Request<pb::FetchChangesRequest>) -> RpcResult<pb::FetchChangesResponse> {
        let (site, request) = with_site(request)?;
        Ok(self.feed.answer_fetch_changes(&site, request).await?.into())
    }

    async fn report_logins(&self, request: Request<pb::ReportLoginsRequest>) -> RpcResult<pb::ReportLoginsResponse> {
        let (site, request) = with_site(request)?;
        self.feed.take_logins(&site, request).await?;
        Ok(pb::ReportLoginsResponse {}.into())
    }
}

/// Splits a request into its site, which the guard has identified, and its message.
fn with_site<T>(mut request: Request<T>) -> Result<(SiteCaller, T), Status> {
    let site = request.extensions_mut().remove::<SiteCaller>();
    let site = site.ok_or_else(|| unauthenticated("this call needs the token of a site"))?;
    Ok((site, request.into_inner()))
}
