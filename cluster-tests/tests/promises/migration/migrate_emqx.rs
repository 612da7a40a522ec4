//! `migrate emqx`, with an archive that real Mnesia writes. EMQX itself does not run here: the rows follow its source.

use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::servers::find;

use crate::api::json_api::start;

const AUTHENTICATION: &str = r#"
authentication = [
  {backend = built_in_database, mechanism = password_based, user_id_type = username, bootstrap_file = "${EMQX_ETC_DIR}/users.csv"
   password_hash_algorithm {name = sha256, salt_position = suffix}},
  {backend = built_in_database, mechanism = scram, algorithm = sha256, iteration_count = 4096}
]
"#;
const AUTHORIZATION: &str = r##"
authorization {
  no_match = allow
  sources = [
    {enable = true, type = built_in_database},
    {enable = true, type = file, rules = """~
      %% The last rule
      {allow, {user, "zoë"}, publish, ["z/${clientid}"]}.
      {deny, all, subscribe, ["$SYS/#", {eq, "#"}]}.~"""},
    {enable = true, type = ldap, server = "127.0.0.1:1"}
  ]
}
"##;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_of_emqx_moves_in_with_two_commands() -> Result<()> {
    let ((cluster, shell, ..), folder) = (start().await?, tempfile::tempdir()?);
    let at = folder.path().display();
    fs::write(folder.path().join("cluster.hocon"), AUTHORIZATION)?;
    fs::write(folder.path().join("emqx.conf"), AUTHENTICATION)?;
    let script = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/promises/migration/migrate_emqx.escript"
    );
    let mut erlang = tokio::process::Command::new(find("escript", "erlang-base")?);
    let written = erlang
        .args([script, "export.tar.gz", "cluster.hocon", "2000"])
        .current_dir(&folder)
        .output()
        .await?;
    ensure!(written.status.success(), "{written:?}");

    let migrate = format!("migrate emqx {at}/export.tar.gz --out {at}/moved");
    shell.refused(&migrate, "their hash algorithm is not known").await?;
    let (migrate, whole) = (
        format!("{migrate} --config {at}/emqx.conf"),
        fs::read(folder.path().join("export.tar.gz"))?,
    );
    let mut flipped = whole.clone();
    flipped[whole.len() - 6] ^= 1;
    for damaged in [&whole[..whole.len() / 2], &whole[..whole.len() - 4], &flipped] {
        fs::write(folder.path().join("damaged.tar.gz"), damaged)?;
        shell
            .refused(&migrate.replace("export", "damaged"), "cannot migrate")
            .await?;
    }
    assert!(!folder.path().join("moved").exists());

    let listed = shell.text(&migrate).await?;
    for part in [
        "2008 users",
        "The source `ldap` is left out",
        "{ipaddr, \"10.0.0.0/8\"}",
        "`large` is banned",
        "namespace `acme`",
    ] {
        assert!(listed.contains(part), "{part} in {listed}");
    }
    shell.refused(&migrate, "is not empty").await?;
    shell.text(&format!("apply -f {at}/moved")).await?;
    for (options, is_allowed) in [
        ("ada <<< pw", true),
        ("ada <<< acme", false),
        ("ada --namespace acme <<< acme", true),
        ("zoë <<< pw", true),
        ("2000 <<< pw", true),
        ("sam --scram sha256 <<< pencil", true),
        ("eve <<< pw", false),
        ("bad-1 <<< pw", false),
        ("bad-x <<< pw", true),
        ("ada --client-id large <<< pw", false),
        ("ada --address 10.1.2.3 <<< pw", false),
        ("ada --address ::2 <<< pw", false),
    ] {
        assert_eq!(
            shell.login(&format!("--password-stdin --username {options}")).await? == "ALLOW",
            is_allowed,
            "{options}"
        );
    }
    for (options, expected) in [
        ("ada publish t/a", "ALLOW NAME_RULE ada"),
        ("ada publish t/secret", "DENY NAME_RULE ada"),
        ("ada publish inside", "DENY NO_MATCH"),
        ("ada subscribe news/a", "ALLOW CHAIN_RULE"),
        ("ada --namespace acme subscribe news/a", "DENY NAMESPACE_RULE acme"),
        ("zoë --client-id c publish z/c", "ALLOW RULE_SOURCE rules:file"),
        ("root publish any", "ALLOW SUPERUSER"),
    ] {
        assert_eq!(
            shell.permission(&format!("--username {options}")).await?,
            expected,
            "{options}"
        );
    }
    cluster.passed()
}
