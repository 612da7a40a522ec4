//! Decides which nodes may call this one.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_client::pb::peer::v1::Caller;
use portcullis_model::auth::{Clock, Instant};

/// A refused call is logged at most this often.
const LOG_INTERVAL: Duration = Duration::from_secs(30);
/// A refused call explains why this node is not ready for this time.
const RECENT: Duration = Duration::from_secs(60);

/// A call has this in place of a node id or an incarnation that its sender does not know.
const ANY: u64 = 0;

/// This node, as a call must address it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Callee<'a> {
    /// Empty until the node belongs to a cluster.
    pub(crate) cluster_id: &'a str,
    pub(crate) id: u64,
    pub(crate) incarnation: u64,
}

impl Callee<'_> {
    /// Checks that a call is meant for this node.
    pub(crate) fn check_target(self, id: u64, incarnation: u64) -> Result<(), String> {
        if id != ANY && id != self.id {
            return Err(format!(
                "the call is meant for node {id}, but node {} has this address",
                self.id
            ));
        }
        if incarnation != ANY && incarnation != self.incarnation {
            return Err(wiped(self.id));
        }
        Ok(())
    }

    /// Checks that a call is meant for this node and comes from its cluster.
    pub(crate) fn check_call(self, caller: &Caller) -> Result<(), String> {
        // The target is checked first: a wiped node belongs to no cluster, but the reason to report is that it was wiped.
        self.check_target(caller.to_id, caller.to_incarnation)?;
        if self.cluster_id.is_empty() {
            return Err(format!("node {} belongs to no cluster yet", self.id));
        }
        match caller.cluster_id.as_str() {
            id if id == self.cluster_id => Ok(()),
            "" => Err(format!(
                "the caller, node {}, belongs to no cluster yet",
                caller.from_id
            )),
            _ => Err(format!(
                "the caller, node {}, belongs to another cluster",
                caller.from_id
            )),
        }
    }
}

/// Checks that the caller was neither removed nor wiped. `member_incarnation` is what the membership has for its id.
/// The key has already identified the caller, so it may leave its incarnation out.
pub(crate) fn check_sender(caller: &Caller, is_removed: bool, member_incarnation: Option<u64>) -> Result<(), String> {
    let id = caller.from_id;
    if is_removed {
        Err(format!("node {id} was removed; its id is never accepted again"))
    } else if member_incarnation.is_some_and(|incarnation| ![ANY, incarnation].contains(&caller.from_incarnation)) {
        Err(wiped(id))
    } else {
        Ok(())
    }
}

fn wiped(id: u64) -> String {
    format!(
        "node {id} lost its data and came back under its old id; remove it, empty its data folder except `secrets`, and let it join again"
    )
}

/// The last refused call, of this node or to it. Only an operator can repair the cause.
pub(crate) struct LastRefusal {
    clock: Arc<dyn Clock>,
    last: Mutex<Option<RefusedCall>>,
}

struct RefusedCall {
    at: Instant,
    why: String,
}

impl LastRefusal {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            last: Mutex::default(),
        }
    }

    /// Logs the refusal, unless another one was logged a moment ago.
    pub(crate) fn record(&self, why: &str) {
        let now = self.clock.instant();
        let mut last = self.last.lock();
        if last.as_ref().is_some_and(|last| now.since(last.at) < LOG_INTERVAL) {
            return;
        }
        tracing::error!(why, "call between nodes refused");
        *last = Some(RefusedCall {
            at: now,
            why: why.to_owned(),
        });
    }

    /// Adds a recent refusal to the reason why this node is not ready.
    pub(crate) fn explain(&self, reason: &str) -> String {
        let last = self.last.lock();
        match last.as_ref() {
            Some(RefusedCall { at, why }) if self.clock.instant().since(*at) < RECENT => format!("{reason} ({why})"),
            _ => reason.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use portcullis_model::auth::TestClock;

    use super::{Callee, Caller, LastRefusal, check_sender};

    fn caller() -> Caller {
        Caller {
            cluster_id: "ours".into(),
            from_id: 2,
            from_incarnation: 20,
            from_process: 0,
            to_id: 1,
            to_incarnation: 10,
        }
    }

    fn assert_refusal(result: Result<(), String>, expected: Option<&str>) {
        match (&result, expected) {
            (Ok(()), None) => {}
            (Err(why), Some(part)) if why.contains(part) => {}
            _ => panic!("{result:?} instead of {expected:?}"),
        }
    }

    #[test]
    fn a_call_must_come_from_the_same_cluster_and_name_this_node_and_incarnation() {
        let node = Callee {
            cluster_id: "ours",
            id: 1,
            incarnation: 10,
        };
        let without_cluster = Callee { cluster_id: "", ..node };
        let from = |cluster: &str| Caller {
            cluster_id: cluster.into(),
            ..caller()
        };
        let to = |to_id, to_incarnation| Caller {
            to_id,
            to_incarnation,
            ..caller()
        };
        for (node, caller, expected) in [
            (node, caller(), None),
            (node, to(0, 0), None),
            (node, to(3, 10), Some("meant for node 3")),
            (node, to(1, 11), Some("node 1 lost its data")),
            (without_cluster, to(1, 11), Some("node 1 lost its data")),
            (without_cluster, caller(), Some("node 1 belongs to no cluster")),
            (without_cluster, from(""), Some("node 1 belongs to no cluster")),
            (node, from(""), Some("node 2, belongs to no cluster")),
            (node, from("theirs"), Some("another cluster")),
        ] {
            assert_refusal(node.check_call(&caller), expected);
        }
    }

    #[test]
    fn removed_and_wiped_nodes_are_refused_for_that_reason() {
        assert_refusal(check_sender(&caller(), false, Some(20)), None);
        assert_refusal(check_sender(&caller(), false, None), None);
        assert_refusal(check_sender(&caller(), false, Some(21)), Some("node 2 lost its data"));
        assert_refusal(check_sender(&caller(), true, None), Some("node 2 was removed"));
    }

    #[test]
    fn a_recent_refusal_explains_why_the_node_is_not_ready() {
        let clock = Arc::new(TestClock::at(1));
        let refusal = LastRefusal::new(Arc::<TestClock>::clone(&clock));
        assert_eq!(refusal.explain("not ready"), "not ready");
        refusal.record("removed");
        assert_eq!(refusal.explain("not ready"), "not ready (removed)");
        clock.advance(Duration::from_secs(61));
        assert_eq!(refusal.explain("not ready"), "not ready");
    }
}
