//! Tests of logins and later questions about topics. They use the real store and authenticators, but no cluster.

mod credentials;
mod fleet;
mod guesses;
mod leases;
mod model;
mod node;
mod remembering;
mod table;
