//! `portcullis authorize`

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::process::ExitCode;

use clap::Args;
use portcullis_client::Client;
use portcullis_client::pb::v1::ban::Kind;
use portcullis_client::pb::v1::{
    Access, Action, AssumedClient, AuthorizeRequest, Ban, CheckTopicRequest, ListBansRequest, Permission, Reason,
};
use portcullis_model::text::printable;
use portcullis_server::words;

use super::login::{permission_table, permissions_exit_code};
use crate::cli::options::{GlobalOptions, MAX_PAGE_SIZE, NamespaceOption, one_of};
use crate::cli::terminal::output::{OutputFormat, time};
use crate::cli::users::applied_rules::explanation;

#[derive(Args, Debug)]
#[command(after_help = "\
Exit codes: 0 allowed, 1 denied, 2 not decided

Examples:
  portcullis authorize --username ann publish sensors/1
  portcullis authorize --username ann --client-id c1 subscribe 'sensors/#'")]
pub(in crate::cli) struct AuthorizeOptions {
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
    /// IP address of the client [default: that of its login]
    #[arg(long, value_name = "ADDRESS")]
    peer_host: Option<IpAddr>,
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
    /// Show the client's groups, attributes and rules also if all topics are allowed
    #[arg(long, conflicts_with = "ticket")]
    explain: bool,
}

pub(in crate::cli) async fn run(options: AuthorizeOptions, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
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
        is_check: true,
        peer_host: options.peer_host.map(|address| address.to_string()).unwrap_or_default(),
        ..AuthorizeRequest::default()
    };
    let response = client.login().authorize(request.clone()).await?.into_inner();
    let is_banned = response
        .permissions
        .iter()
        .any(|permission| permission.reason() == Reason::Banned);
    let mut ban_note = None;
    if is_banned && global.output == OutputFormat::Table {
        ban_note = Some(match find_ban(&client, &request, &response.assumed).await {
            Some(ban) => format!("\n{}", printable(&ban_sentence(&ban))),
            None => "\n`portcullis ban list` shows the bans.".to_owned(),
        });
    }
    let mut asked = accesses.iter().zip(&response.permissions);
    let explained = asked
        .clone()
        .find(|(_, permission)| permission.reason() == Reason::NotAuthorized);
    let explained = explained.or_else(|| asked.find(|_| options.explain));
    let mut rules_note = None;
    if let Some((access, permission)) = explained
        && global.output == OutputFormat::Table
        && request.ticket.is_empty()
    {
        rules_note = explain(&client, &request, access, permission).await;
    }
    global.show(&response, |response| {
        // One client can have logged in at several brokers.
        let mut notes: Vec<_> = response.assumed.iter().map(assumption).collect();
        notes.dedup();
        if !response.assumed_empty.is_empty() {
            let names = response.assumed_empty.join("`, `");
            notes.push(format!("\nAssumed an empty `{names}`, which a rule source reads."));
        }
        notes.extend(ban_note);
        let is_ticket_invalid = |permission: &Permission| permission.reason() == Reason::TicketInvalid;
        if response.permissions.iter().any(is_ticket_invalid) {
            notes.push("\nA ticket works only with the --username and --client-id of its login.".to_owned());
        }
        let is_unknown = |client: &AssumedClient| client.authenticator.is_empty() && !client.is_remembered;
        if rules_note.is_some() && !request.username.is_empty() && response.assumed.iter().any(is_unknown) {
            notes.push("\nIf it should be a built-in user, check its name.".to_owned());
        }
        notes.extend(rules_note.map(|text| format!("\n\n{text}")));
        permission_table(&accesses, &response.permissions) + &notes.concat()
    })?;
    Ok(permissions_exit_code(&response.permissions))
}

/// `None` if the key may not read rules, or if the rules are those of another client than the one that the answer is about.
async fn explain(client: &Client, sent: &AuthorizeRequest, access: &Access, permission: &Permission) -> Option<String> {
    let request = CheckTopicRequest {
        listener: sent.listener.clone(),
        namespace: sent.namespace.clone(),
        username: sent.username.clone(),
        client_id: sent.client_id.clone(),
        peer_host: sent.peer_host.clone(),
        access: Some(access.clone()),
    };
    let checked = client.rule_sets().check(request).await.ok()?.into_inner();
    if checked.decision() != permission.decision() {
        return None;
    }
    checked.applied_rules.as_ref().map(explanation)
}

/// Looks for a ban of the client's names. The response lacks the ban, because the keys of brokers may not read bans.
async fn find_ban(client: &Client, sent: &AuthorizeRequest, assumed: &[AssumedClient]) -> Option<Ban> {
    let mut namespaces = vec!["", &sent.namespace];
    let mut names = BTreeSet::from([(Kind::Username, &sent.username), (Kind::ClientId, &sent.client_id)]);
    for one in assumed {
        namespaces.push(&one.namespace);
        names.extend([(Kind::Username, &one.user_id), (Kind::Username, &one.subject)]);
    }
    names.retain(|(_, name)| !name.is_empty());
    for (kind, name) in names {
        let request = ListBansRequest {
            kind: kind.into(),
            contains: name.clone(),
            page_size: MAX_PAGE_SIZE,
            ..ListBansRequest::default()
        };
        for ban in client.bans().list(request).await.ok()?.into_inner().bans {
            if ban.value == *name && namespaces.contains(&ban.namespace.as_str()) {
                return Some(ban);
            }
        }
    }
    None
}

fn ban_sentence(ban: &Ban) -> String {
    let kind = if ban.kind() == Kind::ClientId {
        "client ID"
    } else {
        "user name"
    };
    let mut text = format!("The {kind} `{}` is banned", ban.value);
    if !ban.namespace.is_empty() {
        text += &format!(" in `{}`", ban.namespace);
    }
    if let Some(end) = &ban.until {
        text += &format!(" until {}", time(Some(end)));
    }
    if !ban.reason.is_empty() {
        text += &format!(" ({})", ban.reason);
    }
    text + "."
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
        "a client without a built-in user or a known login".to_owned()
    };
    let namespace = if client.namespace.is_empty() {
        String::new()
    } else {
        format!(" in `{}`", client.namespace)
    };
    let source = if client.is_remembered { ", from its login" } else { "" };
    format!("\n{}", printable(&format!("Assumed {who}{namespace}{source}.")))
}
