//! The `Bans` service.

use std::sync::Arc;

use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::bans_server::Bans;
use portcullis_model::auth::Ban;
use portcullis_model::fields::Violation;
use portcullis_store::command::NewBan;
use tonic::Request;

use super::convert::{RpcResult, optional_timestamp, timestamp, with_caller};
use crate::admin::{
    AddedBans, AdminContext, AdminError, AdminServices, BanFilter, BanService, HistoryService, ReadFor, WholeCluster,
    ban_kind, ban_subject, op,
};

pub(super) struct BansApi {
    context: Arc<AdminContext>,
    bans: Arc<BanService>,
    history: Arc<HistoryService>,
}

impl BansApi {
    pub(super) fn new(admin: &AdminServices) -> Self {
        Self {
            context: Arc::clone(&admin.context),
            bans: Arc::clone(&admin.bans),
            history: Arc::clone(&admin.history),
        }
    }
}

#[tonic::async_trait]
impl Bans for BansApi {
    async fn list(&self, request: Request<pb::ListBansRequest>) -> RpcResult<pb::ListBansResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self.context.call(op::ListBans, caller, WholeCluster)?;
        self.context.ensure_linearizable(ReadFor::Response).await?;
        let filter = BanFilter {
            kind: request.kind(),
            namespace: request.namespace,
            contains: request.contains,
        };
        let page = self
            .bans
            .list_bans(&call, filter, request.page_size, &request.page_token)
            .await?;
        let response = pb::ListBansResponse {
            bans: page.items.into_iter().map(|ban| message(&self.history, ban)).collect(),
            next_page_token: page.next_page_token,
            has_files: self.bans.records_ban_files(),
        };
        Ok(response.into())
    }

    async fn add(&self, request: Request<pb::AddBansRequest>) -> RpcResult<pb::AddBansResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self
            .context
            .call(op::ChangeBans, caller, WholeCluster)?
            .request_id(request.request_id);
        let bans = read_each(request.bans, |ban| {
            let subject = ban_subject(ban.kind(), &ban.value)?;
            let spares_namesakes =
                request.spare_namesakes && self.bans.names_own_user(&call, &request.namespace, &subject);
            Ok(NewBan {
                spares_tenants: ban.spares_tenants() || spares_namesakes,
                subject,
                until: optional_timestamp(ban.until, "until")?,
                reason: ban.reason,
            })
        })?;
        let AddedBans {
            bans,
            revision,
            warnings,
            is_doubtful,
        } = self
            .bans
            .add_bans_of_file(&call, &request.namespace, bans, request.only_new, request.file_of)
            .await?;
        let response = pb::AddBansResponse {
            warnings,
            is_doubtful,
            bans: bans.into_iter().map(|ban| message(&self.history, ban)).collect(),
            revision,
        };
        Ok(response.into())
    }

    async fn remove(&self, request: Request<pb::RemoveBansRequest>) -> RpcResult<pb::RemoveBansResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self
            .context
            .call(op::ChangeBans, caller, WholeCluster)?
            .request_id(request.request_id);
        let subjects = read_each(request.bans, |ban| ban_subject(ban.kind(), &ban.value))?;
        let response = self.bans.remove_bans(&call, &request.namespace, subjects).await?;
        Ok(response.into())
    }
}

/// Stops at the first violation, and names the position of its ban.
pub(super) fn read_each<T>(
    bans: Vec<pb::Ban>,
    read: impl Fn(pb::Ban) -> Result<T, Violation>,
) -> Result<Vec<T>, AdminError> {
    let read = |(at, ban)| read(ban).map_err(|violation| violation.within(&format!("bans[{at}]")).into());
    bans.into_iter().enumerate().map(read).collect()
}

fn message(history: &HistoryService, ban: Ban) -> pb::Ban {
    pb::Ban {
        created_by: history.event_by(&ban.created_by).actor,
        ..without_author(ban)
    }
}

pub(super) fn without_author(ban: Ban) -> pb::Ban {
    pb::Ban {
        kind: ban_kind(&ban.subject).into(),
        value: ban.subject.to_string(),
        until: ban.until.map(timestamp),
        reason: ban.reason,
        namespace: ban.namespace,
        created_at: Some(timestamp(ban.created_at)),
        created_by: String::new(),
        spares_tenants: ban.spares_tenants.then_some(true),
        tenants_until: ban.tenants_until.map(timestamp),
        files_of: ban.files_of,
    }
}
