//! The way of a write to the leader, and what the leader does with it.

pub(crate) mod best_leader;
pub(crate) mod bulk_writes;
pub(crate) mod disk_space;
pub(crate) mod forward;
pub(crate) mod leader;
pub(crate) mod learners;
pub(crate) mod next_leader;
