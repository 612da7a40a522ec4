//! The tasks that change stored data without an operator.

mod bootstrap;
mod expired_bans;
mod rehash;

pub use self::bootstrap::Bootstrapper;
pub use self::expired_bans::keep_removing_expired_bans;
pub use self::rehash::{RehashQueue, RehashWorker, rehash_queue};
