//! Removes the bans that have ended.

use std::sync::Arc;
use std::time::Duration;

use portcullis_store::command::BanKey;
use portcullis_store::{WriteOptions, command};
use tokio::task::spawn_blocking;

use crate::admin::AdminContext;
use crate::admin::safeguards::ban_subjects::MAX_CHANGED;

const EXPIRY_INTERVAL: Duration = Duration::from_secs(600);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Lets the leader remove expired bans, which no longer apply but still take memory.
pub async fn keep_removing_expired_bans(context: Arc<AdminContext>) {
    let mut ticks = tokio::time::interval(CHECK_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut last_search = context.clock.instant();
    loop {
        ticks.tick().await;
        let now = context.clock.now();
        let is_due = context.clock.instant().since(last_search) >= EXPIRY_INTERVAL;
        if !is_due || !context.cluster.is_leader() || !context.store.has_bans() || context.clock.is_doubtful() {
            continue;
        }
        last_search = context.clock.instant();
        let store = context.store.clone();
        let expired = spawn_blocking(move || {
            let mut expired = Vec::new();
            store.visit_bans(None, "", |_, ban| {
                // The centre of a site removes its own bans.
                if !ban.is_active(now) && !store.is_copied_ban(&ban.namespace, &ban.subject) {
                    expired.push(BanKey {
                        namespace: ban.namespace,
                        subject: ban.subject,
                    });
                }
                true
            });
            expired
        });
        for bans in expired.await.unwrap_or_default().chunks(MAX_CHANGED / 2) {
            let command = command::RemoveBans {
                bans: bans.to_vec(),
                only_expired: true,
            };
            if context.cluster.write(&WriteOptions::system(), command).await.is_err() {
                break;
            }
            tracing::info!(count = bans.len(), "expired bans removed");
        }
    }
}
