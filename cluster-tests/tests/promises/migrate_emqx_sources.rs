//! `migrate emqx` keeps the order of a file and a service. The expected answers follow EMQX's source.

use std::fs;

use anyhow::Result;
use cluster_tests::auth_server::{AuthServer, Reply};
use serde_json::json;

use super::json_api::start;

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
