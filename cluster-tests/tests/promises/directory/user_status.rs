//! The status of a user is what a login gets.

use anyhow::Result;
use cluster_tests::auth_server::{AuthServer, Reply};
use cluster_tests::browser::WebClient;
use cluster_tests::calls::{BUILT_IN, create_user, ensure_account};
use cluster_tests::{Cluster, node_binary};
use portcullis::wire::pb::v1::Role;
use serde_json::json;

use crate::command_line::shell::Shell;

const ACCOUNT_PASSWORD: &str = "correct horse battery";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_and_pages_show_the_status_that_a_login_gets() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let client = cluster.client(1).await?;
    for name in ["fine", "stolen", "tied", "guessed"] {
        create_user(&client, name, "password").await?;
    }
    ensure_account(&client, "ann", Role::Editor, ACCOUNT_PASSWORD).await?;
    let shell = Shell::new(&cluster, 1)?;
    let setup = format!(
        "settings set --detailed-reasons true --guess-limit-unknown 1 --yes
        authenticator update {BUILT_IN} --set namespace_separator=: --yes
        user create acme:fine --password-stdin <<< password
        user create zeta:fine --password-stdin <<< password
        user create weak --hash-stdin <<< {{SHA}}W6ph5Mm5Pz8GgiULbPgzG37mj9g=
        user update tied --client-id pump
        ban add --username stolen --reason theft
        ban add --client-id pump
        ban add --username acme:fine"
    );
    shell.script(&setup).await?;
    shell.login("--username guessed --password-stdin <<< wrong").await?;
    for (name, client_id, status, reason) in [
        ("fine", "a", "ACTIVE", None),
        ("zeta:fine", "a", "ACTIVE", None),
        ("acme:fine", "a", "BANNED", Some("BANNED")),
        ("stolen", "a", "BANNED", Some("BANNED")),
        ("tied", "pump", "BANNED", Some("BANNED")),
        ("guessed", "a", "LOCKED", Some("LOCKED")),
        ("weak", "a", "HASH_TOO_WEAK", Some("CREDENTIAL_EXPIRED")),
    ] {
        assert_eq!(
            shell.json(&format!("user get {name}")).await?["status"],
            status,
            "{name}"
        );
        let login = shell
            .json(&format!(
                "login --username {name} --client-id {client_id} --password-stdin <<< password"
            ))
            .await?;
        assert_eq!(login["reason"].as_str(), reason, "{name}");
    }
    assert!(
        shell
            .text("user get stolen")
            .await?
            .contains("user name `stolen`, for good: theft")
    );
    assert_eq!(shell.text("user list").await?.matches("banned").count(), 2);

    let browser = WebClient::new(format!("http://{}", cluster.node(1)?.http))?
        .sign_in("ann", ACCOUNT_PASSWORD)
        .await?;
    let users = format!("/authenticators/{BUILT_IN}/users");
    let list = browser.get(&users).await?.body;
    assert!(list.contains("Banned") && list.contains("Locked") && list.contains("Hash too weak"));
    let active = browser.get(&format!("{users}?status=active")).await?.body;
    assert!(active.contains("/users/fine") && !active.contains("/users/stolen"));
    assert!(
        browser
            .get(&format!("{users}/stolen"))
            .await?
            .body
            .contains("Reason: theft")
    );

    shell.text(&format!("authenticator disable {BUILT_IN} --yes")).await?;
    assert_eq!(shell.json("user get fine").await?["status"], "AUTHENTICATOR_OFF");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lock_at_an_earlier_backend_is_shown_with_the_user_and_lifted_with_it() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    create_user(&cluster.client(1).await?, "other", "password").await?;
    let server = AuthServer::start(|request| {
        let result = if request.text().contains("wrong") {
            "deny"
        } else {
            "ignore"
        };
        Reply::json(json!({"result": result}))
    })
    .await?;
    let backend = json!({
        "mechanism": "password_based", "backend": "http", "method": "post", "url": server.url(),
        "body": {"username": "${username}", "password": "${password}"},
    });
    let shell = Shell::new(&cluster, 1)?;
    let setup = format!(
        "settings set --guess-limit-unknown 1
        authenticator create --no-test --yes --file - <<< {backend}
        authenticator move http front
        user create meter --namespace acme --password-stdin <<< password"
    );
    shell.script(&setup).await?;
    shell.login("--username meter --password-stdin <<< wrong").await?;
    let device = "--username meter --namespace acme --password-stdin <<< password";
    assert_eq!(shell.login(device).await?, "LOCKED");
    assert_eq!(shell.json("user get meter --namespace acme").await?["status"], "LOCKED");

    let tenant = shell.with_new_key("portal --role editor --namespace acme").await?;
    assert!(
        tenant
            .json("user unlock meter")
            .await?
            .to_string()
            .contains("all namespaces share")
    );
    assert_eq!(shell.login(device).await?, "LOCKED");
    shell.text("user unlock meter --namespace acme").await?;
    shell.text(&format!("login {device}")).await?;
    cluster.passed()
}
