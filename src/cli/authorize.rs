//! `portcullis authorize`

use std::process::ExitCode;

use clap::Args;

use super::login::{all_allowed, permission_table};
use super::options::NamespaceOption;
use super::options::{GlobalOptions, one_of};
use super::output::exit_code;
use crate::wire::pb::v1::{Access, Action, AuthorizeRequest};

#[derive(Args, Debug)]
#[command(after_help = "\
Exit codes: 0 allowed, 1 denied, 2 not decided

Examples:
  portcullis authorize --username ann publish sensors/1
  portcullis authorize --username ann --client-id c1 subscribe 'sensors/#'")]
pub(super) struct AuthorizeOptions {
    /// What the client does
    #[arg(value_parser = one_of(["publish", "subscribe"], Action::from_str_name))]
    action: Action,
    /// Topics, or filters of subscriptions
    #[arg(value_name = "TOPIC", required = true)]
    topics: Vec<String>,
    /// User name of the client
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    username: String,
    /// MQTT client ID
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    client_id: String,
    /// Listener of the client, which selects the chain
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    listener: String,
    #[command(flatten)]
    namespace: NamespaceOption,
    /// Quality of service
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u32).range(0..=2))]
    qos: u32,
    /// Publish a retained message
    #[arg(long)]
    retain: bool,
}

pub(super) async fn run(options: AuthorizeOptions, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let access = |topic| Access {
        action: options.action.into(),
        topic,
        qos: options.qos,
        retain: options.retain,
    };
    let accesses: Vec<_> = options.topics.into_iter().map(access).collect();
    let client = global.connect().await?;
    let request = AuthorizeRequest {
        namespace: options.namespace.checked(&client).await?,
        listener: options.listener,
        username: options.username,
        client_id: options.client_id,
        accesses: accesses.clone(),
        ..AuthorizeRequest::default()
    };
    let response = client.login().authorize(request).await?.into_inner();
    global.show(&response, |response| permission_table(&accesses, &response.permissions))?;
    Ok(exit_code(all_allowed(&response.permissions)))
}
