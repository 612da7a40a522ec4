//! Tells the operator which nodes refuse a client that was just cut off.

use portcullis_client::pb::millis;
use portcullis_model::auth::{UserKind, UserOwner};
use portcullis_server::admin::op;

use crate::ui::{format, node_count, node_name};
use crate::web::flash::Flash;
use crate::web::request::Session;

impl Session {
    /// A message with the receipt of a change. `effect` continues "3 of 3 nodes". A cluster that is not finalised gives none.
    pub(crate) async fn flash_with_receipt(&self, text: String, revision: u64, effect: &str) -> Flash {
        let receipt = async {
            self.admin()
                .receipt(&self.form_call(op::GetReceipt, ())?, revision)
                .await
        };
        let Ok(receipt) = receipt.await else {
            return Flash::new(text);
        };
        let confirmed = receipt.confirmed_nodes.len();
        let silent = &receipt.silent_nodes;
        let warnings = silent.iter().map(|node| {
            // Rounded up, because it is a promise.
            let until = node
                .may_accept_until
                .map(millis)
                .unwrap_or_default()
                .plus(std::time::Duration::from_secs(1));
            format!(
                " {} {}, and can still accept until {}.",
                node_name(node.node),
                if node.is_removed {
                    "was removed while it was silent"
                } else {
                    "is silent"
                },
                format::time(until, "%-d %b %T")
            )
        });
        let effect = if confirmed == 1 {
            effect.replacen(' ', "s ", 1)
        } else {
            effect.to_owned()
        };
        Flash {
            is_warning: !silent.is_empty(),
            ..Flash::new(format!(
                "{text} {} {effect}.{}",
                node_count(confirmed, confirmed + silent.len()),
                warnings.collect::<String>()
            ))
        }
    }
}

impl Session {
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

    /// Adds to the receipt of these users that they are not out everywhere.
    pub(crate) fn warn_of_namesakes(&self, mut flash: Flash, owner: &UserOwner, names: &[String]) -> Flash {
        if let Some((name, (other, _))) = names
            .iter()
            .find_map(|name| Some((name, self.namesakes(owner, name).pop()?)))
        {
            flash.is_warning = true;
            flash.text += format!(
                " But {name} of {} is unchanged, and can still log in.",
                portcullis_server::words::authenticator(other.authenticator_id())
            )
            .as_str();
        }
        let is_deleted = |name: &String| self.admin().local_user(owner, name).is_err();
        if self.admin().admits_without_user(owner) && names.iter().any(is_deleted) {
            flash.is_warning = true;
            flash.text += " But a certificate needs no user here, so it can log in again. Ban its name instead.";
        }
        flash
    }
}
