//! Reads the revocations from all named nodes at once, so that a frozen one delays nothing, and prints each once.

use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use futures_util::future::try_join_all;
use portcullis_client::pb::v1::{Revocations, WatchRevocationsRequest};
use portcullis_client::{Client, ClientError, Connection};
use serde_json::json;
use tokio::sync::{mpsc, watch};
use tokio::time::{MissedTickBehavior, interval, timeout};
use tonic::{Code, Status};

use super::brokers::BrokerOptions;
use super::disconnect::Disconnector;
use crate::cli::options::GlobalOptions;
use crate::cli::terminal::error::describe;
use crate::cli::terminal::output::{note, print_verbatim, printable_json};

/// A node sends a message every second.
const SILENCE: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// A node ends a stream after an hour.
const STREAM_TIMEOUT: Duration = Duration::from_secs(2 * 3600);
const QUEUED_MESSAGES: usize = 16;

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum RevocationsCommand {
    /// Print a line of JSON for each revocation, until it is stopped
    #[command(after_help = "\
It needs an API key of the role client that is not limited to an adapter. Name all nodes in --endpoint, so that it goes on while one is down.

Example:
  portcullis revocations follow --disconnect rabbitmq \\
    --broker-credentials-file rabbit.txt")]
    Follow(FollowOptions),
}

#[derive(Args, Debug)]
pub(in crate::cli) struct FollowOptions {
    /// Continue after this revision [default: begin now]
    #[arg(long, value_name = "REVISION")]
    after: Option<u64>,
    #[command(flatten)]
    broker: BrokerOptions,
}

struct NodeMessage {
    news: Revocations,
    node: Client,
    /// The revision after which the stream was asked to begin. Only the first message of a stream has it.
    began_after: Option<u64>,
}

pub(in crate::cli) async fn run(
    RevocationsCommand::Follow(options): RevocationsCommand,
    global: &GlobalOptions,
) -> anyhow::Result<ExitCode> {
    let disconnector = options.broker.open()?.map(Disconnector::new);
    let connection = Connection {
        on_wait: None,
        timeout: STREAM_TIMEOUT,
        ..global.connection(STREAM_TIMEOUT)?
    };
    let (sender, received) = mpsc::channel(QUEUED_MESSAGES);
    let position = watch::Sender::new(options.after);

    let nodes = connection.endpoints.iter().map(|url| {
        let connection = Connection {
            endpoints: vec![url.clone()],
            ..connection.clone()
        };
        follow_node(connection, position.subscribe(), &sender)
    });
    let print = print_each_once(received, &position, disconnector.as_ref());
    let disconnect = async {
        match &disconnector {
            Some(disconnector) => disconnector.run().await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        ended = try_join_all(nodes) => {
            ended?;
        }
        ended = print => ended?,
        () = disconnect => {}
        _ = tokio::signal::ctrl_c() => {}
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints the revocations after the revision in `position`, and advances it.
async fn print_each_once(
    mut received: mpsc::Receiver<NodeMessage>,
    position: &watch::Sender<Option<u64>>,
    disconnector: Option<&Disconnector>,
) -> anyhow::Result<()> {
    while let Some(message) = received.recv().await {
        let mut news = message.news;
        // A node goes back only if the cluster was restored from older disks, or by a release up to 0.5.0.
        let was_restored = news.check_everybody && message.began_after.is_some_and(|began| began > news.revision);
        let known = if was_restored { None } else { *position.borrow() };
        if let Some(known) = known {
            if news.revision < known {
                continue;
            }
            if news.revision == known {
                news.check_everybody = false;
            }
            news.revocations.retain(|revocation| revocation.revision > known);
        }

        for revocation in &news.revocations {
            print_verbatim(&printable_json(&serde_json::to_string(revocation)?))?;
        }
        if news.check_everybody {
            print_verbatim(&json!({"revision": news.revision.to_string(), "checkEverybody": true}).to_string())?;
        }
        position.send_replace(Some(news.revision));
        if let Some(disconnector) = disconnector {
            disconnector.add(news, message.node);
        }
    }
    Ok(())
}

/// Opens the stream again after each error, unless the API key or the cluster cannot have one.
async fn follow_node(
    connection: Connection,
    position: watch::Receiver<Option<u64>>,
    sender: &mpsc::Sender<NodeMessage>,
) -> anyhow::Result<()> {
    let mut attempts = interval(RETRY_INTERVAL);
    let mut is_reported = false;
    attempts.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        attempts.tick().await;
        let after_revision = *position.borrow();
        let read = async {
            let client = Client::connect(&connection).await?;
            let mut login = client.login();
            let call = login.watch_revocations(WatchRevocationsRequest { after_revision });
            let mut messages = timeout(SILENCE, call).await??.into_inner();
            let mut began = after_revision;
            while let Some(news) = timeout(SILENCE, messages.message()).await?? {
                is_reported = false;
                let message = NodeMessage {
                    news,
                    node: client.clone(),
                    began_after: began.take(),
                };
                sender
                    .send(message)
                    .await
                    .map_err(|_| anyhow::anyhow!("the command ends"))?;
            }
            anyhow::Ok(())
        };
        let Err(error) = read.await else { continue };
        if is_permanent(&error) {
            return Err(error);
        }
        if !is_reported {
            is_reported = true;
            note(&format!(
                "warning: no revocations from {}, retrying: {}",
                connection.endpoints.concat(),
                describe(&error)
            ));
        }
    }
}

fn is_permanent(error: &anyhow::Error) -> bool {
    if let Some(status) = error.downcast_ref::<Status>() {
        return matches!(
            status.code(),
            Code::Unauthenticated | Code::PermissionDenied | Code::FailedPrecondition | Code::Unimplemented
        );
    }
    matches!(error.downcast_ref(), Some(ClientError::Invalid { .. }))
}
