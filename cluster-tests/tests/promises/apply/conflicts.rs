//! Conflicts between the files of `apply` and the changes of others.

use std::fs;

use anyhow::{Context as _, Result};

use crate::api::json_api::start;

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

    fs::write(&file, edited.replace("cluster_id:", "cluster_id: staging #"))?;
    shell.refused(&apply, "is not from this cluster").await?;
    shell.refused(&apply, "has changed the rules").await?;

    // The dump has also seen the deletion of the group. Dumps of release 0.2.0 have no `cluster_id`.
    fs::write(&file, edited.replace("cluster_id:", "#"))?;
    assert!(shell.text(&apply).await?.contains("Applied 2 changes"));
    cluster.passed()
}

const DECLARED: &str = "\
settings: {max_staleness: 90s}
authenticators:
  - {id: one, mechanism: scram, backend: built_in_database, enabled: true}
  - {id: two, mechanism: scram, backend: built_in_database}
rules: [allow all a]
groups: {staff: [allow all a]}
";

const HOT_FIXES: &str = "
    settings set --max-staleness 80s
    authenticator disable one
    authenticator move one rear
    rules set 'deny all a'
    rules set --group staff 'deny all a'";

const WITH_HOT_FIXES: &str = "\
settings: {max_staleness: 80s}
authenticators:
  - {id: two, mechanism: scram, backend: built_in_database}
  - {id: one, mechanism: scram, backend: built_in_database, enabled: false}
rules: [deny all a]
groups: {staff: [deny all a]}
";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn following_the_advice_clears_a_conflict_and_no_other() -> Result<()> {
    let (cluster, shell, ..) = start().await?;
    let colleague = shell.with_new_key("grace --role admin").await?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("main.yaml");
    let apply = format!("apply -f {}", file.display());

    // An object is protected after its first `apply`, even if that found no difference.
    fs::write(&file, "rules: []")?;
    shell.text(&apply).await?;
    colleague.text("rules set 'allow all a'").await?;
    shell.refused(&apply, "`grace` has changed").await?;
    fs::write(&file, DECLARED)?;
    shell.text(&apply).await?;

    for head in ["", "revision: 1\n"] {
        let write = |text: &str| fs::write(&file, format!("{head}{text}"));
        colleague.script(HOT_FIXES).await?;
        write(WITH_HOT_FIXES)?;
        shell.text(&format!("{apply} --dry-run")).await?;
        write(DECLARED)?;
        shell.refused(&apply, "Take that change into the files").await?;

        write(WITH_HOT_FIXES)?;
        let history = shell.json("audit changes").await?;
        assert!(shell.text(&apply).await?.contains("No changes"));
        assert_eq!(shell.json("audit changes").await?, history);
        write(DECLARED)?;
        if !head.is_empty() {
            // The colleague's copy of the dump never had the hot fixes.
            colleague.refused(&apply, "meanwhile").await?;
        }
        assert!(shell.text(&apply).await?.contains("Applied 5 changes"));
    }

    colleague.text("rules set 'deny all hot'").await?;
    fs::write(
        &file,
        "rules: [deny all hot, allow all b]\ngroups: {staff: [allow all a]}",
    )?;
    let planned = shell.json(&format!("{apply} --dry-run")).await?;
    let revision = planned["changes"][0]["revision"].as_str().context("no revision")?;
    let flag = format!("--resolved {revision}");
    shell.refused(&apply, &flag).await?;
    colleague.text("rules set --group staff 'deny all a'").await?;
    shell
        .refused(&format!("{apply} {flag}"), "group `staff` meanwhile")
        .await?;
    fs::write(&file, "rules: [deny all hot, allow all b]")?;
    shell.text(&format!("{apply} {flag}")).await?;
    cluster.passed()
}
