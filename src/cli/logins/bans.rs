//! `portcullis ban`

use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use portcullis_client::Client;
use portcullis_client::pb::timestamp;
use portcullis_client::pb::v1::ban::Kind;
use portcullis_client::pb::v1::preview_request::Change;
use portcullis_client::pb::v1::{AddBansRequest, Ban, Claim, ListBansRequest, RemoveBansRequest};
use portcullis_model::auth::{Clock as _, SystemClock};
use portcullis_server::admin::ban_subject;

use crate::cli::options::{GlobalOptions, MAX_PAGE_SIZE, NamespaceOption, duration};
use crate::cli::receipt::{StoredChange, Wait};
use crate::cli::terminal::confirmation::Confirmation;
use crate::cli::terminal::layout::screen;
use crate::cli::terminal::output::{Column, brief, count, list, note, time, without};

/// The length of the list without `--all`.
const SHOWN_BANS: i32 = 100;

const COLUMNS: &[Column<Ban>] = &[
    ("KIND", |ban| {
        ban.kind().as_str_name().to_ascii_lowercase().replace('_', "-")
    }),
    ("VALUE", |ban| match ban_subject(ban.kind(), &ban.value) {
        Ok(subject) if screen().stdout.is_some() => subject.visible(),
        _ => ban.value.clone(),
    }),
    ("NAMESPACE", reach),
    ("UNTIL", |ban| time(ban.until.as_ref())),
    ("REASON", |ban| ban.reason.clone()),
    ("CREATED", |ban| time(ban.created_at.as_ref())),
    ("CREATED BY", |ban| ban.created_by.clone()),
];

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum BanCommand {
    /// Deny all logins and topics, and revoke connected clients
    #[command(after_help = "\
A user name also matches the subject of a token and the name in a certificate.
Names must match exactly: there are no wildcards.

Examples:
  portcullis ban add --username ada --reason stolen --wait
  portcullis ban add --address 203.0.113.0/24 --for 1h")]
    #[command(override_usage = "portcullis ban add [OPTIONS] <--username|--client-id|--address>")]
    Add(NewBanOptions),
    /// List the bans that have not expired
    List(BanListOptions),
    /// Lift bans
    #[command(override_usage = "portcullis ban remove [OPTIONS] <--username|--client-id|--address>")]
    Remove {
        #[command(flatten)]
        clients: BannedClients,
        #[command(flatten)]
        namespace: NamespaceOption,
    },
}

#[derive(Args, Debug)]
pub(in crate::cli) struct NewBanOptions {
    #[command(flatten)]
    clients: BannedClients,
    /// How long the ban lasts, such as 1h or 30d [default: for good]
    #[arg(long = "for", value_name = "DURATION", value_parser = duration)]
    lifetime: Option<Duration>,
    /// A note for other operators
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    reason: String,
    #[command(flatten)]
    namespace: NamespaceOption,
    /// Leave out the clients of tenants [default for a built-in user]
    #[arg(long, conflicts_with_all = ["all_namespaces", "namespace"])]
    no_tenants: bool,
    /// Also ban the tenants' clients with the name of a built-in user
    #[arg(long, conflicts_with = "namespace")]
    all_namespaces: bool,
    #[command(flatten)]
    wait: Wait,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Args, Debug)]
pub(in crate::cli) struct BanListOptions {
    /// Show only values that contain this text
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    contains: String,
    /// Show all bans, not only the first 100
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    namespace: NamespaceOption,
}

#[derive(Args, Debug)]
#[group(required = true, multiple = true)]
pub(in crate::cli) struct BannedClients {
    /// User name; repeat for more
    #[arg(long, value_name = "NAME")]
    username: Vec<String>,
    /// Client ID; repeat for more
    #[arg(long, value_name = "ID")]
    client_id: Vec<String>,
    /// IP address, or a network such as 10.0.0.0/8; repeat for more
    #[arg(long, value_name = "CIDR")]
    address: Vec<String>,
}

impl BannedClients {
    fn bans(self, template: &Ban) -> Vec<Ban> {
        let kinds = [
            (Kind::Username, self.username),
            (Kind::ClientId, self.client_id),
            (Kind::Address, self.address),
        ];
        let mut bans = Vec::new();
        for (kind, values) in kinds {
            for value in values {
                bans.push(Ban {
                    kind: kind.into(),
                    value,
                    ..template.clone()
                });
            }
        }
        bans
    }
}

pub(in crate::cli) async fn run(command: BanCommand, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let client = global.connect().await?;
    match command {
        BanCommand::Add(options) => return add(&client, options, global).await,
        BanCommand::List(options) => list_bans(&client, options, global).await?,
        BanCommand::Remove { clients, namespace } => remove(&client, clients, namespace, global).await?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn add(client: &Client, options: NewBanOptions, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let until = options
        .lifetime
        .map(|lifetime| timestamp(SystemClock.now().plus(lifetime)));
    let template = Ban {
        until,
        reason: options.reason,
        spares_tenants: options.no_tenants.then_some(true),
        ..Ban::default()
    };
    let request = AddBansRequest {
        bans: options.clients.bans(&template),
        namespace: options.namespace.name,
        only_new: false,
        request_id: global.request_id(),
        spare_namesakes: !options.all_namespaces,
        file_of: String::new(),
    };
    let accepted = options
        .confirmation
        .accept_change(client, Change::AddBans(request.clone()))
        .await?;
    let added = client.bans().add(request).await?.into_inner();
    accepted.warn_of_others(&added.warnings);
    if !options.no_tenants
        && added
            .bans
            .iter()
            .any(|ban| ban.spares_tenants() && ban.tenants_until.is_none())
    {
        note("Tenants can still use this name. To ban it there too, add --all-namespaces.");
    }
    for longer in added.bans.iter().filter(|ban| ban.until != until) {
        note(&format!(
            "The ban of {} lasts longer, and stays. To shorten it, remove it first.",
            described(longer)
        ));
    }

    let values: Vec<_> = added.bans.iter().map(described).collect();
    let values = values.join(", ");
    let end = if until.is_some() && added.bans.iter().any(|ban| ban.until == until) {
        format!(" until {}", time(until.as_ref()))
    } else {
        String::new()
    };
    let text = format!("Banned {values}{end} (revision {})", added.revision);
    let claim = Claim {
        bans: added.bans.clone(),
        ..Claim::default()
    };
    let change = StoredChange {
        revision: added.revision,
        warnings: &[],
        claims: &[claim],
    };
    options.wait.show(global, &added, text, change).await
}

async fn list_bans(client: &Client, options: BanListOptions, global: &GlobalOptions) -> anyhow::Result<()> {
    let mut request = ListBansRequest {
        namespace: options.namespace.name,
        contains: options.contains,
        page_size: if options.all { MAX_PAGE_SIZE } else { SHOWN_BANS },
        ..ListBansRequest::default()
    };
    let mut found = client.bans().list(request.clone()).await?.into_inner();
    while options.all && !found.next_page_token.is_empty() {
        request.page_token = found.next_page_token;
        let next = client.bans().list(request.clone()).await?.into_inner();
        found.bans.extend(next.bans);
        found.next_page_token = next.next_page_token;
    }

    let mut columns = brief(COLUMNS, &["CREATED", "CREATED BY"]);
    if found
        .bans
        .iter()
        .all(|ban| ban.namespace.is_empty() && !ban.spares_tenants())
    {
        columns = without(&columns, &["NAMESPACE"]);
    }
    // Only `apply` needs this field.
    found.has_files = false;
    global.show(&found, |found| list(&columns, &found.bans))?;
    if !found.next_page_token.is_empty() {
        note("There are more bans. Use --all or --contains.");
    }
    Ok(())
}

async fn remove(
    client: &Client,
    clients: BannedClients,
    namespace: NamespaceOption,
    global: &GlobalOptions,
) -> anyhow::Result<()> {
    let request = RemoveBansRequest {
        bans: clients.bans(&Ban::default()),
        namespace: namespace.name,
        request_id: global.request_id(),
    };
    let removed = client.bans().remove(request).await?;
    global.show(removed.get_ref(), |removed| {
        let bans = count(removed.removed, "ban");
        format!("Removed {bans} (revision {})", removed.revision)
    })
}

fn reach(ban: &Ban) -> String {
    match &ban.tenants_until {
        Some(end) => format!("(tenants until {})", time(Some(end))),
        None if ban.spares_tenants() => "(no tenants)".to_owned(),
        None => ban.namespace.clone(),
    }
}

/// Names the subject of a ban, such as "the user name `ada` in `acme`".
fn described(ban: &Ban) -> String {
    let Ok(subject) = ban_subject(ban.kind(), &ban.value) else {
        return format!("`{}`", ban.value);
    };
    if ban.tenants_until.is_some() {
        return format!("the {} {}", subject.with_kind(), reach(ban));
    }
    if ban.spares_tenants() {
        return format!("the {} outside of tenants", subject.with_kind());
    }
    if ban.namespace.is_empty() {
        return format!("the {}", subject.with_kind());
    }
    format!("the {} in `{}`", subject.with_kind(), ban.namespace)
}
