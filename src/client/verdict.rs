//! The verdict on a node, and the words in which every interface says it.

use std::fmt;

use portcullis_model::auth::Timestamp;

use crate::pb::timestamp;
use crate::pb::v1::node_verdict::State;
use crate::pb::v1::{Node, NodeVerdict};

impl NodeVerdict {
    pub fn serving() -> Self {
        Self::new(State::Serving, String::new())
    }

    pub fn stale(reason: String, until: Timestamp) -> Self {
        Self {
            until: Some(timestamp(until)),
            ..Self::new(State::Stale, reason)
        }
    }

    pub fn not_serving(reason: String) -> Self {
        Self::new(State::NotServing, reason)
    }

    pub fn unknown(reason: String) -> Self {
        Self::new(State::Unknown, reason)
    }

    pub(crate) fn new(state: State, reason: String) -> Self {
        Self {
            state: state.into(),
            reason,
            until: None,
        }
    }

    pub fn is_serving(&self) -> bool {
        self.state() == State::Serving
    }
}

/// A sentence without its subject, which is the node.
impl fmt::Display for NodeVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reason = &self.reason;
        let until = self.until.map(|time| jiff::Timestamp::from_second(time.seconds));
        match (self.state(), until) {
            (State::Serving, _) => write!(f, "serves"),
            (State::Stale, Some(Ok(until))) => write!(f, "answers logins from old data until {until}: {reason}"),
            (State::Stale, _) => write!(f, "answers logins from old data: {reason}"),
            (State::NotServing, _) => write!(f, "is not ready: {reason}"),
            (State::Unknown | State::Unspecified, _) => write!(f, "is unknown from here: {reason}"),
        }
    }
}

impl Node {
    /// The field `verdict`, or what a responding node of an older release says instead.
    pub fn verdict(&self) -> NodeVerdict {
        match &self.verdict {
            Some(verdict) => verdict.clone(),
            None if !self.answered => NodeVerdict::unknown(self.error.clone()),
            None => NodeVerdict::of_older_release((!self.ready).then_some(&self.error), self.has_quorum),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stale_node_names_the_end_of_its_logins() {
        let verdict = NodeVerdict::stale("it has no quorum".to_owned(), Timestamp(300_500));
        assert_eq!(
            verdict.to_string(),
            "answers logins from old data until 1970-01-01T00:05:00Z: it has no quorum"
        );
    }

    #[test]
    fn the_fields_of_an_older_release_give_a_verdict() {
        let state = |answered, ready, has_quorum| {
            let node = Node {
                answered,
                ready,
                has_quorum,
                ..Node::default()
            };
            node.verdict().state()
        };
        assert_eq!(state(true, true, Some(true)), State::Serving);
        assert_eq!(state(true, true, None), State::Serving);
        assert_eq!(state(true, true, Some(false)), State::Stale);
        assert_eq!(state(true, false, Some(true)), State::NotServing);
        assert_eq!(state(false, false, None), State::Unknown);
    }
}
