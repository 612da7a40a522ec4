//! Reads the revocations from all named nodes at once, so that a frozen one delays nothing, and prints each once.

use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use futures_util::future::try_join_all;
use portcullis_client::pb::v1::{Revocations, WatchRevocationsRequest};
use portcullis_client::{Client, Connection};
use serde_json::json;
use tokio::sync::{mpsc, watch};
use tokio::time::{MissedTickBehavior, interval, timeout};
use tonic::{Code, Status};

use super::brokers::BrokerOptions;
use super::disconnect::Disconnector;
use crate::cli::error::describe;
use crate::cli::options::GlobalOptions;
use crate::cli::output::{note, print_verbatim, printable_json};

/// A node sends a message every second.
const SILENCE: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// A node ends a stream after an hour.
const STREAM_TIMEOUT: Duration = Duration::from_secs(2 * 3600);

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum RevocationsCommand {
    /// Print a line of JSON for each revocation, until it is stopped
    #[command(after_help = "\
It needs an API key of the role client. Name all nodes in --endpoint, so that it goes on while one is down.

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

/// A message, the node that has sent it, and the revision after which its stream began.
type News = (Revocations, Client, Option<u64>);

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
    let ((sender, mut received), position) = (mpsc::channel::<News>(16), watch::Sender::new(options.after));
    let nodes = connection.endpoints.iter().map(|url| {
        follow_node(
            Connection {
                endpoints: vec![url.clone()],
                ..connection.clone()
            },
            position.subscribe(),
            &sender,
        )
    });
    let print = async {
        while let Some((mut news, client, began)) = received.recv().await {
            // A node goes back only if the cluster was restored from a backup.
            let known = (*position.borrow()).filter(|_| !news.check_everybody || began <= Some(news.revision));
            if known > Some(news.revision) {
                continue;
            }
            news.check_everybody &= known < Some(news.revision);
            news.revocations.retain(|revocation| known < Some(revocation.revision));
            for revocation in &news.revocations {
                print_verbatim(&printable_json(&serde_json::to_string(revocation)?))?;
            }
            if news.check_everybody {
                print_verbatim(&json!({"revision": news.revision.to_string(), "checkEverybody": true}).to_string())?;
            }
            position.send_replace(Some(news.revision));
            if let Some(disconnector) = &disconnector {
                disconnector.add(news, client);
            }
        }
        anyhow::Ok(())
    };
    let disconnect = async {
        match &disconnector {
            Some(disconnector) => disconnector.run().await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
    ended = try_join_all(nodes) => drop(ended?),
    ended = print => ended?,
    () = disconnect => {}
    _ = tokio::signal::ctrl_c() => {}
    }
    Ok(ExitCode::SUCCESS)
}

/// Opens the stream again after each error, unless the API key or the cluster cannot have one.
async fn follow_node(
    connection: Connection,
    position: watch::Receiver<Option<u64>>,
    sender: &mpsc::Sender<News>,
) -> anyhow::Result<()> {
    let mut attempts = interval(RETRY_INTERVAL);
    let mut is_reported = false;
    attempts.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        attempts.tick().await;
        let after_revision = *position.borrow();
        let read = async {
            let client = Client::connect(&connection).await?;
            let mut messages = timeout(
                SILENCE,
                client
                    .login()
                    .watch_revocations(WatchRevocationsRequest { after_revision }),
            )
            .await??
            .into_inner();
            let mut began = after_revision;
            while let Some(news) = timeout(SILENCE, messages.message()).await?? {
                is_reported = false;
                sender
                    .send((news, client.clone(), began.take()))
                    .await
                    .map_err(|_| anyhow::anyhow!("the command ends"))?;
            }
            anyhow::Ok(())
        };
        let Err(error) = read.await else { continue };
        let code = error.downcast_ref::<Status>().map(Status::code);
        if matches!(
            code,
            Some(Code::Unauthenticated | Code::PermissionDenied | Code::FailedPrecondition | Code::Unimplemented)
        ) || matches!(
            error.downcast_ref(),
            Some(portcullis_client::ClientError::Invalid { .. })
        ) {
            return Err(error);
        }
        if !std::mem::replace(&mut is_reported, true) {
            note(&format!(
                "warning: no revocations from {}, retrying: {}",
                connection.endpoints.concat(),
                describe(&error)
            ));
        }
    }
}
