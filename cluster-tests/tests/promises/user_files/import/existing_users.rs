//! What an import does to the restrictions of users that exist.

use anyhow::{Context as _, Result};
use cluster_tests::browser::{PASSWORD, WebClient};
use cluster_tests::calls::{BUILT_IN, ensure_account};
use cluster_tests::{isolated_command, node_binary, wait_for};
use portcullis::wire::pb::v1::Role;
use serde_json::{Value, json};

use crate::api::json_api::{send, start};
use crate::command_line::cli::output_of;
use crate::command_line::shell::Shell;

const CREATE: &str = "user create pump --password-stdin --disabled --client-id p1 --group quarantine \
    --expires-at 2099-01-01 --attribute site=north --rule 'deny all #' <<< one";
const FILE: &str = "user_id,password\npump,two\n";

async fn restrictions(shell: &Shell) -> Result<[Value; 6]> {
    let user = shell.json("user get pump").await?;
    Ok(["disabled", "clientId", "groups", "expiresAt", "attributes", "acl"].map(|field| user[field].clone()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_merge_keeps_what_the_file_lacks_in_each_format_and_interface() -> Result<()> {
    let (cluster, shell, http, url) = start().await?;
    shell.text(CREATE).await?;
    let before = restrictions(&shell).await?;
    let merge = async |options: &str, file: &str| {
        shell
            .json(&format!("user import - --on-conflict merge {options} <<< {file}"))
            .await
    };
    let htpasswd = "pump:$2b$10$MmVcgbW6bd3BFhhgvUzBmefCUdGsM5M4b5gaFCZaDAibDn031W.BK\n";
    for file in [FILE, r#"[{"user_id": "pump", "password": "three"}]"#, htpasswd] {
        let done = merge("", file).await?;
        assert_eq!(done["replaced"], "1", "{done}");
        assert_eq!(done["losses"], json!({}));
        assert_eq!(restrictions(&shell).await?, before, "{file}");
    }
    let checked = merge("--dry-run", htpasswd).await?;
    assert_eq!(checked["unchanged"], "1");
    assert_eq!(checked["preview"]["rows"][0]["disabled"], true);

    let emqx = format!("{url}/api/v5/authentication/{BUILT_IN}");
    let request = http.post(format!("{emqx}/import_users?type=plain")).body(FILE);
    assert_eq!(send(request.bearer_auth(shell.key())).await?.1["override"], 1);
    let request = http.get(format!("{emqx}/users/pump"));
    assert_eq!(send(request.bearer_auth(shell.key())).await?.1["disabled"], true);

    ensure_account(&cluster.client(1).await?, "ed", Role::Editor, PASSWORD).await?;
    let editor = WebClient::new(url)?.sign_in("ed", PASSWORD).await?;
    let form = format!("/authenticators/{BUILT_IN}/users/import");
    assert!(editor.get(&form).await?.body.contains(r#"value="merge" checked"#));
    for (fields, expected) in [
        (vec![("on_conflict", "merge")], "The import is done"),
        (
            vec![("on_conflict", "replace"), ("check_only", "on")],
            "will lift restrictions of 1 user (pump)",
        ),
    ] {
        let started = editor.upload(&form, &fields, ("users.csv", FILE)).await?;
        wait_for(expected, async || {
            let page = editor.get(&started.location).await?;
            Ok(page.body.contains(expected).then_some(()))
        })
        .await?;
    }
    assert_eq!(restrictions(&shell).await?, before);

    let done = merge("", "user_id,password,active,groups\npump,four,yes,\n").await?;
    let expected = json!({"restrictionsLifted": "1", "enabled": "1", "groupRemoved": "1", "examples": ["pump"]});
    assert_eq!(done["losses"], expected);
    let login = shell.login("--username pump --client-id p1 --password-stdin <<< four");
    assert_eq!(login.await?, "ALLOW");
    assert_eq!(shell.json("user get pump").await?["clientId"], "p1");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_that_lifts_restrictions_asks_on_a_terminal_and_warns_a_script() -> Result<()> {
    let (cluster, shell, ..) = start().await?;
    shell.text(CREATE).await?;
    let folder = tempfile::tempdir()?;
    std::fs::write(folder.path().join("users.csv"), FILE)?;
    for (answer, is_accepted) in [("n\n", false), ("y\n", true)] {
        let mut terminal = isolated_command("script");
        terminal
            .args([
                "-qec",
                "stty cols 80 && set -m && \"$PROGRAM\" user import users.csv",
                "/dev/null",
            ])
            .current_dir(folder.path())
            .env("SHELL", "/bin/sh")
            .env("PROGRAM", node_binary!())
            .env("PORTCULLIS_ENDPOINT", format!("http://{}", cluster.node(1)?.api))
            .env("PORTCULLIS_API_KEY", shell.key());
        let output = output_of(&mut terminal, answer).await?;
        let text = String::from_utf8(output.stdout)?;
        let (warnings, _) = text.split_once("Continue?").context("no question")?;
        assert!(warnings.contains("will lift restrictions of 1 user"), "{text}");
        assert_eq!(output.status.success(), is_accepted, "{text}");
        assert_eq!(shell.json("user get pump").await?["disabled"].is_null(), is_accepted);
    }

    shell.text("user delete pump").await?;
    shell.text(CREATE).await?;
    let expected = json!({
        "restrictionsLifted": "1", "enabled": "1", "expiryExtended": "1", "clientIdChanged": "1",
        "groupRemoved": "1", "denyRuleRemoved": "1", "examples": ["pump"], "fieldsCleared": "1",
    });
    for option in ["--dry-run", ""] {
        let line = format!("--output json user import - {option} <<< {FILE}pump,two\nvalve,one\n");
        let output = shell.run(&line).await?;
        assert!(output.status.success(), "{output:?}");
        assert_eq!(crate::command_line::cli::json(&output)?["losses"], expected);
        let warnings = String::from_utf8(output.stderr)?;
        assert!(
            warnings.contains("1 enabled again") && warnings.contains("--on-conflict merge"),
            "{warnings}"
        );
    }
    cluster.passed()
}
