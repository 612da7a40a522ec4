//! `portcullis audit`

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use portcullis_client::Client;
use portcullis_client::pb::timestamp;
use portcullis_client::pb::v1::{AuditEvent, AuditFilter, AuditVerification, VerifyAuditRequest};
use portcullis_model::auth::{Clock as _, GLOBAL_CHAIN, SystemClock, Timestamp};
use portcullis_model::text::{TimeError, parse_time};
use portcullis_server::words;
use portcullis_server::words::changes::{ValueChange, describe_call, sentence, summary, value_changes};
use portcullis_store::{ChangeAction, ChangedObject};

use crate::cli::history::changed_fields;
use crate::cli::names::{resolve_authenticator, resolve_with_versions};
use crate::cli::options::{GlobalOptions, duration};
use crate::cli::terminal::layout::{hanging, screen};
use crate::cli::terminal::output::{
    Column, OutputFormat, brief, exit_code, join, list, note, print, print_verbatim, printable, printable_json, time,
};

/// The nodes may have to read all their files.
const TIMEOUT: Duration = Duration::from_secs(80);

const COLUMNS: &[Column<AuditEvent>] = &[
    ("TIME", |event| time(event.time.as_ref())),
    ("ACTOR", |event| event.actor.clone()),
    ("FROM", |event| join(" ", &[&event.address, &event.interface])),
    ("EVENT", action),
    ("OBJECT", object),
    ("OUTCOME", |event| join(" ", &[&event.outcome, &event.reason])),
    ("DETAIL", detail),
];

const VALUES: Column<AuditEvent> = ("VALUES", values);

const VERIFICATION_COLUMNS: &[Column<AuditVerification>] = &[
    ("NODE", |node| node.node.to_string()),
    ("EVENTS", |node| node.events.to_string()),
    ("RESULT", |node| {
        if node.problems.is_empty() {
            "intact".to_owned()
        } else {
            node.problems.join("; ")
        }
    }),
];

fn action(event: &AuditEvent) -> String {
    if !event.action.is_empty() {
        event.action.clone()
    } else if screen().stdout.is_some() {
        describe_call(&event.method)
    } else {
        event.method.clone()
    }
}

fn object(event: &AuditEvent) -> String {
    let is_chain_implied = event.chain == GLOBAL_CHAIN && !event.authenticator.is_empty();
    let chain = if is_chain_implied { "" } else { &event.chain };
    let authenticator = if screen().stdout.is_some() {
        words::authenticator(&event.authenticator)
    } else {
        &event.authenticator
    };
    join("/", &[chain, authenticator, &event.name])
}

fn detail(event: &AuditEvent) -> String {
    let count = if event.count > 0 {
        format!("count {}", event.count)
    } else {
        String::new()
    };
    // The detail of a user names its fields already.
    if ChangedObject::of(&event.action) == ChangedObject::User {
        return event.detail.clone();
    }
    join(", ", &[&count, &event.detail, &changed_fields(&event.differences)])
}

fn values(event: &AuditEvent) -> String {
    let lines: Vec<_> = value_changes(&event.differences)
        .iter()
        .map(ValueChange::line)
        .collect();
    lines.join("; ")
}

/// A terminal gets a sentence for each change, with its values below it.
fn change_list(events: &[AuditEvent]) -> String {
    let Some(width) = screen().stdout else {
        return list(&[COLUMNS, &[VALUES]].concat(), events);
    };
    if events.is_empty() {
        return "Nothing found.".to_owned();
    }
    let mut lines = Vec::new();
    for event in events {
        let name = match event.detail.rsplit_once(", role ") {
            Some((key_name, _)) if ChangeAction::CreatedApiKey.is(&event.action) => key_name,
            _ => &event.name,
        };
        let text = printable(&format!("{} {}", event.actor, sentence(event, name)));
        lines.push(hanging(&format!("{}  ", time(event.time.as_ref())), &text, width));
        let details = summary(event, name);
        if !details.is_empty() {
            lines.push(hanging("  ", &printable(&details.join("; ")), width));
        }
    }
    lines.join("\n")
}

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum AuditCommand {
    /// List the administrative calls on all nodes, newest first
    #[command(after_help = "Example:\n  portcullis audit list --since 24h --actor admin --outcome denied")]
    List(SearchOptions),
    /// List only changes; viewers may do this, and it is complete while a node is down
    Changes(SearchOptions),
    /// Print new events until interrupted
    Follow(FilterOptions),
    /// Check that no event was edited or removed
    #[command(after_help = "Exit codes: 0 the files of all nodes are intact, 1 they are not, or a node did not answer")]
    Verify,
}

#[derive(Args, Debug)]
pub(in crate::cli) struct SearchOptions {
    /// Only events since then: an age such as 24h, or a time such as 2027-01-31T08:00:00Z
    #[arg(long, value_name = "WHEN", value_parser = moment)]
    since: Option<Timestamp>,
    /// Only events until then
    #[arg(long, value_name = "WHEN", value_parser = moment)]
    until: Option<Timestamp>,
    /// Number of events, at most 1000
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1000))]
    limit: u32,
    #[command(flatten)]
    filter: FilterOptions,
}

#[derive(Args, Debug)]
pub(in crate::cli) struct FilterOptions {
    /// Name of an account, or name or ID of an API key
    #[arg(long, value_name = "NAME")]
    actor: Option<String>,
    /// An authenticator, a chain, a user, an operator or a node
    #[arg(long, value_name = "NAME")]
    object: Option<String>,
    /// How the call ended
    #[arg(long, value_parser = ["ok", "denied", "failed", "cancelled"])]
    outcome: Option<String>,
    /// Also show routine events, such as successful reads
    #[arg(long)]
    all: bool,
}

impl From<FilterOptions> for AuditFilter {
    fn from(options: FilterOptions) -> Self {
        Self {
            actor: options.actor.unwrap_or_default(),
            object: options.object.unwrap_or_default(),
            outcome: options.outcome.unwrap_or_default(),
            routine: options.all,
            ..Self::default()
        }
    }
}

impl From<SearchOptions> for AuditFilter {
    fn from(options: SearchOptions) -> Self {
        Self {
            since: options.since.map(timestamp),
            until: options.until.map(timestamp),
            limit: options.limit,
            ..options.filter.into()
        }
    }
}

pub(in crate::cli) async fn run(command: AuditCommand, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let client = global.connect_with_timeout(TIMEOUT).await?;
    match command {
        AuditCommand::List(options) => show_events(&client, EventSource::AuditFiles, options, global).await,
        AuditCommand::Changes(options) => show_events(&client, EventSource::StoredChanges, options, global).await,
        AuditCommand::Follow(options) => follow(&client, options, global).await,
        AuditCommand::Verify => verify(&client, global).await,
    }
}

async fn follow(client: &Client, mut options: FilterOptions, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    if let Some(object) = &mut options.object {
        resolve_authenticator(global, "", object).await?;
    }
    let mut messages = client.audit().watch(AuditFilter::from(options)).await?.into_inner();
    note("Waiting for events. Press Ctrl-C to stop.");

    let mut silent = BTreeMap::<u64, String>::new();
    while let Some(message) = messages.message().await? {
        for (node, error) in &message.silent_nodes {
            if !silent.contains_key(node) {
                warn_silent(*node, error);
            }
        }
        silent = message.silent_nodes;
        for event in &message.events {
            print_event(event, global.output)?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn print_event(event: &AuditEvent, format: OutputFormat) -> anyhow::Result<()> {
    match format {
        OutputFormat::Json => print_verbatim(&printable_json(&serde_json::to_string(event)?)),
        OutputFormat::Table => {
            let cells = COLUMNS.iter().map(|(_, cell)| printable(&cell(event)) + "  ");
            print(&cells.collect::<String>())
        }
    }
}

async fn verify(client: &Client, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let response = client.audit().verify(VerifyAuditRequest {}).await?.into_inner();
    global.show(&response, |response| list(VERIFICATION_COLUMNS, &response.nodes))?;
    Ok(exit_code(response.nodes.iter().all(|node| node.problems.is_empty())))
}

#[derive(Clone, Copy)]
enum EventSource {
    AuditFiles,
    StoredChanges,
}

async fn show_events(
    client: &Client,
    source: EventSource,
    options: SearchOptions,
    global: &GlobalOptions,
) -> anyhow::Result<ExitCode> {
    let mut audit = client.audit();
    let limit = options.limit;
    let mut filter = AuditFilter::from(options);
    let mut search = async |filter: AuditFilter| match source {
        EventSource::StoredChanges => audit.list_changes(filter).await,
        EventSource::AuditFiles => audit.list(filter).await,
    };
    let mut found = search(filter.clone()).await?.into_inner();
    // If no object has exactly this name, it can be the short name of an authenticator.
    if found.events.is_empty() {
        let name = filter.object.clone();
        if resolve_with_versions(global, "", &mut filter.object).await.is_ok() && filter.object != name {
            found = search(filter).await?.into_inner();
        }
    }

    global.show(&found, |found| match source {
        EventSource::StoredChanges => change_list(&found.events),
        EventSource::AuditFiles => list(&brief(COLUMNS, &["FROM"]), &found.events),
    })?;
    for (node, error) in &found.silent_nodes {
        warn_silent(*node, error);
    }
    if found.events.len() == limit as usize {
        note("There may be older events. Use --limit or --until.");
    }
    Ok(ExitCode::SUCCESS)
}

fn warn_silent(node: u64, error: &str) {
    note(&format!("warning: the events of node {node} are missing: {error}"));
}

/// Parses a time, or an age that counts back from now.
pub(in crate::cli) fn moment(text: &str) -> Result<Timestamp, String> {
    let time_error = match text.parse::<jiff::Timestamp>().or_else(|_| parse_time(text)) {
        Ok(time) => return Ok(Timestamp(u64::try_from(time.as_millisecond()).unwrap_or(0))),
        Err(error) => error,
    };
    if let Ok(age) = duration(text) {
        let since_epoch = SystemClock.since_epoch().saturating_sub(age);
        return Ok(Timestamp(u64::try_from(since_epoch.as_millis()).unwrap_or(0)));
    }
    if matches!(time_error, TimeError::Ambiguous) {
        return Err(time_error.to_string());
    }
    Err("must be an age such as 24h, or a time such as 2027-01-31T08:00:00Z".to_owned())
}
