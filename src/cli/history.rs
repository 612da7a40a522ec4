//! The commands `history`, `diff` and `restore` of authenticators, rules and settings.

use std::process::ExitCode;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use portcullis_client::Client;
use portcullis_client::pb::v1::{
    ChainPart, Difference, ListSettingsVersionsRequest, ListVersionsRequest, ListVersionsResponse, ObjectVersion,
    RestoreRequest, RestoreSettingsRequest,
};

use super::confirmation::{Confirmation, RiskyChange};
use super::options::{GlobalOptions, IfRevision};
use super::output::{Column, list, time, warn};

const VERSIONS: &[Column<ObjectVersion>] = &[
    ("REVISION", |version| version.revision.to_string()),
    ("TIME", |version| time(version.time.as_ref())),
    ("BY", |version| version.actor.clone()),
    ("CHANGED", |version| {
        if version.deleted {
            "deleted".to_owned()
        } else {
            changed_fields(&version.differences)
        }
    }),
];

const DIFFERENCES: &[Column<Difference>] = &[
    ("FIELD", |difference| difference.field.clone()),
    ("BEFORE", |difference| difference.before.clone()),
    ("AFTER", |difference| difference.after.clone()),
];

/// The arguments that name an object with versions.
pub(super) trait HistoryTarget: Args {
    /// Its chain, id and type; `None` for the cluster settings.
    fn chain_part(self) -> Option<(String, String, ChainPart)>;
}

#[derive(Debug, Subcommand)]
pub(super) enum HistoryCommand<T: HistoryTarget> {
    /// List the last 50 versions
    History(T),
    /// Compare two versions
    Diff {
        #[command(flatten)]
        target: T,
        /// Revision of a version, from `history`
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        from: u64,
        /// Revision of another version [default: the newest]
        to: Option<u64>,
    },
    /// Write an old version as a new one
    Restore {
        #[command(flatten)]
        target: T,
        /// Revision of the version, from `history`
        revision: u64,
        #[command(flatten)]
        condition: IfRevision,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

type Object = Option<(String, String, ChainPart)>;

impl<T: HistoryTarget> HistoryCommand<T> {
    pub(super) const fn target(&mut self) -> &mut T {
        let (Self::History(target) | Self::Diff { target, .. } | Self::Restore { target, .. }) = self;
        target
    }

    pub(super) async fn run(self, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
        let client = global.connect().await?;
        match self {
            Self::History(target) => global.show(&versions(&client, target.chain_part(), 0).await?, |found| {
                list(VERSIONS, &found.versions)
            })?,
            Self::Diff { target, from, to } => {
                let found = versions(&client, target.chain_part(), from).await?;
                let version = found
                    .versions
                    .iter()
                    .find(|version| to.is_none_or(|to| to == version.revision));
                let version = version.with_context(|| format!("version `{}` does not exist", to.unwrap_or(from)))?;
                global.show(version, |version| match &version.differences[..] {
                    [] => "No differences".to_owned(),
                    differences => list(DIFFERENCES, differences),
                })?;
            }
            Self::Restore {
                target,
                revision,
                condition: IfRevision { if_revision },
                confirmation,
            } => {
                let object = target.chain_part();
                let request_id = global.request_id();
                if confirmation.will_ask() && revision > 0 {
                    confirm_restore(&client, &object, revision, confirmation).await?;
                }
                let response = match object {
                    Some((chain, id, part)) => {
                        let request = RestoreRequest {
                            chain,
                            id,
                            part: part.into(),
                            revision,
                            if_revision,
                            request_id,
                        };
                        client.authenticators().restore(request).await?
                    }
                    None => {
                        client
                            .nodes()
                            .restore_settings(RestoreSettingsRequest {
                                revision,
                                if_revision,
                                request_id,
                            })
                            .await?
                    }
                };
                warn(&response.get_ref().warnings);
                global.show(response.get_ref(), |new| {
                    format!("Restored revision {revision} as revision {}", new.revision)
                })?;
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Asks if the old version opens a chain.
async fn confirm_restore(
    client: &Client,
    object: &Object,
    revision: u64,
    confirmation: Confirmation,
) -> anyhow::Result<()> {
    let found = versions(client, object.clone(), revision).await?;
    let brings_back = |field: &str, value: &str| {
        let mut differences = found.versions.iter().take(1).flat_map(|newest| &newest.differences);
        differences.any(|difference| difference.field == field && difference.before == value)
    };
    match object {
        Some((chain, id, ChainPart::Authenticator)) if brings_back("enabled", "false") => {
            confirmation
                .accept_change(client, RiskyChange::Disable { chain, id })
                .await
        }
        Some((chain, _, ChainPart::Rules)) if brings_back("no_match", "allow") => {
            confirmation.accept_open_topics(chain)
        }
        None if brings_back("no_authenticator", "allow") => {
            confirmation.accept_change(client, RiskyChange::AllowEmptyChains).await
        }
        _ => Ok(()),
    }
}

async fn versions(client: &Client, object: Object, compare_to: u64) -> anyhow::Result<ListVersionsResponse> {
    let response = match object {
        Some((chain, id, part)) => {
            client
                .authenticators()
                .list_versions(ListVersionsRequest {
                    chain,
                    id,
                    part: part.into(),
                    compare_to,
                })
                .await?
        }
        None => {
            client
                .nodes()
                .list_settings_versions(ListSettingsVersionsRequest { compare_to })
                .await?
        }
    };
    Ok(response.into_inner())
}

/// The names of a few fields, or the number of many.
pub(super) fn changed_fields(differences: &[Difference]) -> String {
    match differences.len() {
        count @ 5.. => format!("{count} fields"),
        _ => differences
            .iter()
            .map(|difference| difference.field.as_str())
            .collect::<Vec<_>>()
            .join(", "),
    }
}
