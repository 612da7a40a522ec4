//! The audit log, and the versions of authenticators and settings.

use std::fs;

use anyhow::Result;
use cluster_tests::auth_server::{AuthServer, Reply};
use cluster_tests::browser::{PASSWORD, WebClient};
use cluster_tests::calls::{self, create_operator, create_user, login, message};
use cluster_tests::{Cluster, node_binary, wait_for};
use portcullis::wire::pb::v1;
use serde_json::{Value, json};

use crate::command_line::cli::{ask, succeed};

pub(crate) async fn events(cluster: &Cluster, filter: Value) -> Result<Vec<v1::AuditEvent>> {
    Ok(cluster
        .client(1)
        .await?
        .audit()
        .list(message::<v1::AuditFilter>(filter)?)
        .await?
        .into_inner()
        .events)
}

async fn run(cluster: &Cluster, command: &str) -> Result<String> {
    succeed(cluster, &command.split(' ').collect::<Vec<_>>()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_are_recorded_and_a_shortened_file_is_noticed() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 3).await?;
    let (first, third) = (cluster.client(1).await?, cluster.client(3).await?);
    let mut watch = first
        .audit()
        .watch(message::<v1::AuditFilter>(json!({"object": "ada"}))?)
        .await?
        .into_inner();
    let created = create_user(&third, "ada", "pw").await?;
    login(&third, "ada", "pw").await?;
    let seen = wait_for("the event", async || Ok(watch.message().await?.unwrap().events.pop())).await?;
    assert_eq!(
        (seen.node, &*seen.actor, &*seen.address, &*seen.action, seen.revision),
        (3, "admin", "127.0.0.1", "created user", created.revision)
    );
    assert_eq!(events(&cluster, json!({"object": "ada"})).await?, [seen]);
    drop(watch);

    calls::ensure_account(&first, "vera", v1::Role::Viewer, PASSWORD).await?;
    let web = WebClient::new(format!("http://{}", cluster.node(1)?.http))?;
    web.post("/login", &[("username", "vera"), ("password", "wrong")])
        .await?;
    let web = web.sign_in("vera", PASSWORD).await?;
    web.get("/operators").await?;
    web.post("/logout", &[]).await?;
    let newest = events(&cluster, json!({"limit": 4})).await?;
    let newest: Vec<_> = newest
        .iter()
        .map(|event| format!("{}/{} {} {}", event.actor, event.name, event.method, event.outcome))
        .collect();
    assert_eq!(
        newest,
        [
            "vera/ POST /logout ok",
            "vera/ GET /operators denied",
            "vera/ POST /login ok",
            "/vera POST /login denied"
        ]
    );
    run(&cluster, "audit verify").await?;

    // Two later reports show that the others have heard of the event.
    let uptime = async || {
        anyhow::Ok(
            calls::list_nodes(&first).await?.nodes[2]
                .uptime
                .unwrap_or_default()
                .seconds,
        )
    };
    let written = uptime().await?;
    wait_for(
        "new reports",
        async || Ok((uptime().await? > written + 2).then_some(())),
    )
    .await?;
    cluster.node_mut(3)?.kill().await?;
    cluster.leader().await?;
    let listed = ask(&cluster, 1, &["audit", "list", "--since", "1h"], "").await?;
    assert!(String::from_utf8(listed.stderr)?.contains("events of node 3 are missing"));
    let viewer = cluster
        .client_with_key(1, Some(create_operator(&first, "v", v1::Role::Viewer).await?.api_key))
        .await?;
    let changes = viewer
        .audit()
        .list_changes(message::<v1::AuditFilter>(json!({"object": "ada"}))?)
        .await?
        .into_inner()
        .events;
    assert_eq!(
        (changes.len(), changes[0].revision, &*changes[0].address),
        (1, created.revision, "")
    );

    let file = fs::read_dir(cluster.node(3)?.data_dir().join("audit"))?
        .next()
        .unwrap()?
        .path();
    let kept: String = fs::read_to_string(&file)?
        .split_inclusive('\n')
        .take_while(|line| !line.contains("created user"))
        .collect();
    fs::write(file, kept)?;
    cluster.start_all()?;
    wait_for("the cut to be noticed", async || {
        let error = run(&cluster, "audit verify").await.err();
        Ok(error.filter(|error| error.to_string().contains("is missing or was replaced")))
    })
    .await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_brings_back_a_secret_together_with_its_server() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let client = cluster.client(1).await?;
    let server = AuthServer::start(|_| Reply::json(json!({"result": "allow"}))).await?;
    let version = |url: &str, secret: &str| {
        json!({
            "id": "web", "mechanism": "password_based", "backend": "http",
            "settings": {"method": "post", "url": url, "headers": {"x-key": secret}}
        })
    };
    let first = calls::create_authenticator(&client, version(&server.url(), "first-secret"))
        .await?
        .revision;
    calls::update_authenticator(&client, version("http://127.0.0.1:1", "second-secret"), &["settings"]).await?;
    let difference = run(&cluster, &format!("authenticator diff web {first}")).await?;
    assert!(
        difference.contains("settings.headers.x-key")
            && difference.contains(&server.url())
            && !difference.contains("-secret"),
        "{difference}"
    );
    for logins in [1, 2] {
        run(&cluster, &format!("authenticator restore web {first}")).await?;
        assert_eq!(
            run(&cluster, &format!("authenticator diff web {first}")).await?,
            "No differences\n"
        );
        assert!(calls::is_allowed(&client, "ada", "pw").await?);
        assert_eq!(server.requests()[logins - 1].header("x-key"), "first-secret");
        run(&cluster, "authenticator delete web").await?;
    }
    assert_eq!(run(&cluster, "authenticator history web").await?.lines().count(), 1 + 6);

    for (name, role, expected) in [("vera", v1::Role::Viewer, 403), ("edgar", v1::Role::Editor, 303)] {
        calls::ensure_account(&client, name, role, PASSWORD).await?;
        let web = WebClient::new(format!("http://{}", cluster.node(1)?.http))?
            .sign_in(name, PASSWORD)
            .await?;
        assert!(
            web.get("/changes?object=web")
                .await?
                .body
                .contains("deleted authenticator web")
        );
        let page = web.get(&format!("/changes/{first}")).await?.body;
        assert!(page.contains("Restore this version") && !page.contains("first-secret"));
        assert!(web.get("/changes/events").await?.status == 403);
        assert!(
            web.post(&format!("/changes/{first}/restore/{first}"), &[])
                .await?
                .status
                == expected
        );
    }
    calls::get_authenticator(&client, "web").await?;

    for (noun, option) in [("settings", "--no-authenticator"), ("rules", "--no-match")] {
        run(&cluster, &format!("{noun} set {option} deny")).await?;
        run(&cluster, &format!("{noun} set {option} allow")).await?;
        let history = run(&cluster, &format!("{noun} history")).await?;
        let oldest = history.lines().last().unwrap().split_whitespace().next().unwrap();
        run(&cluster, &format!("{noun} restore {oldest}")).await?;
        assert!(run(&cluster, &format!("{noun} get")).await?.contains("deny"));
        assert!(run(&cluster, &format!("{noun} restore {first}")).await.is_err());
    }
    cluster.passed()
}
