//! Who may do what: the table of operations, and the checked call that each operation takes.

pub(super) mod call;
pub(super) mod caller;
pub(super) mod policy;
mod table;
pub(super) mod target;
pub(super) mod twins;

pub use self::call::Call;
pub use self::policy::{AccessError, Operation, Policy};
#[cfg(test)]
pub(crate) use self::table::OPERATIONS;
pub use self::table::op;
pub use self::target::{ChainName, Listener, Target, WholeCluster};
