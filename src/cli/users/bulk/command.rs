//! The actions on many users, and what all of them share: the count and the question.

use std::process::ExitCode;

use anyhow::ensure;
use clap::{Args, Subcommand};
use pbjson_types::Timestamp;
use portcullis_client::Client;
use portcullis_client::pb::v1::batch_update_users_request::{Attribute, Edit, Group};
use portcullis_client::pb::v1::preview_request::Change;
use portcullis_client::pb::v1::{BatchDeleteUsersRequest, BatchUpdateUsersRequest};
use portcullis_model::text::printable;
use portcullis_server::admin::{BATCH_USERS, Twins};
use portcullis_server::words::bulk::BulkWords;
use serde::Serialize;

use super::batches::{BATCH_TIMEOUT, Batches, UnknownNames, too_old};
use super::rotation;
use super::rotation::RotationOptions;
use crate::cli::options::{DatabaseOptions, GlobalOptions};
use crate::cli::receipt::{StoredChange, Wait};
use crate::cli::terminal::confirmation::preview;
use crate::cli::terminal::input::{can_ask, confirm};
use crate::cli::terminal::output::{note, warn};
use crate::cli::users::edit::{attribute, time};
use crate::cli::users::missing::was_any_deleted;
use crate::cli::users::offers::{Changed, Offers, TwinOptions};
use crate::cli::users::selection::UserFilter;
use crate::cli::users::send_deletion;

const SHOWN_NAMES: usize = 3;
const REPEAT: &str = "Run the same command again to do the rest.";

#[derive(Debug, Subcommand)]
#[command(after_help = "\
Each command shows the number of users first. It asks then, and a script needs --yes. Ctrl-C stops a command, and it \
can be repeated.

Examples:
  portcullis user bulk rotate --group meters --overlap 7d --passwords new.csv
  portcullis user bulk add-group beta --attribute region=east
  portcullis user bulk disable --unused-for 180d --dry-run
  portcullis user bulk delete --names scrapped.txt")]
pub(in crate::cli) enum BulkCommand {
    /// Give the users generated passwords, and write these to a file
    Rotate(RotationOptions),
    /// Let the old passwords of a rotation stop working now
    EndOverlap(CommonOptions),
    /// Add the users to a group
    AddGroup {
        /// Name of the group
        #[arg(value_name = "GROUP")]
        name: String,
        /// Check its rules before those of their other groups, as a group that denies needs
        #[arg(long)]
        first: bool,
        #[command(flatten)]
        common: CommonOptions,
    },
    /// Remove the users from a group
    RemoveGroup {
        /// Name of the group
        #[arg(value_name = "GROUP")]
        name: String,
        #[command(flatten)]
        common: CommonOptions,
    },
    /// Set one attribute of the users
    SetAttribute {
        /// The attribute and its new value
        #[arg(value_name = "KEY=VALUE", value_parser = attribute)]
        pair: (String, String),
        #[command(flatten)]
        common: CommonOptions,
    },
    /// Remove one attribute of the users
    RemoveAttribute {
        /// Name of the attribute
        #[arg(value_name = "KEY")]
        name: String,
        #[command(flatten)]
        common: CommonOptions,
    },
    /// Deny the users' logins from a time on
    SetExpiry {
        /// Such as 2030-01-31T00:00:00Z
        #[arg(value_name = "TIME", value_parser = time)]
        end: Timestamp,
        #[command(flatten)]
        common: CommonOptions,
    },
    /// Let the users never expire
    RemoveExpiry(CommonOptions),
    /// Deny all logins of the users, but keep them
    Disable(CommonOptions),
    /// Let disabled users log in again
    Enable(CommonOptions),
    /// Delete the users for good
    Delete(CommonOptions),
}

#[derive(Args, Debug)]
pub(in crate::cli) struct CommonOptions {
    /// Only show the number of users
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for a confirmation
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    twins: TwinOptions,
    #[command(flatten)]
    pub(super) wait: Wait,
    #[command(flatten)]
    pub(in crate::cli::users) database: DatabaseOptions,
    #[command(flatten)]
    filter: UserFilter,
    /// All users of the database or namespace
    #[arg(long, help_heading = "Which users")]
    all: bool,
}

impl BulkCommand {
    pub(in crate::cli::users) const fn common(&mut self) -> &mut CommonOptions {
        match self {
            Self::Rotate(options) => &mut options.common,
            Self::AddGroup { common, .. }
            | Self::RemoveGroup { common, .. }
            | Self::SetAttribute { common, .. }
            | Self::RemoveAttribute { common, .. }
            | Self::SetExpiry { common, .. }
            | Self::EndOverlap(common)
            | Self::RemoveExpiry(common)
            | Self::Disable(common)
            | Self::Enable(common)
            | Self::Delete(common) => common,
        }
    }
}

/// The users that the options choose.
#[derive(Default)]
pub(super) struct ChosenUsers {
    pub(super) names: Vec<String>,
    /// How many are in the overlap of a rotation.
    pub(super) in_overlap: u64,
    pub(super) on_old_password: u64,
    pub(super) unknown: UnknownNames,
}

#[derive(Serialize)]
struct DryRun {
    users: u64,
}

impl CommonOptions {
    pub(super) async fn choose(&self, client: &Client) -> anyhow::Result<ChosenUsers> {
        self.filter.refuse_empty_values()?;
        ensure!(
            self.all || self.filter.is_given(),
            "choose the users with --group, --attribute, --prefix, --unused-for or --names, or add --all"
        );
        let mut chosen = ChosenUsers::default();
        let visit = self.filter.visit(client, &self.database, |user| {
            chosen.in_overlap += u64::from(user.old_password_until.is_some());
            chosen.on_old_password += u64::from(user.uses_old_password);
            chosen.names.push(user.user_id);
        });
        let misses = visit.await?;
        chosen.unknown = UnknownNames::new(&misses.unknown, &self.database);
        ensure!(
            !misses.is_whole_list || was_any_deleted(client, &chosen.unknown.claims).await,
            "nothing was changed, because no name of the list has found a user"
        );
        Ok(chosen)
    }

    fn offers<'a>(&'a self, client: &'a Client, global: &GlobalOptions) -> Offers<'a> {
        Offers::new(client, &self.database, global).unless(self.yes || self.dry_run)
    }

    pub(super) async fn twins(
        &self,
        client: &Client,
        names: &[String],
        changed: Changed,
        global: &GlobalOptions,
    ) -> anyhow::Result<Twins> {
        self.offers(client, global).twins(self.twins, names, changed).await
    }

    /// Whether an operator reads the plan before anything changes. Otherwise the warnings of the result are enough.
    const fn shows_plan(&self) -> bool {
        self.dry_run || !self.yes
    }

    /// Ends a command that has chosen no user. An earlier run can have made its change, so it still gets a receipt.
    pub(super) async fn show_no_match(
        &self,
        client: &Client,
        unknown: &UnknownNames,
        global: &GlobalOptions,
    ) -> anyhow::Result<ExitCode> {
        let text = "No user matches; nothing was changed";
        let result = DryRun { users: 0 };
        if self.dry_run || !self.wait.is_wanted() {
            global.show(&result, |_| text.to_owned())?;
            return Ok(ExitCode::SUCCESS);
        }
        // A batch without users writes nothing, and returns the present revision.
        let empty = BatchUpdateUsersRequest {
            chain: self.database.chain.clone(),
            authenticator: self.database.authenticator.clone(),
            edit: Some(Edit::Disabled(true)),
            ..BatchUpdateUsersRequest::default()
        };
        let change = StoredChange {
            revision: client.users().batch_update(empty).await?.get_ref().revision,
            warnings: &[],
            claims: &unknown.claims,
        };
        self.wait.show(global, &result, text.to_owned(), change).await
    }

    /// Shows the change and its users. Returns whether to go on, and fails if the operator says no.
    pub(super) fn confirm(&self, words: &BulkWords, names: &[String], global: &GlobalOptions) -> anyhow::Result<bool> {
        let result = DryRun {
            users: names.len() as u64,
        };
        let mut shown: Vec<_> = names.iter().take(SHOWN_NAMES).map(String::as_str).collect();
        if names.len() > SHOWN_NAMES {
            shown.push("…");
        }
        let mut title = words.title.clone();
        if !self.database.namespace.name.is_empty() {
            title += &format!(" in the namespace `{}`", self.database.namespace.name);
        }
        note(&printable(&format!("{title}: {}", shown.join(", "))));
        if !words.effect.is_empty() {
            note(&printable(&words.effect));
        }
        if self.dry_run {
            global.show(&result, |_| "Dry run: nothing was changed".to_owned())?;
            return Ok(false);
        }
        ensure!(self.yes || can_ask(), "nothing was changed: add --yes to accept that");
        ensure!(self.yes || confirm("Continue?")?, "cancelled; nothing was changed");
        Ok(true)
    }
}

pub(in crate::cli::users) async fn run(command: BulkCommand, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let client = global.connect_with_timeout(BATCH_TIMEOUT).await?;
    let (change, common) = match command {
        BulkCommand::Rotate(options) => return rotation::run(&client, options, global).await,
        BulkCommand::Delete(common) => return delete(&client, &common, global).await,
        BulkCommand::AddGroup { name, first, common } => (Edit::AddGroup(Group { name, first }), common),
        BulkCommand::RemoveGroup { name, common } => (Edit::RemoveGroup(name), common),
        BulkCommand::SetAttribute { pair, common } => {
            let (name, value) = pair;
            (Edit::SetAttribute(Attribute { name, value }), common)
        }
        BulkCommand::RemoveAttribute { name, common } => (Edit::RemoveAttribute(name), common),
        BulkCommand::SetExpiry { end, common } => (Edit::ExpiresAt(end), common),
        BulkCommand::RemoveExpiry(common) => (Edit::NeverExpires(true), common),
        BulkCommand::EndOverlap(common) => (Edit::EndOverlap(true), common),
        BulkCommand::Disable(common) => (Edit::Disabled(true), common),
        BulkCommand::Enable(common) => (Edit::Disabled(false), common),
    };
    edit(&client, change, &common, global).await
}

async fn edit(
    client: &Client,
    mut edit: Edit,
    common: &CommonOptions,
    global: &GlobalOptions,
) -> anyhow::Result<ExitCode> {
    let send = async |edit: &Edit, twins: Twins, names: &[String], request_id: String| {
        let request = BatchUpdateUsersRequest {
            chain: common.database.chain.clone(),
            authenticator: common.database.authenticator.clone(),
            namespace: String::new(),
            user_ids: names.to_vec(),
            request_id,
            edit: Some(edit.clone()),
        };
        let response = match twins {
            Twins::Untouched => client.users().batch_update(request).await?,
            Twins::Included => client.users().batch_update_with_twins(request).await?,
        };
        Ok(response.into_inner())
    };
    let checked = send(&edit, Twins::Untouched, &[], String::new())
        .await
        .map_err(too_old)?;
    let chosen = common.choose(client).await?;
    if let Edit::AddGroup(group) = &mut edit
        && !group.first
    {
        let added = std::slice::from_ref(&group.name);
        group.first = common.offers(client, global).first_groups(&chosen.names, added).await? == added;
    }
    let changed = match edit {
        Edit::EndOverlap(_) => Changed::OnlyCredential,
        _ => Changed::AnyField,
    };
    let twins = common.twins(client, &chosen.names, changed, global).await?;
    let mut words = BulkWords::of_edit(&edit, chosen.names.len() as u64);
    if matches!(edit, Edit::EndOverlap(_)) {
        words.effect += &format!(" Not yet seen with the new password: {}.", chosen.on_old_password);
    }
    let mut planned_warnings = Vec::new();
    if common.shows_plan() {
        planned_warnings = checked.warnings;
    }
    warn(&planned_warnings);
    if chosen.names.is_empty() {
        return common.show_no_match(client, &chosen.unknown, global).await;
    }
    if !common.confirm(&words, &chosen.names, global)? {
        return Ok(ExitCode::SUCCESS);
    }

    let batches = Batches {
        size: BATCH_USERS,
        verb: "changed",
        advice: REPEAT,
        unknown: &chosen.unknown,
        planned_warnings: &planned_warnings,
    };
    let send_batch = async |names: &[String], request_id: String| send(&edit, twins, names, request_id).await;
    let sent = batches.send(&chosen.names, send_batch, global).await?;
    batches.show(&sent, "", common.wait, global).await
}

async fn delete(client: &Client, common: &CommonOptions, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let database = &common.database;
    let chosen = common.choose(client).await?;
    let names = chosen.names;
    let request = |names: &[String], request_id: String| BatchDeleteUsersRequest {
        chain: database.chain.clone(),
        authenticator: database.authenticator.clone(),
        namespace: String::new(),
        user_ids: names.to_vec(),
        request_id,
    };
    let twins = common.twins(client, &names, Changed::AnyField, global).await?;
    let mut planned_warnings = Vec::new();
    if common.shows_plan()
        && let Some(first_batch) = names.chunks(BATCH_USERS).next()
    {
        let deletion = request(first_batch, String::new());
        let change = match twins {
            Twins::Untouched => Change::DeleteUsers(deletion),
            Twins::Included => Change::DeleteUsersWithTwins(deletion),
        };
        planned_warnings = preview(client, change).await?;
    }
    warn(&planned_warnings);
    if names.is_empty() {
        return common.show_no_match(client, &chosen.unknown, global).await;
    }
    if !common.confirm(&BulkWords::of_deletion(names.len() as u64), &names, global)? {
        return Ok(ExitCode::SUCCESS);
    }

    let send = async |names: &[String], request_id: String| {
        let request = request(names, request_id);
        Ok(send_deletion(client, request, twins).await?.into())
    };
    let batches = Batches {
        size: BATCH_USERS,
        verb: "deleted",
        advice: REPEAT,
        unknown: &chosen.unknown,
        planned_warnings: &planned_warnings,
    };
    let sent = batches.send(&names, send, global).await?;
    batches.show(&sent, "", common.wait, global).await
}
