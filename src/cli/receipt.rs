//! `--wait`: prints which nodes refuse a revoked client, and until when the others can still accept it.

use std::process::ExitCode;

use clap::Args;
use portcullis_client::pb::v1::{GetReceiptRequest, Receipt};
use serde::Serialize;

use super::options::GlobalOptions;
use super::output::{count, time};

/// The exit code if a node is silent. The change is stored all the same.
const UNCONFIRMED: u8 = 3;

#[derive(Args, Clone, Copy, Debug)]
pub(super) struct Wait {
    /// Ask each node whether it has the change; exit with 3 if one is silent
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
            return global.show(response, |_| text).map(|()| ExitCode::SUCCESS);
        }
        let asked = async {
            anyhow::Ok(
                global
                    .connect()
                    .await?
                    .users()
                    .get_receipt(GetReceiptRequest { revision })
                    .await?
                    .into_inner(),
            )
        };
        let receipt = match asked.await {
            Ok(receipt) => receipt,
            // The response can have a password that is shown only once.
            Err(error) => {
                return global
                    .show(response, |_| text)
                    .and(Err(error.context("the change is stored, but there is no receipt")));
            }
        };
        global.show(
            &WithReceipt {
                response,
                receipt: &receipt,
            },
            |_| format!("{text}\n{}", describe(&receipt, effect)),
        )?;
        Ok(if receipt.silent_nodes.is_empty() {
            ExitCode::SUCCESS
        } else {
            ExitCode::from(UNCONFIRMED)
        })
    }
}

fn describe(receipt: &Receipt, effect: &str) -> String {
    let confirmed = receipt.confirmed_nodes.len();
    let silent = &receipt.silent_nodes;
    let effect = if confirmed == 1 {
        effect.replacen(' ', "s ", 1)
    } else {
        effect.to_owned()
    };
    let lines = silent.iter().map(|node| {
        // Rounded up, because it is a promise.
        let until = node.may_accept_until.map(|at| pbjson_types::Timestamp {
            seconds: at.seconds + 1,
            nanos: 0,
        });
        format!(
            "\nNode {} {}. It can still accept until {}.",
            node.node,
            if node.is_removed {
                "was removed while it was silent"
            } else {
                "is silent"
            },
            time(until.as_ref())
        )
    });
    format!(
        "{confirmed} of {} {effect}.{}",
        count((confirmed + silent.len()) as u64, "node"),
        lines.collect::<String>()
    )
}
