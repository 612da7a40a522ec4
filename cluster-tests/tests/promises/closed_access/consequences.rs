//! A program that changes the configuration learns whom it has cut off or let in, as an operator at a terminal does.

use anyhow::{Context as _, Result};
use cluster_tests::calls::{BUILT_IN, is_allowed};
use serde_json::{Value, json};

use crate::api::json_api::{send, start};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_preview_changes_nothing_and_the_change_itself_has_its_warning() -> Result<()> {
    let (cluster, shell, http, url) = start().await?;
    shell
        .script(
            "settings set --no-authenticator deny
        user create ada --group meters --group late --password-stdin <<< pw
        rules set --group meters 'allow all #'",
        )
        .await?;
    let broker = shell.json("operator create broker --role client").await?["operator"]["id"].take();
    let tenant = shell.with_new_key("portal --role editor --namespace acme").await?;
    let call = async |key: &str, method: &str, body: &Value| {
        let request = http.post(format!("{url}/portcullis.v1.{method}")).bearer_auth(key);
        send(
            request
                .header("content-type", "application/json")
                .body(body.to_string()),
        )
        .await
    };
    let update = |field: &str, value: Value| json!({"authenticator": {"id": BUILT_IN, field: value}});
    let ban = |kind: &str, value: &str| json!({"bans": [{"kind": kind, "value": value}]});
    let late = json!({"name": "late", "acl": [{"permission": "deny", "action": "all", "topic": "#"}]});

    let mut silent = Vec::new();
    for (method, previewed_as, request, expected) in [
        ("RuleSets/Set", "", json!({"sets": [late]}), "Put `late` first"),
        (
            "RuleSets/Set",
            "setRuleSets",
            json!({"sets": [{"name": "meters"}]}),
            "1 member",
        ),
        ("Bans/Add", "", ban("USERNAME", "adda"), "check its spelling"),
        ("Bans/Add", "addBans", ban("ADDRESS", "10.0.0.0/16"), "65,536 addresses"),
        ("Operators/Delete", "deleteOperator", json!({"id": broker}), "A broker"),
        (
            "Authenticators/UpdateRules",
            "updateRules",
            json!({"rules": {"noMatch": "ALLOW"}}),
            "every topic",
        ),
        (
            "Authenticators/Update",
            "updateAuthenticator",
            update("settings", json!({"user_id_type": "clientid"})),
            "another identifier",
        ),
        (
            "Authenticators/Update",
            "updateAuthenticator",
            update("enabled", json!(false)),
            "denies every client",
        ),
    ] {
        let mut responses = Vec::new();
        if !previewed_as.is_empty() {
            responses.push(call(shell.key(), "Configuration/Preview", &json!({previewed_as: request})).await?);
        }
        // Most of these warnings would be missing here if the preview had made the change.
        responses.push(call(shell.key(), method, &request).await?);
        responses.retain(|(_, response)| !response["warnings"].to_string().contains(expected));
        silent.extend(
            responses
                .iter()
                .map(|response| format!("{method}: no `{expected}` in {response:?}")),
        );
    }
    assert!(silent.is_empty(), "{silent:#?}");
    let deletion = json!({"deleteAuthenticator": {"id": BUILT_IN}});
    assert_eq!(call(tenant.key(), "Configuration/Preview", &deletion).await?.0, 403);

    shell
        .script("authenticator enable built_in_database\nsettings set --no-authenticator allow")
        .await?;
    let request = http.delete(format!("{url}/api/v5/authentication/{BUILT_IN}"));
    let response = request.bearer_auth(shell.key()).send().await?;
    assert!(is_allowed(&cluster.client(1).await?, "nobody", "wrong").await?);
    let last = response
        .headers()
        .get_all("warning")
        .iter()
        .next_back()
        .context("no warning")?;
    assert!(last.to_str()?.contains("allows every client"), "{last:?}");
    cluster.passed()
}
