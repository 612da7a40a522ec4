//! `portcullis audit`

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use portcullis_client::pb::timestamp;
use portcullis_client::pb::v1::{AuditEvent, AuditFilter, AuditVerification, VerifyAuditRequest};
use portcullis_model::auth::{Clock as _, GLOBAL_CHAIN, SystemClock, Timestamp};
use portcullis_server::words;
use portcullis_server::words::changes::describe_call;

use super::history::changed_fields;
use super::layout::screen;
use super::names::{resolve_authenticator, resolve_with_versions};
use super::options::{GlobalOptions, duration};
use super::output::{
    Column, OutputFormat, brief, exit_code, join, list, note, print, print_verbatim, printable, printable_json, time,
};

/// The nodes may have to read all their files.
const TIMEOUT: Duration = Duration::from_secs(80);

const COLUMNS: &[Column<AuditEvent>] = &[
    ("TIME", |event| time(event.time.as_ref())),
    ("ACTOR", |event| event.actor.clone()),
    ("FROM", |event| join(" ", &[&event.address, &event.interface])),
    ("EVENT", |event| match (event.action.as_str(), screen().stdout) {
        ("", Some(_)) => describe_call(&event.method),
        ("", None) => event.method.clone(),
        (action, _) => action.to_owned(),
    }),
    ("OBJECT", |event| {
        let is_implied = event.chain == GLOBAL_CHAIN && !event.authenticator.is_empty();
        join(
            "/",
            &[
                if is_implied { "" } else { &event.chain },
                match screen().stdout {
                    Some(_) => words::authenticator(&event.authenticator),
                    None => &event.authenticator,
                },
                &event.name,
            ],
        )
    }),
    ("OUTCOME", |event| join(" ", &[&event.outcome, &event.reason])),
    ("DETAIL", |event| {
        let count = if event.count > 0 {
            format!("count {}", event.count)
        } else {
            String::new()
        };
        join(", ", &[&count, &event.detail, &changed_fields(&event.differences)])
    }),
];

#[derive(Debug, Subcommand)]
pub(super) enum AuditCommand {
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
pub(super) struct SearchOptions {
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
pub(super) struct FilterOptions {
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
        let [actor, object, outcome] = [options.actor, options.object, options.outcome].map(Option::unwrap_or_default);
        Self {
            actor,
            object,
            outcome,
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

pub(super) async fn run(command: AuditCommand, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let mut audit = global.connect_with_timeout(TIMEOUT).await?.audit();
    let (options, is_changes) = match command {
        AuditCommand::List(options) => (options, false),
        AuditCommand::Changes(options) => (options, true),
        AuditCommand::Follow(mut options) => {
            if let Some(object) = &mut options.object {
                resolve_authenticator(global, "", object).await?;
            }
            let mut messages = audit.watch(AuditFilter::from(options)).await?.into_inner();
            let mut silent = BTreeMap::new();
            note("Waiting for events. Press Ctrl-C to stop.");
            while let Some(message) = messages.message().await? {
                message
                    .silent_nodes
                    .iter()
                    .filter(|(node, _)| !silent.contains_key(*node))
                    .for_each(warn_silent);
                silent = message.silent_nodes;
                for event in &message.events {
                    let cells = COLUMNS.iter().map(|(_, cell)| printable(&cell(event)) + "  ");
                    match global.output {
                        OutputFormat::Json => print_verbatim(&printable_json(&serde_json::to_string(event)?))?,
                        OutputFormat::Table => print(&cells.collect::<String>())?,
                    }
                }
            }
            return Ok(ExitCode::SUCCESS);
        }
        AuditCommand::Verify => {
            let columns: &[Column<AuditVerification>] = &[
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
            let response = audit.verify(VerifyAuditRequest {}).await?.into_inner();
            global.show(&response, |response| list(columns, &response.nodes))?;
            return Ok(exit_code(response.nodes.iter().all(|node| node.problems.is_empty())));
        }
    };
    let limit = options.limit;
    let mut filter = AuditFilter::from(options);
    let mut search = async |filter: AuditFilter| match is_changes {
        true => audit.list_changes(filter).await,
        false => audit.list(filter).await,
    };
    let mut found = search(filter.clone()).await?.into_inner();
    // The name of a user comes first. Otherwise it can be that of an authenticator.
    if found.events.is_empty() {
        let name = filter.object.clone();
        if resolve_with_versions(global, "", &mut filter.object).await.is_ok() && filter.object != name {
            found = search(filter).await?.into_inner();
        }
    }
    let wide: &[_] = if is_changes { &["FROM", "OUTCOME"] } else { &["FROM"] };
    global.show(&found, |found| list(&brief(COLUMNS, wide), &found.events))?;
    found.silent_nodes.iter().for_each(warn_silent);
    if found.events.len() == limit as usize {
        note("There may be older events. Use --limit or --until.");
    }
    Ok(ExitCode::SUCCESS)
}

fn warn_silent((node, error): (&u64, &String)) {
    note(&format!("warning: the events of node {node} are missing: {error}"));
}

pub(super) fn moment(text: &str) -> Result<Timestamp, String> {
    let millis = match (
        text.parse::<jiff::Timestamp>()
            .or_else(|_| portcullis_model::text::parse_time(text)),
        duration(text),
    ) {
        (Ok(time), _) => u64::try_from(time.as_millisecond()),
        (_, Ok(age)) => u64::try_from(SystemClock.since_epoch().saturating_sub(age).as_millis()),
        (Err(error @ portcullis_model::text::TimeError::Ambiguous), _) => return Err(error.to_string()),
        _ => return Err("must be an age such as 24h, or a time such as 2027-01-31T08:00:00Z".to_owned()),
    };
    Ok(Timestamp(millis.unwrap_or(0)))
}
