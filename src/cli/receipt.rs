//! `--wait`: prints which nodes refuse a revoked client, and until when the others can still accept it.

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use portcullis_client::pb::v1::{GetReceiptRequest, Receipt};
use portcullis_server::words::{nodes_of_receipt, receipt_remarks, silent_sites, sites_of_receipt};
use serde::Serialize;

use super::options::GlobalOptions;
use super::output::{count, time};

/// The exit code if a node or a site is silent. The change is stored all the same.
const UNCONFIRMED: u8 = 3;
/// A receipt waits for silent nodes, and then for sites.
const RECEIPT_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Args, Clone, Copy, Debug)]
pub(super) struct Wait {
    /// Ask each node and site whether it has the change; exit with 3 if one is silent
    #[arg(long)]
    wait: bool,
}

#[derive(Serialize)]
struct WithReceipt<'a, M> {
    #[serde(flatten)]
    response: &'a M,
    receipt: &'a Receipt,
}

impl Wait {
    /// Shows the response of a change. `effect` continues "3 of 3 nodes", as in "refuse ada".
    pub(super) async fn show<M: Serialize>(
        self,
        global: &GlobalOptions,
        response: &M,
        text: String,
        revision: u64,
        effect: &str,
    ) -> anyhow::Result<ExitCode> {
        if !self.wait {
            global.show(response, |_| text)?;
            return Ok(ExitCode::SUCCESS);
        }
        let receipt = match fetch_receipt(global, revision).await {
            Ok(receipt) => receipt,
            Err(error) => {
                // The response can have a password that is shown only once.
                global.show(response, |_| text)?;
                return Err(error.context("the change is stored, but there is no receipt"));
            }
        };

        let both = WithReceipt {
            response,
            receipt: &receipt,
        };
        global.show(&both, |_| format!("{text}\n{}", describe(&receipt, effect)))?;
        if receipt.silent_nodes.is_empty() && receipt.silent_sites.is_empty() {
            Ok(ExitCode::SUCCESS)
        } else {
            Ok(ExitCode::from(UNCONFIRMED))
        }
    }
}

async fn fetch_receipt(global: &GlobalOptions, revision: u64) -> anyhow::Result<Receipt> {
    let mut users = global.connect_with_timeout(RECEIPT_TIMEOUT).await?.users();
    Ok(users.get_receipt(GetReceiptRequest { revision }).await?.into_inner())
}

fn describe(receipt: &Receipt, effect: &str) -> String {
    let confirmed = receipt.confirmed_nodes.len();
    let all = count(nodes_of_receipt(receipt) as u64, "node");
    // The first word is a verb: one node "refuses", several "refuse".
    let effect = if confirmed == 1 {
        effect.replacen(' ', "s ", 1)
    } else {
        effect.to_owned()
    };

    let mut text = format!("{confirmed} of {all} {effect}.");
    for node in receipt.silent_nodes.iter().filter(|node| node.clock_ahead.is_none()) {
        let state = if node.is_removed {
            "was removed while it was silent"
        } else {
            "is silent"
        };
        let until = promised_time(node.may_accept_until);
        text += &format!("\nNode {} {state}. It can still accept until {until}.", node.node);
    }
    for (node, remark) in receipt_remarks(receipt) {
        text += &format!("\nNode {node} {remark}");
    }
    if receipt.brokers_may_accept_until.is_some() {
        let until = promised_time(receipt.brokers_may_accept_until);
        text += &format!("\nA Mosquitto that reaches no node can still accept until {until}.");
    }
    for sentence in sites_of_receipt(receipt)
        .into_iter()
        .chain(silent_sites(receipt, promised_time))
    {
        text += &format!("\n{sentence}");
    }
    text
}

/// The time is rounded up, because operators rely on it.
fn promised_time(until: Option<pbjson_types::Timestamp>) -> String {
    let until = until.map(|at| pbjson_types::Timestamp {
        seconds: at.seconds + 1,
        nanos: 0,
    });
    time(until.as_ref())
}
