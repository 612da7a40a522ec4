//! `portcullis operator sign-in`: single sign-on, passwords and the second factor.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use pbjson_types::Struct;
use portcullis_client::pb::v1::{GetSignInRequest, SignInSettings, TestSignInRequest, UpdateSignInRequest};
use portcullis_foreign::yaml;
use portcullis_model::text::shown_path;
use portcullis_server::words;
use serde_json::Value;

use crate::cli::history::{HistoryCommand, HistoryObject, HistoryTarget};
use crate::cli::options::{GlobalOptions, IfRevision};
use crate::cli::terminal::input::read_text;
use crate::cli::terminal::output::{author, fields, note, time, warn};

/// The nodes take up to 20 seconds for their tests.
const TEST_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum SignInCommand {
    /// Show how accounts sign in
    Get,
    /// Set the OpenID provider, turn passwords off, or require a second factor
    Set(SetOptions),
    /// Check a provider from every node, and say what only a sign-in can show
    Test {
        /// Settings of a provider, as for `set` [default: the provider in use]
        #[arg(short, long)]
        file: Option<PathBuf>,
    },
    #[command(flatten)]
    Versions(HistoryCommand<AllSignInSettings>),
}

#[derive(Args, Debug)]
pub(in crate::cli) struct AllSignInSettings {}

impl HistoryTarget for AllSignInSettings {
    fn object(self) -> HistoryObject {
        HistoryObject::SignIn
    }
}

#[derive(Args, Debug)]
#[group(id = "change", required = true, multiple = true, args = ["file", "no_provider", "passwords", "second_factor"])]
#[command(override_usage = "portcullis operator sign-in set [OPTIONS]")]
#[command(after_help = "\
The file of a provider:
  issuer: https://id.example.com/realms/staff
  client_id: portcullis
  client_secret: file:sso-secret
  dashboard_url: https://portcullis.example.com
  roles:
    - admin if groups = ops
    - editor in acme if groups = acme-staff

Example:
  portcullis operator sign-in set --file provider.yaml")]
pub(in crate::cli) struct SetOptions {
    /// Settings of the OpenID provider in YAML or JSON; `-` is standard input
    #[arg(short, long)]
    file: Option<PathBuf>,
    /// Do not test the provider before it is stored, or passwords are turned off
    #[arg(long)]
    skip_test: bool,
    /// Remove the provider, and end the sessions of its accounts
    #[arg(long, conflicts_with = "file")]
    no_provider: bool,
    /// Whether accounts can sign in with a password; `off` ends their sessions
    #[arg(long, value_name = "STATE", value_parser = switch("on", "off"))]
    passwords: Option<bool>,
    /// Whether each account with a password must set up a second factor
    #[arg(long, value_name = "RULE", value_parser = switch("required", "optional"))]
    second_factor: Option<bool>,
    #[command(flatten)]
    condition: IfRevision,
}

fn switch(yes: &'static str, no: &'static str) -> impl TypedValueParser<Value = bool> {
    PossibleValuesParser::new([yes, no]).map(move |word| word == yes)
}

pub(in crate::cli) async fn run(command: SignInCommand, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let response = match command {
        SignInCommand::Versions(command) => return command.run(global).await,
        SignInCommand::Test { file } => return test(file.as_deref(), global).await,
        SignInCommand::Get => {
            global
                .connect()
                .await?
                .operators()
                .get_sign_in(GetSignInRequest {})
                .await?
        }
        SignInCommand::Set(options) => {
            let request = options.request(global)?;
            let client = global.connect_with_timeout(TEST_TIMEOUT).await?;
            client.operators().update_sign_in(request).await?
        }
    };
    warn(&response.get_ref().warnings);
    global.show(response.get_ref(), details)?;
    if let Some(sentence) = words::left_to_sign_in(&response.get_ref().unchecked) {
        note(&sentence);
    }
    Ok(ExitCode::SUCCESS)
}

async fn test(file: Option<&Path>, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let provider = file.map(read_provider).transpose()?;
    let mut operators = global.connect_with_timeout(TEST_TIMEOUT).await?.operators();
    let tested = operators.test_sign_in(TestSignInRequest { provider }).await?;
    warn(&tested.get_ref().warnings);
    global.show(tested.get_ref(), |tested| {
        let mut sentences = vec![words::provider_has_passed(&tested.passed_nodes)];
        sentences.extend(words::left_to_sign_in(&tested.unchecked));
        sentences.join("\n")
    })?;
    Ok(ExitCode::SUCCESS)
}

impl SetOptions {
    fn request(self, global: &GlobalOptions) -> anyhow::Result<UpdateSignInRequest> {
        let provider = if self.no_provider {
            Some(Struct::default())
        } else {
            self.file.as_deref().map(read_provider).transpose()?
        };
        let settings = SignInSettings {
            provider,
            allow_passwords: self.passwords,
            require_second_factor: self.second_factor,
            ..SignInSettings::default()
        };
        Ok(UpdateSignInRequest {
            settings: Some(settings),
            skip_test: self.skip_test,
            if_revision: self.condition.if_revision,
            request_id: global.request_id(),
        })
    }
}

fn read_provider(file: &Path) -> anyhow::Result<Struct> {
    let name = shown_path(file);
    let document = yaml::read(&read_text(file)?);
    let document = document.map_err(|error| anyhow!("{name}:{}: {}", error.line, error.why))?;
    // Empty settings would remove the provider.
    if document.value.as_object().is_none_or(serde_json::Map::is_empty) {
        bail!("`{name}` must have lines such as `issuer: https://id.example.com`");
    }
    provider_struct(document.value).with_context(|| format!("cannot read `{name}`"))
}

/// YAML reads a client ID of digits as a number, which the API would round.
pub(in crate::cli) fn provider_struct(settings: Value) -> anyhow::Result<Struct> {
    for (name, value) in settings.as_object().into_iter().flatten() {
        if value.is_number() {
            bail!("`{name}` must be text: put it in quotes");
        }
    }
    Ok(serde_json::from_value(settings)?)
}

fn details(settings: &SignInSettings) -> String {
    let provider = serde_json::to_value(&settings.provider).unwrap_or_default();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let setting = |name: &str| provider.get(name).unwrap_or(&Value::Null);
    let mut lines = Vec::new();
    if setting("issuer").is_null() {
        lines.push(("provider", "none".to_owned()));
    } else {
        lines.push(("provider", text(setting("issuer"))));
        lines.push(("client ID", text(setting("client_id"))));
        lines.push(("redirect URI", settings.redirect_uri.clone()));
        let roles = setting("roles");
        let roles = roles.as_array().map_or(std::slice::from_ref(roles), Vec::as_slice);
        for role in roles.iter().filter_map(Value::as_str).flat_map(str::lines) {
            lines.push(("role", role.to_owned()));
        }
    }
    let passwords = if settings.allow_passwords() { "on" } else { "off" };
    let second_factor = if settings.require_second_factor() {
        "required"
    } else {
        "optional"
    };
    lines.push(("passwords", passwords.to_owned()));
    lines.push(("second factor", second_factor.to_owned()));
    lines.push(("revision", settings.revision.to_string()));
    lines.push(("updated", time(settings.updated_at.as_ref())));
    lines.push(("updated by", author(&settings.updated_by, &settings.updated_by_name)));
    fields(lines)
}
