//! A service that decides about each topic.

use anyhow::Result;
use cluster_tests::auth_server::{AuthServer, Reply, Request};
use cluster_tests::token_fixtures::hs256_token;
use serde_json::{Value, json};

use super::{OF_CHAIN, OF_SOURCE, SourceTest};

fn decide(request: &Request) -> Reply {
    let body: Value = serde_json::from_slice(&request.body).unwrap_or_default();
    let result = match ["username", "action", "topic", "qos"].map(|name| body[name].as_str().unwrap_or_default()) {
        ["ada", "publish", OF_SOURCE, _] | ["ada", "subscribe", "news", "0"] => "allow",
        [_, _, "devices/ada/secret", _] => "deny",
        _ => "ignore",
    };
    Reply::json(json!({"result": result}))
}

async fn start(server: &AuthServer) -> Result<SourceTest> {
    let body = json!({"username": "${username}", "action": "${action}", "topic": "${topic}", "qos": "${qos}"});
    SourceTest::start("http", json!({"method": "post", "url": server.url(), "body": body})).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_service_decides_about_each_topic_and_its_failures_allow_nothing() -> Result<()> {
    let server = AuthServer::start(decide).await?;
    let mut test = start(&server).await?;
    test.check_rules().await?;
    assert!(!test.may_publish("devices/ada/secret").await?);
    assert!(test.ada.may_subscribe("news").await?);
    let requests = server.requests();
    assert_eq!(
        requests
            .iter()
            .filter(|request| request.text().contains(OF_SOURCE))
            .count(),
        1
    );

    let failures: [fn(&Request) -> Reply; 4] = [
        |_| Reply::status("500 Internal Server Error"),
        |_| Reply::status("404 Not Found"),
        |_| Reply::json("{}"),
        |_| Reply::Silence,
    ];
    for failure in failures {
        server.decide(failure);
        test.check_undecided().await?;
        server.decide(decide);
        test.wait_for_broker(OF_CHAIN, true).await?;
    }
    test.test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neither_a_token_nor_a_tenant_gets_the_rights_of_a_namesake() -> Result<()> {
    let server = AuthServer::start(decide).await?;
    let test = start(&server).await?;
    let may_publish = async |options: &str, password: &str| {
        let line = format!("login --explain {options} --publish {OF_SOURCE} --password-stdin <<< {password}");
        let explained = test.shell.json(&line).await?;
        assert_eq!(explained["decision"]["decision"], "ALLOW");
        anyhow::Ok(explained["permissions"][0]["decision"] == "ALLOW")
    };
    test.wait_for_answer(&format!("publish {OF_SOURCE}"), "ALLOW").await?;
    let of_eve = hs256_token(&json!({"sub": "eve"}));
    assert!(may_publish("--username any", &hs256_token(&json!({"sub": "ada"}))).await?);
    assert!(!may_publish("--username ada", &of_eve).await?);
    test.shell
        .script("user create ada --namespace acme --password-stdin <<< pw")
        .await?;
    assert!(!may_publish("--username ada --namespace acme", "pw").await?);

    test.shell
        .script("authenticator update acl --set use_sent_username=true")
        .await?;
    test.wait_for_answer(&format!("publish {OF_SOURCE}"), "ALLOW").await?;
    assert!(may_publish("--username ada", &of_eve).await?);
    test.test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenants_token_is_looked_up_in_its_namespace_and_earns_no_list() -> Result<()> {
    let server = AuthServer::start(|_| Reply::json(r#"{"result": "ignore"}"#)).await?;
    let body = json!({"tenant": "${client_attrs.tns}", "topic": "${topic}"});
    let test = SourceTest::start("http", json!({"method": "post", "url": server.url(), "body": body})).await?;
    let list = json!({"mechanism": "rules", "backend": "list", "precondition": "username == 'ada'", "blocks": [{"rules": ["allow all plant/#"]}]});
    test.shell
        .script(&format!("authenticator create -f - <<< {list}"))
        .await?;
    test.wait_for_answer(&format!("publish {OF_SOURCE}"), "ALLOW").await?;

    let token = hs256_token(&json!({"sub": "ada"}));
    let login =
        format!("login --explain --username ada --namespace acme --publish {OF_SOURCE} --password-stdin <<< {token}");
    let explained = test.shell.json(&login).await?;
    assert_eq!(explained["permissions"][0]["decision"], "DENY", "{explained}");
    assert!(server.requests().iter().any(|request| request.text().contains("acme")));
    test.test.passed()
}
