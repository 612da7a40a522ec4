//! Requests of brokers and proxies, compared to a server that responds without deciding.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use argon2::{Algorithm, Argon2, Params, Version};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use bytes::Bytes;
use cluster_tests::calls::{set_algorithm, set_rules};
use portcullis::wire::pb::v1;
use prost::encoding::bytes::encode;
use reqwest::Client;
use serde_json::json;

use crate::echo::EchoProcess;
use crate::fleet::{Fleet, PASSWORD, client_id, name, patient_client, salt, start_nodes};
use crate::logins::{IN_FLIGHT, Measured};
use crate::process_figures::processor_time;
use crate::rate::{self, Rate};
use crate::table::Table;

/// Name, path, the body for the number of a user, and a part of a response that allows it.
type AdapterRequest = (&'static str, &'static str, fn(u64) -> Bytes, &'static str);

const REQUESTS: [AdapterRequest; 11] = [
    ("EMQX login", "emqx/authenticate", login, "allow"),
    ("EMQX topic", "emqx/authorize", publish, "allow"),
    ("Mosquitto", "mosquitto/login", login, "allow"),
    ("go-auth", "go-auth/user", login, "true"),
    ("RabbitMQ", "rabbitmq/user", form, "allow"),
    ("VerneMQ", "vernemq", login, "\"ok\""),
    ("FreeRADIUS", "freeradius/authorize", radius, "Accept"),
    ("forward auth", "forward-auth", |_| Bytes::new(), ""),
    (
        "Envoy gRPC",
        "envoy.service.auth.v3.Authorization/Check",
        |user| grpc(&[1, 4, 2, 3], &[(1, b"authorization"), (2, basic(user).as_bytes())]),
        "remote-user",
    ),
    (
        "ExHook",
        "emqx.exhook.v3.HookProvider/OnClientAuthenticate",
        |user| grpc(&[1], &[(3, name(user).as_bytes()), (4, PASSWORD.as_bytes())]),
        "\x18\x01",
    ),
    (
        "go-auth gRPC",
        "grpc.AuthService/GetUser",
        |user| grpc(&[], &[(1, name(user).as_bytes()), (2, PASSWORD.as_bytes())]),
        "\x08\x01",
    ),
];

pub(crate) fn login(user: u64) -> Bytes {
    let (name, id) = (name(user), client_id(user));
    format!(r#"{{"username":"{name}","password":"{PASSWORD}","clientid":"{id}"}}"#).into()
}

fn publish(user: u64) -> Bytes {
    let (name, id) = (name(user), client_id(user));
    format!(r#"{{"username":"{name}","clientid":"{id}","action":"publish","topic":"devices/{name}/state","qos":"1"}}"#)
        .into()
}

fn form(user: u64) -> Bytes {
    format!("username={}&password={PASSWORD}", name(user)).into()
}

fn radius(user: u64) -> Bytes {
    let [name, password] =
        [name(user).as_str(), PASSWORD].map(|text| format!(r#"{{"type":"string","value":["{text}"]}}"#));
    format!(r#"{{"User-Name":{name},"User-Password":{password}}}"#).into()
}

fn basic(user: u64) -> String {
    format!("Basic {}", STANDARD.encode(format!("{}:{PASSWORD}", name(user))))
}

/// With the lowest parameters, so that the first logins take seconds. They do not change the cost of later ones.
fn argon2id_hash(user: u64) -> Result<String> {
    let (salt, mut hash) = (salt(user), [0; 32]);
    let params = Params::new(8, 1, 1, Some(hash.len())).map_err(|error| anyhow!("{error}"))?;
    Argon2::new(Algorithm::Argon2id, Version::V0x13, params)
        .hash_password_into(PASSWORD.as_bytes(), salt.as_bytes(), &mut hash)
        .map_err(|error| anyhow!("{error}"))?;
    let (salt, hash) = (STANDARD_NO_PAD.encode(salt), STANDARD_NO_PAD.encode(hash));
    Ok(format!("$argon2id$v=19$m=8,t=1,p=1${salt}${hash}"))
}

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

/// The users have argon2id hashes, and the node has verified each password before.
pub(crate) async fn measure(table: &mut Table, span: Duration, users: u64) -> Result<()> {
    let cluster = start_nodes(1).await?;
    let (client, fleet) = (patient_client(&cluster).await?, Fleet::of_at_most(users));
    set_algorithm(&client, json!({"name": "argon2id", "memory_kib": 8, "iterations": 1})).await?;
    fleet
        .import(&client, v1::ImportUsersHeader::default(), argon2id_hash)
        .await?;
    set_rules(&client, "", &["allow all devices/${username}/#"]).await?;
    fleet.log_in_once(&client).await?;
    let echo = EchoProcess::start()?;
    echo.client(&cluster.connection(1)?).await?;
    for (name, path, body, expected) in REQUESTS {
        let request = (path, cluster.api_key(), body);
        let node = (cluster.node(1)?.adapters, cluster.pid(1)?);
        for _ in table.rounds() {
            let (rate, micros) = repeat(node, request, expected, fleet, span).await?;
            let (bare, bare_micros) = repeat((echo.address, echo.pid()?), request, "", fleet, span).await?;
            table.compare(
                &format!("{name}, beside an empty response"),
                "1/s",
                rate.per_second,
                bare.per_second,
                "",
            );
            table.compare(&format!("{name}, processor time"), "µs", micros, bare_micros, "≤ 2.2");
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
    }
    cluster.passed()
}

/// Returns the rate, and the server's processor time for each request in microseconds.
async fn repeat(
    (address, pid): (SocketAddr, i32),
    (path, key, body): (&str, &str, fn(u64) -> Bytes),
    expected: &'static str,
    fleet: Fleet,
    span: Duration,
) -> Result<(Rate, f64)> {
    let (client, is_grpc) = (Client::builder().no_proxy().tls_certs_only([]), path.contains('.'));
    let client = if is_grpc {
        client.http2_prior_knowledge()
    } else {
        client
    }
    .build()?;
    let (url, key) = (
        reqwest::Url::parse(&format!("http://{address}/{path}"))?,
        key.to_owned(),
    );
    let before = processor_time(pid)?;
    let rate = rate::measure(IN_FLIGHT, span, move |task, turn| {
        let user = fleet.user(turn * IN_FLIGHT + task);
        let request = client
            .post(url.clone())
            .header("x-portcullis-key", &key)
            .header("authorization", basic(user))
            .header("vernemq-hook", "auth_on_register")
            .body(body(user));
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
