//! Knows who a connected client is, whether it is cut off, and which rules it has.
//!
//! A login yields a [`Client`]. A later question finds it again by its ticket, or else by its names (`find.rs`). Then `cut_off.rs` and
//! `rules.rs` decide, from that client and the store alone.

mod assumed;
mod client;
mod client_ids;
mod cut_off;
mod find;
mod forgotten;
mod key;
mod lease;
mod least;
mod memory;
mod proof;
mod question;
mod queue_owners;
mod released;
mod remembered;
mod removals;
mod rules;
mod table;
mod ticket;

pub(crate) use self::assumed::{assumed_rules_of_user, assumed_rules_without_user, rules_of_remembered_login};
pub(crate) use self::client::{AllowedLogin, StoreView};
pub use self::client::{Client, Source};
pub(crate) use self::client_ids::{Separator, Tenant};
pub(crate) use self::cut_off::{ban_of, is_in_deleted_namespace, sent_names};
pub(crate) use self::key::{LoginKey, Purpose};
pub(crate) use self::lease::Lease;
pub use self::least::{Basis, ClientPermissions};
pub(crate) use self::memory::{AddedLogin, LoginMemory, NewLogin};
pub(crate) use self::question::Question;
pub use self::question::{Asker, LaterQuestions, PastLogin};
pub(crate) use self::queue_owners::{QueueClaim, QueueOwner, ServerNamedQueue, expects_queues_without_owner};
pub(crate) use self::rules::rules_at_login;
#[cfg(test)]
pub(crate) use self::table::LoginTable;
