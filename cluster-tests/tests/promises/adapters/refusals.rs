//! Refused requests of brokers appear among the denials.

use anyhow::Result;
use cluster_tests::wait_for;
use reqwest::Client;
use serde_json::Value;

use super::setup::AdapterTest;
use crate::command_line::shell::Shell;

/// Waits for the refused request with this text in its cause.
async fn refusal(shell: &Shell, cause: &str) -> Result<Value> {
    wait_for(cause, async || {
        let list = shell.json("denials --reason request-refused").await?;
        assert!(!list.to_string().contains("s3cret"), "{list}");
        let mut denials = list["denials"].as_array().into_iter().flatten();
        Ok(denials
            .find(|denial| denial["steps"].to_string().contains(cause))
            .cloned())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_refused_request_is_among_the_denials() -> Result<()> {
    let test = AdapterTest::start().await?;
    let shell = Shell::new(&test.cluster, 1)?;
    let tenant = shell.with_new_key("north --role client --namespace north").await?;
    let http = Client::builder().no_proxy().build()?;
    let post = async |key: &str, path: &str, body: &[u8]| {
        let request = http.post(test.url(&format!("/key/{key}/{path}")));
        request
            .header("authorization", "Digest s3cret")
            .body(body.to_vec())
            .send()
            .await
    };
    let too_long = format!("username=long&password={}", "s3cret".repeat(3000));
    post(&test.key, "rabbitmq/user", too_long.as_bytes()).await?;
    post(
        &test.key,
        "emqx/authenticate",
        b"{\"username\": \"latin\", \"password\": \"s3cret\xe4\"}",
    )
    .await?;
    post(
        &test.key,
        "go-auth/user",
        br#"{"username": "list", "password": ["s3cret"]}"#,
    )
    .await?;
    post(&test.key, "emqx/authorize", b"username=mute&action=publish").await?;
    post(&test.key, "rabbitmq/s3cret", b"").await?;
    post(&test.key, "forward-auth", b"").await?;
    post(&test.key, "grpc.AuthService/GetUser", b"\0\0\0\0\x03\x12\x01\xe4").await?;
    post("s3cret", "vernemq", b"").await?;
    post(tenant.key(), "mosquitto/login", b"username=spy&namespace=south").await?;

    for (cause, field, expected) in [
        ("the maximum is", "username", "long"),
        ("`body`: has text that is not UTF-8", "username", "latin"),
        ("must be text", "username", "list"),
        ("topic", "username", "mute"),
        ("path", "listener", "rabbitmq"),
        ("Basic or Bearer", "listener", "forward-auth"),
        ("gRPC message", "listener", "go-auth"),
        ("API key is missing", "listener", "vernemq"),
        ("limited to the namespace", "namespace", "north"),
    ] {
        let denial = refusal(&shell, cause).await?;
        assert_eq!(denial[field], expected, "{denial}");
        assert_eq!(denial["count"], "1", "{denial}");
    }
    test.passed()
}
