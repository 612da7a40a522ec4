//! Tests of backends with real servers.

mod ldap;
mod ldap_clients;
mod mongodb;
mod mysql;
mod pgbouncer;
mod postgresql;
mod redis;
mod sql;

use anyhow::{Context as _, Result};
use cluster_tests::calls::message;
use cluster_tests::conformance::merge;
use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use serde_json::{Value, json};

/// Settings for plain stored passwords. `more` overrides them.
fn plain_passwords(more: Value) -> Value {
    let mut settings = json!({"password_hash_algorithm": {"name": "plain", "salt_position": "disable"}});
    merge(&mut settings, more);
    settings
}

/// Tests settings as `authenticator create` does. Returns the error, which is empty if the test passes.
async fn test_error(client: &Client, backend: &str, mut settings: Value, more: Value) -> Result<String> {
    merge(&mut settings, more);
    let authenticator =
        json!({"chain": "tested", "mechanism": "password_based", "backend": backend, "settings": settings});
    let request: v1::TestAuthenticatorRequest = message(json!({ "authenticator": authenticator }))?;
    let tested = client.authenticators().test(request).await?.into_inner();
    Ok(tested.nodes.first().context("no node has tested it")?.error.clone())
}
