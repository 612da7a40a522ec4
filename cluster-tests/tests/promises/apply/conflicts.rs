//! Conflicts between the files of `apply` and the changes of others.

use std::fs;

use anyhow::Result;

use crate::json_api::start;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revision_of_another_cluster_protects_as_if_it_were_missing() -> Result<()> {
    let (cluster, shell, ..) = start().await?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("main.yaml");
    let apply = format!("apply -f {}", file.display());
    fs::write(&file, "rules: [allow all a]\ngroups: {staff: [allow all a]}")?;
    shell.text(&apply).await?;
    shell.text("rules set 'deny all hot'").await?;
    shell.text("rules set --group staff --no-rules").await?;
    shell.text(&format!("dump {}/dump", folder.path().display())).await?;
    let dumped = fs::read_to_string(folder.path().join("dump/global.yaml"))?;
    let edited = dumped.replace("deny all hot", "allow all a") + "groups: {staff: [allow all b]}\n";

    for foreign in [
        edited.replace("cluster_id:", "cluster_id: staging #"),
        edited.replace("revision: ", "revision: 5000"),
        "revision: 5000\nrules: [allow all a]".to_owned(),
    ] {
        fs::write(&file, foreign)?;
        shell.refused(&apply, "is not from this cluster").await?;
        shell.refused(&apply, "has changed the rules").await?;
    }
    // The dump has also seen the deletion of the group. Dumps of release 0.2.0 have no `cluster_id`.
    fs::write(&file, edited.replace("cluster_id:", "#"))?;
    assert!(shell.text(&apply).await?.contains("Applied 2 changes"));
    cluster.passed()
}
