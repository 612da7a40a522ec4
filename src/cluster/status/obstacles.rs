//! Why this node has not become a full member, for its readiness and its report.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::error::ClusterError;
use crate::handle::Cluster;

/// The steps that a node repeats until they succeed, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Step {
    /// The initial nodes find each other.
    Form,
    /// A member of an existing cluster admits this node.
    Join,
    /// The leader learns the address and the key of this node.
    Announce,
    FirstAdmin,
    Vote,
}

/// The last error of each step.
#[derive(Default)]
pub(crate) struct Obstacles {
    by_step: Mutex<BTreeMap<Step, String>>,
}

impl Obstacles {
    /// Returns whether the error is new, and so worth a line in the log.
    pub(crate) fn set(&self, step: Step, error: &str) -> bool {
        self.by_step.lock().insert(step, error.to_owned()).as_deref() != Some(error)
    }

    pub(crate) fn clear(&self, step: Step) {
        self.by_step.lock().remove(&step);
    }

    /// The error of a node that belongs to no cluster.
    pub(crate) fn without_cluster(&self) -> ClusterError {
        let by_step = self.by_step.lock();
        if let Some(error) = by_step.get(&Step::Join) {
            return ClusterError::NotReady(format!("it has not joined its cluster: {error}"));
        }
        match by_step.get(&Step::Form) {
            Some(error) => ClusterError::NotFormed(error.clone()),
            None => ClusterError::NotInitialized,
        }
    }

    /// The first step that fails, with its error.
    pub(crate) fn first(&self) -> Option<String> {
        let by_step = self.by_step.lock();
        let (step, error) = by_step.first_key_value()?;
        let problem = match step {
            Step::Form => "it cannot form its cluster",
            Step::Join => "it cannot join its cluster",
            Step::Announce => "it cannot announce its address or its certificate",
            Step::FirstAdmin => "it cannot create the first admin",
            Step::Vote => "it does not get its vote",
        };
        Some(format!("{problem}: {error}"))
    }
}

impl Cluster {
    /// Whether this node knows an operator, whose key a caller could send.
    pub fn has_admin(&self) -> bool {
        self.inner.store.has_operators()
    }

    /// Shows why the founder has not created the first admin; `None` when it has.
    pub fn set_first_admin_error(&self, error: Option<&str>) {
        let obstacles = &self.inner.obstacles;
        if let Some(error) = error {
            obstacles.set(Step::FirstAdmin, error);
        } else {
            obstacles.clear(Step::FirstAdmin);
        }
    }
}
