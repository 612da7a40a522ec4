//! `migrate emqx` keeps the order of a file and a service. The expected answers follow EMQX's source.

use std::fs;

use anyhow::Result;
use cluster_tests::auth_server::{AuthServer, Reply};
use cluster_tests::{Options, node_binary};
use serde_json::json;

use crate::api::emqx_paths::run_script;
use crate::api::json_api::start;
use crate::command_line::shell::Shell;

const RULES: &str = r#"
{deny, all, publish, ["by-service"]}.
{allow, {username, {re, "^(ann|bob)$"}}, publish, ["by-file"]}.
{deny, {clientid, {re, "^test-"}}, publish, ["meters/#"]}.
{allow, {username, {re, "^meter-"}}, publish, ["meters/${username}"]}.
{allow, {username, "ann"}, publish, ["meters/#"]}.
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_and_a_service_decide_in_their_order() -> Result<()> {
    let (cluster, shell, ..) = start().await?;
    let service = AuthServer::start(|request| {
        let result = match request.text() {
            text if text.contains("by-service") => "allow",
            text if text.contains("by-file") => "deny",
            _ => "ignore",
        };
        Reply::json(json!({"result": result}))
    })
    .await?;
    let folder = tempfile::tempdir()?;
    let at = folder.path().display();
    fs::write(folder.path().join("acl.conf"), RULES)?;
    let file = json!({"type": "file", "path": format!("{at}/acl.conf")});
    let http = json!({"type": "http", "method": "post", "url": service.url(), "body": {"topic": "${topic}"}});

    for (chain, sources) in [("file", [&file, &http]), ("service", [&http, &file])] {
        let settings = json!({
            "authentication": [{"mechanism": "password_based", "backend": "built_in_database"}],
            "authorization": {"no_match": "deny", "sources": sources},
        });
        fs::write(folder.path().join("emqx.conf"), format!("{settings:#}"))?;
        shell
            .script(&format!(
                "migrate emqx {at}/emqx.conf --chain {chain} --out {at}/{chain}\napply -f {at}/{chain}"
            ))
            .await?;
        for (question, is_allowed) in [
            ("bob publish by-file", chain == "file"),
            ("bob publish by-service", chain == "service"),
            ("bobby publish by-file", false),
            ("meter-1 publish meters/meter-1", true),
            ("bob publish meters/bob", false),
            ("ann publish meters/1", true),
            ("ann --client-id test-1 publish meters/1", false),
        ] {
            let answer = shell
                .permission(&format!("--listener {chain} --username {question}"))
                .await?;
            assert_eq!(
                answer.starts_with("ALLOW"),
                is_allowed,
                "{chain} first: {question}: {answer}"
            );
        }
    }
    cluster.passed()
}

const MOVED_FILE: &str = r##"
{deny, all, subscribe, ["$SYS/#", {eq, "#"}]}.
{deny, {username, "kiosk"}, publish, ["ota/#"]}.
{allow, {'and', [{clientid, {re, "^SN-[0-9]{6}$"}}, {ipaddr, "10.20.0.0/16"}]}, publish, ["plant/#"]}.
{deny, all, all, ["plant/#"]}.
"##;
const MOVED_SETTINGS: &str = r#"
authentication = [{mechanism = password_based, backend = built_in_database, password_hash_algorithm {name = sha256, salt_position = suffix}}]
authorization {no_match = deny, sources = [{type = file, path = "acl.conf"}]}
"#;

/// Each step has the requests of a script, and the answers that EMQX then gives.
const STEPS: [(&str, &[(&str, bool)]); 7] = [
    (
        "",
        &[
            ("ann --client-id SN-000001 --peer-host 10.20.0.1 publish plant/1", true),
            ("ann --client-id SN-000001 --peer-host 10.21.0.1 publish plant/1", false),
            ("kiosk publish menu", false),
        ],
    ),
    (
        r#"POST S/built_in_database/move {"position": "rear"} => 204
POST R/users [{"username": "kiosk", "rules": [{"topic": "ota/#", "permission": "allow", "action": "all"}]}] => 204
POST R/all {"rules": [{"topic": "menu", "permission": "allow", "action": "all"}]} => 204"#,
        &[
            ("kiosk publish ota/1", false),
            ("kiosk subscribe ota/1", true),
            ("kiosk publish menu", true),
        ],
    ),
    (
        r#"PUT S/built_in_database {"type": "built_in_database", "enable": false} => 204"#,
        &[("kiosk subscribe ota/1", false), ("kiosk publish menu", false)],
    ),
    (
        r#"DELETE R => 204
PUT S/built_in_database {"type": "built_in_database", "enable": true} => 204
GET R/all => 200 {"rules":[]}
PUT /api/v5/authorization/settings {"no_match": "allow"} => 200 "no_match":"allow""#,
        &[
            ("kiosk publish other", true),
            ("kiosk publish ota/1", false),
            ("ann subscribe $SYS/#", false),
        ],
    ),
    (
        r#"GET S/file => 200 kiosk
PUT S/file {"type": "file", "enable": true, "rules": "{deny, all"} => 400 has a mistake
PUT S/file {"type": "file", "enable": true, "rules": "{allow, {user, \"kiosk\"}, all, [\"ota/1\"]}.\n{deny, all}."} => 204"#,
        &[("kiosk publish ota/1", true), ("kiosk publish other", false)],
    ),
    (
        r#"PUT S/file {"type": "file", "enable": false, "rules": "{deny, all}."} => 204"#,
        &[("kiosk publish other", true)],
    ),
    (
        r#"DELETE S/file => 204
POST S {"type": "file", "rules": "{deny, all}."} => 204"#,
        &[("kiosk publish other", false)],
    ),
];

/// The hash is of `secret` and its salt.
const HASHES: &str = r#"GET /api/v5/authentication => 200 "password_hash_algorithm":{"name":"sha256","salt_position":"suffix"}
POST /api/v5/authentication/password_based:built_in_database/import_users [{"user_id": "meter", "password_hash": "f84fa2149dbb62ed4e0cf1f550d2949b33a6513d3a7707e08502511c79ccb0ee", "salt": "salt"}] => 200 "success":1"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_script_changes_the_file_and_the_built_in_rules_apart_after_a_move() -> Result<()> {
    let (cluster, _) = Options::new(node_binary!(), 1).start_without_authenticators().await?;
    let shell = Shell::new(&cluster, 1)?;
    let http = cluster_tests::http::client()?;
    let url = format!("http://{}", cluster.node(1)?.http);
    let folder = tempfile::tempdir()?;
    fs::write(folder.path().join("acl.conf"), MOVED_FILE)?;
    fs::write(folder.path().join("emqx.conf"), MOVED_SETTINGS)?;
    let at = folder.path().display();
    shell
        .script(&format!(
            "migrate emqx {at}/emqx.conf --acl {at}/acl.conf --out {at}/moved\napply -f {at}/moved"
        ))
        .await?;
    assert!(!shell.json("doctor").await?.to_string().contains("acl.conf"));

    for (script, answers) in STEPS {
        run_script(script, &shell, &http, &url).await?;
        for (question, is_allowed) in answers {
            // A node opens a changed source in the background.
            cluster_tests::wait_for(&format!("{question} after {script}"), async || {
                let output = shell.run(&format!("authorize --username {question}")).await?;
                Ok((output.status.code() == Some(i32::from(!is_allowed))).then_some(()))
            })
            .await?;
        }
    }
    run_script(HASHES, &shell, &http, &url).await?;
    assert_eq!(
        shell.login("--username meter --password-stdin <<< secret").await?,
        "ALLOW"
    );
    cluster.passed()
}
