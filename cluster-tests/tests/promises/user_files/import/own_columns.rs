//! Files with people's own columns, and without passwords.

use std::fs;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use cluster_tests::authority::Authority;
use cluster_tests::calls::{import, is_allowed};
use portcullis::wire::pb::v1::ImportUsersHeader;
use serde_json::json;

use crate::api::json_api::start;

/// As Excel saves CSV in Germany.
const SHEET: &str = "\u{feff}Serial No.;Device Key;Gruppe;Valid until;Site;Notes\r\n\
    m1;secret-1;\"meters; beta\";24.03.2031;east;in the cellar\r\nm2;secret-2;meters;;;\r\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn columns_are_guessed_for_a_preview_and_mean_only_what_the_operator_says() -> Result<()> {
    let (cluster, shell, ..) = start().await?;
    let preview = shell
        .json(&format!(
            "user import - --dry-run --column 'serial no=name' --column 'Device Key=password' <<< {SHEET}"
        ))
        .await?;
    let columns = preview["preview"]["columns"].as_array().context("no columns")?;
    let guesses: Vec<_> = columns.iter().filter_map(|column| column["guess"].as_str()).collect();
    assert!(guesses.ends_with(&["attribute:site", "ignore"]), "{preview}");
    shell.refused(&format!("user import - <<< {SHEET}"), "--column").await?;
    let file = tempfile::NamedTempFile::new()?;
    fs::write(&file, SHEET)?;
    let (_, text) = shell
        .on_terminal(&format!("user import {}", file.path().display()), "")
        .await?;
    assert!(
        text.contains("--column 'Serial No.=user_id' \\ --column 'Device Key=password'"),
        "{text}"
    );
    for (flag, why) in [("Sit=attribute", "Sit"), ("Site=town", "unknown meaning")] {
        let line =
            format!("user import - --column 'Serial No.=user_id' --column 'Device Key=password' --column {flag}");
        shell.refused(&format!("{line} <<< {SHEET}"), why).await?;
    }
    assert_eq!(shell.users("").await?, "");

    shell
        .text(&format!(
            "user import - --column 'Serial No.=user_id' --column 'Device Key=password' --column Gruppe=groups \
             --column 'Valid until=expires_at' --column Site=attribute --column Notes=ignore <<< {SHEET}"
        ))
        .await?;
    let user = shell.json("user get m1").await?;
    assert_eq!(user["groups"], json!(["meters", "beta"]));
    assert_eq!(user["attributes"], json!({"site": "east"}));
    assert_eq!(user["expiresAt"], "2031-03-24T00:00:00+00:00");
    assert!(shell.json("user get m2").await?["attributes"].is_null());
    assert!(is_allowed(&cluster.client(1).await?, "m2", "secret-2").await?);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_merge_and_users_of_certificates_need_no_passwords() -> Result<()> {
    let (cluster, shell, ..) = start().await?;
    let client = cluster.client(1).await?;
    shell
        .text("user create m1 --password-stdin --group old --attribute site=east --attribute floor=1 <<< secret")
        .await?;
    let file = "user_id,groups,attributes.site\nm1,meters,west\nm2,meters,west";
    shell.refused(&format!("user import - <<< {file}"), "password").await?;
    shell
        .refused(
            &format!("user import - --on-conflict merge <<< {file}"),
            "no user has this name yet",
        )
        .await?;
    assert_eq!(shell.users("--group meters").await?, "m1");
    assert_eq!(
        shell.json("user get m1").await?["attributes"],
        json!({"site": "west", "floor": "1"})
    );
    assert!(is_allowed(&client, "m1", "secret").await?);

    let authority = Authority::new("ca")?;
    let settings = json!({"mechanism": "certificate", "cacertfile": authority.certificate});
    shell.text(&format!("authenticator create -f - <<< {settings}")).await?;
    let into_certificates = "user import - --authenticator certificate";
    let export = shell.text("user export").await?;
    shell
        .text(&format!(
            "{into_certificates} --column password_hash=ignore <<< {export}"
        ))
        .await?;
    shell
        .text(&format!("{into_certificates} <<< user_id,groups\nc1,meters"))
        .await?;
    assert_eq!(
        shell.users("--authenticator certificate --group meters").await?,
        "c1 m1"
    );
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_new_users_get_generated_passwords_and_the_file_has_exactly_those() -> Result<()> {
    let (cluster, shell, ..) = start().await?;
    let client = cluster.client(1).await?;
    shell.text("user create old --password-stdin <<< secret").await?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("new.csv");
    let rows = "user_id,password\nold,\nnew,\nown,chosen\nnew,\n";
    let generate = format!("user import - --generate-passwords {}", file.display());
    shell.text(&format!("{generate} --dry-run <<< {rows}")).await?;
    assert!(!file.exists());

    let output = shell.run(&format!("--output json {generate} <<< {rows}")).await?;
    let saved = fs::read_to_string(&file)?;
    assert_eq!(saved.lines().count(), 2, "{saved}");
    let row = saved.lines().nth(1).context("no row")?;
    let password = row.split(',').nth(1).context("no password")?;
    assert!(!format!("{output:?}").contains(password));
    for (name, password) in [("new", password), ("old", "secret"), ("own", "chosen")] {
        assert!(is_allowed(&client, name, password).await?, "{name}");
    }
    shell.refused(&format!("{generate} <<< {rows}"), "exists").await?;
    let with_footer = format!("{generate}.2 <<< user_id,groups\nm1,meters\n,\nTotal: 1,\n");
    shell.refused(&with_footer, "row of totals").await?;
    assert_eq!(fs::read_to_string(&file)?, saved);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_attempt_with_the_same_seed_returns_the_passwords_that_were_lost() -> Result<()> {
    let (cluster, ..) = start().await?;
    let client = cluster.client(1).await?;
    let attempt = async |seed: u8| {
        let header = ImportUsersHeader {
            generate_passwords: true,
            password_seed: vec![seed; 32].into(),
            ..ImportUsersHeader::default()
        };
        anyhow::Ok(import(&client, header, Bytes::from("user_id\nm1\n")).await?.generated)
    };
    let first = attempt(1).await?;
    assert_eq!(attempt(1).await?, first);
    assert_eq!(attempt(2).await?, []);
    assert!(is_allowed(&client, "m1", &first.first().context("no password")?.password).await?);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_imports_only_what_it_could_give_to_a_single_user() -> Result<()> {
    let (cluster, shell, ..) = start().await?;
    shell
        .script(
            "authenticator update built_in_database --set namespace_separator=:
            rules set --client-id-prefix '${namespace}:'",
        )
        .await?;
    let tenant = shell.with_new_key("portal --role editor --namespace acme").await?;
    for (column, value) in [
        ("is_superuser", "true"),
        ("namespace", "zeta"),
        ("attributes.tns", "zeta"),
        ("attributes", "tns=zeta"),
        ("acl", "allow all #"),
        ("client_id", "zeta:1"),
    ] {
        let line = format!("user import - <<< user_id,password,{column}\nbad,secret,{value}");
        assert!(!tenant.run(&line).await?.status.success(), "{column}");
    }
    let other = "user import - --namespace zeta <<< user_id,password\nbad,secret";
    tenant.refused(other, "acme").await?;
    tenant
        .text("user import - <<< user_id,password,acl\ngood,secret,allow all acme/#")
        .await?;
    assert_eq!(shell.users("--namespace acme").await?, "good");
    assert_eq!(shell.users("--namespace zeta").await?, "");
    assert_eq!(shell.users("").await?, "");
    cluster.passed()
}
