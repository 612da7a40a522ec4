//! Clients of RabbitMQ use the queues that it has named for them, and no others.

use std::process::Output;

use anyhow::Result;
use cluster_tests::servers::find;
use cluster_tests::{TIMEOUT, wait_for};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::process::Command;

use super::rabbitmq::RabbitMq;
use crate::adapters::setup::{ADA, AdapterTest, Login, SUPERUSER, run};
use crate::command_line::shell::Shell;

const ANN: Login<'_> = ("ann", "pw");

pub(super) async fn check_server_named_queues(test: &AdapterTest, broker: &RabbitMq) -> Result<()> {
    let shell = Shell::new(&test.cluster, 1)?;
    shell.text("user create ann --password-stdin <<< pw").await?;
    only_its_owner_reads_and_deletes_a_queue_for_replies(broker).await?;
    a_subscriber_binds_and_reads_its_queue(broker).await?;

    let request = "SEND\ndestination:/topic/devices.ann.x\nreply-to:/temp-queue/replies";
    assert!(stomp_accepts(broker, request).await?);
    let subscription = "SUBSCRIBE\ndestination:/topic/devices.ann.x\nid:1";
    assert!(!stomp_accepts(broker, subscription).await?);
    assert!(stomp_accepts(broker, &format!("{subscription}\nx-queue-name:ann")).await?);
    shell.text("rules set --username ann 'allow all $queue/+'").await?;
    assert!(stomp_accepts(broker, subscription).await?);
    Ok(())
}

async fn only_its_owner_reads_and_deletes_a_queue_for_replies(broker: &RabbitMq) -> Result<()> {
    let declared = amqp(broker, ANN, "declare-queue", &["-q", ""]).await?;
    let queue = str::from_utf8(&declared.stdout)?.trim();
    assert!(queue.starts_with("amq.gen-"), "{declared:?}");
    amqp(broker, SUPERUSER, "publish", &["-r", queue, "-b", "reply"]).await?;
    for tool in ["get", "delete-queue"] {
        let output = amqp(broker, ADA, tool, &["-q", queue]).await?;
        assert!(str::from_utf8(&output.stderr)?.contains("ACCESS_REFUSED"), "{output:?}");
    }
    let received = amqp(broker, ANN, "consume", &["-q", queue, "-c", "1", "cat"]).await?;
    assert_eq!(received.stdout, b"reply", "{received:?}");
    assert!(
        amqp(broker, ANN, "delete-queue", &["-q", queue])
            .await?
            .status
            .success()
    );
    Ok(())
}

async fn a_subscriber_binds_and_reads_its_queue(broker: &RabbitMq) -> Result<()> {
    let subscription = ["-e", "amq.topic", "-r", "devices.ann.x", "-c", "1", "cat"];
    let message = ["-e", "amq.topic", "-r", "devices.ann.x", "-b", "news"];
    let keep_publishing = wait_for("the subscriber", async || {
        amqp(broker, SUPERUSER, "publish", &message).await?;
        Ok(None)
    });
    let received = tokio::select! {
        received = amqp(broker, ANN, "consume", &subscription) => received?,
        timed_out = keep_publishing => timed_out?,
    };
    assert_eq!(received.stdout, b"news", "{received:?}");
    Ok(())
}

async fn amqp(broker: &RabbitMq, login: Login<'_>, tool: &str, arguments: &[&str]) -> Result<Output> {
    let (name, password) = login;
    let mut client = Command::new(find(&format!("amqp-{tool}"), "amqp-tools")?);
    client.args(["--server", &broker.amqp.to_string()]);
    client.args(["--username", name, "--password", password]);
    run(client.args(arguments)).await
}

/// Sends one frame as `ann`, and returns whether the broker confirms it.
async fn stomp_accepts(broker: &RabbitMq, frame: &str) -> Result<bool> {
    let mut stream = TcpStream::connect(broker.stomp).await?;
    let frames = format!("CONNECT\nlogin:ann\npasscode:pw\n\n\0{frame}\nreceipt:1\n\n\0");
    stream.write_all(frames.as_bytes()).await?;
    let mut lines = BufReader::new(stream).lines();
    while let Ok(Some(line)) = tokio::time::timeout(TIMEOUT, lines.next_line()).await? {
        match line.trim_start_matches('\0') {
            "RECEIPT" => return Ok(true),
            "ERROR" => return Ok(false),
            _ => {}
        }
    }
    Ok(false)
}
