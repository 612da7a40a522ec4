//! Names without a user. The node knows which of them were deleted, and so tells a repeated deletion from a wrong list.

use portcullis_client::Client;
use portcullis_client::pb::v1::{Claim, GetReceiptRequest};
use portcullis_server::admin::BATCH_USERS;

use crate::cli::options::DatabaseOptions;

/// A receipt with a claim is about the present state, so any revision of the past will do.
const ANY_REVISION: u64 = 1;

/// The claims that these names belong to deleted users.
pub(super) fn claims_of_missing(names: &[String], database: &DatabaseOptions) -> Vec<Claim> {
    let claim = |names: &[String]| Claim {
        chain: database.chain.clone(),
        authenticator: database.authenticator_id().to_owned(),
        namespace: database.namespace.name.clone(),
        user_ids: names.to_vec(),
        refused: true,
        // Without `deleted`, a node of release 0.5.0 takes each name for a wrong one.
        needs_recorded_deletion: true,
        ..Claim::default()
    };
    names.chunks(BATCH_USERS).map(claim).collect()
}

/// Whether the node has a record of the deletion of one of these users. A node that cannot check claims has none.
pub(super) async fn was_any_deleted(client: &Client, claims: &[Claim]) -> bool {
    // The last names of a list were deleted last, so they have the newest records.
    let Some(claim) = claims.last() else {
        return false;
    };
    let request = GetReceiptRequest {
        revision: ANY_REVISION,
        claim: Some(claim.clone()),
        only_check: true,
    };
    let Ok(receipt) = client.users().get_receipt(request).await else {
        return false;
    };
    // Only the exception for unknown names quotes none of them.
    let unnamed = receipt
        .get_ref()
        .exceptions
        .iter()
        .filter(|one| one.examples.is_empty());
    let unknown: u64 = unnamed.map(|exception| exception.users).sum();
    receipt.get_ref().checked && unknown < claim.user_ids.len() as u64
}
