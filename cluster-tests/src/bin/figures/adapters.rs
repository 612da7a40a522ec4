//! Requests of brokers and proxies, compared to a server that responds without deciding.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use cluster_tests::Options;
use cluster_tests::calls::{create_user, is_allowed, set_algorithm, set_rules};
use prost::encoding::bytes::encode;
use reqwest::Client;
use serde_json::json;

use crate::echo::EchoProcess;
use crate::logins::{IN_FLIGHT, Measured};
use crate::process_figures::processor_time;
use crate::rate::{self, Rate};
use crate::table::Table;

const LOGIN: &str = r#"{"username":"ada","password":"lovelace","clientid":"c1"}"#;
const PUBLISH: &str = r#"{"username":"ada","clientid":"c1","action":"publish","topic":"devices/ada/state","qos":"1"}"#;
const RADIUS: &str =
    r#"{"User-Name":{"type":"string","value":["ada"]},"User-Password":{"type":"string","value":["lovelace"]}}"#;
const BASIC: &str = "Basic YWRhOmxvdmVsYWNl";

/// A protobuf message of texts and other messages.
fn message(fields: &[(u32, &[u8])]) -> Vec<u8> {
    let mut encoded = Vec::new();
    for (tag, value) in fields {
        encode(*tag, &value.to_vec(), &mut encoded);
    }
    encoded
}

/// The body of a gRPC call with these fields, inside messages with the tags of `path`.
fn grpc(path: &[u32], fields: &[(u32, &[u8])]) -> Bytes {
    let encoded = path
        .iter()
        .rfold(message(fields), |inner, tag| message(&[(*tag, &inner)]));
    [&[0][..], &(encoded.len() as u32).to_be_bytes(), &encoded]
        .concat()
        .into()
}

/// The user has an argon2id hash, and the node has verified the password before.
pub(crate) async fn measure(table: &mut Table, span: Duration) -> Result<()> {
    let cluster = Options::as_shipped(std::env::current_exe()?, 1).start().await?;
    let client = cluster.client(1).await?;
    set_algorithm(&client, json!({"name": "argon2id"})).await?;
    create_user(&client, "ada", "lovelace").await?;
    set_rules(&client, "", &["allow all devices/${username}/#"]).await?;
    let echo = EchoProcess::start()?;
    echo.client(&cluster.connection(1)?).await?;
    ensure!(is_allowed(&client, "ada", "lovelace").await?, "the login is denied");
    for (name, path, body, expected) in [
        ("EMQX login", "emqx/authenticate", LOGIN.into(), "allow"),
        ("EMQX topic", "emqx/authorize", PUBLISH.into(), "allow"),
        ("Mosquitto", "mosquitto/login", LOGIN.into(), "allow"),
        ("go-auth", "go-auth/user", LOGIN.into(), "true"),
        (
            "RabbitMQ",
            "rabbitmq/user",
            "username=ada&password=lovelace".into(),
            "allow",
        ),
        ("VerneMQ", "vernemq", LOGIN.into(), "ok"),
        ("FreeRADIUS", "freeradius/authorize", RADIUS.into(), "Accept"),
        ("forward auth", "forward-auth", Bytes::new(), ""),
        (
            "Envoy gRPC",
            "envoy.service.auth.v3.Authorization/Check",
            grpc(&[1, 4, 2, 3], &[(1, b"authorization"), (2, BASIC.as_bytes())]),
            "remote-user",
        ),
        (
            "ExHook",
            "emqx.exhook.v3.HookProvider/OnClientAuthenticate",
            grpc(&[1], &[(3, b"ada"), (4, b"lovelace")]),
            "\x18\x01",
        ),
        (
            "go-auth gRPC",
            "grpc.AuthService/GetUser",
            grpc(&[], &[(1, b"ada"), (2, b"lovelace")]),
            "\x08\x01",
        ),
    ] {
        let request = (path, cluster.api_key(), &body);
        let (rate, micros) = repeat((cluster.node(1)?.adapters, cluster.pid(1)?), request, expected, span).await?;
        let (bare, bare_micros) = repeat((echo.address, echo.pid()?), request, "", span).await?;
        table.compare(
            &format!("{name}, beside an empty response"),
            "1/s",
            rate.per_second,
            bare.per_second,
            "",
        );
        table.compare(&format!("{name}, processor time"), "µs", micros, bare_micros, "≤ 1.5");
        for (label, quantile) in [("p50", 0.5), ("p99", 0.99)] {
            table.compare(
                &format!("{name}, {label}"),
                "ms",
                rate.quantile_ms(quantile),
                bare.quantile_ms(quantile),
                "",
            );
        }
    }
    cluster.passed()
}

/// Returns the rate, and the server's processor time for each request in microseconds.
async fn repeat(
    (address, pid): (SocketAddr, i32),
    (path, key, body): (&str, &str, &Bytes),
    expected: &'static str,
    span: Duration,
) -> Result<(Rate, f64)> {
    let (client, is_grpc) = (Client::builder().no_proxy().tls_certs_only([]), path.contains('.'));
    let client = if is_grpc {
        client.http2_prior_knowledge()
    } else {
        client
    }
    .build()?;
    let (url, key, body) = (
        reqwest::Url::parse(&format!("http://{address}/{path}"))?,
        key.to_owned(),
        body.clone(),
    );
    let before = processor_time(pid)?;
    let rate = rate::measure(IN_FLIGHT, span, move |_, _| {
        let request = client
            .post(url.clone())
            .header("x-portcullis-key", &key)
            .header("authorization", BASIC)
            .header("vernemq-hook", "auth_on_register")
            .body(body.clone());
        async move {
            let text = request.send().await?.error_for_status()?.text().await?;
            ensure!(text.contains(expected), "a request was not allowed: {text:?}");
            Ok(())
        }
    })
    .await?;
    let micros = Measured::new(rate.count, rate.per_second, processor_time(pid)? - before).micros_each;
    Ok((rate, micros))
}
