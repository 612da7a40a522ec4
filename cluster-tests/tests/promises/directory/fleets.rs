//! Generated passwords, rotation, groups, attributes in rules, and last logins.

use anyhow::{Context as _, Result};
use cluster_tests::calls::{
    create_authenticator, create_scram_with_user, get_user, import, is_allowed, set_algorithm, status,
};
use cluster_tests::token_fixtures::{hs256_authenticator, hs256_token};
use cluster_tests::{Cluster, Options, node_binary, wait_for};
use futures_util::future::try_join_all;
use portcullis::wire::pb::v1::ImportUsersHeader;
use serde_json::json;

use crate::command_line::shell::Shell;

async fn start() -> Result<(Cluster, Shell)> {
    let cluster = Options::new(node_binary!(), 1)
        .set("admin", "last_login_interval_s", 1)
        .start()
        .await?;
    set_algorithm(&cluster.client(1).await?, json!({"name": "sha256"})).await?;
    let shell = Shell::new(&cluster, 1)?;
    shell
        .text("settings set --detailed-reasons true --guess-limit-unknown 0 --guess-limit-known 0 --yes")
        .await?;
    Ok((cluster, shell))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_passwords_work_during_an_overlap_and_only_the_new_one_after_it() -> Result<()> {
    let (cluster, shell) = start().await?;
    create_scram_with_user(&cluster.client(1).await?, "sam", "pencil").await?;
    // Whether the password works without SCRAM, and with it.
    let works = async |password: &str| {
        let plain = shell
            .login(&format!("--username ada --password-stdin <<< {password}"))
            .await?;
        let scram = shell
            .login(&format!(
                "--username ada --scram sha256 --password-stdin <<< {password}"
            ))
            .await?;
        anyhow::Ok([plain, scram].map(|decision| decision == "ALLOW"))
    };
    shell.text("user create ada --scram --password-stdin <<< first").await?;
    let rotated = shell.json("user rotate ada --scram --generate --overlap 7d").await?;
    let second = rotated["generated"]["password"].as_str().context("no password")?;
    assert_eq!((second.len(), &rotated["hash"]), (32, &json!("generated")));
    assert!(!shell.text("user get ada --output json").await?.contains(second));
    assert!(shell.text("user get ada").await?.contains("works until"));

    assert_eq!(works("first").await?, [true; 2]);
    wait_for("the last login", async || {
        Ok(shell.json("user get ada").await?.get("lastLogin").map(drop))
    })
    .await?;
    assert_eq!(shell.users("--old-password").await?, "ada");
    assert_eq!(works(second).await?, [true; 2]);
    wait_for("the use of the new password", async || {
        Ok(shell.users("--old-password").await?.is_empty().then_some(()))
    })
    .await?;

    for (options, why) in [
        ("--overlap 1h", "is still running"),
        ("--overlap 400d --keep old", "366 days"),
        ("--overlap 1h --keep old --also-in nowhere", "nowhere"),
    ] {
        shell
            .refused(&format!("user rotate ada {options} --password-stdin <<< third"), why)
            .await?;
    }
    shell.text("user create bob --generate").await?;
    shell
        .refused(
            "user rotate bob --scram --generate --overlap 1h",
            "`scram:built_in_database` has no user `bob`",
        )
        .await?;
    shell.text("user delete bob").await?;
    shell
        .text("user rotate ada --scram --overlap 1h --keep old --password-stdin <<< third")
        .await?;
    assert_eq!(
        [works("first").await?, works(second).await?, works("third").await?],
        [[true; 2], [false; 2], [true; 2]]
    );

    shell
        .script("cluster rotate-root-key --yes\nuser update ada --end-overlap")
        .await?;
    assert_eq!(works("first").await?, [false, true]);
    shell
        .text("user rotate ada --scram --overlap 1s --keep current --password-stdin <<< fourth")
        .await?;
    wait_for("the end of the overlap", async || {
        Ok((works("third").await? == [false; 2]).then_some(()))
    })
    .await?;
    assert_eq!(works("fourth").await?, [true; 2]);

    shell.text("user create bob --generate --request-id once").await?;
    shell
        .refused("user create bob --generate --request-id once", "cannot be shown again")
        .await?;
    assert!(!cluster.node(1)?.log().contains(second));
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rules_of_names_groups_and_attributes_apply_in_order_and_name_their_source() -> Result<()> {
    let (cluster, shell) = start().await?;
    create_authenticator(&cluster.client(1).await?, hs256_authenticator()).await?;
    shell.script("
        rules set 'allow all sites/${client_attrs.site}/#' 'allow all open/#'
        rules set --group first 'deny all open/closed' 'allow all both' 'deny all own'
        rules set --group second 'deny all both' 'allow all second/${username}' 'allow all named'
        rules set --username ada 'deny all named'
        user create ada --group first --group second --rule 'allow all own' --attribute site=berlin --password-stdin <<< pw
        user create eve --attribute site=+ --attribute groups=second --password-stdin <<< pw").await?;
    let token = hs256_token(&json!({"client_attrs": {"site": "rome", "groups": ["second"]}}));
    assert_eq!(
        shell
            .login(&format!("--username joe --token-stdin <<< {token}"))
            .await?,
        "ALLOW"
    );
    for (user, topic, expected) in [
        ("ada", "own", "ALLOW CLIENT_RULE"),
        ("ada", "named", "DENY NAME_RULE ada"),
        ("ada", "both", "ALLOW GROUP_RULE first"),
        ("ada", "open/closed", "DENY GROUP_RULE first"),
        ("ada", "second/ada", "ALLOW GROUP_RULE second"),
        ("ada", "sites/berlin/a", "ALLOW CHAIN_RULE"),
        ("ada", "sites/rome/a", "DENY NO_MATCH"),
        ("eve", "sites/berlin/a", "DENY NO_MATCH"),
        ("eve", "named", "DENY NO_MATCH"),
        ("joe", "sites/rome/a", "ALLOW CHAIN_RULE"),
        ("joe", "both", "DENY GROUP_RULE second"),
        ("nobody", "sites//a", "DENY NO_MATCH"),
    ] {
        assert_eq!(
            shell.permission(&format!("--username {user} publish {topic}")).await?,
            expected,
            "{user} {topic}"
        );
    }
    assert!(
        shell
            .text("login --username ada --explain --publish both --password-stdin <<< pw")
            .await?
            .contains("group rule of first")
    );
    assert_eq!(shell.users("--group second").await?, "ada");
    shell.refused("user update ada --group a,b", "commas").await?;
    shell
        .refused("rules set --group first 'allow all ${nothing}'", "placeholders")
        .await?;
    shell.text("rules set --group first --no-rules").await?;
    assert_eq!(
        shell.permission("--username ada publish both").await?,
        "DENY GROUP_RULE second"
    );
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exports_and_backups_keep_namespaces_groups_rotations_and_last_logins() -> Result<()> {
    let (cluster, shell) = start().await?;
    shell.text("user import - <<< username;password;Namespace;groups;Last Login\nada;one;;a, b;2020-03-01\nada;two;acme;;\n").await?;
    shell
        .text("user rotate ada --namespace acme --overlap 1d --password-stdin <<< three")
        .await?;
    assert_eq!(
        [
            shell.users("--unused-for 90d").await?,
            shell.users("--unused-for 90d --namespace acme").await?
        ],
        ["ada", ""]
    );
    let report = shell
        .json("user import - <<< user_id,password,namespace,is_superuser\nroot,pw,acme,true\nbad,pw,a/b,\n")
        .await?;
    assert_eq!(report["failed"], "2", "{report}");
    for format in ["csv", "json", "ndjson"] {
        let file = shell.text(&format!("user export --format {format}")).await?;
        assert_eq!(
            shell.json(&format!("user import - <<< {file}")).await?["unchanged"],
            "2",
            "{file}"
        );
        shell.script("user delete ada\nnamespace delete acme").await?;
        shell.text(&format!("user import - <<< {file}")).await?;
        assert_eq!(shell.text(&format!("user export --format {format}")).await?, file);
    }
    shell
        .script("rules set --group a 'allow all a'\nban add --client-id stolen")
        .await?;

    let folder = tempfile::tempdir()?;
    let (backup, key) = (folder.path().join("backup"), folder.path().join("key"));
    shell.text(&format!("cluster backup {}", backup.display())).await?;
    std::fs::write(&key, shell.text("cluster export-root-key").await?)?;
    let mut cluster = cluster;
    cluster.node_mut(1)?.kill().await?;
    cluster.node(1)?.wipe()?;
    shell
        .text(&format!(
            "restore {} --config {} --yes --root-key file:{}",
            backup.display(),
            cluster.node(1)?.config_file().display(),
            key.display()
        ))
        .await?;
    cluster.start_all()?;
    cluster.ready().await?;
    for (options, expected) in [
        ("--namespace acme <<< two", "ALLOW"),
        ("--namespace acme <<< three", "ALLOW"),
        ("--client-id stolen <<< one", "BANNED"),
    ] {
        assert_eq!(
            shell
                .login(&format!("--username ada --password-stdin {options}"))
                .await?,
            expected,
            "{options}"
        );
    }
    assert_eq!(
        shell.permission("--username ada publish a").await?,
        "ALLOW GROUP_RULE a"
    );
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_logins_cause_few_entries_and_no_change() -> Result<()> {
    let (cluster, shell) = start().await?;
    let (client, names) = (
        cluster.client(1).await?,
        (0..500).map(|number| format!("u{number}")).collect::<Vec<_>>(),
    );
    let file = names.iter().fold("user_id,password\n".to_owned(), |file, name| {
        file + name.as_str() + ",pw\n"
    });
    import(&client, ImportUsersHeader::default(), file.into()).await?;
    let (before, user, changes) = (
        status(&client).await?.applied_index,
        get_user(&client, "u1").await?,
        shell.json("audit changes").await?,
    );
    for _ in 0..2 {
        assert!(
            !try_join_all(names.iter().map(|name| is_allowed(&client, name, "pw")))
                .await?
                .contains(&false)
        );
    }
    wait_for("all last logins", async || {
        Ok((shell
            .text("user list --all --output json")
            .await?
            .matches("lastLogin")
            .count()
            == names.len())
        .then_some(()))
    })
    .await?;
    assert!(status(&client).await?.applied_index - before < 20);
    assert_eq!(
        (
            get_user(&client, "u1").await?.revision,
            shell.json("audit changes").await?
        ),
        (user.revision, changes)
    );
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_receipt_names_the_scram_user_that_is_left_and_a_short_ban_ends_no_long_one() -> Result<()> {
    let (cluster, shell) = start().await?;
    create_scram_with_user(&cluster.client(1).await?, "sam", "pencil").await?;
    shell.text("user create ada --scram --password-stdin <<< pw").await?;
    shell.text("rules set --group quarantine 'deny all #'").await?;
    for command in [
        "update ada --group quarantine",
        "disable ada --wait",
        "delete ada --wait",
    ] {
        let output = shell.run(&format!("user {command}")).await?;
        assert!(
            String::from_utf8(output.stderr)?.contains("in `scram:built_in_database`"),
            "{command}"
        );
        assert_eq!(
            String::from_utf8(output.stdout)?.contains("the access is not closed"),
            command.ends_with("--wait")
        );
    }
    assert!(
        shell
            .text("user delete ada --authenticator scram --wait")
            .await?
            .ends_with("refuses ada in `scram:built_in_database`.\n")
    );
    shell
        .script("ban add --username eve --reason stolen\nban add --username eve --for 1s")
        .await?;
    let ban = shell.json("ban list").await?["bans"][0].take();
    assert_eq!((ban.get("until"), &ban["reason"]), (None, &json!("stolen")));
    cluster.passed()
}
