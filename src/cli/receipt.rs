//! `--wait`: prints whether a change has closed the access, on which nodes, and until when the others can still accept.

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use portcullis_client::pb::v1::{Claim, GetReceiptRequest, Receipt, User, UserWarning};
use portcullis_model::text::printable;
use portcullis_server::words::{confirmed_nodes, receipt_remarks, silent_sites, sites_of_receipt};
use serde::Serialize;

use super::legacy::lacks_safeguards;
use super::options::GlobalOptions;
use super::terminal::output::{time, warn};

/// The exit code if a node or a site is silent. The change is stored all the same.
const UNCONFIRMED: u8 = 3;
/// The exit code if a client that the change was to stop still has access.
const STILL_OPEN: u8 = 4;
/// A receipt waits for silent nodes, and then for sites.
const RECEIPT_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Args, Clone, Copy, Debug)]
pub(super) struct Wait {
    /// Check that the change is in force; exit with 3 if a node or site is silent, and with 4 if access remains
    #[arg(long)]
    wait: bool,
}

#[derive(Serialize)]
struct WithReceipt<'a, M> {
    #[serde(flatten)]
    response: &'a M,
    receipt: &'a Receipt,
}

/// What the response to a change says about its effect.
#[derive(Clone, Copy, Default)]
pub(super) struct StoredChange<'a> {
    pub(super) revision: u64,
    pub(super) warnings: &'a [String],
    /// There is one for each batch.
    pub(super) claims: &'a [Claim],
}

impl<'a> StoredChange<'a> {
    pub(super) fn of_user(user: &'a User) -> Self {
        Self {
            revision: user.revision,
            warnings: &user.warnings,
            claims: user.claim.as_slice(),
        }
    }
}

impl Wait {
    pub(super) const fn is_wanted(self) -> bool {
        self.wait
    }

    /// Shows the response of a change with its warnings, and its receipt if the operator wants one.
    pub(super) async fn show<M: Serialize>(
        self,
        global: &GlobalOptions,
        response: &M,
        text: String,
        change: StoredChange<'_>,
    ) -> anyhow::Result<ExitCode> {
        let show_without_receipt = || {
            warn(change.warnings);
            global.show(response, |_| text.clone())
        };
        if !self.wait {
            show_without_receipt()?;
            return Ok(ExitCode::SUCCESS);
        }
        let receipt = match fetch_receipt(global, change).await {
            Ok(receipt) => receipt,
            Err(error) => {
                // The response can have a password that is shown only once.
                show_without_receipt()?;
                return Err(error.context("the change is stored, but there is no receipt"));
            }
        };

        let exceptions = UserWarning::sentences(&receipt.exceptions);
        warn(change.warnings.iter().filter(|warning| !exceptions.contains(warning)));
        warn(&exceptions);
        if !receipt.checked && (!change.claims.is_empty() || lacks_safeguards(global).await) {
            warn(&["this node is too old to check that the access is closed".to_owned()]);
        }
        let both = WithReceipt {
            response,
            receipt: &receipt,
        };
        global.show(&both, |_| format!("{text}\n{}", describe(&receipt, change.claims)))?;
        Ok(if !exceptions.is_empty() {
            ExitCode::from(STILL_OPEN)
        } else if receipt.silent_nodes.is_empty() && receipt.silent_sites.is_empty() {
            ExitCode::SUCCESS
        } else {
            ExitCode::from(UNCONFIRMED)
        })
    }
}

/// Each claim is checked, and only the request with the last one waits for the other nodes.
async fn fetch_receipt(global: &GlobalOptions, change: StoredChange<'_>) -> anyhow::Result<Receipt> {
    let mut users = global.connect_with_timeout(RECEIPT_TIMEOUT).await?.users();
    let mut claims = change.claims.iter();
    let mut exceptions = Vec::new();
    let mut checked = true;
    loop {
        let claim = claims.next().cloned();
        let only_check = claims.len() > 0;
        let request = GetReceiptRequest {
            revision: change.revision,
            claim,
            only_check,
        };
        let receipt = users.get_receipt(request).await?.into_inner();
        checked &= receipt.checked;
        for exception in receipt.exceptions {
            exception.add_to(&mut exceptions);
        }
        if !only_check {
            return Ok(Receipt {
                checked,
                exceptions,
                ..receipt
            });
        }
    }
}

fn describe(receipt: &Receipt, claims: &[Claim]) -> String {
    let mut text = printable(&confirmed_nodes(receipt, claims)).into_owned();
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
