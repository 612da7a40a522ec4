//! `portcullis operator account delete`: deletes an account, and offers to delete the API keys that it has seen.

use clap::Args;
use portcullis_client::Client;
use portcullis_client::pb::millis;
use portcullis_client::pb::v1::{DeleteAccountRequest, Operator, Role};
use portcullis_server::admin::Consequence;

use super::accounts::list_accounts;
use super::input::{can_ask, confirm};
use super::operators::list_operators;
use super::options::{GlobalOptions, IfRevision};
use super::output::{count, printable, warn};

#[derive(Args, Debug)]
#[command(after_help = "\
On a terminal, the command asks about each API key that the account has created
or last rotated. Without a terminal, it keeps these keys and names them.

Example:
  portcullis operator account delete ann@example.com --delete-keys")]
pub(super) struct DeletionOptions {
    /// Account name
    name: String,
    /// Also delete its API keys, even those of brokers
    #[arg(long, conflicts_with = "keep_keys")]
    delete_keys: bool,
    /// Keep its API keys without a question
    #[arg(long)]
    keep_keys: bool,
    #[command(flatten)]
    condition: IfRevision,
}

pub(super) async fn run(options: DeletionOptions, global: &GlobalOptions) -> anyhow::Result<()> {
    let client = global.connect().await?;
    let name = &options.name;
    let mut delete_key_ids = Vec::new();
    if options.delete_keys || (can_ask() && !options.keep_keys) {
        for key in keys_of(&client, name).await? {
            if options.delete_keys || confirm_key(name, &key)? {
                delete_key_ids.push(key.id);
            }
        }
    }

    let with_keys = match delete_key_ids.len() {
        0 => String::new(),
        keys => format!(" and {}", count(keys as u64, "API key")),
    };
    let request = DeleteAccountRequest {
        name: name.clone(),
        if_revision: options.condition.if_revision,
        request_id: global.request_id(),
        delete_key_ids,
    };
    let deleted = client.operators().delete_account(request).await?.into_inner();
    global.show(&deleted, |deleted| {
        format!("Deleted `{name}`{with_keys} (revision {})", deleted.revision)
    })?;
    if !deleted.kept_key_ids.is_empty() {
        warn(&[format!(
            "`{name}` has seen API keys that still work: {}. Use `portcullis operator rotate` or `delete` for each.",
            deleted.kept_key_ids.join(", ")
        )]);
    }
    Ok(())
}

async fn keys_of(client: &Client, name: &str) -> anyhow::Result<Vec<Operator>> {
    let mut accounts = list_accounts(client).await?.accounts.into_iter();
    let Some(account) = accounts.find(|account| account.name.eq_ignore_ascii_case(name)) else {
        return Ok(Vec::new());
    };
    let mut keys = list_operators(client).await?.operators;
    keys.retain(|key| account.key_ids.contains(&key.id));
    Ok(keys)
}

fn confirm_key(account: &str, key: &Operator) -> anyhow::Result<bool> {
    if key.role() == Role::Client {
        let last_use = key.last_used_at.map(millis);
        warn(&[Consequence::BrokerLosesKey { last_use }.to_string()]);
    }
    let role = key.role().as_str_name().to_ascii_lowercase();
    let name = printable(&key.name);
    confirm(&format!("`{account}` has seen the {role} key `{name}`. Delete it too?"))
}
