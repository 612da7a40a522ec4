//! `dump` and `apply`.

use std::fs;
use std::path::Path;

use anyhow::Result;
use serde_json::json;

use crate::api::json_api::{send, start};

mod conflicts;
mod history;
mod sync;

const FILE: &str = "\
settings:
  max_staleness: 90s
authenticators:
  - mechanism: jwt
    algorithm: hmac-based
    secret: 0123456789abcdef0123456789abcdef
    timeout: 1500ms
  - mechanism: password_based
    backend: built_in_database
    settings:
      password_hash_algorithm: {name: sha256}
    users: [users.csv]
rules:
  - allow all devices/${username}/# # a comment
  - 'deny subscribe #'
groups:
  staff: [allow all staff]
namespaces:
  acme:
    rules: [allow all acme/#]
    groups: {staff: [deny all x]}
name_rules: names.ndjson
bans: bans.ndjson
";

fn write_files(folder: &Path) -> Result<()> {
    for (name, text) in [
        ("main.yaml", FILE),
        ("users.csv", "user_id,password\nada,pw\neve,pw\n"),
        (
            "names.ndjson",
            "{\"username\": \"ada\", \"rules\": [\"allow all own\"]}\n",
        ),
        (
            "bans.ndjson",
            "{\"username\": \"eve\"}\n{\"address\": \"10.0.0.1\", \"until\": \"2001-01-01T00:00:00Z\"}\n",
        ),
    ] {
        fs::write(folder.join(name), text)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mistake_names_its_file_and_line_and_changes_nothing() -> Result<()> {
    let ((cluster, shell, http, url), folder) = (start().await?, tempfile::tempdir()?);
    let (apply, state) = (format!("apply -f {}", folder.path().display()), async || {
        send(
            http.post(format!("{url}/portcullis.v1.Configuration/Dump"))
                .bearer_auth(shell.key()),
        )
        .await
    });
    let before = state().await?;
    let unreachable = "  - {mechanism: password_based, backend: redis, server: '127.0.0.1:1', cmd: 'HMGET u:${username} password_hash'}\nrules:";
    for (file, old, new, why) in [
        (
            "main.yaml",
            "90s",
            "9000h",
            "main.yaml:2: `settings.max_staleness`: must be between",
        ),
        ("main.yaml", "hmac-based", "hmac", "main.yaml:5:"),
        ("main.yaml", "{name: sha256}", "{name: sha257}", "main.yaml:11:"),
        (
            "main.yaml",
            "groups:\n",
            "gruops:\n",
            "main.yaml:16: `gruops`: is not known; did you mean `groups`?",
        ),
        ("main.yaml", "  acme:", "  a/b:", "main.yaml:20:"),
        (
            "main.yaml",
            "\nrules:",
            &format!("\n{unreachable}"),
            "main.yaml:13: `authenticators[2]`: fails on node 1",
        ),
        ("users.csv", "eve,pw", "eve,", "users.csv:3:"),
        ("users.csv", "eve,pw", "eve,${EVE_PASSWORD}", "users.csv:3:"),
        (
            "main.yaml",
            "0123456789abcdef0123456789abcdef",
            "${TOKEN_SECRET}",
            "main.yaml:6: `authenticators[0].settings.secret`: has a placeholder",
        ),
        ("names.ndjson", "allow all", "permit all", "names.ndjson:1:"),
    ] {
        write_files(folder.path())?;
        let path = folder.path().join(file);
        fs::write(&path, fs::read_to_string(&path)?.replacen(old, new, 1))?;
        shell.refused(&apply, why).await?;
    }
    write_files(folder.path())?;
    shell
        .with_new_key("editor --role editor")
        .await?
        .refused(&apply, "admin")
        .await?;
    let dry = shell.run(&format!("{apply} --dry-run")).await?;
    let shown = String::from_utf8(dry.stdout)?;
    assert_eq!(
        (dry.status.code(), state().await?, shell.users("").await?.as_str()),
        (Some(2), before, "")
    );
    for part in [
        "+ authenticator `jwt`",
        "- max_staleness: 300s",
        "+ 2. deny subscribe #",
        "+ order: jwt, ",
        "2 new users",
        "1 new ban",
    ] {
        assert!(
            shown.contains(part) && !shown.contains("0123456789"),
            "{part} in {shown}"
        );
    }

    fs::write(folder.path().join("main.yaml"), format!("chain: Global\n{FILE}"))?;
    shell
        .refused(&format!("{apply} --dry-run"), "did you mean `global`?")
        .await?;
    write_files(folder.path())?;

    shell.text(&apply).await?;
    assert_eq!(
        shell.permission("--username ada publish own").await?,
        "ALLOW NAME_RULE ada"
    );
    assert_eq!(
        (
            shell.login("--username ada --password-stdin <<< pw").await? == "ALLOW",
            shell.login("--username eve --password-stdin <<< pw").await? == "ALLOW"
        ),
        (true, false)
    );
    shell.text("user update ada --password-stdin <<< changed").await?;
    assert!(shell.text(&format!("{apply} --dry-run")).await?.contains("No changes"));

    let (names, denial) = (
        folder.path().join("names.ndjson"),
        "{\"username\": \"ada\", \"rules\": [\"deny all own\"]}\n",
    );
    fs::write(&names, fs::read_to_string(&names)? + denial)?;
    shell
        .refused(&format!("{apply} --overwrite"), "two different lines for `ada`")
        .await?;
    fs::write(&names, denial)?;
    shell
        .script("ban remove --username eve\nban add --username eve --for 1h")
        .await?;
    assert_eq!(shell.run(&format!("{apply} --dry-run")).await?.status.code(), Some(2));
    for why in ["another rule set for `ada`", "another ban for `eve`"] {
        shell.refused(&apply, why).await?;
    }
    shell.text(&format!("{apply} --overwrite")).await?;
    assert_eq!(
        shell.permission("--username ada publish own").await?,
        "DENY NAME_RULE ada"
    );
    assert!(shell.text(&apply).await?.contains("No changes"));
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dump_changes_nothing_and_overwrites_or_deletes_nothing_in_silence() -> Result<()> {
    let (cluster, shell, ..) = start().await?;
    let folder = tempfile::tempdir()?;
    write_files(folder.path())?;
    let (first, dumped) = (folder.path().display(), folder.path().join("dump"));
    shell
        .script(&format!(
            "apply -f {first}\nauthenticator create -f - <<< {}\ndump {}",
            json!({"chain": "ws:..:x", "mechanism": "scram", "backend": "built_in_database"}),
            dumped.display()
        ))
        .await?;
    shell.refused(&format!("dump {first}"), "is not from a dump").await?;
    let (apply, global) = (format!("apply -f {}", dumped.display()), dumped.join("global.yaml"));
    let edit = |old: &str, new: &str| fs::write(&global, fs::read_to_string(&global)?.replace(old, new));
    assert!(fs::read_to_string(&global)?.contains("secret: \"******\""));
    assert!(shell.text(&format!("{apply} --prune")).await?.contains("No changes"));

    // The same files can be changed and applied again and again.
    for (old, new) in [("devices/", "things/"), ("things/", "stuff/"), ("1500ms", "2s")] {
        edit(old, new)?;
        assert!(shell.text(&apply).await?.contains("Applied 1 change"));
    }
    let colleague = shell.with_new_key("grace --role editor").await?;
    for change in [
        "rules set 'deny all x'",
        "rules set --group staff 'deny all x'",
        "rules set --group staff --no-rules",
        "authenticator disable jwt",
        "authenticator move jwt rear",
    ] {
        colleague.text(change).await?;
        let verb = if change.contains("--no-rules") {
            "deleted"
        } else {
            "changed"
        };
        shell.refused(&apply, &format!("`grace` has {verb}")).await?;
        assert_eq!(shell.run(&format!("{apply} --dry-run")).await?.status.code(), Some(2));
        shell.text(&format!("{apply} --overwrite")).await?;
    }

    shell.text("namespace delete acme").await?;
    shell.refused(&apply, "group `staff` in namespace `acme`").await?;
    shell.text(&format!("{apply} --overwrite")).await?;

    // Only edits that the cluster lacks are kept beside a new dump.
    let (dump, kept) = (format!("dump {}", dumped.display()), dumped.join("global.yaml.edited"));
    shell
        .script(&format!("{dump}\nrules set --group other 'deny all y'\n{dump}"))
        .await?;
    fs::write(
        &global,
        format!("---\n{}", fs::read_to_string(&global)?).replace('\n', "\r\n"),
    )?;
    let notes = String::from_utf8(shell.run(&dump).await?.stderr)?;
    assert!(notes.contains("lack users, bans, and the rules of user names"));
    assert!(!kept.exists());
    edit("stuff/", "unapplied/")?;
    shell.text(&dump).await?;
    assert!(fs::read_to_string(&kept)?.contains("unapplied/") && fs::read_to_string(&global)?.contains("stuff/"));

    fs::write(&global, "authenticators: []")?;
    assert!(shell.text(&apply).await?.contains("No changes"));
    shell
        .refused(&format!("{apply} --prune --overwrite"), "has 2 users")
        .await?;
    assert_eq!(shell.users("").await?, "ada eve");
    let pruned = shell
        .run(&format!("{apply} --prune --overwrite --delete-users"))
        .await?;
    assert!(
        pruned.status.success() && String::from_utf8(pruned.stderr)?.contains("chain `global` will allow every client")
    );
    assert_eq!(
        shell.json("authenticator list").await?["authenticators"]
            .as_array()
            .map(Vec::len),
        Some(1)
    );
    assert!(shell.text("audit changes").await?.contains("applied configuration"));
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_that_are_too_large_are_named_with_the_limit() -> Result<()> {
    let (cluster, shell, ..) = start().await?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("groups.yaml");
    let topic = "t".repeat(500);
    for (count, setting) in [(1900, "raft.max_proposal_bytes"), (2500, "api.max_message_bytes")] {
        let groups: Vec<_> = (0..count).map(|at| format!("  g{at}: [allow all {topic}]")).collect();
        fs::write(&file, format!("groups:\n{}", groups.join("\n")))?;
        let why = format!("groups.yaml` is too large for one `apply`; the limit is `{setting}`");
        shell.refused(&format!("apply -f {}", file.display()), &why).await?;
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn apply_can_merge_users_and_warns_of_a_ban_that_may_match_no_client() -> Result<()> {
    let (cluster, shell, ..) = start().await?;
    let folder = tempfile::tempdir()?;
    let main = "authenticators:
  - mechanism: password_based
    backend: built_in_database
    users: [{file: users.csv, on_conflict: merge}]
bans: bans.ndjson
";
    fs::write(folder.path().join("main.yaml"), main)?;
    fs::write(folder.path().join("users.csv"), "user_id,password\nada,old\n")?;
    fs::write(folder.path().join("bans.ndjson"), r#"{"client_id": "pump-*"}"#)?;
    let apply = format!("apply --yes -f {}", folder.path().display());
    let notes = String::from_utf8(shell.run(&apply).await?.stderr)?;
    assert!(notes.contains("no wildcards"), "{notes}");

    shell.text("user disable ada").await?;
    fs::write(folder.path().join("users.csv"), "user_id,password\nada,new\n")?;
    shell.text(&apply).await?;
    assert_eq!(shell.json("user get ada").await?["status"], "DISABLED");
    shell
        .script("user enable ada\nlogin --username ada --password-stdin <<< new")
        .await?;
    cluster.passed()
}
