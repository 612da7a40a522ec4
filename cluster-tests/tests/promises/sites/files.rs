//! Sites in the files of `dump` and `apply`.

use std::fs;

use anyhow::Result;
use cluster_tests::{Cluster, node_binary};
use serde_json::json;

use crate::command_line::shell::Shell;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sites_are_dumped_and_applied_without_their_tokens() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let shell = Shell::new(&cluster, 1)?;
    let folder = tempfile::tempdir()?;
    let path = folder.path().display();
    let file = folder.path().join("sites.yaml");
    shell.text(&format!("dump {path}")).await?;
    assert!(!file.exists());

    shell
        .text("site create 007 --group 1 --namespace acme --max-offline 36h")
        .await?;
    shell.text(&format!("dump {path}")).await?;
    let dumped = fs::read_to_string(&file)?;
    assert!(!dumped.contains("pce_"), "{dumped}");
    let plan = shell.json(&format!("apply -f {path} --dry-run")).await?;
    assert!(
        plan.get("changes").is_none_or(|changes| *changes == json!([])),
        "{plan}"
    );

    for (site, why) in [
        ("{name: a, groups: []}", "is empty"),
        ("{name: a, namespace: ''}", "is empty"),
        ("{name: a, group: [b]}", "group"),
        ("{name: a, max_offline: 30}", "must have a unit"),
        ("{name: a, secrets_of: [typo]}", "sites.yaml:2"),
        ("{name: a}\n  - {name: a}", "is there twice"),
    ] {
        fs::write(&file, format!("sites:\n  - {site}\n"))?;
        shell.refused(&format!("apply -f {path}"), why).await?;
    }
    fs::write(&file, "sites:\n  - name: plant-8\n    groups: [plant-8]\n")?;
    let editor = shell.with_new_key("ci --role editor").await?;
    editor.refused(&format!("apply -f {path}"), "admin").await?;
    shell.text(&format!("apply -f {path} --prune")).await?;
    let sites = shell.json("site list").await?["sites"].clone();
    assert_eq!(
        (&sites[0]["name"], &sites[1]["groups"]),
        (&json!("007"), &json!(["plant-8"]))
    );
    let output = shell.run("site get plant-8").await?;
    assert!(String::from_utf8(output.stderr)?.contains("has no token yet"));
    cluster.passed()
}
