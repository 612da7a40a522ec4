//! Keeps a copy of a running node, such as a cloned virtual machine, out of its cluster.
//!
//! A copy has the id and the key of its original, so each process also draws a number. The process that answers at the address in
//! the membership is the node. If no process answers there, the node has restarted or moved, and the caller takes its place.
//!
//! Each member refuses the calls of a copy by itself (`callers.rs`). The copy asks whether it is one, so that it can say why it
//! serves nothing, and so that it stays out when the original stops (`own_process.rs`).

mod callers;
mod own_process;

pub(super) use self::callers::KnownProcesses;
pub use self::own_process::Original;
pub(super) use self::own_process::{OwnProcess, keep_asking};
