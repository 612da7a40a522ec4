//! The event of a running call. The interface starts it, and the operations of the call add what they learn.

use std::cell::RefCell;
use std::sync::Arc;

use portcullis_model::auth::Instant;
use portcullis_store::Origin;

use super::log::AuditLog;
use super::{AuditEvent, AuditOutcome};

/// How the calls of a method are recorded. Denied calls always are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuditClass {
    /// Logins, health checks and views of pages.
    Unrecorded,
    /// Lists of events show successful reads only on request.
    Read,
    Change,
    /// Exports, tests and reads about operators. Raft does not record them, so they can be refused while the files cannot be written.
    Sensitive,
}

tokio::task_local! {
    static CALL: RefCell<RunningCall>;
}

/// Records the event when it is dropped, so that a caller cannot avoid that by disconnecting.
struct RunningCall {
    log: Arc<AuditLog>,
    class: AuditClass,
    /// Each poll of a call moves this twice, so it is a box.
    event: Box<AuditEvent>,
    started: Instant,
}

impl Drop for RunningCall {
    fn drop(&mut self) {
        let event = &mut *self.event;
        if event.outcome.is_empty() {
            event.outcome = AuditOutcome::Cancelled.into();
        }
        let outcome = AuditOutcome::of(event);
        event.routine = self.class == AuditClass::Read && outcome == Some(AuditOutcome::Ok);
        event.duration = Some(self.log.clock.instant().since(self.started).into());
        if self.class != AuditClass::Unrecorded || outcome == Some(AuditOutcome::Denied) {
            self.log.record(std::mem::take(event));
        }
    }
}

impl AuditLog {
    /// Runs a call and records its event. The call sets the outcome with [`annotate`].
    pub fn record_call<F: Future>(
        self: &Arc<Self>,
        class: AuditClass,
        event: Box<AuditEvent>,
        call: F,
    ) -> impl Future<Output = F::Output> + use<F> {
        let running = RunningCall {
            log: Arc::clone(self),
            class,
            event,
            started: self.clock.instant(),
        };
        CALL.scope(RefCell::new(running), call)
    }
}

/// Changes the event of the running call. Does nothing in background tasks.
pub fn annotate(change: impl FnOnce(&mut AuditEvent)) {
    let _in_background = CALL.try_with(|call| change(&mut call.borrow_mut().event));
}

/// Where the running call comes from.
pub fn origin() -> Origin {
    let origin = CALL.try_with(|call| {
        let RunningCall { log, event, .. } = &*call.borrow();
        Origin {
            node: log.node,
            address: event.address.clone(),
            interface: event.interface.clone(),
        }
    });
    origin.unwrap_or_default()
}
