//! `portcullis authorize`

use std::process::ExitCode;

use clap::Args;
use portcullis_client::pb::v1::{Access, Action, AssumedClient, AuthorizeRequest, Permission, Reason};
use portcullis_model::text::printable;
use portcullis_server::words;

use super::login::{permission_table, permissions_exit_code};
use super::options::{GlobalOptions, NamespaceOption, one_of};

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
    /// Ticket from the login of the client
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    ticket: String,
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
        ticket: options.ticket,
        accesses: accesses.clone(),
        ..AuthorizeRequest::default()
    };
    let response = client.login().authorize(request).await?.into_inner();
    global.show(&response, |response| {
        // One client can have logged in at several brokers.
        let mut notes: Vec<_> = response.assumed.iter().map(assumption).collect();
        notes.dedup();
        let is_ticket_invalid = |permission: &Permission| permission.reason() == Reason::TicketInvalid;
        if response.permissions.iter().any(is_ticket_invalid) {
            notes.push("\nA ticket works only with the --username and --client-id of its login.".to_owned());
        }
        permission_table(&accesses, &response.permissions) + &notes.concat()
    })?;
    Ok(permissions_exit_code(&response.permissions))
}

/// A line that says whom the node has taken the client for.
fn assumption(client: &AssumedClient) -> String {
    let authenticator = words::authenticator(&client.authenticator);
    let who = if !client.user_id.is_empty() {
        format!("the user `{}` of {authenticator}", client.user_id)
    } else if !client.subject.is_empty() {
        format!("the subject `{}` of {authenticator}", client.subject)
    } else if !authenticator.is_empty() {
        format!("a client of {authenticator}")
    } else if client.is_remembered {
        "a client without a built-in user".to_owned()
    } else {
        "a client without rules of its own".to_owned()
    };
    let namespace = if client.namespace.is_empty() {
        String::new()
    } else {
        format!(" in `{}`", client.namespace)
    };
    let source = if client.is_remembered { ", from its login" } else { "" };
    format!("\n{}", printable(&format!("Assumed {who}{namespace}{source}.")))
}
