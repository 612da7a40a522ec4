//! The sizes of rules and settings before and after an upgrade is finalised.

use anyhow::{Result, ensure};
use cluster_tests::authority::rsa_authorities;
use cluster_tests::jwks_server::{JwksResponse, JwksServer};
use cluster_tests::token_fixtures::TokenFixtures;
use serde_json::json;

use crate::sample::SampleNode;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_rules_and_settings_are_refused_with_advice_until_the_upgrade_is_finalised() -> Result<()> {
    let mut node = SampleNode::with_folder("format-1").await?;
    node.start().await?;
    let rules: Vec<_> = (0..1000).map(|at| format!("allow all devices/{at}/#")).collect();
    let issuer = JwksServer::start(JwksResponse::Set(TokenFixtures::stored()?.set(&["rsa"])?, "1")).await?;
    let settings = json!({"use_jwks": true, "endpoint": issuer.url(), "ssl": {"cacertfile": rsa_authorities(50)?}});
    let authenticator = json!({"id": "large", "mechanism": "jwt", "settings": settings});
    let changes = [
        (["rules", "set", "-f", "-"], rules.join("\n")),
        (["authenticator", "create", "-f", "-"], authenticator.to_string()),
    ];
    for (arguments, input) in &changes {
        let errors = String::from_utf8(node.run(arguments, input).await?.stderr)?;
        let advice = "the limit is 16384 until the upgrade is finalised: run `portcullis cluster finalise`";
        ensure!(errors.contains(advice), "{arguments:?}: {errors}");
    }
    node.succeed(&["cluster", "finalise"], "").await?;
    for (arguments, input) in &changes {
        node.succeed(arguments, input).await?;
    }
    node.cluster.passed()
}
