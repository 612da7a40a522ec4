//! Converts what the nodes of earlier releases say into the messages of this one.

use crate::pb::v1::NodeVerdict;
use crate::pb::v1::node_verdict::State;

impl NodeVerdict {
    /// Release 0.5.0 sends no verdict. It says only why a node is not ready, and whether it has a quorum.
    pub fn of_older_release(not_ready: Option<&str>, has_quorum: Option<bool>) -> Self {
        match not_ready {
            Some(reason) => Self::not_serving(reason.to_owned()),
            None if has_quorum == Some(false) => Self::new(State::Stale, "it has no quorum".to_owned()),
            None => Self::serving(),
        }
    }
}
