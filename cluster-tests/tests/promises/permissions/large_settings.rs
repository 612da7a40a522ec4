//! The largest chains of rules, and settings with many certificates.

use anyhow::{Context as _, Result, ensure};
use cluster_tests::authority::{Authority, rsa_authorities};
use cluster_tests::calls::{
    create_authenticator, create_user, faulty_fields, login, message, take_snapshot, update_authenticator,
};
use cluster_tests::jwks_server::{JwksResponse, JwksServer};
use cluster_tests::token_fixtures::TokenFixtures;
use cluster_tests::{Cluster, Options, node_binary, wait_for};
use portcullis::wire::pb::v1;
use serde_json::json;

use crate::command_line::cli::{ask, succeed};

fn rules(count: usize) -> Vec<String> {
    let rule = |at| format!("allow publish factories/{at}/lines/assembly/machines/${{username}}/telemetry/#");
    (0..count).map(rule).collect()
}

/// Sends the command to a follower, which must forward it. Returns its errors.
async fn send(cluster: &Cluster, arguments: &[&str], input: &str) -> Result<Option<String>> {
    let output = ask(cluster, cluster.follower().await?, arguments, input).await?;
    Ok((!output.status.success()).then(|| String::from_utf8_lossy(&output.stderr).into_owned()))
}

async fn versions(cluster: &Cluster, id: &str, part: &str) -> Result<Vec<v1::ObjectVersion>> {
    let request: v1::ListVersionsRequest = message(json!({"id": id, "part": part}))?;
    let found = cluster
        .patient_client(1)
        .await?
        .authenticators()
        .list_versions(request)
        .await?;
    Ok(found.into_inner().versions)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thousand_rules_and_fifty_certificates_work_have_versions_and_survive_a_restart() -> Result<()> {
    let mut cluster = Options::new(node_binary!(), 3).with_steady_leader().start().await?;
    let (fixtures, authority) = (TokenFixtures::stored()?, Authority::new("the issuer's authority")?);
    let keys = JwksResponse::Set(fixtures.set(&["rsa"])?, "1");
    let issuer = JwksServer::start_with_tls(keys, authority.acceptor("127.0.0.1", None)?).await?;
    create_user(&cluster.patient_client(1).await?, "ada", "lovelace").await?;
    store_rules(&cluster).await?;
    store_certificates(&cluster, &issuer, &authority).await?;
    check_every_node(&cluster, fixtures.token("RS256")?).await?;
    succeed(&cluster, &["audit", "verify"]).await?;

    // Node 1 starts from its state, node 2 from a snapshot, and node 3 from the log.
    take_snapshot(&cluster.patient_client(2).await?).await?;
    for id in cluster.ids() {
        cluster.node_mut(id)?.kill().await?;
    }
    for id in [2, 3] {
        std::fs::remove_dir_all(cluster.node(id)?.state_dir())?;
    }
    cluster.start_all()?;
    cluster.ready().await?;
    check_every_node(&cluster, fixtures.token("RS256")?).await?;
    cluster.agree().await?;
    assert_eq!(versions(&cluster, "", "CHAIN_PART_RULES").await?.len(), 3);
    assert_eq!(versions(&cluster, "tokens", "CHAIN_PART_AUTHENTICATOR").await?.len(), 4);
    cluster.passed()
}

async fn store_rules(cluster: &Cluster) -> Result<()> {
    let (set, mut lines) = (["rules", "set", "-f", "-"], rules(1000));
    assert_eq!(send(cluster, &set, &lines.join("\n")).await?, None);
    let listed = succeed(cluster, &["rules", "get"]).await?;
    assert_eq!(listed.matches("/telemetry/#").count(), 1000);
    let refused = send(cluster, &set, &rules(1001).join("\n")).await?.unwrap_or_default();
    ensure!(refused.contains("has 1001 rules, but the limit is 1000"), "{refused}");

    lines[999] = "deny all #".to_owned();
    assert_eq!(send(cluster, &set, &lines.join("\n")).await?, None);
    let first = versions(cluster, "", "CHAIN_PART_RULES").await?[1].revision.to_string();
    let changes = succeed(cluster, &["rules", "diff", &first]).await?;
    ensure!(changes.contains("(999 unchanged); deny all #"), "{changes}");
    succeed(cluster, &["rules", "restore", &first]).await.map(drop)
}

async fn store_certificates(cluster: &Cluster, issuer: &JwksServer, authority: &Authority) -> Result<()> {
    let client = cluster.patient_client(cluster.follower().await?).await?;
    let others = rsa_authorities(50)?;
    let tokens = |pem: &str| {
        let settings = json!({"use_jwks": true, "endpoint": issuer.url(), "ssl": {"cacertfile": pem}});
        json!({"id": "tokens", "mechanism": "jwt", "settings": settings})
    };
    create_authenticator(&client, tokens(&others)).await?;
    // The server's authority is the last one.
    let trusting = tokens(&format!("{others}{}", authority.certificate)).to_string();
    let update = ["authenticator", "update", "tokens", "-f", "-"];
    assert_eq!(send(cluster, &update, &trusting).await?, None);
    let shown = succeed(cluster, &["authenticator", "get", "tokens"]).await?;
    assert_eq!(shown.matches("BEGIN CERTIFICATE").count(), 51, "{shown:.2000}");
    let newest = versions(cluster, "tokens", "CHAIN_PART_AUTHENTICATOR").await?.remove(0);
    let added = format!("(50 unchanged)\n{}", authority.certificate.trim_end());
    assert_eq!(newest.differences[0].after, added);

    let refused = update_authenticator(&client, tokens(&others.repeat(3)), &["settings"]).await;
    let refused: tonic::Status = refused.err().context("150 certificates were accepted")?.downcast()?;
    assert_eq!(faulty_fields(&refused), ["settings"]);
    ensure!(refused.message().contains("the limit is 256 KiB"), "{refused}");

    update_authenticator(&client, tokens(&others), &["settings"]).await?;
    let restore = ["authenticator", "restore", "tokens", &newest.revision.to_string()];
    succeed(cluster, &restore).await.map(drop)
}

/// Only the last rule allows the topic, and only the last certificate makes the key set available.
async fn check_every_node(cluster: &Cluster, token: &str) -> Result<()> {
    let topic = "factories/999/lines/assembly/machines/ada/telemetry/heat";
    let request: v1::AuthorizeRequest =
        message(json!({"username": "ada", "accesses": [{"action": "PUBLISH", "topic": topic}]}))?;
    for id in cluster.ids() {
        let client = cluster.patient_client(id).await?;
        wait_for("the last rule and the last certificate", async || {
            let permissions = client
                .login()
                .authorize(request.clone())
                .await?
                .into_inner()
                .permissions;
            ensure!(permissions[0].decision() == v1::Decision::Allow, "{permissions:?}");
            let response = login(&client, "any", token).await?;
            ensure!(response.decision() == v1::Decision::Allow, "{response:?}");
            Ok(Some(()))
        })
        .await?;
    }
    Ok(())
}
