//! Stored backend secrets.

use anyhow::{Result, ensure};
use cluster_tests::auth_server::{AuthServer, Reply};
use cluster_tests::browser::{PASSWORD, WebClient};
use cluster_tests::calls::{
    create_authenticator, create_operator, ensure_account, faulty_fields, is_allowed, message, update_authenticator,
};
use cluster_tests::{Cluster, Options, node_binary};
use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use portcullis::wire::pb::v1::Role;
use serde_json::{Value, json};
use tonic::Status;

use super::secrets_at_rest::remote_authenticators;

const SECRET: &str = "the-secret-of-the-backend";
const KEY: &str = "the-key-in-the-request";
const HEADER: &str = "settings.headers.authorization";

/// An authenticator that sends a secret header and a key in the URL to a server.
fn http_authenticator(server: &str, secret: &str, key: &str) -> Value {
    json!({
        "id": "asked",
        "mechanism": "password_based",
        "backend": "http",
        "settings": {
            "method": "post",
            "url": format!("{server}/auth?apikey={key}"),
            "headers": {"authorization": secret},
            "body": {"api_key": key, "name": "${username}"},
        },
    })
}

async fn test(client: &Client, authenticator: Value) -> Result<v1::TestAuthenticatorResponse, Status> {
    let request: v1::TestAuthenticatorRequest =
        message(json!({ "authenticator": authenticator })).map_err(|error| Status::internal(error.to_string()))?;
    Ok(client.authenticators().test(request).await?.into_inner())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stored_secrets_go_only_to_their_server() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let admin = cluster.client(1).await?;
    let allow = || AuthServer::start(|_| Reply::json(json!({"result": "allow"})));
    let (server, other_server) = (allow().await?, allow().await?);
    let create: v1::CreateAuthenticatorRequest =
        message(json!({ "authenticator": http_authenticator(&server.url(), SECRET, KEY) }))?;
    admin.authenticators().create(create).await?;

    let key = create_operator(&admin, "mallory", Role::Editor).await?.api_key;
    let editor = cluster.client_with_key(1, Some(key)).await?;
    let same = test(&editor, http_authenticator(&server.url(), "******", KEY)).await?;
    ensure!(same.nodes.iter().all(|node| node.answered), "{same:?}");
    let moved = http_authenticator(&other_server.url(), "******", KEY);
    let refused = test(&editor, moved.clone()).await.unwrap_err();
    assert_eq!(faulty_fields(&refused), [HEADER]);
    let update: v1::UpdateAuthenticatorRequest =
        message(json!({ "authenticator": moved, "updateMask": { "paths": ["settings"] } }))?;
    let refused = editor.authenticators().update(update).await.unwrap_err();
    assert_eq!(faulty_fields(&refused), [HEADER]);

    // The dashboard uses drafts for settings tests, reviews and login tests.
    let url = format!("http://{}", cluster.node(1)?.http);
    ensure_account(&admin, "edgar", Role::Editor, PASSWORD).await?;
    let web_client = WebClient::new(url.clone())?.sign_in("edgar", PASSWORD).await?;
    let moved = format!("{}/auth", other_server.url());
    for action in ["test", "try", "save"] {
        let form = [
            ("settings.method", "post"),
            ("settings.url", &*moved),
            ("settings.headers", "authorization: ******"),
            ("action", action),
        ];
        let response = web_client.post("/authenticators/asked/settings", &form).await?;
        ensure!(response.status == 422, "{action}: {response:?}");
        ensure!(
            response.body.contains("because the URL has changed"),
            "{action}: {response:?}"
        );
    }
    ensure!(other_server.requests().is_empty(), "{:?}", other_server.requests());

    let key = create_operator(&admin, "vera", Role::Viewer).await?.api_key;
    let viewer = cluster.client_with_key(1, Some(key)).await?;
    let listed = viewer
        .authenticators()
        .list(v1::ListAuthenticatorsRequest::default())
        .await?;
    let listed = serde_json::to_string(&listed.into_inner())?;
    ensure_account(&admin, "viola", Role::Viewer, PASSWORD).await?;
    let web_client = WebClient::new(url)?.sign_in("viola", PASSWORD).await?;
    let page = web_client.get("/authenticators/asked/settings").await?.body;
    for shown in [listed, page] {
        ensure!(shown.contains("apikey=******"), "{shown}");
        ensure!(!shown.contains(SECRET) && !shown.contains(KEY), "{shown}");
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn secrets_of_a_node_and_its_ports_are_out_of_reach() -> Result<()> {
    let server = AuthServer::start(|_| Reply::json(json!({"result": "allow"}))).await?;
    let hosts = toml::Value::try_from(json!({"file:key": [server.url().trim_start_matches("http://")]}))?;
    let cluster = Options::new(node_binary!(), 1)
        .set("backends", "secret_hosts", hosts)
        .start()
        .await?;
    let (admin, folder) = (cluster.client(1).await?, cluster.node(1)?.data_dir().join("secrets"));
    std::fs::create_dir(&folder)?;
    std::fs::write(folder.join("key"), "a&${username}")?;
    let editor = cluster
        .client_with_key(1, Some(create_operator(&admin, "mallory", Role::Editor).await?.api_key))
        .await?;
    let with_reference = |url: &str| {
        let mut sent = http_authenticator(url, "Bearer ${secret.key}", "${secret.key}");
        sent["settings"]["secrets"] = json!({"key": "file:key"});
        sent
    };
    let (allowed, moved) = (with_reference(&server.url()), with_reference("http://127.0.0.1:1"));
    let needs_admin = |error: anyhow::Error| assert!(error.to_string().contains("only an admin"), "{error}");
    needs_admin(create_authenticator(&editor, allowed.clone()).await.unwrap_err());
    create_authenticator(&admin, allowed.clone()).await?;
    update_authenticator(&editor, allowed, &["settings"]).await?;
    needs_admin(
        update_authenticator(&editor, moved.clone(), &["settings"])
            .await
            .unwrap_err(),
    );
    needs_admin(test(&editor, moved.clone()).await.unwrap_err().into());
    assert!(
        test(&admin, moved).await?.nodes[0]
            .error
            .contains("backends.secret_hosts")
    );

    assert!(is_allowed(&admin, "ada", "pw").await?);
    let request = &server.requests()[0];
    assert!(
        request.line().contains("?apikey=a%26%24%7Busername%7D") && request.text().contains(r#""a&${username}""#),
        "{request:?}"
    );
    assert_eq!(request.header("authorization"), "Bearer a&${username}");

    let own = cluster.node(1)?.http.to_string();
    for (server, expected) in [(own, "a port of this node"), ("0.0.0.0:1".to_owned(), "deny_addresses")] {
        for sent in remote_authenticators(&server, SECRET) {
            let error = test(&editor, sent.clone()).await?.nodes.remove(0).error;
            assert!(error.contains(expected), "{sent}: {error}");
        }
    }
    cluster.passed()
}
