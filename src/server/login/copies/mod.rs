//! Copies the state outside Raft between the nodes: remembered logins, verified passwords, guesses, and the grants of old releases.
//!
//! A node asks each other node once a second for a page of what is new there (`rounds.rs`), whoever has written it. So an entry
//! reaches every node that has some path to it. To get each entry only once, the request names the processes that the node reads
//! directly, and the page leaves their entries out. When such a process stops answering, the node reads the others again from the
//! point at which it last had all of its entries (`progress.rs`).
//!
//! The size of a page follows the speed of its link (`pace.rs`). A question that may lack a new login does not wait for the next
//! round, but it asks only the nodes that can help in time (`urgent.rs`).

pub(crate) mod links;
mod pace;
mod pages;
mod peers;
mod progress;
mod rounds;
mod urgent;

pub(super) use self::links::ClusterLinks;
#[cfg(test)]
pub(super) use self::links::{Links, PageRequest};
pub(super) use self::peers::Peers;
