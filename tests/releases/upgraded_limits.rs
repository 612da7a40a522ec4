//! Sizes and features before and after an upgrade is finalised.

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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_features_for_fleets_are_refused_with_advice_until_the_upgrade_is_finalised() -> Result<()> {
    let mut node = SampleNode::with_folder("format-1").await?;
    node.start().await?;
    let database = json!({"id": "tied", "mechanism": "password_based", "backend": "built_in_database",
        "settings": {"client_id_is_username": true}});
    let changes = [
        (
            "user create tied --client-id pump --password-stdin",
            "pencil".to_owned(),
        ),
        (
            "user import -",
            "user_id,password,client_id\nimported,pencil,valve\n".to_owned(),
        ),
        ("authenticator create -f -", database.to_string()),
        ("user create generated --generate", String::new()),
        (
            "user create member --group sensors --password-stdin",
            "pencil".to_owned(),
        ),
        (
            "user create tenant --namespace acme --password-stdin",
            "pencil".to_owned(),
        ),
        (
            "user import -",
            "user_id,password,namespace\nimported,pencil,acme\n".to_owned(),
        ),
        ("user rotate tied --generate --overlap 1d", String::new()),
        ("user list --unused-for 1d", String::new()),
        ("rules set -f -", "allow all ${namespace}/#".to_owned()),
        ("rules set --group sensors -f -", "allow all a".to_owned()),
        (
            "authenticator create -f -",
            json!({"mechanism": "certificate"}).to_string(),
        ),
        ("operator create tenant --role editor --namespace acme", String::new()),
        ("ban add --username thief", String::new()),
        ("namespace delete acme", String::new()),
    ];
    let changes = changes.map(|(command, input)| (command.split(' ').collect::<Vec<_>>(), input));
    for (arguments, input) in &changes {
        let output = node.run(arguments, input).await?;
        let errors = String::from_utf8([output.stderr, output.stdout].concat())?;
        ensure!(
            !output.status.success() && errors.contains("portcullis cluster finalise"),
            "{arguments:?}: {errors}"
        );
    }
    node.succeed(&["cluster", "finalise"], "").await?;
    for (arguments, input) in &changes {
        node.succeed(arguments, input).await?;
    }
    node.cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_merges_and_warns_before_the_upgrade_is_finalised() -> Result<()> {
    for format in ["format-1", "format-2"] {
        let mut node = SampleNode::with_folder(format).await?;
        node.start().await?;
        node.succeed(&["user", "create", "stolen", "--disabled", "--password-stdin"], "one")
            .await?;
        let file = "user_id,password\nstolen,two\n";
        node.succeed(&["user", "import", "-", "--on-conflict", "merge"], file)
            .await?;
        // The replacement can enable the user only if the merge has left it disabled.
        let warnings = String::from_utf8(node.run(&["user", "import", "-"], file).await?.stderr)?;
        ensure!(warnings.contains("1 enabled again"), "{format}: {warnings}");
        node.cluster.passed()?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dry_run_of_apply_refuses_a_setting_that_needs_a_newer_cluster_version() -> Result<()> {
    let mut node = SampleNode::with_folder("format-2").await?;
    node.start().await?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("settings.yaml").display().to_string();
    let dry_run = ["apply", "-f", file.as_str(), "--dry-run"];
    let has_difference = Some(2);

    std::fs::write(&file, "settings:\n  session_idle: 17m\n  exempt_networks: []\n")?;
    ensure!(node.run(&dry_run, "").await?.status.code() == has_difference);

    std::fs::write(&file, "settings:\n  exempt_networks: [10.0.0.0/8]\n")?;
    let refused = node.run(&dry_run, "").await?;
    let errors = String::from_utf8(refused.stderr)?;
    ensure!(
        refused.status.code() == Some(1) && errors.contains("portcullis cluster finalise"),
        "{errors}"
    );

    node.succeed(&["cluster", "finalise"], "").await?;
    ensure!(node.run(&dry_run, "").await?.status.code() == has_difference);
    node.cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rule_sources_and_new_identities_are_refused_until_the_upgrade_is_finalised() -> Result<()> {
    let mut node = SampleNode::with_folder("format-2").await?;
    node.start().await?;
    let create = ["authenticator", "create", "--no-test", "-f", "-"];
    let entries = [
        json!({"mechanism": "rules", "backend": "list", "blocks": [{"rules": ["deny all x"]}]}),
        json!({"mechanism": "anonymous"}),
        json!({"id": "claims", "mechanism": "jwt", "algorithm": "hmac-based", "secret": "s".repeat(32), "groups_claim": "roles"}),
    ];
    for entry in &entries {
        let errors = String::from_utf8(node.run(&create, &entry.to_string()).await?.stderr)?;
        ensure!(errors.contains("portcullis cluster finalise"), "{entry}: {errors}");
    }
    node.succeed(&["cluster", "finalise"], "").await?;
    for entry in &entries {
        node.succeed(&create, &entry.to_string()).await?;
    }
    node.cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_way_stores_a_rule_that_older_nodes_would_ignore() -> Result<()> {
    let mut node = SampleNode::with_folder("format-2").await?;
    node.start().await?;
    let folder = tempfile::tempdir()?;
    let apply = |name: &str, text: &str| {
        let file = folder.path().join(name);
        std::fs::write(&file, text).unwrap();
        format!("apply --overwrite -f {}", file.display())
    };
    for (command, input) in [
        ("rules set --group shop -f -", "deny all $vhost//"),
        ("user import -", "user_id,password,acl\nshop,pencil,deny all $vhost//\n"),
        (&apply("chain.yaml", "rules: [deny all $vhost//]"), ""),
        (&apply("group.yaml", "groups: {shop: [deny all $vhost//]}"), ""),
    ] {
        let output = node.run(&command.split(' ').collect::<Vec<_>>(), input).await?;
        let errors = String::from_utf8([output.stderr, output.stdout].concat())?;
        ensure!(
            !output.status.success() && errors.contains("finalise`"),
            "{command}: {errors}"
        );
    }
    node.cluster.passed()
}
