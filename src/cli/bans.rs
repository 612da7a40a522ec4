//! `portcullis ban`

use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use portcullis_client::Client;
use portcullis_client::pb::timestamp;
use portcullis_client::pb::v1::ban::Kind;
use portcullis_client::pb::v1::{AddBansRequest, Ban, ListBansRequest, RemoveBansRequest};
use portcullis_model::auth::{BanDoubt, Clock as _, SystemClock};
use portcullis_server::admin::ban_subject;

use super::confirmation::Confirmation;
use super::layout::screen;
use super::namespaces::count_users;
use super::options::{GlobalOptions, NamespaceOption, duration};
use super::output::{Column, brief, count, list, note, time, warn, without};
use super::receipt::Wait;

const COLUMNS: &[Column<Ban>] = &[
    ("KIND", |ban| {
        ban.kind().as_str_name().to_ascii_lowercase().replace('_', "-")
    }),
    ("VALUE", |ban| match ban_subject(ban.kind(), &ban.value) {
        Ok(subject) if screen().stdout.is_some() => subject.visible(),
        _ => ban.value.clone(),
    }),
    ("NAMESPACE", |ban| ban.namespace.clone()),
    ("UNTIL", |ban| time(ban.until.as_ref())),
    ("REASON", |ban| ban.reason.clone()),
    ("CREATED", |ban| time(ban.created_at.as_ref())),
    ("CREATED BY", |ban| ban.created_by.clone()),
];

#[derive(Debug, Subcommand)]
pub(super) enum BanCommand {
    /// Deny all logins and topics, and revoke connected clients
    #[command(after_help = "\
A user name also matches the subject of a token and the name in a certificate.
Names must match exactly: there are no wildcards.

Examples:
  portcullis ban add --username ada --reason stolen --wait
  portcullis ban add --address 203.0.113.0/24 --for 1h")]
    #[command(override_usage = "portcullis ban add [OPTIONS] <--username|--client-id|--address>")]
    Add {
        #[command(flatten)]
        clients: Clients,
        /// How long the ban lasts, such as 1h or 30d [default: for good]
        #[arg(long = "for", value_name = "DURATION", value_parser = duration)]
        lifetime: Option<Duration>,
        /// A note for other operators
        #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
        reason: String,
        #[command(flatten)]
        namespace: NamespaceOption,
        #[command(flatten)]
        wait: Wait,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// List the bans that have not expired
    List {
        /// Show only values that contain this text
        #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
        contains: String,
        /// Show all bans, not only the first 100
        #[arg(long)]
        all: bool,
        #[command(flatten)]
        namespace: NamespaceOption,
    },
    /// Lift bans
    #[command(override_usage = "portcullis ban remove [OPTIONS] <--username|--client-id|--address>")]
    Remove {
        #[command(flatten)]
        clients: Clients,
        #[command(flatten)]
        namespace: NamespaceOption,
    },
}

#[derive(Args, Debug)]
#[group(required = true, multiple = true)]
pub(super) struct Clients {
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

impl Clients {
    fn bans(self, template: &Ban) -> Vec<Ban> {
        let kinds = [
            (Kind::Username, self.username),
            (Kind::ClientId, self.client_id),
            (Kind::Address, self.address),
        ];
        kinds
            .into_iter()
            .flat_map(|(kind, values)| {
                values.into_iter().map(move |value| Ban {
                    kind: kind.into(),
                    value,
                    ..template.clone()
                })
            })
            .collect()
    }
}

pub(super) async fn run(command: BanCommand, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let connection = global.connect().await?;
    let mut client = connection.bans();
    match command {
        BanCommand::Add {
            clients,
            lifetime,
            reason,
            namespace,
            wait,
            confirmation,
        } => {
            let until = lifetime.map(|lifetime| timestamp(SystemClock.now().plus(lifetime)));
            let request = AddBansRequest {
                bans: clients.bans(&Ban {
                    until,
                    reason,
                    ..Ban::default()
                }),
                namespace: namespace.name,
                only_new: false,
                request_id: global.request_id(),
            };
            let doubts = doubts(&connection, &request, confirmation).await?;
            confirmation.accept(&doubts)?;
            let added = client.add(request).await?.into_inner();
            warn(added.warnings.iter().filter(|warning| !doubts.contains(warning)));
            for longer in added.bans.iter().filter(|ban| ban.until != until) {
                note(&format!(
                    "The ban of {} lasts longer, and stays. To shorten it, remove it first.",
                    described(longer)
                ));
            }
            let until = until.filter(|_| added.bans.iter().any(|ban| ban.until == until));
            let values: Vec<_> = added.bans.iter().map(described).collect();
            let values = values.join(", ");
            let end = until
                .map(|end| format!(" until {}", time(Some(&end))))
                .unwrap_or_default();
            let text = format!("Banned {values}{end} (revision {})", added.revision);
            return wait
                .show(global, &added, text, added.revision, &format!("refuse {values}"))
                .await;
        }
        BanCommand::List {
            contains,
            all,
            namespace,
        } => {
            let mut request = ListBansRequest {
                namespace: namespace.name,
                contains,
                page_size: if all { 1000 } else { 100 },
                ..ListBansRequest::default()
            };
            let mut found = client.list(request.clone()).await?.into_inner();
            while all && !found.next_page_token.is_empty() {
                request.page_token = found.next_page_token;
                let next = client.list(request.clone()).await?.into_inner();
                found.bans.extend(next.bans);
                found.next_page_token = next.next_page_token;
            }
            let unused: &[_] = if found.bans.iter().all(|ban| ban.namespace.is_empty()) {
                &["NAMESPACE"]
            } else {
                &[]
            };
            global.show(&found, |found| {
                list(
                    &without(&brief(COLUMNS, &["CREATED", "CREATED BY"]), unused),
                    &found.bans,
                )
            })?;
            if !found.next_page_token.is_empty() {
                note("There are more bans. Use --all or --contains.");
            }
        }
        BanCommand::Remove { clients, namespace } => {
            let removed = client
                .remove(RemoveBansRequest {
                    bans: clients.bans(&Ban::default()),
                    namespace: namespace.name,
                    request_id: global.request_id(),
                })
                .await?;
            global.show(removed.get_ref(), |removed| {
                format!(
                    "Removed {} (revision {})",
                    count(removed.removed, "ban"),
                    removed.revision
                )
            })?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns a warning for each ban that may match no client. The node reports invalid bans.
async fn doubts(client: &Client, request: &AddBansRequest, confirmation: Confirmation) -> anyhow::Result<Vec<String>> {
    let mut of_namespace = None;
    if confirmation.will_ask()
        && !request.namespace.is_empty()
        && count_users(client, &request.namespace).await?.is_none()
    {
        of_namespace = Some(BanDoubt::UnknownNamespace);
    }
    let warning = |ban: &Ban| {
        let subject = ban_subject(ban.kind(), &ban.value).ok()?;
        Some(subject.doubt().or(of_namespace)?.warning(&subject))
    };
    Ok(request.bans.iter().filter_map(warning).collect())
}

/// Such as "the user name `ada` in `acme`".
fn described(ban: &Ban) -> String {
    let Ok(subject) = ban_subject(ban.kind(), &ban.value) else {
        return format!("`{}`", ban.value);
    };
    if ban.namespace.is_empty() {
        return format!("the {}", subject.with_kind());
    }
    format!("the {} in `{}`", subject.with_kind(), ban.namespace)
}
