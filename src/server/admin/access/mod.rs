//! Who may do what: the table of operations, and the checked call that each operation takes.

mod call;
mod policy;
mod table;
mod target;

pub use self::call::Call;
pub use self::policy::{AccessError, Operation, Policy};
#[cfg(test)]
pub(crate) use self::table::OPERATIONS;
pub use self::table::op;
pub use self::target::{ChainName, Listener, Target, WholeCluster};
