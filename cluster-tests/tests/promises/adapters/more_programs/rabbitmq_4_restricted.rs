//! `revocations follow` with a RabbitMQ that does not offer all that the command wants.

use std::net::SocketAddr;

use anyhow::Result;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use cluster_tests::mqtt::{Connect, MqttClient};
use cluster_tests::servers::find_conda;
use cluster_tests::wait_for;
use tokio::io::{AsyncWriteExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

use super::rabbitmq::RabbitMq;
use crate::adapters::disconnects::{follow, follower_says};
use crate::adapters::setup::AdapterTest;
use crate::command_line::shell::Shell;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follow_closes_what_it_can_and_names_the_rest() -> Result<()> {
    let mut test = AdapterTest::start().await?;
    let server = find_conda("rabbitmq-server", "rabbitmq-server")?;
    let port_mapper = find_conda("epmd", "rabbitmq-server")?;
    let settings = "management_agent.disable_metrics_collector = true\nmqtt.proxy_protocol = true\n";
    let broker = RabbitMq::start(&mut test, &server, port_mapper, settings).await?;
    let shell = Shell::new(&test.cluster, 1)?;
    for tag in ["management", "administrator"] {
        let command = format!("user create {tag} --attribute rabbitmq_tags={tag} --password-stdin <<< pw");
        shell.text(&command).await?;
    }
    let mut follower = follow(&mut test, "rabbitmq", broker.management, "management:pw").await?;
    follower_says(&test, "the tag `administrator`").await?;
    follower.kill().await?;

    let api = without_path_for_users(broker.management).await?;
    let _follower = follow(&mut test, "rabbitmq", api, "administrator:pw").await?;
    let messages = follower_says(&test, "its metrics are off").await?;
    assert!(!messages.contains("`administrator`"), "{messages}");

    shell.text("user create ann --password-stdin <<< pw").await?;
    let mut bystander = connect_from("2001:db8::5", "root", broker.mqtt).await?;
    let banned = connect_from("2001:db8::6", "root", broker.mqtt).await?;
    let outdated = connect_from("2001:db8::7", "ann", broker.mqtt).await?;
    shell.text("ban add --address 2001:db8::6").await?;
    banned.closed().await?;
    shell.text("user update ann --password-stdin <<< new").await?;
    outdated.closed().await?;
    bystander.ping().await?;
    test.passed()
}

/// Connects through a relay that names this address in the PROXY protocol. So the machine needs no IPv6.
async fn connect_from(address: &str, username: &str, broker: SocketAddr) -> Result<MqttClient> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let relay = listener.local_addr()?;
    let header = format!("PROXY TCP6 {address} 2001:db8::1 20021 1883\r\n");
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let mut server = TcpStream::connect(broker).await?;
            server.write_all(header.as_bytes()).await?;
            copy_bidirectional(&mut client, &mut server).await?;
        }
        anyhow::Ok(())
    });
    let login = Connect {
        client_id: address,
        ..Connect::new(username, "pw")
    };
    wait_for("a login", async || login.attempt(relay).await).await
}

/// Starts a proxy for the API that refuses `/connections/username/`, as RabbitMQ does before 3.10.8.
async fn without_path_for_users(api: SocketAddr) -> Result<SocketAddr> {
    let forward = move |method: Method, uri: Uri, headers: HeaderMap| async move {
        if uri.path().starts_with("/api/connections/username/") {
            return (StatusCode::METHOD_NOT_ALLOWED, String::new());
        }
        let request = reqwest::Client::new().request(method, format!("http://{api}{uri}"));
        let response = request.headers(headers).send().await.unwrap();
        (response.status(), response.text().await.unwrap())
    };
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(forward)).into_future());
    Ok(address)
}
