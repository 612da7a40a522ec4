//! The commands `history`, `diff` and `restore` of authenticators, rules and settings.

use std::process::ExitCode;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use portcullis_client::Client;
use portcullis_client::pb::v1::preview_request::Change;
use portcullis_client::pb::v1::{
    ChainPart, Difference, ListSettingsVersionsRequest, ListSignInVersionsRequest, ListVersionsRequest,
    ListVersionsResponse, ObjectVersion, RestoreRequest, RestoreSettingsRequest, RestoreSignInRequest,
};

use super::options::{GlobalOptions, IfRevision};
use super::terminal::confirmation::{AcceptedWarnings, Confirmation};
use super::terminal::output::{Column, list, time};

const MAX_NAMED_FIELDS: usize = 4;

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
    fn object(self) -> HistoryObject;
}

#[derive(Clone)]
pub(super) enum HistoryObject {
    ClusterSettings,
    SignIn,
    InChain {
        chain: String,
        /// The ID of the authenticator. The other parts of a chain have an empty one.
        id: String,
        part: ChainPart,
    },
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

impl<T: HistoryTarget> HistoryCommand<T> {
    pub(super) const fn target(&mut self) -> &mut T {
        let (Self::History(target) | Self::Diff { target, .. } | Self::Restore { target, .. }) = self;
        target
    }

    pub(super) async fn run(self, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
        let client = global.connect().await?;
        match self {
            Self::History(target) => {
                let found = versions(&client, target.object(), None).await?;
                global.show(&found, |found| list(VERSIONS, &found.versions))?;
            }
            Self::Diff { target, from, to } => {
                let found = versions(&client, target.object(), Some(from)).await?;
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
                restore(&client, target.object(), revision, if_revision, confirmation, global).await?;
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

async fn restore(
    client: &Client,
    object: HistoryObject,
    revision: u64,
    if_revision: u64,
    confirmation: Confirmation,
    global: &GlobalOptions,
) -> anyhow::Result<()> {
    let request_id = global.request_id();
    let mut accepted = AcceptedWarnings::default();
    let response = match object {
        HistoryObject::InChain { chain, id, part } => {
            let request = RestoreRequest {
                chain,
                id,
                part: part.into(),
                revision,
                if_revision,
                request_id,
            };
            accepted = confirmation
                .accept_change(client, Change::Restore(request.clone()))
                .await?;
            client.authenticators().restore(request).await?
        }
        HistoryObject::ClusterSettings => {
            let request = RestoreSettingsRequest {
                revision,
                if_revision,
                request_id,
            };
            accepted = confirmation
                .accept_change(client, Change::RestoreSettings(request.clone()))
                .await?;
            client.nodes().restore_settings(request).await?
        }
        HistoryObject::SignIn => {
            let request = RestoreSignInRequest {
                revision,
                if_revision,
                request_id,
            };
            client.operators().restore_sign_in(request).await?
        }
    };
    accepted.warn_of_others(&response.get_ref().warnings);
    global.show(response.get_ref(), |new| {
        format!("Restored revision {revision} as revision {}", new.revision)
    })
}

/// The differences refer to the revision `compare_to`, or else to the version before each one.
async fn versions(
    client: &Client,
    object: HistoryObject,
    compare_to: Option<u64>,
) -> anyhow::Result<ListVersionsResponse> {
    let compare_to = compare_to.unwrap_or_default();
    let response = match object {
        HistoryObject::InChain { chain, id, part } => {
            let request = ListVersionsRequest {
                chain,
                id,
                part: part.into(),
                compare_to,
            };
            client.authenticators().list_versions(request).await?
        }
        HistoryObject::ClusterSettings => {
            let request = ListSettingsVersionsRequest { compare_to };
            client.nodes().list_settings_versions(request).await?
        }
        HistoryObject::SignIn => {
            let request = ListSignInVersionsRequest { compare_to };
            client.operators().list_sign_in_versions(request).await?
        }
    };
    Ok(response.into_inner())
}

/// The names of a few fields, or the number of many.
pub(super) fn changed_fields(differences: &[Difference]) -> String {
    if differences.len() > MAX_NAMED_FIELDS {
        return format!("{} fields", differences.len());
    }
    let names: Vec<_> = differences.iter().map(|difference| difference.field.as_str()).collect();
    names.join(", ")
}
