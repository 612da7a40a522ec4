//! `portcullis user delete`

use std::io;
use std::process::ExitCode;

use anyhow::ensure;
use clap::Args;
use portcullis_client::Client;
use portcullis_client::pb::v1::{
    BatchDeleteUsersRequest, BatchDeleteUsersResponse, Claim, DeleteUserRequest, DeleteUserResponse, UserWarning,
};
use portcullis_server::admin::Twins;
use tonic::Code;

use super::missing::{claims_of_missing, was_any_deleted};
use super::name_lists::read_names;
use super::offers::{Changed, Offers, TwinOptions};
use crate::cli::options::{DatabaseOptions, GlobalOptions, IfRevision};
use crate::cli::receipt::{StoredChange, Wait};
use crate::cli::terminal::input::confirm;
use crate::cli::terminal::output::note;

/// The most names that one request can have.
const BATCH_SIZE: usize = 1000;

#[derive(Args, Debug)]
#[command(after_help = "\
A single user must exist, and `portcullis user restore` brings it back for 30 minutes. If several are deleted, missing ones \
are counted, and none can be restored.

Examples:
  portcullis user delete ann
  portcullis user delete --stdin --yes <names.txt")]
pub(in crate::cli) struct DeleteOptions {
    /// User names
    #[arg(value_name = "NAME", required_unless_present = "stdin")]
    names: Vec<String>,
    /// Read names from standard input, one per line
    #[arg(long, conflicts_with = "names")]
    stdin: bool,
    /// Delete several users without confirmation
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    pub(super) database: DatabaseOptions,
    #[command(flatten)]
    twins: TwinOptions,
    #[command(flatten)]
    condition: IfRevision,
    #[command(flatten)]
    wait: Wait,
}

pub(super) async fn run(options: DeleteOptions, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    if let [name] = options.names.as_slice() {
        return delete_one(name.clone(), options, global).await;
    }
    delete_several(options, global).await
}

async fn delete_one(name: String, options: DeleteOptions, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let database = options.database;
    let client = global.connect().await?;
    let offers = Offers::new(&client, &database, global).unless(options.yes);
    let twins = offers.twins(options.twins, &options.names, Changed::AnyField).await?;
    let request = DeleteUserRequest {
        chain: database.chain.clone(),
        authenticator: database.authenticator.clone(),
        user_id: name.clone(),
        if_revision: options.condition.if_revision,
        request_id: global.request_id(),
        ..Default::default()
    };
    let response = match twins {
        Twins::Untouched => client.users().delete(request).await,
        Twins::Included => client.users().delete_with_twins(request).await,
    };
    // After exit code 3 or 4, a script repeats its command to get a new receipt.
    if options.wait.is_wanted() && response.as_ref().is_err_and(|error| error.code() == Code::NotFound) {
        let claims = claims_of_missing(&options.names, &database);
        if was_any_deleted(&client, &claims).await {
            let repeated = delete_batches(&client, &options.names, &database, twins, &mut Vec::new(), global).await?;
            let deleted = DeleteUserResponse {
                revision: repeated.revision,
                warnings: repeated.warnings,
                claim: claims.into_iter().next(),
            };
            return show_one(&deleted, format!("`{name}` is deleted already"), options.wait, global).await;
        }
    }
    let deleted = response?.into_inner();
    let text = format!("Deleted `{name}` (revision {})", deleted.revision);
    show_one(&deleted, text, options.wait, global).await
}

async fn show_one(
    deleted: &DeleteUserResponse,
    text: String,
    wait: Wait,
    global: &GlobalOptions,
) -> anyhow::Result<ExitCode> {
    let change = StoredChange {
        revision: deleted.revision,
        warnings: &deleted.warnings,
        claims: deleted.claim.as_slice(),
    };
    wait.show(global, deleted, text, change).await
}

async fn delete_several(options: DeleteOptions, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let database = options.database;
    ensure!(
        options.condition.if_revision == 0,
        "--if-revision works with a single user name only"
    );
    let names = if options.stdin {
        read_names(io::stdin())?.into_iter().map(|listed| listed.name).collect()
    } else {
        options.names
    };
    let is_confirmed = options.yes || names.len() == 1 || confirm(&format!("Delete {} users?", names.len()))?;
    ensure!(is_confirmed, "cancelled; no user was deleted");

    let client = global.connect().await?;
    let offers = Offers::new(&client, &database, global).unless(options.yes);
    let twins = offers.twins(options.twins, &names, Changed::AnyField).await?;
    let mut claims = Vec::new();
    let deleted = delete_batches(&client, &names, &database, twins, &mut claims, global).await?;
    let text = format!(
        "Deleted {} users; {} did not exist (revision {})",
        deleted.deleted, deleted.missing, deleted.revision
    );
    let change = StoredChange {
        revision: deleted.revision,
        warnings: &deleted.warnings,
        claims: &claims,
    };
    options.wait.show(global, &deleted, text, change).await
}

/// Deletes one batch after the other. Each has its own request ID, so that a repeated command does not skip any.
async fn delete_batches(
    client: &Client,
    names: &[String],
    database: &DatabaseOptions,
    twins: Twins,
    claims: &mut Vec<Claim>,
    global: &GlobalOptions,
) -> anyhow::Result<BatchDeleteUsersResponse> {
    let request_id = global.request_id();
    let mut total = BatchDeleteUsersResponse::default();
    for (index, batch) in names.chunks(BATCH_SIZE).enumerate() {
        let request = BatchDeleteUsersRequest {
            chain: database.chain.clone(),
            authenticator: database.authenticator.clone(),
            user_ids: batch.to_vec(),
            request_id: format!("{request_id}-{index}"),
            ..Default::default()
        };
        let batch = send_deletion(client, request, twins).await.inspect_err(|_| {
            if index > 0 {
                let deleted = total.deleted;
                note(&format!(
                    "Deleted {deleted} users. Repeat the command to delete the others."
                ));
            }
        })?;
        total.deleted += batch.deleted;
        total.missing += batch.missing;
        total.revision = batch.revision;
        claims.extend(batch.claim);
        for warning in batch.user_warnings {
            warning.add_to(&mut total.user_warnings);
        }
    }
    total.warnings = UserWarning::sentences(&total.user_warnings);
    Ok(total)
}

pub(in crate::cli) async fn send_deletion(
    client: &Client,
    request: BatchDeleteUsersRequest,
    twins: Twins,
) -> Result<BatchDeleteUsersResponse, tonic::Status> {
    let response = match twins {
        Twins::Untouched => client.users().batch_delete(request).await?,
        Twins::Included => client.users().batch_delete_with_twins(request).await?,
    };
    Ok(response.into_inner())
}
