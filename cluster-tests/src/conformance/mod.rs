//! Tests that every backend with password hashes must pass, with a real server and a real node.
//!
//! The test file of a backend starts its server (see [`crate::servers`]) and calls the functions of this module.

mod hashes;
mod injection;
mod outages;
mod rows;
mod server;
mod test_node;

use std::path::Path;

use anyhow::Result;

pub use self::injection::{hostile_names_match_no_other_user, hostile_texts, no_client_makes_it_fail};
pub use self::outages::tls_verifies_authority_and_host_name;
use self::outages::{
    a_frozen_server_delays_logins_by_its_timeout_at_most, an_incomplete_response_is_a_failure,
    logins_recover_after_a_server_crash, wrong_credentials_are_reported_without_the_secret,
};
pub use self::rows::{Expected, Row, check_conformance_table, run};
pub use self::server::{Server, User};
pub use self::test_node::{TestNode, TestedAuthenticator, merge};

/// Runs all checks that need only a server and one node.
pub async fn check_backend(binary: impl AsRef<Path>, server: &mut impl Server) -> Result<()> {
    let node = TestNode::start(binary).await?;
    check_conformance_table(&node, server).await?;
    hostile_names_match_no_other_user(&node, server).await?;
    wrong_credentials_are_reported_without_the_secret(&node, server).await?;
    logins_recover_after_a_server_crash(&node, server).await?;
    a_frozen_server_delays_logins_by_its_timeout_at_most(&node, server).await?;
    an_incomplete_response_is_a_failure(&node, server).await?;
    node.passed()
}
