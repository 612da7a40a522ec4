//! One command acts on many users.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context as _, Result};
use cluster_tests::browser::{PASSWORD, PageResponse, WebClient};
use cluster_tests::calls::{BUILT_IN, ensure_account, import, sha256_file};
use cluster_tests::wait_for;
use portcullis::wire::pb::v1::Role;
use portcullis::wire::pb::v1::import_users_header::Format;
use serde_json::json;

use crate::api::json_api::start;
use crate::command_line::shell::Shell;

/// More than two batches.
const METERS: usize = 2100;

async fn import_fleet(shell: &Shell) -> Result<()> {
    let site = |number| if number % 3 == 0 { "east" } else { "west" };
    let meter = |number| {
        let attributes = json!({"site": site(number), "floor": "1"});
        json!({"user_id": format!("m{number:04}"), "password": "old", "groups": ["meters"], "attributes": attributes})
    };
    let mut users: Vec<_> = (0..METERS).map(meter).collect();
    users.push(json!({"user_id": "=reader, \"one\"", "password": "old", "groups": ["readers"]}));
    let import = format!("user import - --type plain --algorithm sha256 <<< {}", json!(users));
    shell.text(&import).await.map(drop)
}

async fn count(shell: &Shell, filter: &str) -> Result<usize> {
    Ok(shell
        .text(&format!("user list --count {filter}"))
        .await?
        .trim()
        .parse()?)
}

fn passwords(file: &Path) -> Result<BTreeMap<String, String>> {
    let text = fs::read_to_string(file)?;
    let rows = text.lines().skip(1).filter_map(|row| row.rsplit_once(','));
    Ok(rows
        .map(|(name, password)| (name.to_owned(), password.to_owned()))
        .collect())
}

async fn login(shell: &Shell, name: &str, password: &str) -> Result<String> {
    shell
        .login(&format!("--username {name} --password-stdin <<< {password}"))
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_action_changes_the_chosen_users_and_can_be_repeated() -> Result<()> {
    let (cluster, shell, ..) = start().await?;
    import_fleet(&shell).await?;
    shell
        .text("user create m0000 --generate --namespace acme --group meters")
        .await?;
    shell.refused("user bulk disable --yes", "or add --all").await?;
    shell
        .refused("user bulk disable --group '' --prefix m --yes", "--group is empty")
        .await?;
    shell
        .refused("user bulk disable --group meters", "Disable 2,100 users")
        .await?;
    assert_eq!(
        shell.json("user bulk delete --attribute site=east --dry-run").await?["users"],
        700
    );
    assert_eq!(count(&shell, "").await?, METERS + 1);

    for (action, changed) in [
        ("add-group beta --attribute site=east", "700"),
        ("add-group quarantine --first --prefix m000", "10"),
        ("set-attribute floor=2 --group meters", "2100"),
        ("remove-attribute site --prefix m20", "100"),
        ("set-expiry 2099-01-01 --group beta --prefix m00", "34"),
        ("disable --group meters", "2100"),
        ("enable --group beta", "700"),
        ("remove-group meters --contains 003", "13"),
    ] {
        let line = format!("user bulk {action} --yes");
        assert_eq!(shell.json(&line).await?["changed"], changed, "{action}");
        let again = shell.json(&line).await?;
        assert!(again["changed"].is_null() && again["unchanged"] == changed, "{again}");
    }
    let user = shell.json("user get m0003").await?;
    assert_eq!(user["groups"], json!(["quarantine", "beta"]));
    assert_eq!(user["attributes"], json!({"site": "east", "floor": "2"}));
    assert_eq!(user["expiresAt"], "2099-01-01T00:00:00+00:00");
    assert_eq!(login(&shell, "m0003", "old").await?, "ALLOW");
    assert_ne!(login(&shell, "m0004", "old").await?, "ALLOW");
    assert_eq!(shell.json("user get m0000 --namespace acme").await?["status"], "ACTIVE");

    let list = "--names - <<< \u{feff}m0001\r\nm0003\r\nnobody\r\n";
    assert_eq!(shell.users(&format!("--group beta {list}")).await?, "m0003");
    assert_eq!(
        shell.json(&format!("user bulk delete --yes {list}")).await?["changed"],
        "2"
    );
    assert_eq!(count(&shell, "").await?, METERS - 1);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_of_many_users_has_the_guards_of_a_single_one() -> Result<()> {
    let (cluster, shell, ..) = start().await?;
    let groups: Vec<_> = (0..32).map(|number| format!("--group g{number}")).collect();
    shell
        .text(&format!("user create full --generate {}", groups.join(" ")))
        .await?;
    shell
        .script(
            r#"authenticator create -f - <<< {"mechanism": "scram", "backend": "built_in_database"}
            user create pair --generate --scram --attribute owner=ann
            user create own --generate --namespace acme"#,
        )
        .await?;
    shell
        .refused("user bulk add-group more --all --yes", "`full` is refused")
        .await?;
    assert_eq!(shell.users("--group more").await?, "pair");
    let disabled = shell.json("user bulk disable --all --yes").await?;
    assert_eq!(disabled["namesakes"], json!({"scram:built_in_database": "1"}));

    let viewer = shell.with_new_key("looker --role viewer").await?;
    viewer
        .refused("user list --attribute owner=ann", "needs the role editor")
        .await?;
    viewer.refused("user bulk enable --all --yes", "editor").await?;
    let tenant = shell.with_new_key("portal --role editor --namespace acme").await?;
    assert_eq!(
        tenant.json("user bulk add-group mine --all --yes").await?["changed"],
        "1"
    );
    assert_eq!(shell.users("--group mine").await?, "");
    tenant
        .refused("user bulk enable --all --yes --namespace zeta", "acme")
        .await?;
    tenant
        .refused(
            "user bulk set-attribute tns=zeta --all --yes",
            "cannot be set in a namespace",
        )
        .await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rotation_sets_only_passwords_that_are_in_its_file() -> Result<()> {
    let (cluster, shell, ..) = start().await?;
    import_fleet(&shell).await?;
    let folder = tempfile::tempdir()?;
    let rotate = |file: &str, options: &str| {
        format!(
            "user bulk rotate --overlap 1h --yes --passwords {}/{file} {options}",
            folder.path().display()
        )
    };
    shell
        .refused(&rotate("missing/new.csv", "--all"), "cannot write")
        .await?;
    assert_eq!(count(&shell, "--old-password").await?, 0);

    assert_eq!(shell.json(&rotate("new.csv", "--all")).await?["changed"], "2101");
    let file = folder.path().join("new.csv");
    assert_eq!(fs::metadata(&file)?.permissions().mode() & 0o777, 0o600);
    let first = passwords(&file)?;
    assert_eq!(count(&shell, "--old-password --group meters").await?, METERS);
    let new = first.get("m2099").context("no password")?;
    assert_eq!(login(&shell, "m2099", new).await?, "ALLOW");
    assert_eq!(login(&shell, "m0007", "old").await?, "ALLOW");

    // Neither a repetition nor a second rotation may take the password that the devices have.
    shell.refused(&rotate("new.csv", "--all"), "exists").await?;
    assert_eq!(
        shell.json(&rotate("new.csv", "--all --resume")).await?["unchanged"],
        "2101"
    );
    shell
        .refused(&rotate("second.csv", "--prefix m000"), "--keep used")
        .await?;
    shell.text(&rotate("second.csv", "--prefix m000 --keep used")).await?;
    assert_eq!(login(&shell, "m0007", "old").await?, "ALLOW");
    assert_ne!(login(&shell, "m0007", &first["m0007"]).await?, "ALLOW");
    assert_eq!(passwords(&file)?, first);

    fs::write(folder.path().join("own.csv"), "user_id,password\nm0100,letmein\n")?;
    shell
        .refused(&rotate("own.csv", "--resume --keep old"), "not a generated password")
        .await?;
    shell.text("user bulk end-overlap --group meters --yes").await?;
    assert_ne!(login(&shell, "m0100", "old").await?, "ALLOW");
    assert_eq!(login(&shell, "m0100", &first["m0100"]).await?, "ALLOW");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_dashboard_changes_only_the_counted_users_and_can_stop_and_continue() -> Result<()> {
    /// Changing so many takes much longer than the request that stops it.
    const USERS: usize = 30_000;
    let (cluster, shell, _, url) = start().await?;
    let client = cluster.client(1).await?;
    let rows: Vec<_> = (0..USERS).map(|row| format!("m{row},{row:064x}\n")).collect();
    let file = format!("user_id,password_hash\n{}", rows.concat());
    import(&client, sha256_file(Format::Csv), file.into()).await?;
    ensure_account(&client, "ed", Role::Editor, PASSWORD).await?;
    let editor = WebClient::new(url)?.sign_in("ed", PASSWORD).await?;
    let form = format!("/authenticators/{BUILT_IN}/bulk");
    let action = [("prefix", "m"), ("do", "add-group"), ("target_group", "beta")];
    let start = async |counted: &PageResponse| {
        let digest = counted.hidden_field("counted")?;
        let fields = [&action[..], &[("counted", &digest)]].concat();
        editor.post(&format!("{form}/start"), &fields).await
    };

    let counted = editor.post(&form, &action).await?;
    assert!(counted.body.contains("Add 30,000 users to the group beta"));
    shell.text("user delete m7").await?;
    let recounted = start(&counted).await?;
    assert!(recounted.body.contains("no longer those that were counted"));

    let page = start(&recounted).await?.location;
    let page_with = async |text: &str| {
        wait_for(text, async || {
            let body = editor.get(&page).await?.body;
            Ok(body.contains(text).then(|| body.replace(',', "")))
        })
        .await
    };
    editor.post(&format!("{page}/stop"), &[]).await?;
    let stopped = page_with("Stopped: ").await?;
    let changed = count(&shell, "--group beta").await?;
    assert!(
        stopped.contains(&format!("Stopped: {changed} changed")),
        "{changed}: {stopped}"
    );
    editor.post(&format!("{page}/continue"), &[]).await?;
    page_with("Done: 29,999 changed").await?;
    assert_eq!(count(&shell, "--group beta").await?, USERS - 1);
    cluster.passed()
}
