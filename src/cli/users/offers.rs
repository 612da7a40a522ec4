//! What a person is offered before users change: to include their twins, and to put a denying group first.
//!
//! A script is not asked. It says so with an option, or gets the warning of the response.

use anyhow::ensure;
use clap::Args;
use portcullis_client::Client;
use portcullis_client::pb::v1::preview_request::Change;
use portcullis_client::pb::v1::{PreviewRequest, PreviewResponse, UsersPreview};
use portcullis_model::text::printable;
use portcullis_server::admin::{BATCH_USERS, Twins};
use tonic::Code;

use crate::cli::legacy::lacks_preview;
use crate::cli::options::{DatabaseOptions, GlobalOptions};
use crate::cli::terminal::input::{can_ask, offer};
use crate::cli::terminal::output::{OutputFormat, note};

#[derive(Args, Clone, Copy, Debug)]
pub(super) struct TwinOptions {
    /// Include the users of the same name in the chain's other databases, such as SCRAM [default: ask, unless in a script]
    #[arg(long)]
    twins: bool,
    /// Leave those users as they are
    #[arg(long, conflicts_with = "twins")]
    no_twins: bool,
}

impl TwinOptions {
    /// Returns `None` if neither option is given.
    pub(super) async fn stated(self, client: &Client) -> anyhow::Result<Option<Twins>> {
        if self.twins {
            require_twins(client).await?;
            return Ok(Some(Twins::Included));
        }
        Ok(self.no_twins.then_some(Twins::Untouched))
    }
}

pub(in crate::cli) async fn require_twins(client: &Client) -> anyhow::Result<()> {
    ensure!(
        !lacks_preview(client).await,
        "this node is too old to change twins. Upgrade it."
    );
    Ok(())
}

/// A new password does not concern a twin with a certificate.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Changed {
    OnlyCredential,
    AnyField,
}

pub(super) fn makes_offers(global: &GlobalOptions) -> bool {
    can_ask() && global.output == OutputFormat::Table
}

pub(super) struct Offers<'a> {
    client: &'a Client,
    database: &'a DatabaseOptions,
    is_asked: bool,
}

impl<'a> Offers<'a> {
    pub(super) fn new(client: &'a Client, database: &'a DatabaseOptions, global: &GlobalOptions) -> Self {
        Self {
            client,
            database,
            is_asked: makes_offers(global),
        }
    }

    /// Turns the offers off if the operator has decided already, for example with `--yes`.
    pub(super) const fn unless(mut self, is_decided: bool) -> Self {
        self.is_asked &= !is_decided;
        self
    }

    pub(super) async fn twins(
        &self,
        options: TwinOptions,
        names: &[String],
        changed: Changed,
    ) -> anyhow::Result<Twins> {
        if let Some(twins) = options.stated(self.client).await? {
            return Ok(twins);
        }
        let change = UsersPreview {
            only_credential: changed == Changed::OnlyCredential,
            ..UsersPreview::default()
        };
        offer_twins(&self.preview(names, change).await?.twin_authenticators)
    }

    /// Returns the groups among `added` that the operator wants before all others.
    pub(super) async fn first_groups(&self, names: &[String], added: &[String]) -> anyhow::Result<Vec<String>> {
        if added.is_empty() {
            return Ok(Vec::new());
        }
        let change = UsersPreview {
            added_groups: added.to_vec(),
            ..UsersPreview::default()
        };
        let mut first = Vec::new();
        for group in self.preview(names, change).await?.late_groups {
            note(&format!(
                "An earlier group allows topics that `{}` denies.",
                printable(&group)
            ));
            if offer("Put the denying group first?")? {
                first.push(group);
            }
        }
        Ok(first)
    }

    /// Offers to reorder a whole list of groups.
    pub(super) async fn order(&self, groups: &mut [String]) -> anyhow::Result<()> {
        let first = self.first_groups(&[], groups).await?;
        groups.sort_by_key(|group| !first.contains(group));
        Ok(())
    }

    async fn preview(&self, names: &[String], change: UsersPreview) -> anyhow::Result<PreviewResponse> {
        let mut all = PreviewResponse::default();
        if !self.is_asked {
            return Ok(all);
        }
        let mut batches: Vec<_> = names.chunks(BATCH_USERS).collect();
        if batches.is_empty() {
            batches.push(&[]);
        }
        for batch in batches {
            let change = Some(Change::ChangeUsers(UsersPreview {
                chain: self.database.chain.clone(),
                authenticator: self.database.authenticator.clone(),
                user_ids: batch.to_vec(),
                ..change.clone()
            }));
            let response = match self.client.configuration().preview(PreviewRequest { change }).await {
                // An older node has nothing to offer, and the change itself reports a mistake better.
                Err(error)
                    if matches!(
                        error.code(),
                        Code::Unimplemented | Code::InvalidArgument | Code::PermissionDenied
                    ) =>
                {
                    break;
                }
                response => response?.into_inner(),
            };
            all.twin_authenticators.extend(response.twin_authenticators);
            all.late_groups.extend(response.late_groups);
        }
        for list in [&mut all.twin_authenticators, &mut all.late_groups] {
            list.sort();
            list.dedup();
        }
        Ok(all)
    }
}

pub(super) fn offer_twins(authenticators: &[String]) -> anyhow::Result<Twins> {
    if authenticators.is_empty() {
        return Ok(Twins::Untouched);
    }
    let ids = authenticators.join("` and `");
    note(&format!("Users of the same name also exist in `{}`.", printable(&ids)));
    Ok(Twins::included_if(offer("Make the change there too?")?))
}
