//! Lets only one test of a process run clusters of several nodes at a time.
//!
//! Unoptimised nodes need processor time for their heartbeats even while they are idle. On a slow machine, three clusters
//! leave none for their calls, and lose their leaders.

use std::sync::{Arc, Mutex, PoisonError, Weak};

use tokio::runtime::{Handle, Id};

use crate::wait::pause;

static CURRENT: Mutex<Weak<Turn>> = Mutex::new(Weak::new());

/// The right of one test to run clusters. The next test gets it when this test has dropped all its clusters.
#[derive(Debug)]
pub(super) struct Turn {
    /// Each test has a runtime of its own.
    test: Id,
}

impl Turn {
    /// Waits until no other test has the turn.
    pub(super) async fn take() -> Arc<Self> {
        loop {
            if let Some(turn) = Self::try_take() {
                return turn;
            }
            pause().await;
        }
    }

    fn try_take() -> Option<Arc<Self>> {
        let test = Handle::current().id();
        let mut current = CURRENT.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(turn) = current.upgrade() {
            return (turn.test == test).then_some(turn);
        }
        let turn = Arc::new(Self { test });
        *current = Arc::downgrade(&turn);
        Some(turn)
    }
}
