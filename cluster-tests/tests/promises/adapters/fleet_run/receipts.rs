//! A device that returns again and again, and is banned again and again. It must not get in after the receipt of a ban.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster_tests::let_pass;
use cluster_tests::mqtt::Connect;

use super::RECOVERY;
use super::changes::Operator;
use super::members::PASSWORD;

/// The built-in user of that device.
pub(super) const RETURNER: &str = "r-returner";
const PAUSE: Duration = Duration::from_millis(700);

#[derive(Clone, Default)]
pub(super) struct Receipts {
    /// The receipts that all nodes have confirmed.
    pub(super) confirmed: usize,
    pub(super) later_logins: Vec<Instant>,
}

/// A broker that is down admits no device.
async fn gets_in(broker: SocketAddr) -> bool {
    let attempt = Connect::new(RETURNER, PASSWORD).attempt(broker).await;
    matches!(attempt, Ok(Some(_)))
}

/// Goes on until `end`, and until one receipt is confirmed. The control has no operator.
pub(super) async fn keep_banning(operator: Option<&Operator>, broker: SocketAddr, end: Instant) -> Result<Receipts> {
    let mut receipts = Receipts::default();
    let Some(operator) = operator else {
        return Ok(receipts);
    };
    for shell in operator.shells.iter().cycle() {
        if Instant::now() >= end && receipts.confirmed > 0 {
            break;
        }
        ensure!(Instant::now() < end + RECOVERY, "no receipt was confirmed");
        let_pass(PAUSE).await;
        if !gets_in(broker).await {
            continue;
        }
        let no_restore = operator.restore.read().await;
        // A receipt with a silent node names a time that is minutes away.
        let ban = shell.run(&format!("ban add --username {RETURNER} --wait")).await?;
        if ban.status.success() {
            receipts.confirmed += 1;
            if gets_in(broker).await {
                println!("a login after a receipt at {:.1}", jiff::Timestamp::now());
                receipts.later_logins.push(Instant::now());
            }
        }
        drop(no_restore);
        operator.run(&format!("ban remove --username {RETURNER}")).await?;
    }
    Ok(receipts)
}
