//! `portcullis context`

use std::process::ExitCode;

use anyhow::{Context as _, ensure};
use clap::Subcommand;
use http::Uri;
use portcullis_model::text;
use serde::Serialize;
use serde_json::json;

use super::file::{ClusterContext, Contexts, config_folder};
use super::target::{DEFAULT_ENDPOINT, DEV, overriding_variables, unknown_context};
use crate::cli::dev::running_devs;
use crate::cli::options::GlobalOptions;
use crate::cli::terminal::input::{has_terminal, read_secret};
use crate::cli::terminal::output::{Column, join, list, note};

const MAX_NAME_BYTES: usize = 64;

const COLUMNS: &[Column<ContextSummary>] = &[
    ("NAME", |context| context.name.clone()),
    ("CURRENT", |context| if context.current { "*" } else { "" }.to_owned()),
    ("HOLDS", |context| {
        let parts = [
            (context.has_api_key, "API key"),
            (context.has_ca, "CA"),
            (context.has_certificate, "certificate"),
        ];
        join(", ", &parts.map(|(has, part)| if has { part } else { "" }))
    }),
    ("ENDPOINTS", |context| context.endpoints.join(" ")),
];

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum ContextCommand {
    /// Save the endpoints, CA and API key of a cluster under a name
    #[command(after_help = "\
It saves what --endpoint, --ca, --cert, --key and --api-key-file or their variables say. Without a key, it asks for one. \
The first context becomes the current one.

Examples:
  portcullis context add prod --endpoint https://node1:7600 --ca ca.pem
  portcullis context add test --endpoint http://a:7600 --api-key-stdin <key")]
    Add {
        /// Letters, digits and `._@-`
        name: String,
        /// Read the API key from standard input
        #[arg(long)]
        api_key_stdin: bool,
        /// Replace the context if it exists
        #[arg(long)]
        replace: bool,
    },
    /// Send all further commands to this cluster
    #[command(after_help = "Examples:\n  portcullis context use prod\n  portcullis context use dev")]
    Use {
        /// A saved context, or `dev` for the running `portcullis dev`
        name: String,
    },
    /// List the contexts, without their keys
    List,
    /// Remove a context with its keys from this machine
    Remove {
        /// Name of the context
        name: String,
    },
}

/// A context without its keys.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ContextSummary {
    name: String,
    current: bool,
    endpoints: Vec<String>,
    has_api_key: bool,
    has_ca: bool,
    has_certificate: bool,
}

impl ContextSummary {
    fn new(name: &str, context: &ClusterContext, current: bool) -> Self {
        Self {
            name: name.to_owned(),
            current,
            endpoints: context.endpoints.clone(),
            has_api_key: context.api_key.is_some(),
            has_ca: context.ca.is_some(),
            has_certificate: context.cert.is_some(),
        }
    }
}

pub(in crate::cli) fn run(command: ContextCommand, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let folder = || config_folder().context("you have no home folder. Set HOME or XDG_CONFIG_HOME.");
    let message = match command {
        ContextCommand::List => None,
        ContextCommand::Add {
            name,
            api_key_stdin,
            replace,
        } => {
            // A wrong name fails before the user types the key. `add` checks it again under the lock.
            check_name(&name, &Contexts::load()?, replace)?;
            let context = new_context(global, api_key_stdin)?;
            Some(Contexts::change(&folder()?, |saved| {
                add(saved, &name, context, replace)
            })?)
        }
        ContextCommand::Use { name } => {
            let message = Contexts::change(&folder()?, |saved| select(saved, &name))?;
            overriding_variables().for_each(|name| note(&format!("warning: {name} is set, and takes precedence.")));
            Some(message)
        }
        ContextCommand::Remove { name } => Some(Contexts::change(&folder()?, |saved| remove(saved, &name))?),
    };
    let contexts = summaries(&Contexts::load()?);
    global.show(&json!({ "contexts": contexts }), |_| match message {
        Some(message) => message,
        None if contexts.is_empty() => "There is no context. `portcullis context add` saves one.".to_owned(),
        None => list(COLUMNS, &contexts),
    })?;
    Ok(ExitCode::SUCCESS)
}

fn check_name(name: &str, saved: &Contexts, replace: bool) -> anyhow::Result<()> {
    let is_allowed = |letter: char| letter.is_alphanumeric() || "._@-".contains(letter);
    ensure!(
        (1..=MAX_NAME_BYTES).contains(&name.len()) && name.chars().all(is_allowed),
        "the name of a context has 1 to {MAX_NAME_BYTES} letters, digits or `._@-`"
    );
    ensure!(
        replace || !saved.contexts.contains_key(name),
        "context `{name}` already exists. Use --replace, or another name."
    );
    Ok(())
}

fn new_context(global: &GlobalOptions, api_key_stdin: bool) -> anyhow::Result<ClusterContext> {
    let mut context = global.given()?;
    if context.endpoints.is_empty() {
        context.endpoints.push(DEFAULT_ENDPOINT.to_owned());
    }
    for endpoint in &context.endpoints {
        let uri = endpoint.parse::<Uri>().unwrap_or_default();
        ensure!(
            matches!(uri.scheme_str(), Some("http" | "https")),
            "endpoint `{endpoint}` must be a URL such as `https://node1:7600`"
        );
    }
    let key = if api_key_stdin {
        read_secret()?.to_string()
    } else if let Some(key) = context.api_key.take() {
        key
    } else if has_terminal() {
        rpassword::prompt_password("API key (empty for none): ").context("cannot read the key from the terminal")?
    } else {
        String::new()
    };
    let key = text::key(key.as_bytes()).context("cannot read the API key")?;
    if key.is_empty() && !api_key_stdin {
        return Ok(context);
    }
    ensure!(
        key.starts_with("pck_") && key.bytes().all(|byte| byte.is_ascii_graphic()),
        "this is no API key. A key is one word that begins with `pck_`."
    );
    context.api_key = Some(key.to_string());
    Ok(context)
}

fn add(saved: &mut Contexts, name: &str, context: ClusterContext, replace: bool) -> anyhow::Result<String> {
    check_name(name, saved, replace)?;
    if saved.contexts.is_empty() {
        saved.current = Some(name.to_owned());
    }
    let key = match context.api_key {
        Some(_) => "with",
        None => "without",
    };
    let next = if saved.current.as_deref() == Some(name) {
        "It is the current one.".to_owned()
    } else {
        format!("To use it: `portcullis context use {name}`")
    };
    saved.contexts.insert(name.to_owned(), context);
    Ok(format!("Saved context `{name}` {key} an API key. {next}"))
}

fn select(saved: &mut Contexts, name: &str) -> anyhow::Result<String> {
    if saved.contexts.contains_key(name) {
        saved.current = Some(name.to_owned());
        Ok(format!("Commands now use the context `{name}`."))
    } else if name == DEV {
        saved.current = None;
        Ok("Commands now use `portcullis dev` while it runs.".to_owned())
    } else {
        Err(unknown_context(name, saved))
    }
}

fn remove(saved: &mut Contexts, name: &str) -> anyhow::Result<String> {
    if saved.contexts.remove(name).is_none() {
        return Err(unknown_context(name, saved));
    }
    Ok(match saved.current.take_if(|current| current == name) {
        Some(_) => format!("Removed context `{name}`. No context is current now."),
        None => format!("Removed context `{name}`."),
    })
}

fn summaries(saved: &Contexts) -> Vec<ContextSummary> {
    let mut all = Vec::new();
    for (name, context) in &saved.contexts {
        let is_current = saved.current.as_ref() == Some(name);
        all.push(ContextSummary::new(name, context, is_current));
    }
    let devs = running_devs();
    if let Some(dev) = devs.first().filter(|dev| dev.is_here || devs.len() == 1)
        && !saved.contexts.contains_key(DEV)
    {
        all.push(ContextSummary::new(DEV, &dev.context, saved.current.is_none()));
    }
    all
}
