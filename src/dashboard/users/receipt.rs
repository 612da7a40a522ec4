//! Tells the operator which nodes refuse a client that was just cut off.

use std::time::Duration;

use portcullis_client::pb::millis;
use portcullis_model::auth::{Timestamp, UserKind, UserOwner};
use portcullis_server::admin::op;
use portcullis_server::words;

use crate::ui::{format, node_count, node_name};
use crate::web::flash::Flash;
use crate::web::request::Session;

/// The time is rounded up, because it is a promise.
fn promised_time(until: Timestamp) -> String {
    format::time(until.plus(Duration::from_secs(1)), "%-d %b %T")
}

impl Session {
    /// A message with the receipt of a change. `effect` continues "3 of 3 nodes". A cluster that is not finalised gives none.
    pub(crate) async fn flash_with_receipt(&self, text: String, revision: u64, effect: &str) -> Flash {
        let Ok(call) = self.form_call(op::GetReceipt, ()) else {
            return Flash::new(text);
        };
        let Ok(receipt) = self.admin().receipt(&call, revision).await else {
            return Flash::new(text);
        };

        let confirmed = receipt.confirmed_nodes.len();
        let nodes = node_count(confirmed, words::nodes_of_receipt(&receipt));
        // The verb is the first word of the effect: one node "refuses it".
        let effect = if confirmed == 1 {
            effect.replacen(' ', "s ", 1)
        } else {
            effect.to_owned()
        };
        let mut text = format!("{text} {nodes} {effect}.");
        if let Some(sites) = words::sites_of_receipt(&receipt) {
            text += &format!(" {sites}");
        }
        let mut flash = Flash::new(text);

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

    /// The other databases of the chain in which a user of this name can log in, as the second user of a SCRAM pair can.
    pub(crate) fn namesakes(&self, owner: &UserOwner, user_id: &str) -> Vec<(UserOwner, UserKind)> {
        let databases = self
            .form_call(op::ListDatabases, ())
            .map(|call| self.admin().list_databases(&call))
            .unwrap_or_default();
        let others = databases
            .into_iter()
            .map(|(key, kind)| (key.in_namespace(owner.namespace()), kind))
            .filter(|(key, _)| key.chain() == owner.chain() && key != owner);
        others
            .filter(|(key, _)| self.admin().local_user(key, user_id).is_ok_and(|user| !user.disabled))
            .collect()
    }

    /// Adds a warning to the receipt if one of these users can still log in some other way.
    pub(crate) fn warn_of_namesakes(&self, mut flash: Flash, owner: &UserOwner, names: &[String]) -> Flash {
        for name in names {
            if let Some((other, _)) = self.namesakes(owner, name).pop() {
                let database = words::authenticator(other.authenticator_id());
                flash.add_warning(&format!("But {name} of {database} is unchanged, and can still log in."));
                break;
            }
        }

        let is_deleted = |name: &String| self.admin().local_user(owner, name).is_err();
        if self.admin().admits_without_user(owner) && names.iter().any(is_deleted) {
            flash.add_warning("But a certificate needs no user here, so it can log in again. Ban its name instead.");
        }
        flash
    }
}
