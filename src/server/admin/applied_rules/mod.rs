//! Shows operators which rules a client has, and which of them decides about a topic. No password is needed, and nothing is recorded.

mod check;
mod groups;
mod nearest;
mod rows;
pub(crate) mod service;
mod topic;

pub use self::check::{AppliedRules, CheckedClient};
pub use self::groups::ClientGroup;
pub use self::nearest::NearestRule;
pub use self::rows::{AppliedRule, RuleContent};
pub use self::topic::{TopicPart, topic_parts};
