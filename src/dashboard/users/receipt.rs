//! Tells the operator which nodes refuse a client that was just cut off.

use std::time::Duration;

use portcullis_client::pb::millis;
use portcullis_client::pb::v1::{Claim, GetReceiptRequest, UserWarning};
use portcullis_model::auth::Timestamp;
use portcullis_server::admin::{User, op};
use portcullis_server::words;

use crate::ui::{format, node_name};
use crate::web::flash::{Flash, plain_warning};
use crate::web::request::Session;

/// The time is rounded up, because it is a promise.
fn promised_time(until: Timestamp) -> String {
    format::time(until.plus(Duration::from_secs(1)), "%-d %b %T")
}

impl Session {
    /// A message with the warnings about a changed user, and with a receipt if the change closes access.
    pub(crate) async fn flash_about(&self, text: String, user: &User) -> Flash {
        let flash = match user.claim.as_deref() {
            Some(claim) => self.flash_with_receipt(text, user.revision, Some(claim.clone())).await,
            None => Flash::new(text),
        };
        flash.with_warnings(&user.warnings)
    }

    /// A message with the receipt of a change. A cluster that is not finalised gives none.
    pub(crate) async fn flash_with_receipt(&self, text: String, revision: u64, claim: Option<Claim>) -> Flash {
        let Ok(call) = self.form_call(op::GetReceipt, ()) else {
            return Flash::new(text);
        };
        let request = GetReceiptRequest {
            revision,
            claim,
            only_check: false,
        };
        let Ok(receipt) = self.admin().receipts.receipt(&call, &request).await else {
            return Flash::new(text);
        };

        let nodes = plain_warning(&words::confirmed_nodes(&receipt, request.claim.as_slice()));
        let mut text = format!("{text} {nodes}");
        if let Some(sites) = words::sites_of_receipt(&receipt) {
            text += &format!(" {sites}");
        }
        let mut flash = Flash::new(text).with_warnings(&UserWarning::sentences(&receipt.exceptions));

        for node in receipt.silent_nodes.iter().filter(|node| node.clock_ahead.is_none()) {
            let name = node_name(node.node);
            let state = if node.is_removed {
                "was removed while it was silent"
            } else {
                "is silent"
            };
            let until = promised_time(node.may_accept_until.map(millis).unwrap_or_default());
            flash.add_warning(&format!("{name} {state}, and can still accept until {until}."));
        }
        for (node, remark) in words::receipt_remarks(&receipt) {
            flash.add_warning(&format!("{} {remark}", node_name(node)));
        }
        if let Some(until) = receipt.brokers_may_accept_until {
            let until = promised_time(millis(until));
            flash.add_warning(&format!(
                "A Mosquitto that reaches no node can still accept until {until}."
            ));
        }
        for sentence in words::silent_sites(&receipt, |until| promised_time(until.map(millis).unwrap_or_default())) {
            flash.add_warning(&sentence);
        }
        flash
    }
}
