//! Removes the remembered logins that have expired, and reports a full table.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{MissedTickBehavior, interval};

use super::caches::LoginCaches;

const INTERVAL: Duration = Duration::from_secs(1);
/// The table counts as full for this time after it has last displaced a login.
const REPORTED_FOR: Duration = Duration::from_secs(24 * 3600);

impl LoginCaches {
    pub async fn keep_tidying(self: Arc<Self>) {
        let table = &self.memory.table;
        let mut ticks = interval(INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut reported = 0;
        loop {
            ticks.tick().await;
            let now = self.clock.now();
            if !self.clock.is_doubtful() {
                table.remove_expired(now);
            }
            if table.displaced() == reported {
                continue;
            }
            if !self.is_table_full() {
                tracing::warn!(
                    setting = "node.remembered_logins_mib",
                    "table of login records is full, dropping those of idle clients"
                );
            }
            reported = table.displaced();
            *self.displaced_at.lock() = Some(self.clock.instant());
        }
    }

    pub fn is_table_full(&self) -> bool {
        self.displaced_at
            .lock()
            .is_some_and(|at| self.clock.instant().since(at) < REPORTED_FOR)
    }
}
