//! `portcullis user bulk rotate`. All passwords are on the disk before the first is sent.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use clap::Args;
use portcullis_client::Client;
use portcullis_client::pb::v1::batch_rotate_users_request::Keep;
use portcullis_client::pb::v1::{BatchRotateUsersRequest, UserPassword};
use portcullis_hash::generate_password;
use portcullis_model::fields::{exact_duration, parse_duration};
use portcullis_model::text::{printable, read_text_file};
use portcullis_server::admin::{BATCH_USERS, PasswordColumns, Twins, read_password_file};
use portcullis_server::words;
use portcullis_server::words::bulk::BulkWords;

use super::batches::{Batches, UnknownNames, too_old};
use super::command::{ChosenUsers, CommonOptions};
use crate::cli::options::{GlobalOptions, described, one_of};
use crate::cli::users::generated::LengthOption;
use crate::cli::users::name_lists::MAX_LIST_BYTES;
use crate::cli::users::offers::Changed;
use crate::cli::users::password_file::PasswordFile;

/// Each SCRAM user and each short password costs a slow hash.
const SLOW_BATCH_USERS: usize = 100;

#[derive(Args, Debug)]
#[command(override_usage = "portcullis user bulk rotate --passwords <FILE> --overlap <TIME> [OPTIONS]")]
#[command(after_help = "\
Examples:
  portcullis user bulk rotate --group meters --overlap 7d --passwords new.csv
  portcullis user bulk rotate --resume --overlap 7d --passwords new.csv

To give the SCRAM users of these names the same passwords, add --twins.")]
pub(in crate::cli) struct RotationOptions {
    /// The new CSV file that gets the passwords
    #[arg(long, value_name = "FILE")]
    passwords: PathBuf,
    /// How long the old passwords still work; 0s also revokes connected clients
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    overlap: Duration,
    /// For users whose last overlap is still running: which password stays valid
    #[arg(long, value_parser = one_of([
        described("used", "The one of the last recorded login"),
        described("current", "The newer one"),
        described("old", "The older one"),
    ], Keep::from_str_name))]
    keep: Option<Keep>,
    /// Set the passwords that the file has, to finish a rotation that was stopped
    #[arg(long)]
    resume: bool,
    #[command(flatten)]
    length: LengthOption,
    #[command(flatten)]
    pub(super) common: CommonOptions,
}

pub(super) async fn run(client: &Client, options: RotationOptions, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let common = &options.common;
    let database = &common.database;
    let send = async |twins: Twins, users: &[UserPassword], request_id: String| {
        let request = BatchRotateUsersRequest {
            chain: database.chain.clone(),
            authenticator: database.authenticator.clone(),
            namespace: String::new(),
            users: users.to_vec(),
            overlap: Some(options.overlap.into()),
            keep: options.keep.unwrap_or_default().into(),
            request_id,
            password_length: options.length.length().letters(),
        };
        let response = match twins {
            Twins::Untouched => client.users().batch_rotate(request).await?,
            Twins::Included => client.users().batch_rotate_with_twins(request).await?,
        };
        Ok(response.into_inner())
    };
    send(Twins::Untouched, &[], String::new()).await.map_err(too_old)?;
    options.length.check_node(client).await?;
    let mut unknown = UnknownNames::default();
    let confirmed = if options.resume {
        let saved = read(&options.passwords)?;
        if saved.is_empty() {
            return common.show_no_match(client, &unknown, global).await;
        }
        options.saved_passwords(client, saved, global).await?
    } else {
        // A file that cannot be written is reported before the question.
        drop(options.create_file()?);
        let chosen = common.choose(client).await?;
        if chosen.names.is_empty() {
            return common.show_no_match(client, &chosen.unknown, global).await;
        }
        let confirmed = options.new_passwords(client, &chosen, global).await?;
        unknown = chosen.unknown;
        confirmed
    };
    let Some(ConfirmedRotation { users, twins }) = confirmed else {
        return Ok(ExitCode::SUCCESS);
    };

    let file = options.passwords.display();
    let advice = format!("`{file}` has all passwords, but not all are set. To set the rest, add --resume.");
    let is_slow = database.authenticator_id().starts_with("scram")
        || twins == Twins::Included
        || options.length.length().needs_slow_hash();
    let batches = Batches {
        size: if is_slow { SLOW_BATCH_USERS } else { BATCH_USERS },
        verb: "rotated",
        advice: &advice,
        unknown: &unknown,
        planned_warnings: &[],
    };
    let send_batch = async |users: &[UserPassword], request_id: String| send(twins, users, request_id).await;
    let sent = batches.send(&users, send_batch, global).await?;
    let mut remark = if sent.counts.refused + sent.counts.missing == 0 {
        format!("The new passwords are in `{file}`.")
    } else {
        format!("The new passwords are in `{file}`. Those of users that were refused or not found are not set.")
    };
    if !options.overlap.is_zero() {
        remark += "\n`portcullis user list --old-password --count` shows how many still use the old one.";
    }
    batches.show(&sent, &remark, common.wait, global).await
}

struct ConfirmedRotation {
    users: Vec<UserPassword>,
    twins: Twins,
}

impl RotationOptions {
    /// Returns `None` if there is nothing to do.
    async fn confirm(
        &self,
        client: &Client,
        names: &[String],
        global: &GlobalOptions,
    ) -> anyhow::Result<Option<Twins>> {
        let twins = self
            .common
            .twins(client, names, Changed::OnlyCredential, global)
            .await?;
        let length = exact_duration(self.overlap);
        let words = BulkWords::of_rotation(self.overlap, &length, names.len() as u64);
        Ok(self.common.confirm(&words, names, global)?.then_some(twins))
    }

    fn create_file(&self) -> anyhow::Result<PasswordFile> {
        let advice = "Name a new file, or add --resume to set the passwords that it has.";
        let columns = PasswordColumns::of_rotation_in(&self.common.database.namespace.name);
        PasswordFile::create(&self.passwords, columns, advice)
    }

    /// Returns the passwords once they are saved; `None` if there is nothing to do.
    async fn new_passwords(
        &self,
        client: &Client,
        chosen: &ChosenUsers,
        global: &GlobalOptions,
    ) -> anyhow::Result<Option<ConfirmedRotation>> {
        let namespace = &self.common.database.namespace.name;
        ensure!(
            chosen.in_overlap == 0 || self.keep.is_some() || self.overlap.is_zero(),
            "nothing was changed: the last overlap is still running for {}, and a user has at most two passwords. \
             Add `--keep used` to keep the one of its last recorded login. Logins are recorded every five minutes, \
             so wait that long after a device has switched.",
            words::count_of(chosen.in_overlap, "user")
        );
        let Some(twins) = self.confirm(client, &chosen.names, global).await? else {
            return Ok(None);
        };

        let mut users = Vec::with_capacity(chosen.names.len());
        for user_id in &chosen.names {
            users.push(UserPassword {
                user_id: user_id.clone(),
                password: generate_password(self.length.length())?.to_string(),
                namespace: namespace.clone(),
            });
        }
        let mut file = self.create_file()?;
        file.add(&users).context("nothing was changed")?;
        Ok(Some(ConfirmedRotation { users, twins }))
    }

    /// The file alone says which users are rotated, so the same command with `--resume` works although its filter now chooses others.
    async fn saved_passwords(
        &self,
        client: &Client,
        users: Vec<UserPassword>,
        global: &GlobalOptions,
    ) -> anyhow::Result<Option<ConfirmedRotation>> {
        let namespace = &self.common.database.namespace.name;
        // The files of release 0.4.0 name no namespace.
        if let Some(other) = users
            .iter()
            .find(|user| !user.namespace.is_empty() && user.namespace != *namespace)
        {
            bail!(
                "nothing was changed: `{}` has the passwords of the namespace `{}`. Name it with --namespace.",
                self.passwords.display(),
                printable(&other.namespace)
            );
        }
        let names: Vec<_> = users.iter().map(|user| user.user_id.clone()).collect();
        let different: HashSet<_> = names.iter().collect();
        ensure!(
            different.len() == names.len(),
            "`{}` has several passwords for one user",
            self.passwords.display()
        );
        let twins = self.confirm(client, &names, global).await?;
        Ok(twins.map(|twins| ConfirmedRotation { users, twins }))
    }
}

fn read(file: &Path) -> anyhow::Result<Vec<UserPassword>> {
    let name = file.display();
    let text = read_text_file(file, MAX_LIST_BYTES).with_context(|| format!("cannot read `{name}`"))?;
    read_password_file(&text).map_err(|why| anyhow!("`{name}` {why}"))
}
