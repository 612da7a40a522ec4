//! A cluster into which release 0.3.0 has moved EMQX's `acl.conf` as stored rules.

use std::fs;

use anyhow::{Result, ensure};

use crate::sample::SampleNode;

/// The rules as `migrate` of that release wrote them.
const MOVED: &str = "chain: global\nrules:\n  - deny subscribe $SYS/#\n  - 'allow all #'\n";
const FILE: &str = r#"{"mechanism": "rules", "backend": "file", "rules": "{deny, all, subscribe, [\"$SYS/#\"]}."}"#;
const STORED: &str = r#"{"mechanism": "rules", "backend": "stored"}"#;
const CREATE: [&str; 4] = ["authenticator", "create", "-f", "-"];

async fn is_warned(node: &SampleNode) -> Result<bool> {
    let report = node.json(&["doctor"], "").await?;
    Ok(report
        .iter()
        .any(|part| part.to_string().contains("can erase the denials of acl.conf")))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn doctor_warns_until_the_file_is_a_source_of_its_own() -> Result<()> {
    let mut node = SampleNode::with_folder("format-3").await?;
    node.start().await?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("global.yaml");
    fs::write(&file, MOVED)?;
    node.succeed(&["apply", "-f", &file.to_string_lossy(), "--yes", "--overwrite"], "")
        .await?;
    ensure!(is_warned(&node).await?, "before finalising");
    for source in [FILE, STORED] {
        let errors = String::from_utf8(node.run(&CREATE, source).await?.stderr)?;
        ensure!(errors.contains("finalise"), "{errors}");
    }

    node.succeed(&["cluster", "finalise"], "").await?;
    ensure!(is_warned(&node).await?, "after finalising");
    for source in [FILE, STORED] {
        node.succeed(&CREATE, source).await?;
    }
    ensure!(!is_warned(&node).await?, "with both sources");
    node.cluster.passed()
}
