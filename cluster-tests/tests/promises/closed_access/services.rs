//! Backends and rule sources that admit more clients than their operator means.

use anyhow::Result;
use cluster_tests::auth_server::{AuthServer, Reply};
use cluster_tests::wait_for;
use serde_json::json;

use super::Fleet;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_service_that_admits_a_made_up_client_is_reported() -> Result<()> {
    let fleet = Fleet::start().await?;
    let service = AuthServer::start(|_| Reply::json(json!({"active": false}))).await?;
    for (mechanism, warning) in [
        ("password_based", "has admitted the made-up"),
        ("rules", "has allowed the made-up"),
    ] {
        let settings = json!({
            "mechanism": mechanism, "backend": "http", "method": "post", "url": service.url(), "response_mode": "status",
            "body": {"name": "${username}"},
        });
        let file = fleet.write("service.json", &settings)?;
        for command in ["test", "create"] {
            fleet
                .play(&format!("authenticator {command} -f {file} => 0 {warning}"))
                .await?;
        }
        let findings = wait_for("the finding", async || {
            let findings = fleet.shell.json("doctor").await?.to_string();
            Ok(findings.contains(warning).then_some(findings))
        })
        .await?;
        assert!(!findings.contains("no chain lets"), "{findings}");
    }
    service.decide(|_| Reply::status("403 Forbidden"));
    assert!(!fleet.shell.json("doctor").await?.to_string().contains("made-up"));
    fleet.cluster.passed()
}

const WHOLE_NAMES: &str = r#"
user create acme:pump --group meters --generate
user create acme:fan --group meters --generate
authenticator create -f DIR/file.json
authenticator create -f DIR/list.json
authorize --username acme:pump publish data/file => 1 rules:file
authorize --username acme:pump publish data/list => 1 rules:list
authorize --username acme:pump publish data/pumps => 0 rules:list
authorize --username acme:fan publish data/file => 0 rules:list"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_denies_the_client_of_a_tenant_by_its_whole_name() -> Result<()> {
    let fleet = Fleet::start().await?;
    let rules = r#"{deny, {user, "acme:pump"}, all, ["data/file"]}."#;
    fleet.write(
        "file.json",
        &json!({"mechanism": "rules", "backend": "file", "rules": rules}),
    )?;
    let blocks = json!([
        {"when": "username == 'acme:pump'", "rules": "deny all data/list"},
        {"when": "username != 'pump'", "rules": "deny all data/pumps"},
        {"rules": "allow all data/#"},
    ]);
    fleet.write(
        "list.json",
        &json!({"mechanism": "rules", "backend": "list", "blocks": blocks}),
    )?;
    fleet.play(WHOLE_NAMES).await?;
    fleet.cluster.passed()
}
