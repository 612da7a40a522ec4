//! LDAP without an account for searching, and with names that no entry can have.

use anyhow::Result;
use cluster_tests::conformance::{TestNode, merge, no_client_makes_it_fail};
use cluster_tests::node_binary;
use cluster_tests::servers::OpenLdap;
use cluster_tests::servers::openldap::{READER, READER_PASSWORD};
use portcullis::wire::pb::v1::Verdict;
use serde_json::json;

const PEOPLE: &str = include_str!("../../../data/people.ldif");

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_name_or_password_makes_a_directory_fail() -> Result<()> {
    let server = OpenLdap::start_plain(PEOPLE).await?;
    let node = TestNode::start(node_binary!()).await?;
    for changes in [
        json!({}),
        json!({"method": {"type": "bind"}}),
        json!({"base_dn": "uid=${username},ou=people,dc=test", "filter": "(objectClass=*)"}),
        json!({"base_dn": "dc=${username},dc=test"}),
    ] {
        let mut settings = json!({
            "server": server.address().to_string(), "username": READER, "password": READER_PASSWORD,
            "base_dn": "ou=people,dc=test", "filter": "(uid=${username})",
        });
        merge(&mut settings, changes);
        let authenticator = node.create("ldap", settings, json!({})).await?;
        no_client_makes_it_fail(&node, &authenticator, "ssha").await?;
    }
    node.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_that_everybody_may_search_needs_no_account() -> Result<()> {
    let server = OpenLdap::start_plain(PEOPLE).await?;
    let node = TestNode::start(node_binary!()).await?;
    let mut settings = json!({
        "server": server.address().to_string(), "base_dn": "ou=people,dc=test", "filter": "(uid=${username})", "method": {"type": "bind"},
    });
    let authenticator = node.create("ldap", settings.clone(), json!({})).await?;
    node.wait_for_verdict(&authenticator, ("ssha", "lovelace"), Verdict::Allowed)
        .await?;
    for password in ["wrong", ""] {
        assert_ne!(
            node.step(&authenticator, "ssha", password).await?.verdict(),
            Verdict::Allowed
        );
    }
    settings["username"] = READER.into();
    assert!(
        node.create("ldap", settings, json!({})).await.is_err(),
        "a user needs its password"
    );
    node.passed()
}
