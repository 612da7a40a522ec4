//! Arranges the help of all commands, and gives them the usual short names.

use clap::{Arg, Command};

const ALIASES: [(&str, &str); 5] = [
    ("list", "ls"),
    ("create", "add"),
    ("add", "create"),
    ("delete", "rm"),
    ("remove", "rm"),
];

/// Commands that reach no cluster through the connection options.
const LOCAL_COMMANDS: [&str; 12] = [
    "dev",
    "serve",
    "health",
    "restore",
    "secrets",
    "config",
    "context",
    "man",
    "completion",
    "authenticator example",
    "operator first-key",
    "operator recover",
];

const TEMPLATE: &str = "\
{about-with-newline}
{usage-heading} {usage}

{all-args}{after-help}

Connection and output (see `portcullis --help`):
  --context, --endpoint, --api-key-file, --ca, --output json, --wide, ...";

/// Only the root explains the global options, after its commands and examples.
pub(in crate::cli) fn arrange(root: Command) -> Command {
    let style = *root.get_styles().get_header();
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n\
         {style}Commands:{style:#}\n{{subcommands}}{{after-help}}\n\n\
         {style}Options of all commands:{style:#}\n{{options}}"
    );
    let globals = root.get_arguments().filter(|argument| argument.is_global_set());
    let globals: Vec<_> = globals.map(|argument| argument.clone().hide(true)).collect();
    root.help_template(template)
        .mut_subcommands(|command| arrange_command(command, "", &globals))
}

fn arrange_command(mut command: Command, parent: &str, globals: &[Arg]) -> Command {
    let path = format!("{parent}{} ", command.get_name());
    if !LOCAL_COMMANDS
        .iter()
        .any(|local| path.starts_with(&format!("{local} ")))
    {
        command = command.help_template(TEMPLATE);
    }
    // A command's own `-o` names a file.
    for global in globals {
        let is_taken = |own: &Arg| own.get_short().is_some() && own.get_short() == global.get_short();
        let is_short_taken = command.get_arguments().any(is_taken);
        command = command.arg(if is_short_taken {
            global.clone().short(None)
        } else {
            global.clone()
        });
    }
    let names: Vec<_> = command
        .get_subcommands()
        .map(|child| child.get_name().to_owned())
        .collect();
    command
        .mut_args(|own| {
            if own.get_long() == Some("yes") {
                own.short('y')
            } else {
                own
            }
        })
        .mut_subcommands(|child| {
            let is_free = |alias: &str| !child.is_hide_set() && names.iter().all(|name| name != alias);
            let alias = ALIASES
                .iter()
                .find(|(name, alias)| *name == child.get_name() && is_free(alias));
            arrange_command(child.visible_aliases(alias.map(|(_, alias)| *alias)), &path, globals)
        })
}
