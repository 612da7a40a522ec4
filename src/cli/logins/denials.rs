//! `portcullis denials`

mod topics;

use std::io::{self, IsTerminal as _};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::Args;
use portcullis_client::pb::v1::{
    Denial, ListDenialsRequest, ListDenialsResponse, ListTopicDenialsRequest, ListTopicDenialsResponse, Reason,
    TopicDenial,
};
use portcullis_client::pb::{millis, timestamp};
use portcullis_model::auth;
use portcullis_model::auth::{Clock as _, SystemClock, Timestamp};
use portcullis_model::fields::unknown;
use portcullis_server::words;
use serde::Serialize;
use tonic_types::StatusExt as _;

use super::login_result::{reason_at, reason_name, step_list};
use crate::cli::cluster::audit::moment;
use crate::cli::options::{GlobalOptions, NamespaceOption};
use crate::cli::terminal::output::{Column, OutputFormat, brief, details, join, list, note, span, time};

const COLUMNS: &[Column<Denial>] = &[
    ("ID", |denial| denial.id.clone()),
    ("TIME", |denial| time(denial.time.as_ref())),
    ("AGO", |denial| age(denial.time)),
    ("USER", |denial| match denial.username.as_str() {
        "" => denial.client_id.clone(),
        name => name.to_owned(),
    }),
    ("COUNT", |denial| denial.count.to_string()),
    ("WHY", |denial| {
        let step = denial.steps.iter().rfind(|step| step.reason == denial.reason);
        reason_at(denial.reason(), &denial.authenticator, step)
    }),
    ("REASON", |denial| reason_name(denial.reason())),
    ("AUTHENTICATOR", |denial| denial.authenticator.clone()),
    ("CHAIN", |denial| denial.chain.clone()),
    ("LISTENER", |denial| denial.listener.clone()),
    ("CLIENT ID", |denial| denial.client_id.clone()),
    ("FROM", |denial| denial.peer_host.clone()),
    ("FIRST TIME", |denial| time(denial.first_time.as_ref())),
    ("NODES", |denial| {
        join(", ", &denial.nodes.iter().map(u64::to_string).collect::<Vec<_>>())
    }),
    ("NAMESPACE", |denial| denial.namespace.clone()),
];
const WIDE: &[&str] = &[
    "TIME",
    "REASON",
    "AUTHENTICATOR",
    "CHAIN",
    "LISTENER",
    "CLIENT ID",
    "FROM",
    "FIRST TIME",
    "NODES",
    "NAMESPACE",
];

#[derive(Args, Debug)]
#[command(after_help = "\
Equal denials of one client are one row. The nodes keep them in memory only.
A terminal shows logins, then topics. A pipe gets topics only with --topics.

Examples:
  portcullis denials --since 1h --client ann
  portcullis denials --topics --client meter-014
  portcullis denials --reason 'wrong password' --authenticator postgresql")]
pub(in crate::cli) struct DenialOptions {
    /// Show this denial with the result of each authenticator
    id: Option<String>,
    /// Show denied logins
    #[arg(long)]
    logins: bool,
    /// Show denied topics
    #[arg(long, conflicts_with_all = ["id", "reason", "authenticator"])]
    topics: bool,
    /// A part of the topic; implies --topics
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["id", "reason", "authenticator"])]
    topic: Option<String>,
    /// Only denials since then: an age such as 1h, or a time
    #[arg(long, value_name = "WHEN", value_parser = moment)]
    since: Option<Timestamp>,
    /// Only denials until then
    #[arg(long, value_name = "WHEN", value_parser = moment)]
    until: Option<Timestamp>,
    /// A part of the user name, client ID or address
    #[arg(long, alias = "username", value_name = "TEXT")]
    client: Option<String>,
    /// A reason in words, or its name such as UNKNOWN_USER
    #[arg(long, value_parser = reason)]
    reason: Option<Reason>,
    /// ID or name of the authenticator that denied
    #[arg(long, value_name = "ID")]
    authenticator: Option<String>,
    /// Only denials of this chain
    #[arg(long)]
    chain: Option<String>,
    #[command(flatten)]
    namespace: NamespaceOption,
    /// Number of rows, at most 1000
    #[arg(long, value_name = "COUNT", default_value_t = 50, value_parser = clap::value_parser!(i32).range(1..=1000))]
    limit: i32,
}

/// The JSON of both lists is that of the logins with one more field.
#[derive(Serialize)]
struct BothLists<'a> {
    #[serde(flatten)]
    logins: &'a ListDenialsResponse,
    topics: &'a [TopicDenial],
}

pub(in crate::cli) async fn run(options: DenialOptions, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let asks_for_topics = options.topics || options.topic.is_some();
    let asks_for_logins =
        options.logins || options.id.is_some() || options.reason.is_some() || options.authenticator.is_some();
    let client = global.connect().await?;
    let request = ListDenialsRequest {
        namespace: options.namespace.checked(&client).await?,
        id: options.id.clone().unwrap_or_default(),
        since: options.since.map(timestamp),
        until: options.until.map(timestamp),
        client: options.client.unwrap_or_default(),
        reason: options.reason.unwrap_or_default().into(),
        authenticator: options.authenticator.unwrap_or_default(),
        chain: options.chain.unwrap_or_default(),
        page_size: options.limit,
        ..ListDenialsRequest::default()
    };
    let topic_request = ListTopicDenialsRequest {
        since: request.since,
        until: request.until,
        client: request.client.clone(),
        topic: options.topic.unwrap_or_default(),
        chain: request.chain.clone(),
        namespace: request.namespace.clone(),
        page_size: request.page_size,
        page_token: String::new(),
    };
    let mut denied_topics = ListTopicDenialsResponse::default();
    if asks_for_topics || !asks_for_logins {
        match client.denials().list_topics(topic_request).await {
            Ok(response) => denied_topics = response.into_inner(),
            Err(status) if !is_unknown_method(&status) => return Err(status.into()),
            Err(_) if asks_for_topics => bail!("this node is too old to list denied topics. Upgrade it."),
            Err(_) => {}
        }
    }
    if asks_for_topics && !asks_for_logins {
        global.show(&denied_topics, |found| topics::table(&found.topics))?;
        topics::note_older(&denied_topics);
        return Ok(ExitCode::SUCCESS);
    }

    let found = match client.denials().list(request).await {
        Err(status) if is_unknown_method(&status) => {
            bail!("this node is too old to list denials. Upgrade it, or use its dashboard.")
        }
        found => found?.into_inner(),
    };
    if let Some(id) = options.id {
        let denial = found.denials.first();
        let denial = denial
            .with_context(|| format!("denial `{id}` is not known, or no longer. `portcullis denials` lists all."))?;
        global.show(denial, |denial| match denial.steps.as_slice() {
            [] => details(COLUMNS, denial),
            steps => format!("{}\n\n{}", details(COLUMNS, denial), step_list(steps)),
        })?;
        return Ok(ExitCode::SUCCESS);
    }
    let both = BothLists {
        logins: &found,
        topics: &denied_topics.topics,
    };
    // A script that reads the table of logins must not meet rows with other columns.
    let shows_topics = asks_for_topics || io::stdout().is_terminal() || global.output == OutputFormat::Json;
    global.show(&both, |both| {
        let logins = list(&brief(COLUMNS, WIDE), &both.logins.denials);
        if both.topics.is_empty() || !shows_topics {
            return logins;
        }
        let topics = topics::table(both.topics);
        if both.logins.denials.is_empty() {
            return format!("No denied logins.\n\nDenied topics\n{topics}");
        }
        format!("Denied logins\n{}\n\nDenied topics\n{topics}", logins.trim_end())
    })?;
    note_about_logins(&found);
    if shows_topics {
        topics::note_older(&denied_topics);
    } else if !denied_topics.topics.is_empty() {
        note("Topics were denied too. `portcullis denials --topics` lists them.");
    }
    Ok(ExitCode::SUCCESS)
}

fn note_about_logins(found: &ListDenialsResponse) {
    if !found.next_page_token.is_empty() {
        note("There are older denials. Use --limit or --until.");
    } else if found.denials.is_empty() && found.known_since.is_some() {
        note(&format!(
            "This node knows the denials since {}.",
            time(found.known_since.as_ref())
        ));
    } else {
        note("`portcullis denials ID` shows the client and the steps of a denial.");
    }
}

/// The time since the denial in whole seconds, and at least one.
fn age(time: Option<pbjson_types::Timestamp>) -> String {
    let Timestamp(denied_at) = time.map(millis).unwrap_or_default();
    let age = SystemClock
        .since_epoch()
        .saturating_sub(Duration::from_millis(denied_at));
    let rounded = Duration::from_secs(age.as_secs().max(1));
    span(Some(&rounded.into()))
}

fn is_unknown_method(status: &tonic::Status) -> bool {
    status
        .get_details_error_info()
        .is_some_and(|info| info.reason == "UNKNOWN_METHOD")
}

fn reason(text: &str) -> Result<Reason, String> {
    if text.eq_ignore_ascii_case(words::USER_EXPIRED) || text.eq_ignore_ascii_case(words::WEAK_HASH) {
        return Ok(Reason::CredentialExpired);
    }
    let matches = |known: &&auth::Reason| {
        known.name().eq_ignore_ascii_case(&text.replace(['-', ' '], "_"))
            || words::reason(**known).eq_ignore_ascii_case(text)
    };
    let found = auth::Reason::ALL.iter().find(matches);
    found
        .and_then(|known| Reason::from_str_name(known.name()))
        .ok_or_else(|| {
            let names: Vec<_> = auth::Reason::ALL.iter().map(|known| known.name()).collect();
            format!("the reason {}", unknown(&text.to_ascii_uppercase(), &names))
        })
}
