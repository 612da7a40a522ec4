//! How logins are decided.

pub(crate) mod authenticators;
pub(crate) mod certificates;
pub(crate) mod chains;
pub(crate) mod client_ids;
pub(crate) mod credential_cache;
pub(crate) mod guesses;
pub(crate) mod linearizable;
pub(crate) mod overload;
pub(crate) mod preconditions;
pub(crate) mod rehash;
pub(crate) mod scram_clients;
pub(crate) mod scram_keys;
pub(crate) mod tickets;
pub(crate) mod tokens;
