//! Sends each call to a node that can answer it.
//!
//! With several endpoints, a task checks the health of each node every second (`nodes.rs`). A call goes to the first node with a
//! quorum that has not failed lately. It moves to the next one if that node refuses it, falls silent, or cannot decide
//! (`attempt.rs`). When all have refused, as during an election, the call waits and begins again until its deadline (`call.rs`).
//! A call that a node may have executed is repeated only if that is harmless, or with the same request ID.

mod attempt;
mod call;
mod nodes;
mod own_writes;
#[cfg(test)]
mod tests;

pub use self::call::Failover;
pub(super) use self::call::Shared;
pub(super) use self::nodes::Nodes;
pub(super) use self::own_writes::OwnWrites;
