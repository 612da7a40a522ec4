//! Counts the calls whose API key this node has refused, and keeps their latest senders.

use std::net::IpAddr;
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_client::pb::peer::v1::RefusedKey;
use portcullis_model::auth::Instant;

/// A sender is forgotten after this time without a refusal.
const QUIET_TIME: Duration = Duration::from_secs(300);
const MAX_SENDERS: usize = 8;

#[derive(Default)]
pub struct RefusedKeys(Mutex<Refusals>);

#[derive(Default)]
struct Refusals {
    since_start: u64,
    senders: Vec<Sender>,
}

struct Sender {
    key_id: Option<String>,
    address: Option<IpAddr>,
    count: u64,
    last_at: Instant,
}

impl RefusedKeys {
    pub(crate) fn add(&self, key_id: Option<&str>, address: Option<IpAddr>, now: Instant) {
        let Refusals { since_start, senders } = &mut *self.0.lock();
        *since_start += 1;
        senders.retain(|sender| now.since(sender.last_at) < QUIET_TIME);
        let is_same = |sender: &&mut Sender| sender.key_id.as_deref() == key_id && sender.address == address;
        if let Some(sender) = senders.iter_mut().find(is_same) {
            sender.count += 1;
            sender.last_at = now;
            return;
        }
        // Single calls of strangers must not push out a service that is refused again and again.
        senders.sort_by_key(|sender| std::cmp::Reverse((sender.count, sender.last_at)));
        senders.truncate(MAX_SENDERS - 1);
        senders.push(Sender {
            key_id: key_id.map(str::to_owned),
            address,
            count: 1,
            last_at: now,
        });
    }

    pub(super) fn total(&self) -> u64 {
        self.0.lock().since_start
    }

    /// The recent senders, for the report of this node.
    pub fn report(&self, now: Instant) -> Vec<RefusedKey> {
        let refusals = self.0.lock();
        let recent = refusals
            .senders
            .iter()
            .filter(|sender| now.since(sender.last_at) < QUIET_TIME);
        let message = |sender: &Sender| RefusedKey {
            key_id: sender.key_id.clone(),
            address: sender
                .address
                .map(|address| address.to_canonical().to_string())
                .unwrap_or_default(),
            count: sender.count,
        };
        recent.map(message).collect()
    }
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::{Clock as _, TestClock};

    use super::{MAX_SENDERS, QUIET_TIME, RefusedKeys};

    #[test]
    fn a_steady_sender_outlasts_strangers_until_it_is_quiet() {
        let clock = TestClock::at(0);
        let refused = RefusedKeys::default();
        for number in [0, 0].into_iter().chain(1..100) {
            refused.add(Some(&number.to_string()), None, clock.instant());
        }
        let report = refused.report(clock.instant());
        assert_eq!(
            (report.len(), report[0].key_id(), report[0].count),
            (MAX_SENDERS, "0", 2)
        );
        clock.advance(QUIET_TIME);
        assert_eq!((refused.report(clock.instant()), refused.total()), (vec![], 101));
    }
}
