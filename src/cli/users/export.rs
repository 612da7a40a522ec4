//! `portcullis user export` and `template`: write files that `user import` accepts.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::bail;
use clap::Args;
use indicatif::ProgressBar;
use portcullis_client::pb::v1::import_users_header::{Format, PasswordType};
use portcullis_client::pb::v1::{ExportUsersRequest, ExportUsersResponse, GetImportTemplateRequest, UserFileFormat};

use super::import::{format_of, format_parser, password_type_parser};
use crate::cli::download;
use crate::cli::options::{DatabaseOptions, GlobalOptions};
use crate::cli::terminal::output::note;
use crate::cli::terminal::output_file::OutputFile;

/// Millions of users over a slow connection take hours.
const TIMEOUT: Duration = Duration::from_secs(6 * 3600);

#[derive(Args, Debug)]
#[command(after_help = "Example:\n  portcullis user export -o users.csv")]
pub(in crate::cli) struct ExportOptions {
    /// Export only users whose names begin with this text
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    prefix: String,
    #[command(flatten)]
    output: FileOptions,
    #[command(flatten)]
    pub(super) database: DatabaseOptions,
}

#[derive(Args, Debug)]
#[command(after_help = "Example:\n  portcullis user template --passwords plain -o users.csv")]
pub(in crate::cli) struct TemplateOptions {
    /// Whether the file has password hashes or plain passwords
    #[arg(long, visible_alias = "type", value_name = "TYPE", value_parser = password_type_parser(), default_value = "hash")]
    passwords: PasswordType,
    #[command(flatten)]
    output: FileOptions,
}

#[derive(Args, Debug)]
struct FileOptions {
    /// File format [default: by the extension of the file, or csv]
    #[arg(long, value_parser = format_parser())]
    format: Option<Format>,
    /// File to write, readable only by you; `-` is standard output
    #[arg(short = 'o', long = "out", value_name = "FILE", default_value = "-")]
    file: PathBuf,
}

impl FileOptions {
    fn is_stdout(&self) -> bool {
        self.file == Path::new("-")
    }

    fn format(&self) -> anyhow::Result<UserFileFormat> {
        let format = match self.format {
            Some(format) => format,
            None if self.is_stdout() => Format::Csv,
            None => format_of(&self.file)?,
        };
        Ok(match format {
            Format::Json => UserFileFormat::Json,
            Format::Ndjson => UserFileFormat::Ndjson,
            Format::Csv | Format::Unspecified => UserFileFormat::Csv,
        })
    }
}

pub(super) async fn export(options: ExportOptions, global: &GlobalOptions) -> anyhow::Result<()> {
    download::until_complete(&options.output.file, global, async || {
        export_once(&options, global).await
    })
    .await
}

async fn export_once(options: &ExportOptions, global: &GlobalOptions) -> anyhow::Result<()> {
    let request = ExportUsersRequest {
        chain: options.database.chain.clone(),
        authenticator: options.database.authenticator.clone(),
        prefix: options.prefix.clone(),
        format: options.output.format()?.into(),
        ..Default::default()
    };
    let client = global.connect_with_timeout(TIMEOUT).await?;
    let mut file = OutputFile::create(&options.output.file)?;
    let bar = if file.is_terminal() {
        ProgressBar::hidden()
    } else {
        ProgressBar::new_spinner()
    };
    let mut chunks = client.users().export(request).await?.into_inner();
    let mut users = 0;
    loop {
        let chunk = tokio::select! {
            chunk = chunks.message() => chunk?,
            // An incomplete file is deleted when this function returns.
            _ = tokio::signal::ctrl_c() => bail!("interrupted"),
        };
        let Some(chunk) = chunk else { break };
        users = chunk.users;
        if !file.write(&chunk.data)? {
            return Ok(());
        }
        bar.set_message(format!("{users} users"));
    }
    bar.finish_and_clear();
    file.finish()?;
    if options.output.is_stdout() {
        return Ok(());
    }
    let exported = ExportUsersResponse {
        users,
        ..ExportUsersResponse::default()
    };
    global.show(&exported, |_| {
        let file = options.output.file.display();
        format!("Exported {users} users with their hashes to `{file}`")
    })
}

pub(super) async fn template(options: TemplateOptions, global: &GlobalOptions) -> anyhow::Result<()> {
    let request = GetImportTemplateRequest {
        format: options.output.format()?.into(),
        password_type: options.passwords.into(),
    };
    let client = global.connect().await?;
    let template = client.users().get_import_template(request).await?.into_inner();
    let mut file = OutputFile::create(&options.output.file)?;
    file.write(&template.data)?;
    file.finish()?;
    if !options.output.is_stdout() {
        let file = options.output.file.display();
        note(&format!("Fill in `{file}`, then run: portcullis user import {file}"));
    }
    Ok(())
}
