//! `portcullis cluster backup` and `portcullis restore`

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, anyhow, ensure};
use clap::Args;
use portcullis_client::Client;
use portcullis_client::pb::v1::BackupRequest;
use portcullis_model::text::printable;

use crate::cli::download;
use crate::cli::machine::local::ConfigFile;
use crate::cli::options::GlobalOptions;
use crate::cli::terminal::input::{can_ask, confirm};
use crate::cli::terminal::output::{bytes, note, print};
use crate::cli::terminal::output_file::OutputFile;
use crate::node::restore::{PendingRestore, check_backup, check_root_key};

#[derive(Args)]
#[command(after_help = "\
The node must be stopped. It becomes the only member of a new cluster. The others join it with empty data folders, and need new \
join tokens unless they are in `cluster.initial_nodes`.

From a backup, into an empty data folder:
  portcullis restore backup.snap --root-key file:root.key

If the majority is lost for good, and `portcullis status` finds a leader at no node:
  portcullis restore /var/lib/portcullis")]
pub(in crate::cli) struct RestoreOptions {
    /// A backup file, `-` for standard input, or the data folder of a stopped node
    source: PathBuf,
    /// Only verify a backup file: its checksum and format, and with `--root-key` that the key fits
    #[arg(long)]
    check: bool,
    /// Where the root key of the backup is: file:PATH, env:NAME or command:PATH [default: `secrets.root_key`]
    #[arg(long, value_name = "SOURCE")]
    root_key: Option<String>,
    /// Do not ask for a confirmation
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    config: ConfigFile,
}

pub(in crate::cli) async fn backup(client: &Client, path: &Path, global: &GlobalOptions) -> anyhow::Result<()> {
    download::until_complete(path, global, async || back_up_once(client, path).await).await
}

async fn back_up_once(client: &Client, path: &Path) -> anyhow::Result<()> {
    let mut file = OutputFile::create(path)?;
    ensure!(
        !file.is_terminal(),
        "a backup is binary: name a file, or redirect the output"
    );

    let mut stream = client.nodes().backup(BackupRequest {}).await?.into_inner();
    let header = stream
        .message()
        .await?
        .context("the node has sent no backup: try again")?;
    let mut received = 0;
    while let Some(chunk) = stream.message().await?
        && file.write(&chunk.data)?
    {
        received += chunk.data.len() as u64;
    }
    ensure!(
        received == header.bytes,
        "the backup ends after {received} of {} bytes",
        header.bytes
    );
    file.finish()?;
    note(&format!(
        "Backup of cluster {} at revision {}, {}",
        header.cluster_id,
        header.revision,
        bytes(received)
    ));
    let hint = if header.root_key_is_stored {
        ": keep the output of `portcullis cluster export-root-key` in another place"
    } else {
        ""
    };
    note(&format!("A restore needs the root key {}{hint}.", header.root_key_id));
    note_secrets(&header.needed_secrets);
    if header.stale {
        note("warning: the node has no quorum, so the backup can lack the latest changes");
    }
    Ok(())
}

pub(in crate::cli) async fn restore(options: RestoreOptions) -> anyhow::Result<ExitCode> {
    // A restore needs a path, so standard input is copied to a file.
    let mut copy = None;
    if options.source == Path::new("-") {
        let mut file = tempfile::NamedTempFile::new()?;
        std::io::copy(&mut std::io::stdin(), &mut file).context("cannot copy standard input")?;
        copy = Some(file);
    }
    let source = copy.as_ref().map_or(&*options.source, |copy| copy.path());
    let failed = |error| anyhow!("cannot restore `{}`: {error}", options.source.display());
    if options.check {
        let description = check_backup(source).map_err(failed)?;
        let mut secrets = None;
        if let Some(key_source) = &options.root_key {
            secrets = Some(check_root_key(source, key_source).await.map_err(failed)?);
        }
        print(&format!("The backup is intact: {description}"))?;
        match secrets {
            Some(names) => {
                note("The root key fits.");
                note_secrets(&names);
            }
            None => note("Add --root-key to check the key, and to list the secrets that the backup lacks."),
        }
        return Ok(ExitCode::SUCCESS);
    }

    // A mistake would take a member out of a healthy cluster.
    ensure!(
        options.yes || !source.is_dir() || can_ask(),
        "cannot ask for a confirmation in a script or without a terminal. Use --yes."
    );
    let settings = options.config.load()?;
    let data_dir = settings.node.data_dir.clone();
    let has_other_initial_nodes = settings.cluster.initial_nodes.len() > 1;
    let pending = PendingRestore::prepare(settings, source, options.root_key.as_deref())
        .await
        .map_err(failed)?;
    print(&format!("Found {}", pending.description))?;
    note_secrets(&pending.needed_secrets);
    if let Some(warning) = &pending.warning {
        note(&format!("warning: {warning}"));
    }
    ensure!(
        options.yes || confirm("Later changes are lost, and the old members cannot return. Restore?")?,
        "nothing was restored"
    );

    let cluster_id = pending.cluster_id.clone();
    if let Some(old) = pending.commit().map_err(failed)? {
        print(&format!(
            "The replaced files are in {}. When the cluster works, save the audit files from there and delete the rest.",
            old.display()
        ))?;
    }
    print(&format!("Restored as cluster {cluster_id}."))?;
    print(&format!("Its data folder is {}.", data_dir.display()))?;
    print(next_steps(has_other_initial_nodes))?;
    Ok(ExitCode::SUCCESS)
}

fn note_secrets(names: &[String]) {
    if names.is_empty() {
        return;
    }
    note("Each node also needs these secrets, which no backup contains:");
    for name in names {
        note(&format!("  {}", printable(name)));
    }
    note("The files belong in the data folder's `secrets`, or in `backends.secrets_dir`.");
    note("Save them, and keep the folder `secrets` when you empty a data folder.");
}

/// Only initial nodes find the restored node by themselves. The old join tokens of the others are used up.
const fn next_steps(has_other_initial_nodes: bool) -> &'static str {
    if has_other_initial_nodes {
        "Start this node, then the other initial nodes with empty data folders.\n\
         Any further node also needs a new token from `portcullis cluster join-token`."
    } else {
        "Start this node. It is the only member now. Each other node needs an empty\n\
         data folder, and a new token from `portcullis cluster join-token`."
    }
}
