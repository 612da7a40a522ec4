//! `portcullis apply`

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context as _;
use clap::{ArgGroup, Args};
use portcullis_client::Client;
use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::authenticator_status::Status as BackendStatus;
use portcullis_client::pb::v1::planned_change::Action;
use portcullis_model::text::shown_path;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use super::difference::describe;
use super::entry_files::EntryChanges;
use super::files::Files;
use super::lists::UploadMode;
use super::mistakes::Mistakes;
use super::outcome::{ApplyOutcome, objects_not_in_files};
use super::place::Place;
use super::shared_chains;
use crate::cli::authenticators::warn_of_test;
use crate::cli::options::GlobalOptions;
use crate::cli::terminal::confirmation::Confirmation;
use crate::cli::terminal::error::Hint;
use crate::cli::terminal::output::{OutputFormat, count, note, print, time, warn};

const HAS_DIFFERENCE: u8 = 2;

#[derive(Args, Debug)]
#[command(after_help = "\
Authenticators, rules and settings change together or not at all. Files of
users, of the rules of names and of bans are checked before, and added after.

Examples:
  portcullis apply -f config/ --dry-run
  portcullis apply -f config/ --prune
  portcullis apply -f config/ --prune --sync

Exit codes: 0 success, 1 error, 2 --dry-run has found a difference")]
#[command(group = ArgGroup::new("deletes").args(["prune", "sync"]).multiple(true))]
pub(in crate::cli) struct ApplyOptions {
    /// A YAML file, or a folder with such files
    #[arg(short, long, value_name = "DIR")]
    file: PathBuf,
    /// Show the difference and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Delete the authenticators, rules and groups that the files lack
    #[arg(long)]
    prune: bool,
    /// Let --prune or --sync delete authenticators that have users, with these users
    #[arg(long, requires = "deletes")]
    delete_users: bool,

    /// Make users, the rules of names and bans equal to their files: replace and delete them too
    #[arg(long)]
    sync: bool,
    /// Also replace what an operator has changed since the dump
    #[arg(long)]
    overwrite: bool,
    /// The files take the conflicting change with this revision into account (repeatable)
    #[arg(long, value_name = "REVISION", value_delimiter = ',')]
    resolved: Vec<u64>,
    /// Do not test new and changed authenticators on the nodes
    #[arg(long)]
    no_test: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

pub(in crate::cli) async fn apply(options: ApplyOptions, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let mut files = read_and_check(&options.file).await?;
    let client = global.connect().await?;
    // A node of an older release would ignore these parts, but fails at their calls.
    if files.state.sign_in.is_some() {
        client.operators().get_sign_in(pb::GetSignInRequest {}).await?;
    }
    if !files.state.sites.is_empty() {
        client.sites().list(pb::ListSitesRequest::default()).await?;
    }
    let mut request = pb::ApplyRequest {
        state: Some(files.state.clone()),
        dry_run: true,
        prune: options.prune,
        prune_chains: if options.sync {
            files.migrated_chains.iter().cloned().collect()
        } else {
            Vec::new()
        },
        delete_users: options.delete_users,
        overwrite: options.overwrite,
        plan: String::new(),
        resolved: options.resolved.clone(),
    };
    let mut response = send(&client, request.clone(), &files, &options.file).await?;
    if global.output == OutputFormat::Table {
        for change in &response.changes {
            print(&describe(change))?;
        }
    }
    warn(&response.warnings);
    let objects_not_in_files = objects_not_in_files(&client, &request, &response).await;

    let PlanReview {
        obstacles,
        risks,
        sync_plan,
    } = review_plan(&client, &mut files, &response, &options, global).await?;
    if options.dry_run {
        warn(obstacles.lines.iter().chain(&risks));
    } else {
        obstacles.check()?;
    }
    if !options.no_test {
        test_backends(&client, &files, &response).await?;
    }

    // Files without a difference are sent too, so that the cluster counts their objects as applied.
    if !options.dry_run {
        let mut questions = lost_users(&response);
        questions.extend(risks);
        options.confirmation.accept(&questions)?;
        let shown = response.warnings;
        request.dry_run = false;
        request.plan = response.plan;
        response = send(&client, request, &files, &options.file).await?;
        warn(response.warnings.iter().filter(|warning| !shown.contains(warning)));
    }

    let mode = UploadMode {
        dry_run: options.dry_run,
        overwrite: options.overwrite,
    };
    let added = match sync_plan {
        Some(plan) if options.dry_run => Ok(plan),
        Some(plan) => plan.sync(&client, &files, global).await,
        None => EntryChanges::add(&client, &files, mode, global).await,
    };
    let added = if options.dry_run {
        added?
    } else {
        added
            .context("the configuration is applied, but not all of its files; run the command again to add the rest")?
    };
    let outcome = ApplyOutcome {
        response,
        entries: added,
        sync: options.sync,
        objects_not_in_files,
        is_migration: !files.migrated_chains.is_empty(),
    };
    global.show(&outcome, |outcome| outcome.summary(options.dry_run))?;
    if options.dry_run && outcome.changes() > 0 {
        return Ok(ExitCode::from(HAS_DIFFERENCE));
    }
    Ok(ExitCode::SUCCESS)
}

/// Finds the mistakes that can be found without the cluster.
pub(super) async fn read_and_check(path: &Path) -> anyhow::Result<Files> {
    let mut files = Files::read(path)?;
    let mut mistakes = Mistakes::default();
    for list in &files.lists {
        list.check(&mut mistakes);
    }
    for users in &mut files.users {
        users.check(&mut mistakes).await?;
    }
    mistakes.check()?;
    Ok(files)
}

struct PlanReview {
    /// An obstacle stops the command until the operator adds a flag or changes the files.
    obstacles: Mistakes,
    /// The operator is asked to accept the risks.
    risks: Vec<String>,
    sync_plan: Option<EntryChanges>,
}

async fn review_plan(
    client: &Client,
    files: &mut Files,
    planned: &pb::ApplyResponse,
    options: &ApplyOptions,
    global: &GlobalOptions,
) -> anyhow::Result<PlanReview> {
    let mut risks: Vec<_> = planned
        .open_chains
        .iter()
        .map(|chain| format!("chain `{chain}` will allow every client, with any password"))
        .collect();
    risks.extend(planned.losses.iter().cloned());
    let mut obstacles = obstacles(planned, options);
    if !options.confirmation.yes {
        for chain in shared_chains::find(client, files, planned).await? {
            // A script is not asked, and a warning would reach its author too late.
            if chain.replaces_rules && !options.confirmation.will_ask() {
                obstacles.lines.push(chain.warning());
            } else {
                risks.push(chain.warning());
            }
        }
    }

    if options.sync {
        let plan = EntryChanges::plan_sync(client, files, global).await?;
        if global.output == OutputFormat::Table {
            plan.print_plan()?;
        }
        let pruned = planned
            .changes
            .iter()
            .filter(|change| change.action() == Action::Delete);
        if let Some(consequence) = plan.consequence(pruned.count()) {
            if options.dry_run || options.confirmation.yes || options.confirmation.will_ask() {
                risks.push(consequence);
            } else {
                obstacles
                    .lines
                    .push(format!("{consequence}. Add --yes to accept that."));
            }
        }
        return Ok(PlanReview {
            obstacles,
            risks,
            sync_plan: Some(plan),
        });
    }

    let mode = UploadMode {
        dry_run: true,
        overwrite: options.overwrite,
    };
    for list in &files.lists {
        let outcome = list.add(client, mode).await?;
        if !options.overwrite {
            obstacles.lines.extend(outcome.conflicts());
        }
    }
    Ok(PlanReview {
        obstacles,
        risks,
        sync_plan: None,
    })
}

fn lost_users(planned: &pb::ApplyResponse) -> Vec<String> {
    let mut losses = Vec::new();
    for change in planned.changes.iter().filter(|change| change.users_deleted > 0) {
        let users = count(change.users_deleted, "user");
        losses.push(format!("the {} loses {users} for good", change.object));
    }
    losses
}

async fn send(
    client: &Client,
    request: pb::ApplyRequest,
    files: &Files,
    path: &Path,
) -> anyhow::Result<pb::ApplyResponse> {
    // The difference can be much larger than the files, for example with --prune.
    let mut service = client.configuration().max_decoding_message_size(usize::MAX);
    let error = match service.apply(request).await {
        Ok(response) => return Ok(response.into_inner()),
        Err(error) => error,
    };
    let setting = if error.code() == Code::OutOfRange {
        "api.max_message_bytes"
    } else if error
        .get_details_error_info()
        .is_some_and(|info| info.reason == "TOO_LARGE")
    {
        "raft.max_proposal_bytes"
    } else {
        return Err(located(error, files));
    };
    let why = format!(
        "nothing was changed: `{}` is too large for one `apply`; the limit is `{setting}` (default: 1 MiB)",
        shown_path(path)
    );
    let advice = "Split it into several files and apply each without --prune, or raise the limit on every node.";
    let status = Status::with_details(error.code(), why, error.details().to_vec().into());
    Err(anyhow::Error::new(status).context(Hint(advice.to_owned())))
}

/// Names file and line instead of the fields of the request.
fn located(error: Status, files: &Files) -> anyhow::Error {
    let details = error.get_error_details();
    let Some(invalid) = details.bad_request() else {
        return error.into();
    };
    let lines = invalid
        .field_violations
        .iter()
        .map(|violation| match files.place_of(&violation.field) {
            // The API sends a violation only as text.
            Some(place) if violation.description == "must be text" => place.mistake("must be text: put it in quotes"),
            Some(place) => place.mistake(&violation.description),
            None => format!("`{}`: {}", violation.field, violation.description),
        });
    Mistakes { lines: lines.collect() }.into_error()
}

/// The changes that need another flag.
fn obstacles(planned: &pb::ApplyResponse, options: &ApplyOptions) -> Mistakes {
    let mut lines = Vec::new();
    for change in &planned.changes {
        if !options.overwrite
            && let Some(conflict) = &change.conflict
        {
            lines.push(conflict_advice(change, conflict));
        }
        if change.users_deleted > 0 && !options.delete_users {
            lines.push(format!(
                "The {} has {}. Add it to the files, or delete them with --delete-users.",
                change.object,
                count(change.users_deleted, "user")
            ));
        }
    }
    Mistakes { lines }
}

fn conflict_advice(change: &pb::PlannedChange, conflict: &pb::Conflict) -> String {
    let pb::PlannedChange { object, revision, .. } = change;
    let author = &conflict.changed_by;
    let at = time(conflict.changed_at.as_ref());
    if change.action() == Action::Create {
        return format!(
            "`{author}` has deleted the {object} meanwhile, at {at}. Take that change into the files, \
             or undo it with --resolved {revision}. --overwrite undoes all such changes."
        );
    }
    format!(
        "`{author}` has changed the {object} meanwhile, at {at}. Take that change into the files, and apply them. \
         If they also have your own change of this object, add --resolved {revision}. --overwrite undoes all such changes."
    )
}

async fn test_backends(client: &Client, files: &Files, planned: &pb::ApplyResponse) -> anyhow::Result<()> {
    let mut mistakes = Mistakes::default();
    for (chain_at, chain) in files.state.chains.iter().enumerate() {
        for (at, authenticator) in chain.authenticators.iter().enumerate() {
            let path = format!("chains[{chain_at}].authenticators[{at}]");
            let is_changed = planned.changes.iter().any(|change| change.path == path);
            if is_changed
                && authenticator.enabled != Some(false)
                && let Some(place) = files.place_of(&path)
            {
                test_backend(client, authenticator, &place, &mut mistakes).await?;
            }
        }
    }
    mistakes.check()
}

async fn test_backend(
    client: &Client,
    authenticator: &pb::Authenticator,
    place: &Place,
    mistakes: &mut Mistakes,
) -> anyhow::Result<()> {
    let request = pb::TestAuthenticatorRequest {
        authenticator: Some(authenticator.clone()),
        warnings_only: false,
    };
    let response = client.authenticators().test(request).await?.into_inner();
    warn_of_test(&response);
    for node in response.nodes {
        if !node.answered {
            note(&format!(
                "warning: node {} has not tested {}: {}",
                node.node,
                place.line(),
                node.error
            ));
        } else if node.status() != BackendStatus::Connected {
            mistakes.add(
                place,
                &format!(
                    "fails on node {}: {} (--no-test skips this test)",
                    node.node, node.error
                ),
            );
        }
    }
    Ok(())
}
