//! User files that other programs have written.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use cluster_tests::calls::{create_built_in, get_user, import, is_allowed};
use cluster_tests::servers::find;
use cluster_tests::{Options, node_binary};
use portcullis::wire::pb::v1;
use serde_json::json;
use tokio::process::Command;

/// Runs a program, given as `name arguments`, with the user's password as the last argument.
async fn add_user(folder: &Path, package: &str, command: &str, password: &str) -> Result<()> {
    let mut words = command.split(' ');
    let mut program = Command::new(find(words.next().unwrap(), package)?);
    let output = program.args(words).arg(password).current_dir(folder).output().await?;
    ensure!(output.status.success(), "{command}: {output:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_of_mosquitto_and_htpasswd_are_imported_as_they_are() -> Result<()> {
    let folder = tempfile::tempdir()?;
    // The last word is the user.
    let commands = [
        ("mosquitto", "mosquitto_passwd -c -b passwd valve"),
        ("mosquitto", "mosquitto_passwd -H sha512 -b passwd pümp"),
        ("mosquitto", "mosquitto_ctrl dynsec init dynamic-security.json admin"),
        ("apache2-utils", "htpasswd -c -b htpasswd apr1"),
        ("apache2-utils", "htpasswd -B -b htpasswd bcrypt"),
        ("apache2-utils", "htpasswd -s -b htpasswd sha1"),
    ];
    let names = commands.map(|(_, command)| command.rsplit(' ').next().unwrap());
    let password = |name: &str| format!("{name}: é, #1");
    for ((package, command), name) in commands.into_iter().zip(names) {
        add_user(folder.path(), package, command, &password(name)).await?;
    }
    add_user(folder.path(), "apache2-utils", "htpasswd -d -b htpasswd des", "secret").await?;

    let (cluster, _) = Options::new(node_binary!(), 1).start_without_authenticators().await?;
    let client = cluster.client(1).await?;
    create_built_in(&client, json!({"settings": {"allow_legacy_hashes": true}})).await?;
    for (file, created, rejected) in [
        ("passwd", 2, None),
        ("dynamic-security.json", 1, None),
        ("htpasswd", 3, Some("des")),
    ] {
        let bytes = fs::read(folder.path().join(file))?;
        let report = import(&client, v1::ImportUsersHeader::default(), bytes.into()).await?;
        let first_rejected = report.bad_rows.first().map(|row| row.user_id.as_str());
        assert_eq!((report.created, first_rejected), (created, rejected), "{file}");
    }
    for name in names {
        assert!(is_allowed(&client, name, &password(name)).await?, "{name}");
        assert!(!is_allowed(&client, name, "wrong").await?, "{name}");
    }
    let admin = get_user(&client, "admin").await?;
    assert!(!admin.is_superuser && admin.acl.iter().any(|rule| rule.topic == "$SYS/#"));
    cluster.passed()
}
