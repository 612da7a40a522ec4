//! A message of success says only what is known to be true.

use anyhow::Result;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cluster_tests::browser::{PASSWORD, WebClient};
use cluster_tests::calls::{BUILT_IN, ensure_account};
use portcullis::wire::pb::v1::Role;

use crate::api::json_api::start;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_line_claims_nothing_that_did_not_happen() -> Result<()> {
    let (cluster, shell, ..) = start().await?;
    shell
        .script(
            r#"authenticator create -f - <<< {"mechanism": "scram", "backend": "built_in_database"}
            user create pair --generate --scram
            user create ann --generate
            operator create brief --role client --expires 2h
            rules set 'allow all a'"#,
        )
        .await?;
    let apart = shell.json("rules get").await?["revision"]
        .as_str()
        .unwrap_or_default()
        .to_owned();
    shell.text("rules set --tenant-topics shared").await?;
    let expiry = shell.json("operator list").await?["operators"]
        .as_array()
        .and_then(|keys| {
            keys.iter().find(|key| key["name"] == "brief")?["expiresAt"]
                .as_str()
                .map(str::to_owned)
        })
        .unwrap_or_default();

    let mut untrue = Vec::new();
    for (line, expected) in [
        ("rules set --group misspelt --no-rules", "has no rules"),
        (&format!("rules restore {apart}"), "tenant_topics"),
        (
            "operator rotate brief --overlap 7d",
            &format!("old key works until {}", &expiry[..16]),
        ),
        (
            "user rotate pair --authenticator scram --generate --overlap 0s --wait",
            "can still log in",
        ),
        ("user delete ann --wait", &format!("refuses ann in `{BUILT_IN}`")),
    ] {
        let (_, text) = shell.on_terminal(line, "").await?;
        if !text.contains(expected) {
            untrue.push(format!("{line}: {text}"));
        }
    }
    assert!(untrue.is_empty(), "{untrue:#?}");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_dashboard_claims_nothing_that_did_not_happen() -> Result<()> {
    let (cluster, shell, _, url) = start().await?;
    ensure_account(&cluster.client(1).await?, "ed", Role::Editor, PASSWORD).await?;
    let editor = WebClient::new(url)?.sign_in("ed", PASSWORD).await?;
    let created = shell
        .json(r#"authenticator create -f - <<< {"mechanism": "anonymous"}"#)
        .await?;
    let revision = created["revision"].as_str().unwrap_or_default();
    shell
        .script("authenticator delete anonymous\nuser create ann --generate")
        .await?;
    let users = format!("/authenticators/{BUILT_IN}/users");

    let mut untrue = Vec::new();
    for (path, fields, expected) in [
        (
            format!("{users}/new"),
            vec![("user_id", "off"), ("password", "long enough"), ("disabled", "on")],
            "Every login is denied",
        ),
        (
            users.clone(),
            vec![("action", "disable"), ("user", "ann"), ("user", "gone")],
            "1 user disabled",
        ),
        (format!("{users}/off/delete"), vec![], "in Built-in database"),
        (
            format!("/changes/{revision}/restore/{revision}"),
            vec![],
            "now the last of its chain",
        ),
    ] {
        let cookie = editor.post(&path, &fields).await?.flash;
        let flash = URL_SAFE_NO_PAD.decode(cookie.split_once('=').unwrap_or_default().1)?;
        let flash = String::from_utf8_lossy(&flash);
        if !flash.contains(expected) {
            untrue.push(format!("{path}: {flash}"));
        }
    }
    assert!(untrue.is_empty(), "{untrue:#?}");
    cluster.passed()
}
