//! A step that cuts off clients says how many, and asks first.

use anyhow::Result;
use cluster_tests::browser::{PASSWORD, WebClient};
use cluster_tests::calls::{BUILT_IN, ensure_account};
use cluster_tests::wait_for;
use portcullis::wire::pb::v1::Role;

use crate::api::json_api::start;

const FLEET: &str = r#"
    user create ann --generate --group meters
    user create bob --generate
    rules set --group meters 'allow all meters/#'
    authenticator create -f - <<< {"mechanism": "cinfo", "checks": [{"is_match": "username == 'zoe'", "result": "allow"}]}"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_terminal_is_asked_before_clients_are_cut_off_and_a_script_is_not() -> Result<()> {
    let (cluster, shell, ..) = start().await?;
    shell.script(FLEET).await?;
    let broker = shell.with_new_key("broker --role client").await?;
    assert_eq!(broker.login("--username zoe --no-password").await?, "ALLOW");
    wait_for("the counted login", async || {
        Ok((shell.json("authenticator status cinfo").await?["total"]["success"] == "1").then_some(()))
    })
    .await?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("main.yaml");
    let yaml = "authenticators:\n  - {mechanism: password_based, backend: built_in_database, enable: false}\n";
    std::fs::write(&file, yaml)?;

    let before = shell.json("authenticator list").await?;
    let users = "2 users can no longer log in";
    for (line, expected) in [
        ("authenticator disable built_in_database", users),
        ("authenticator update built_in_database --set enable=false", users),
        (
            "authenticator update built_in_database --set user_id_type=clientid",
            "2 users will be looked up",
        ),
        (&format!("apply --overwrite -f {}", file.display()), users),
        ("authenticator disable cinfo", "allowed 1 login"),
        ("authenticator delete cinfo", "allowed 1 login"),
        ("authenticator purge-cache cinfo", "allowed 1 login"),
        ("ban add --address 10.0.0.0/16", "65,536 addresses"),
        ("rules set --group meters --no-rules", "1 member"),
        ("operator delete broker", "broker that uses"),
    ] {
        let (is_done, text) = shell.on_terminal(line, "n\n").await?;
        let question = text.split_once("Continue?").map_or("", |(question, _)| question);
        assert!(!is_done && question.contains(expected), "{line}: {text}");
    }
    assert_eq!(shell.json("authenticator list").await?, before);

    assert!(shell.on_terminal("authenticator disable cinfo", "y\n").await?.0);
    shell
        .script(
            "authenticator purge-cache cinfo
            authenticator delete cinfo
            ban add --address 10.0.0.0/16
            rules set --group meters --no-rules
            operator delete broker
            authenticator disable built_in_database",
        )
        .await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_dashboard_asks_before_a_switch_or_an_old_version_cuts_off_users() -> Result<()> {
    let (cluster, shell, _, url) = start().await?;
    shell.script(FLEET).await?;
    ensure_account(&cluster.client(1).await?, "ed", Role::Editor, PASSWORD).await?;
    let editor = WebClient::new(url)?.sign_in("ed", PASSWORD).await?;
    let is_enabled =
        async || anyhow::Ok(shell.json(&format!("authenticator get {BUILT_IN}")).await?["enabled"] == true);

    let disabled = shell.json(&format!("authenticator disable {BUILT_IN}")).await?;
    shell.text(&format!("authenticator enable {BUILT_IN}")).await?;
    let revision = disabled["revision"].as_str().unwrap_or_default();
    for (path, fields) in [
        (
            format!("/authenticators/{BUILT_IN}/enabled"),
            vec![("enabled", "false")],
        ),
        (format!("/changes/{revision}/restore/{revision}"), vec![]),
    ] {
        let page = editor.post(&path, &fields).await?;
        assert!(
            page.body.contains("2 users can no longer log in"),
            "{path}: {}",
            page.status
        );
        assert!(is_enabled().await?);
        editor.post(&path, &[fields, vec![("sure", "true")]].concat()).await?;
        assert!(!is_enabled().await?);
        shell.text(&format!("authenticator enable {BUILT_IN}")).await?;
    }
    cluster.passed()
}
