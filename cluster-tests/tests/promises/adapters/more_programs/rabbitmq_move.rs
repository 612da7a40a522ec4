//! Gives the same requests to RabbitMQ with its own users, and with Portcullis after `migrate` and `apply`.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::Result;
use cluster_tests::mqtt::Connect;
use cluster_tests::servers::{find, find_conda};
use serde_json::{Value, json};
use tokio::process::Command;

use super::rabbitmq::RabbitMq;
use crate::adapters::setup::{AdapterTest, ROOT, output_of, python_program, run};
use crate::command_line::shell::Shell;
use crate::logins::certificates::Certificates;

const USERS: [&str; 7] = ["guest", "shop", "worker", "device", "mute", "none", "odd"];

fn definitions() -> Value {
    let permissions = [
        ["guest", "/", ".*", ".*", ".*"],
        ["stranger", "/", ".*", ".*", ".*"],
        ["shop", "shop", ".*", ".*", ".*"],
        ["worker", "/", r"^jobs\..*", ".*", ".*"],
        ["worker", "shop", "", "^(mail|a/b)$", "^jobs"],
        ["device", "/", r"^amq\.gen", r"^amq\.(gen.*|topic)$", r"^amq\."],
        ["mute", "/", "^$", "^$", "^$"],
        ["odd", "/", "obs", r"^\w+$", "^jobs.one"],
    ];
    let permissions = permissions.map(|[user, vhost, configure, write, read]| json!({"user": user, "vhost": vhost, "configure": configure, "write": write, "read": read}));
    let mut users = Vec::from(USERS.map(|name| json!({"name": name, "password": "pw", "tags": ["monitoring"]})));
    users.push(json!({"name": "stranger", "password_hash": "", "tags": []}));
    let mut queues = Vec::new();
    for vhost in ["/", "shop"] {
        for name in ["jobs.one", "jobs", "jobs/one", "mail", "a/b", "a.b"] {
            queues.push(json!({"vhost": vhost, "name": name, "type": "fanout", "durable": true, "auto_delete": false, "arguments": {}}));
        }
    }
    let keys = json!({"user": "device", "vhost": "/", "exchange": "amq.topic", "write": r"^up\.{username}\.", "read": "^news$"});
    json!({
        "vhosts": [{"name": "/"}, {"name": "shop"}], "users": users, "permissions": permissions, "topic_permissions": [keys],
        "queues": queues, "exchanges": queues,
    })
}

async fn control(test: &AdapterTest, broker: &RabbitMq, arguments: &[&str]) -> Result<String> {
    let program = format!("{}rabbitmqctl", broker.command.trim_end_matches("rabbitmq-server"));
    output_of(
        Command::new("env")
            .env("HOME", test.folder.path())
            .args(program.split(' '))
            .args(arguments),
    )
    .await
}

/// What the users may do while the broker asks this backend.
async fn rights(test: &AdapterTest, broker: &RabbitMq, backend: &str) -> Result<BTreeSet<String>> {
    let switch = format!("application:set_env(rabbit, auth_backends, [rabbit_auth_backend_{backend}]).");
    control(test, broker, &["eval", &switch]).await?;
    let mut rights = BTreeSet::new();
    for user in USERS {
        let mut script = Command::new(python_program("python")?);
        script
            .arg(format!("{ROOT}/cluster-tests/data/amqp_rights.py"))
            .args([&broker.amqp.port().to_string(), user]);
        rights.extend(
            output_of(&mut script)
                .await?
                .lines()
                .map(|right| format!("{user} {right}")),
        );
    }
    Ok(rights)
}

async fn publishes_by_certificate(files: &Certificates, broker: SocketAddr, name: &str) -> Result<bool> {
    let mut client = Command::new(find("mosquitto_pub", "mosquitto-clients")?);
    client.args([
        "-h",
        "127.0.0.1",
        "-p",
        &broker.port().to_string(),
        "-t",
        "a",
        "-m",
        "x",
        "-q",
        "1",
        "-i",
        name,
    ]);
    client.args(["--cafile", &files.path("ca.crt"), "--key", &files.path("device.key")]);
    Ok(run(client.args(["--cert", &files.path(&format!("{name}.crt"))]))
        .await?
        .status
        .success())
}

async fn check_move(server: &Path, port_mapper: PathBuf, omits_password_of_mqtt: bool) -> Result<()> {
    let mut test = AdapterTest::start().await?;
    let shell = Shell::new(&test.cluster, 1)?;
    let files = Certificates::create(&shell).await?;
    shell.script("authenticator delete certificate --yes").await?;
    let tls = test.ports.take()?;
    let settings = format!(
        "loopback_users = none\nmqtt.ssl_cert_login = true\nssl_cert_login_from = common_name\nmqtt.listeners.ssl.1 = {tls}\n\
         ssl_options.verify = verify_peer\nssl_options.cacertfile = {}\nssl_options.certfile = {}\nssl_options.keyfile = {}\n",
        files.path("ca.crt"),
        files.path("server.crt"),
        files.path("device.key"),
    );
    let broker = RabbitMq::start(&mut test, server, port_mapper, &settings).await?;
    let folder = test.folder.path().display();
    test.write("old.conf", &settings)?;
    test.write("first.json", &definitions().to_string())?;
    let import = format!(r#"rabbit_definitions:import_raw(element(2, file:read_file("{folder}/first.json")))."#);
    control(&test, &broker, &["await_startup"]).await?;
    control(&test, &broker, &["eval", &import]).await?;
    let before = rights(&test, &broker, "internal").await?;
    assert!(publishes_by_certificate(&files, tls, "stranger").await?);

    control(
        &test,
        &broker,
        &["export_definitions", &format!("{folder}/export.json")],
    )
    .await?;
    let listed = shell
        .text(&format!(
            "migrate rabbitmq {folder}/export.json --config {folder}/old.conf --out {folder}/moved"
        ))
        .await?;
    shell.script(&format!("apply -f {folder}/moved --yes")).await?;
    let after = rights(&test, &broker, "http").await?;
    println!("{} rights before, {} now", before.len(), after.len());
    assert_eq!(&after - &before, BTreeSet::new(), "allowed only now");
    for lost in &before - &after {
        assert!(lost.starts_with("odd ") && listed.contains("`odd` keeps of"), "{lost}");
    }
    for kept in [
        "shop shop publishes $aws.x",
        "worker / declares jobs.one",
        "device / publishes up.device.1",
    ] {
        assert!(after.contains(kept), "{kept}: {after:#?}");
    }
    assert_eq!(
        shell.json("user get shop").await?["attributes"]["rabbitmq_tags"],
        "monitoring"
    );

    assert_eq!(
        publishes_by_certificate(&files, tls, "stranger").await?,
        omits_password_of_mqtt
    );
    assert!(!publishes_by_certificate(&files, tls, "ada").await?);
    for password in ["", "none"] {
        assert_ne!(
            Connect::new("stranger", password)
                .send(broker.mqtt)
                .await?
                .reason_code()
                .await?,
            Some(0)
        );
    }
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rabbitmq_3_allows_no_more_after_a_migration() -> Result<()> {
    check_move(
        Path::new("/usr/lib/rabbitmq/bin/rabbitmq-server"),
        find("epmd", "rabbitmq-server")?,
        false,
    )
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rabbitmq_4_allows_no_more_after_a_migration() -> Result<()> {
    let server = find_conda("rabbitmq-server", "rabbitmq-server")?;
    check_move(&server, find_conda("epmd", "rabbitmq-server")?, true).await
}
