//! `portcullis operator account delete`: deletes an account, and offers to delete the API keys that it has seen.

use clap::Args;
use portcullis_client::Client;
use portcullis_client::pb::millis;
use portcullis_client::pb::v1::{DeleteAccountRequest, Operator, Role};
use portcullis_server::admin::Consequence;

use super::accounts::list_accounts;
use super::api_keys::list_operators;
use crate::cli::options::{GlobalOptions, IfRevision};
use crate::cli::terminal::confirmation::Confirmation;
use crate::cli::terminal::input::confirm;
use crate::cli::terminal::output::{count, printable, warn};

#[derive(Args, Debug)]
#[command(after_help = "\
The command asks about each API key that the account has seen. In a script or
with --yes, it keeps these keys and names them. If the account is deleted
already, the command still deletes its keys.

Example:
  portcullis operator account delete ann@example.com --delete-keys")]
pub(in crate::cli) struct DeletionOptions {
    /// Account name
    name: String,
    /// Also delete its API keys, even those of brokers
    #[arg(long, conflicts_with = "keep_keys")]
    delete_keys: bool,
    /// Keep its API keys without asking
    #[arg(long)]
    keep_keys: bool,
    #[command(flatten)]
    condition: IfRevision,
    #[command(flatten)]
    confirmation: Confirmation,
}

pub(in crate::cli) async fn run(options: DeletionOptions, global: &GlobalOptions) -> anyhow::Result<()> {
    let client = global.connect().await?;
    let name = &options.name;
    let mut chosen = Vec::new();
    if options.delete_keys || (options.confirmation.will_ask() && !options.keep_keys) {
        for key in keys_of(&client, name).await? {
            if options.delete_keys || confirm_key(name, &key)? {
                chosen.push(key);
            }
        }
    }

    let request = DeleteAccountRequest {
        name: name.clone(),
        if_revision: options.condition.if_revision,
        request_id: global.request_id(),
        delete_key_ids: chosen.iter().map(|key| key.id.clone()).collect(),
    };
    let deleted = client.operators().delete_account(request).await?.into_inner();
    global.show(&deleted, |deleted| summary(name, &chosen, deleted.revision))?;
    warn(&deleted.warnings);
    // A node of 0.4.0 sends no warnings.
    if deleted.warnings.is_empty() && !deleted.kept_key_ids.is_empty() {
        warn(&[format!(
            "`{name}` has seen API keys that still work: {}. Use `portcullis operator rotate` or `delete` for each.",
            deleted.kept_key_ids.join(", ")
        )]);
    }
    Ok(())
}

fn summary(account: &str, keys: &[Operator], revision: u64) -> String {
    if keys.is_empty() {
        return format!("Deleted `{account}` (revision {revision})");
    }
    let counted = count(keys.len() as u64, "API key");
    let mut text = format!("Deleted `{account}` and {counted} (revision {revision})");
    for key in keys {
        text += &format!("\n  {} ({}, {})", printable(&key.name), role_of(key), key.id);
    }
    text
}

fn role_of(key: &Operator) -> String {
    key.role().as_str_name().to_ascii_lowercase()
}

async fn keys_of(client: &Client, name: &str) -> anyhow::Result<Vec<Operator>> {
    let listed = list_accounts(client).await?;
    let present = listed.accounts.into_iter().map(|one| (one.name, one.key_ids));
    let former = listed.former_accounts.into_iter().map(|one| (one.name, one.key_ids));
    let Some((_, key_ids)) = present
        .chain(former)
        .find(|(other, _)| other.eq_ignore_ascii_case(name))
    else {
        return Ok(Vec::new());
    };
    let mut keys = list_operators(client).await?.operators;
    keys.retain(|key| key_ids.contains(&key.id));
    Ok(keys)
}

fn confirm_key(account: &str, key: &Operator) -> anyhow::Result<bool> {
    if key.role() == Role::Client {
        let last_use = key.last_used_at.map(millis);
        warn(&[Consequence::BrokerLosesKey { last_use }.to_string()]);
    }
    let role = role_of(key);
    let name = printable(&key.name);
    confirm(&format!("`{account}` has seen the {role} key `{name}`. Delete it too?"))
}
