//! Moves set-ups of go-auth whose logins and topics come from a service. The service is a mock that follows go-auth's source.

use anyhow::{Context as _, Result};
use cluster_tests::auth_server::{AuthServer, Reply, Request};
use cluster_tests::mqtt::Connect;
use cluster_tests::wait_for;
use serde_json::Value;

use super::migrate::moved;
use super::setup::AdapterTest;
use crate::migration::migrate_go_auth::HASH;

fn status(is_allowed: bool) -> Reply {
    Reply::status(if is_allowed { "200 OK" } else { "401 Unauthorized" })
}

fn service_options(prefix: &str, service: &AuthServer) -> Result<String> {
    let port = reqwest::Url::parse(&service.url())?.port().context("no port")?;
    let options = [
        "host 127.0.0.1",
        &format!("port {port}"),
        "getuser_uri /login",
        "superuser_uri /superuser",
        "aclcheck_uri /acl",
    ];
    Ok(options.map(|option| format!("auth_opt_{prefix}_{option}\n")).concat())
}

/// Home Assistant's add-on checks only passwords, and calls every user a superuser.
fn like_home_assistant(request: &Request) -> Reply {
    let body: Value = serde_json::from_slice(&request.body).unwrap_or_default();
    status(!request.line().contains("/login") || body["username"] == "owner" && body["password"] == "pw")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_users_of_a_file_and_of_a_service_keep_all_topics_as_in_home_assistant() -> Result<()> {
    let test = AdapterTest::start().await?;
    let service = AuthServer::start(like_home_assistant).await?;
    test.write("pw", &format!("addons:{HASH}\n"))?;
    test.write("acl", "user addons\n")?;
    let lines = "auth_plugin go-auth.so\nauth_opt_backends files,http\nauth_opt_files_password_path pw\nauth_opt_files_acl_path acl\n";
    let (broker, _) = moved(&test, &format!("{lines}{}", service_options("http", &service)?)).await?;
    let questions = || {
        service
            .requests()
            .iter()
            .filter(|request| request.line().contains("/acl"))
            .count()
    };
    let of_test = questions();

    for name in ["addons", "owner"] {
        assert!(Connect::new(name, "wrong").is_denied(broker.address()).await?);
        let mut client = Connect::new(name, "pw")
            .attempt(broker.address())
            .await?
            .context(name)?;
        for filter in ["lamps/#", "$SYS/unused", "$share/workers/jobs"] {
            wait_for(filter, async || Ok(client.may_subscribe(filter).await?.then_some(()))).await?;
        }
    }
    assert_eq!(questions(), of_test);
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_service_for_tokens_gets_the_requests_of_go_auth() -> Result<()> {
    let test = AdapterTest::start().await?;
    let service = AuthServer::start(|request| {
        let form = request.text();
        let mut fields: Vec<_> = form.split('&').collect();
        fields.sort_unstable();
        let is_known = request.line().contains("/login") || fields == ["acc=4", "clientid=token", "topic=news"];
        status(is_known && request.header("authorization") == "Bearer token")
    })
    .await?;
    let lines = "plugin go-auth.so\nauth_opt_backends jwt\nauth_opt_jwt_mode remote\nauth_opt_jwt_params_mode form\n";
    let (broker, _) = moved(&test, &format!("{lines}{}", service_options("jwt", &service)?)).await?;
    assert!(Connect::new("forged", "any").is_denied(broker.address()).await?);
    let mut client = Connect::new("token", "any")
        .attempt(broker.address())
        .await?
        .context("refused")?;
    wait_for("a subscription", async || {
        Ok(client.may_subscribe("news").await?.then_some(()))
    })
    .await?;
    assert!(!client.may_subscribe("$share/workers/news").await?);
    assert!(!client.may_subscribe("other").await?);
    test.passed()
}
