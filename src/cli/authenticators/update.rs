//! `portcullis authenticator update`

use std::path::PathBuf;

use anyhow::ensure;
use clap::Args;
use pbjson_types::FieldMask;
use portcullis_backends::kind;
use portcullis_client::Client;
use portcullis_client::pb::v1::preview_request::Change;
use portcullis_client::pb::v1::{Authenticator, UpdateAuthenticatorRequest};
use serde_json::Value;
use tonic::{Code, Status};

use super::changes::{ChangeTarget, TEST_TIMEOUT, TestDepth, request_test, test_errors};
use super::command::get;
use super::file::{AuthenticatorFile, require_match};
use super::patch;
use super::patch::{Assignment, FlagChanges};
use super::tables::{authenticator_details, settings_of};
use crate::cli::options::GlobalOptions;
use crate::cli::terminal::confirmation::{Confirmation, preview};
use crate::cli::terminal::input::can_ask;
use crate::cli::terminal::output::{note, warn};

#[derive(Args)]
#[command(
    override_usage = "portcullis authenticator update [OPTIONS] <ID> --set <KEY=VALUE>\n       \
                      portcullis authenticator update [OPTIONS] <ID> --file <FILE>",
    after_help = "\
Secrets keep their values, unless the change can send them to another server. Other users can see a command line, so give a secret \
in a file.

A file has the format of `create`. Complete settings in it replace all settings, unless you add --merge. Incomplete ones are merged.

Examples:
  portcullis authenticator update mysql --set pool_size=4 --set timeout=10s
  portcullis authenticator update ldap --set ssl.enable=true --unset starttls
  portcullis authenticator update jwt --merge -f changes.json"
)]
pub(in crate::cli) struct UpdateOptions {
    #[command(flatten)]
    pub(super) target: ChangeTarget,
    /// Change one field or setting; repeat for more
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Give a setting its default; repeat for more
    #[arg(long, value_name = "KEY")]
    unset: Vec<String>,
    /// JSON file with the changes; `-` is standard input
    #[arg(short, long, required = true, conflicts_with_all = ["set", "unset"])]
    file: Option<PathBuf>,
    /// Keep all settings that the file does not name
    #[arg(long)]
    merge: bool,
    /// Test the new settings first [default: unless in a script]
    #[arg(long, conflicts_with = "no_test")]
    test: bool,
    /// Change it without a test, for example before its new server runs
    #[arg(long)]
    no_test: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

pub(super) async fn run(options: UpdateOptions, global: &GlobalOptions) -> anyhow::Result<()> {
    let id = &options.target.authenticator.id;
    let chain = &options.target.authenticator.chain;
    let mut file = AuthenticatorFile::default();
    if let Some(path) = &options.file {
        file = AuthenticatorFile::read(path)?;
        ensure!(
            !file.changes.is_empty(),
            "`{}` contains nothing that can be changed",
            path.display()
        );
        require_match(&file.authenticator, Some(id.as_str()), chain)?;
    }

    let client = global.connect().await?;
    let mut plan = PendingUpdate {
        file,
        if_revision: options.target.condition.if_revision,
        warnings: Vec::new(),
        replaced: None,
    };
    if options.file.is_none() || plan.file.authenticator.settings.is_some() {
        let stored = get(&client, chain, id).await?;
        plan.change_settings(&client, stored, &options).await?;
    }
    if options.test || (can_ask() && !options.no_test) {
        plan.test(&get(&client, chain, id).await?, global).await?;
    }

    let AuthenticatorFile { authenticator, changes } = plan.file;
    let in_file = settings_of(&authenticator);
    let request = UpdateAuthenticatorRequest {
        authenticator: Some(Authenticator {
            chain: chain.clone(),
            id: id.clone(),
            ..authenticator
        }),
        update_mask: Some(FieldMask { paths: changes }),
        if_revision: plan.if_revision,
        request_id: global.request_id(),
    };
    if options.confirmation.will_ask() {
        let mut further = preview(&client, Change::UpdateAuthenticator(request.clone())).await?;
        further.retain(|warning| !plan.warnings.contains(warning));
        plan.warnings.extend(further);
    }
    options.confirmation.accept(&plan.warnings)?;
    let updated = client.authenticators().update(request).await?.into_inner();
    warn(
        updated
            .warnings
            .iter()
            .filter(|warning| !plan.warnings.contains(warning)),
    );
    if let Some(before) = plan.replaced {
        warn_of_reset_settings(&before, &updated, &in_file);
    }
    global.show(&updated, authenticator_details)
}

fn warn_of_reset_settings(before: &Authenticator, after: &Authenticator, in_file: &Value) {
    let reset = patch::reset_settings(&settings_of(before), &settings_of(after), in_file);
    if reset.is_empty() {
        return;
    }
    let Authenticator {
        id, chain, revision, ..
    } = before;
    note(&format!(
        "warning: the file has replaced all settings, and reset {}. --merge keeps such settings. \
         To go back: `portcullis authenticator restore {id} {revision} --chain {chain}`",
        reset.join(", ")
    ));
}

/// What an update sends.
struct PendingUpdate {
    file: AuthenticatorFile,
    if_revision: u64,
    /// The warnings that the stored authenticator does not have.
    warnings: Vec<String>,
    /// The stored authenticator, if the file replaces all its settings.
    replaced: Option<Authenticator>,
}

impl PendingUpdate {
    async fn change_settings(
        &mut self,
        client: &Client,
        stored: Authenticator,
        options: &UpdateOptions,
    ) -> anyhow::Result<()> {
        let schema = kind(&stored.mechanism, &stored.backend).map_or(&Value::Null, |kind| &kind.schema);
        let assignments = if options.file.is_none() {
            let FlagChanges { common, assignments } = patch::parse(&options.set, &options.unset, schema)?;
            self.file = AuthenticatorFile::from_fields(common)?;
            if assignments.is_empty() {
                return Ok(());
            }
            self.file.changes.push("settings".to_owned());
            assignments
        } else {
            if !options.merge {
                match self.check(client, &stored).await {
                    // The settings may be merely incomplete, so they are merged below.
                    Err(error) if is_invalid(&error) => {}
                    Err(error) => return Err(error),
                    Ok(()) => {
                        self.replaced = Some(stored);
                        return Ok(());
                    }
                }
            }
            patch::assignments(&settings_of(&self.file.authenticator), schema)
        };
        self.merge(&stored, schema, assignments)?;
        self.check(client, &stored).await
    }

    fn merge(&mut self, stored: &Authenticator, schema: &Value, assignments: Vec<Assignment>) -> anyhow::Result<()> {
        // A newer node can have settings that this program does not know. They stay as they are.
        let mut settings = settings_of(stored);
        patch::apply(&mut settings, schema, assignments)?;
        self.file.authenticator.settings = Some(serde_json::from_value(settings)?);
        // The other settings come from this revision, so the update must not replace a newer one.
        if self.if_revision == 0 {
            self.if_revision = stored.revision;
        }
        Ok(())
    }

    /// Lets the node check the settings, and keeps its new warnings.
    async fn check(&mut self, client: &Client, stored: &Authenticator) -> anyhow::Result<()> {
        self.warnings = request_test(client, self.applied_to(stored), TestDepth::SettingsOnly)
            .await?
            .warnings;
        self.warnings.retain(|warning| !stored.warnings.contains(warning));
        Ok(())
    }

    /// Fails if logins would reach settings that do not work. Other changes, such as `on_failure`, must be possible during an outage.
    async fn test(&self, stored: &Authenticator, global: &GlobalOptions) -> anyhow::Result<()> {
        let new = &self.file.authenticator;
        let will_be_enabled = new.enabled.unwrap_or(stored.enabled());
        let is_in_use_already = stored.enabled() && new.settings.is_none();
        if !will_be_enabled || is_in_use_already {
            return Ok(());
        }
        let client = global.connect_with_timeout(TEST_TIMEOUT).await?;
        let errors = test_errors(&client, &self.applied_to(stored)).await?;
        ensure!(
            errors.is_empty(),
            "nothing was changed, because the test failed:{errors}\nTo change it anyway, use --no-test."
        );
        Ok(())
    }

    fn applied_to(&self, stored: &Authenticator) -> Authenticator {
        let new = self.file.authenticator.clone();
        Authenticator {
            chain: stored.chain.clone(),
            id: stored.id.clone(),
            mechanism: stored.mechanism.clone(),
            backend: stored.backend.clone(),
            timeout: new.timeout.or(stored.timeout),
            settings: new.settings.or_else(|| stored.settings.clone()),
            ..new
        }
    }
}

fn is_invalid(error: &anyhow::Error) -> bool {
    let status = error.downcast_ref::<Status>();
    status.is_some_and(|status| status.code() == Code::InvalidArgument)
}
