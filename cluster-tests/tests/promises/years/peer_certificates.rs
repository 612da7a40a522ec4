//! The certificates between nodes expire, and are renewed too late.

use anyhow::Result;
use cluster_tests::authority::Authority;
use cluster_tests::calls::join_token;
use cluster_tests::guesses::metric;
use cluster_tests::{Cluster, Options, node_binary, wait_for};
use jiff::Timestamp;

use super::fixture::{AgeingCluster, DAY, meters};

pub(super) const EXPIRY: &str = r#"portcullis_certificate_expiry_timestamp_seconds{port="peer"}"#;

/// Writes the files of a node's `peer.tls`, with a new key.
pub(super) fn issue(authority: &Authority, cluster: &mut Cluster, id: u64, end: Timestamp) -> Result<()> {
    let node = cluster.node_mut(id)?;
    let ca = node.config_file().with_file_name("ca.pem");
    std::fs::write(&ca, &authority.certificate)?;
    let (cert, key) = authority.server_until(end)?.write(ca.parent().unwrap(), "peer")?;
    for (name, file) in [("CERT", &cert), ("KEY", &key), ("CA", &ca)] {
        node.set_environment(&format!("PORTCULLIS__PEER__TLS__{name}"), file);
    }
    Ok(())
}

pub(super) async fn wait_for_certificate(cluster: &Cluster, id: u64, end: Timestamp) -> Result<()> {
    wait_for("the new certificate", async || {
        Ok((metric(cluster, id, EXPIRY).await? as i64 == end.as_second()).then_some(()))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_certificates_are_reported_and_renewed_and_admit_no_new_node() -> Result<()> {
    let authority = Authority::new("nodes")?;
    let end = Timestamp::now() + DAY * 30;
    let mut cluster = Options::new(node_binary!(), 2).prepare().await?;
    for id in [1, 2] {
        issue(&authority, &mut cluster, id, end)?;
    }
    let mut test = AgeingCluster::start_prepared(cluster).await?;
    assert!(!test.findings(1).await?.contains("the certificate of"));
    test.advance(DAY * 15).await?;
    test.wait_for_finding(1, "peer port expires within 15 days").await?;
    test.advance(DAY * 16).await?;
    test.wait_for_finding(1, "peer port has expired").await?;
    let notes = test.shell(1)?.run("status").await?.stderr;
    assert!(String::from_utf8(notes)?.contains("has expired"));
    assert_eq!(test.import(1, &meters(1000)).await?.created, 1000);

    for id in [1, 2] {
        issue(&authority, &mut test.cluster, id, end + DAY * 90)?;
    }
    test.restart(&[1, 2]).await?;
    for id in [1, 2] {
        wait_for_certificate(&test.cluster, id, end + DAY * 90).await?;
    }

    // The new node has the real time, so only the members see that its certificate has expired.
    let token = wait_for("a token", async || {
        join_token(&test.cluster.client(1).await?).await.map(Some)
    })
    .await?;
    test.cluster.prepare_to_join(3, &token).await?;
    issue(&authority, &mut test.cluster, 3, end)?;
    test.cluster.node_mut(3)?.start()?;
    test.cluster.wait_for_log(3, "node waits for its cluster").await?;
    test.cluster.node_mut(3)?.kill().await?;

    // A token works once, so this also shows that the first attempt was refused.
    test.cluster.node(3)?.wipe()?;
    issue(&authority, &mut test.cluster, 3, end + DAY * 90)?;
    test.start_new_node(3)?;
    test.cluster.node_ready(3).await?;
    test.cluster.passed()
}
