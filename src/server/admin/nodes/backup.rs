//! Streams a backup from this node.

use bytes::BytesMut;
use futures_util::{Stream, StreamExt as _, stream};
use portcullis_client::pb::v1::BackupResponse;
use tokio::io::AsyncReadExt as _;

use super::needed_secrets::needed_secrets;
use super::service::NodeService;
use crate::admin::access::{Call, op};
use crate::admin::context::handle::ReadFor;
use crate::admin::error::AdminError;

const CHUNK_BYTES: usize = 64 << 10;

impl NodeService {
    /// The backup contains every change that was acknowledged before the call, if there is a quorum.
    pub async fn backup(
        &self,
        _: &Call<op::Backup>,
    ) -> Result<impl Stream<Item = Result<BackupResponse, AdminError>> + use<>, AdminError> {
        let stale = self.context.ensure_linearizable(ReadFor::Response).await.is_err();
        let (taken, file) = self.context.cluster.open_backup().await?;
        let description = BackupResponse {
            cluster_id: self.context.cluster.cluster_id().unwrap_or_default(),
            revision: taken.index,
            bytes: taken.bytes,
            root_key_id: self.context.store.wrapped_keys().unwrap_or_default().root_id,
            root_key_is_stored: self.context.cluster.report().stores_root_key,
            stale,
            needed_secrets: needed_secrets(&self.context.store),
            ..BackupResponse::default()
        };
        let chunks = stream::try_unfold(
            (file, self.context.cluster.clone()),
            move |(mut file, cluster)| async move {
                let mut data = BytesMut::with_capacity(CHUNK_BYTES);
                let read = file.read_buf(&mut data).await;
                let length = read.map_err(|error| AdminError::Internal(error.to_string()))?;
                if length == 0 {
                    if !stale {
                        cluster.record_backup().await;
                    }
                    return Ok(None);
                }
                let chunk = BackupResponse {
                    data: data.freeze(),
                    ..BackupResponse::default()
                };
                Ok(Some((chunk, (file, cluster))))
            },
        );
        Ok(stream::iter([Ok(description)]).chain(chunks))
    }
}
