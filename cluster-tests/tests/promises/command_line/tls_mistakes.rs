//! The usual mistakes with the certificate of a node, and what the command line says about them.

use std::fs;
use std::path::Path;

use anyhow::Result;
use cluster_tests::authority::Authority;
use cluster_tests::{Cluster, Options, node_binary, wait_for};
use tokio::process::Command;
use toml::Table;

use super::cli::{output_of, run};

/// A stopped node whose API port has a certificate with these alternative names.
async fn node_with_names(authority: &Authority, names: &[&str], folder: &Path) -> Result<Cluster> {
    let (cert, key) = authority.server(names)?.write(folder, "node")?;
    let mut tls = Table::new();
    tls.insert("cert".into(), cert.display().to_string().into());
    tls.insert("key".into(), key.display().to_string().into());
    Options::new(node_binary!(), 1).set("api", "tls", tls).prepare().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_certificate_has_a_hint() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let authority = Authority::new("private")?;
    let ca = folder.path().join("ca.pem").display().to_string();
    fs::write(&ca, &authority.certificate)?;
    let mut cluster = node_with_names(&authority, &["node1.example.com"], folder.path()).await?;
    cluster.start_all()?;
    let endpoint = format!("https://{}", cluster.node(1)?.api);
    for (options, hint) in [
        (&[][..], "with --ca FILE"),
        (&["--ca", &ca], "subject alternative name"),
    ] {
        let arguments = [&["--endpoint", &endpoint, "status"], options].concat();
        wait_for(hint, async || {
            let errors = String::from_utf8(run(&arguments, &[], "").await?.stderr)?;
            anyhow::ensure!(errors.contains(hint), "{errors}");
            Ok(Some(()))
        })
        .await?;
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn config_check_warns_of_a_certificate_without_alternative_names() -> Result<()> {
    let authority = Authority::new("private")?;
    for (names, has_warning) in [(&[][..], true), (&["127.0.0.1"], false), (&["node1"], false)] {
        let folder = tempfile::tempdir()?;
        let cluster = node_with_names(&authority, names, folder.path()).await?;
        let config = cluster.node(1)?.config_file().display().to_string();
        let output = run(&["config", "check", &config], &[], "").await?;
        let warnings = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{warnings}");
        assert_eq!(
            warnings.contains("no subject alternative name"),
            has_warning,
            "{warnings}"
        );
        cluster.passed()?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expired_certificate_is_named_by_config_check_and_by_a_new_node() -> Result<()> {
    let authority = Authority::new("private")?;
    let folder = tempfile::tempdir()?;
    let expired = authority.server_until("2020-01-01T00:00:00Z".parse()?)?;
    let (cert, key) = expired.write(folder.path(), "peer")?;
    let ca = folder.path().join("ca.pem");
    std::fs::write(&ca, &authority.certificate)?;
    let cluster = Options::new(node_binary!(), 1).prepare().await?;
    let config = cluster.node(1)?.config_file().display().to_string();
    let variables = [
        ("PORTCULLIS__PEER__TLS__CERT", cert.to_str().unwrap()),
        ("PORTCULLIS__PEER__TLS__KEY", key.to_str().unwrap()),
        ("PORTCULLIS__PEER__TLS__CA", ca.to_str().unwrap()),
    ];
    for (command, succeeds) in [
        (["config", "check", &config], true),
        (["serve", "--config", &config], false),
    ] {
        let output = run(&command, &variables, "").await?;
        assert_eq!(output.status.success(), succeeds, "{output:?}");
        assert!(format!("{output:?}").contains("` has expired"), "{output:?}");
    }
    cluster.passed()
}

/// OpenSSL 3.0 writes version 1 if a certificate gets no extension.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_of_version_1_is_refused_with_its_remedy() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = node_with_names(&Authority::new("private")?, &[], folder.path()).await?;
    let script =
        "openssl req -new -key node-key.pem -subj /CN=node1 | openssl x509 -req -key node-key.pem -out node.pem";
    let issued = output_of(Command::new("sh").args(["-c", script]).current_dir(&folder), "").await?;
    assert!(issued.status.success(), "{issued:?}");
    let config = cluster.node(1)?.config_file().display().to_string();
    let errors = String::from_utf8(run(&["config", "check", &config], &[], "").await?.stderr)?;
    assert!(errors.contains("subject alternative name"), "{errors}");
    cluster.passed()
}
