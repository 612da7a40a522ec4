//! Decides logins and permissions for every interface.
//!
//! # State outside Raft
//!
//! A login must not write, so what it leaves behind is not in the Raft log. One loop copies the first four kinds
//! between the nodes; `login/copies/mod.rs` explains it. A node reads the others before it becomes ready.
//!
//! | State | Who copies it | Where it is saved | Without it |
//! |---|---|---|---|
//! | Remembered logins, owners of queues, sessions that need a source | The loop, and at once for a question that may lack one | `logins-1`, encrypted | A client without a ticket is forgotten. It loses its token's rules, also the denials |
//! | Known clients of the guess limits | The loop | `logins-1` | A device waits with strangers during an attack |
//! | Wrong passwords, limited addresses | The loop; an unlock goes to all nodes at once | Nowhere | An attacker gains guesses, and locks end |
//! | Verified passwords; grants of releases before tickets | The loop | Those of built-in users in `passwords-1`, with `hash.cache_saved` | A login costs a slow hash; an old connection loses its token's rules |
//! | Answers of backends, also late ones | No node; `purge-cache` goes to all | Nowhere | A login or a question costs a lookup |
//! | Denied logins and topics; undecided requests | The reports of the nodes, gathered in `admin/denials` | Nowhere | Operators see fewer denials |
//! | Last logins | Raft, in batches (`login/last_logins.rs`) | The store | A user looks unused for longer |
//! | The last call of each machine of a site | Each node gathers them (`admin/centre/contacts.rs`) | `sites-1` | A site looks new or silent until its next call |

mod authorize;
mod bans;
pub(crate) mod caches;
mod chain;
mod clock_jumps;
pub(crate) mod copies;
mod copy_age;
mod decider;
mod denied_topics;
mod guesses;
mod last_logins;
mod leases;
mod log;

mod login_test;
mod own_queues;
mod readmissions;
mod refusals;
mod request;
mod revocations;
mod revoked_clients;
mod saved;
mod service;
mod table_upkeep;
#[cfg(test)]
mod tests;

pub use self::authorize::{Authorization, BrokerChecks};
pub use self::caches::LoginCaches;
pub(crate) use self::leases::IssuedLease;
pub use self::log::{LoggedNames, LoginLog};
pub use self::login_test::test_login;
pub(crate) use self::own_queues::QueueUse;
pub(crate) use self::readmissions::{OUTAGE_WINDOW, Readmission, WINDOW as READMISSION_WINDOW};
pub(crate) use self::refusals::STEP as REQUEST_STEP;
pub(crate) use self::request::check_limits;
pub use self::request::{CallSpan, LoginRequest};
pub use self::revocations::{ClientRevocation, RevocationFeed, RevocationNews};
pub use self::revoked_clients::MAX_CHECKED_CLIENTS;
pub use self::saved::SavedLogins;
pub use self::service::{Explanation, LoginError, LoginResponse, LoginService};
pub use crate::permissions::DEFAULT_TABLE_BYTES;
