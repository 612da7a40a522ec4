//! Parses the command line and runs the command.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::{CommandFactory as _, Parser, Subcommand};
use clap_complete::Shell;

use super::audit::{self, AuditCommand};
use super::authenticators::{self, AuthenticatorCommand};
use super::authorize::{self, AuthorizeOptions};
use super::backup::{self, RestoreOptions};
use super::dev::{self, DevOptions};
use super::local::{self, ConfigFile};
use super::login::{self, LoginOptions};
use super::nodes::{self, ClusterCommand};
use super::operators::{self, OperatorCommand};
use super::options::{GlobalOptions, duration};
use super::output::{note, print};
use super::rules::{self, RulesCommand};
use super::secrets::{self, SecretsCommand};
use super::settings::{self, SettingsCommand};
use super::users::{self, UserCommand};
use super::{doctor, error, serve, status};
use crate::config;

/// A clustered authentication store in which each node answers all logins
#[derive(Parser)]
#[command(
    name = "portcullis",
    version,
    max_term_width = 110,
    after_help = "\
Examples:
  portcullis dev                   start a test cluster on this machine
  portcullis user create ann       create a user
  portcullis login --username ann  test a login
  portcullis status                show nodes, authenticators and problems

Set PORTCULLIS_API_KEY to the API key of an operator."
)]
struct CommandLine {
    #[command(flatten)]
    global: GlobalOptions,
    #[command(subcommand)]
    command: RootCommand,
}

#[derive(Subcommand)]
enum RootCommand {
    /// Start a cluster on this machine to try Portcullis
    Dev(DevOptions),
    /// Run a node of a cluster
    #[command(after_help = "\
`portcullis config reference` prints a configuration file with all keys.
Variables such as PORTCULLIS__NODE__ID take precedence over the file.

Exit codes: 0 stopped by a signal, 1 cannot start, 70 failed while running, 78 invalid configuration")]
    Serve {
        #[command(flatten)]
        config: ConfigFile,
        /// Peer address of the node that has issued the join token
        #[arg(long, value_name = "HOST:PORT", requires = "join_token_file")]
        join: Option<String>,
        /// File with a token from `portcullis cluster join-token`
        #[arg(long, value_name = "FILE", requires = "join")]
        join_token_file: Option<PathBuf>,
    },
    /// Ask the node on this machine whether it answers logins; exit with 0 if it does
    Health {
        /// Only ask whether it runs
        #[arg(long)]
        live: bool,
        #[command(flatten)]
        config: ConfigFile,
    },
    /// Start a new cluster from a backup, or from the data folder of a surviving node
    Restore(RestoreOptions),
    /// Create the secrets with which nodes form a cluster
    #[command(subcommand)]
    Secrets(SecretsCommand),
    /// Explain the configuration file of a node
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Form a cluster, and manage its nodes
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Show and change the settings of the cluster
    #[command(subcommand)]
    Settings(SettingsCommand),
    /// Manage the authenticators that decide logins
    #[command(subcommand)]
    Authenticator(AuthenticatorCommand),
    /// Manage the users of a built-in database
    #[command(subcommand)]
    User(UserCommand),
    /// Show and change which topics the clients of a chain may use
    #[command(subcommand)]
    Rules(RulesCommand),
    /// Test the login of a client
    Login(LoginOptions),
    /// Test whether a client may publish or subscribe
    Authorize(AuthorizeOptions),
    /// Manage operators, their API keys and dashboard accounts
    #[command(subcommand)]
    Operator(OperatorCommand),
    /// Show who did what, and check the audit files
    #[command(subcommand)]
    Audit(AuditCommand),
    /// Show the nodes, the authenticators and what does not work
    #[command(after_help = "Exit codes: 0 all nodes and backends are ready, 1 there is a problem")]
    Status {
        /// Wait at most this long until every node is ready, such as 60s; backends then do not change the exit code
        #[arg(long, value_name = "DURATION", value_parser = duration)]
        wait: Option<Duration>,
    },
    /// Find problems and risks of the cluster, and say what to do
    #[command(after_help = "Exit codes: 0 no problems, 1 there is a problem")]
    Doctor,
    /// Write the man pages
    Man {
        /// Folder for the files
        #[arg(value_name = "DIR")]
        folder: PathBuf,
    },
    /// Print a completion script for a shell
    #[command(after_help = "Example:\n  portcullis completion bash >/etc/bash_completion.d/portcullis")]
    Completion {
        /// Name of the shell
        shell: Shell,
    },
}

#[derive(Subcommand)]
enum ConfigCommand {
    /// Print a configuration file with all keys, their defaults and explanations
    Reference,
}

/// Runs the program and returns its exit code.
pub fn main() -> ExitCode {
    let CommandLine { global, command } = CommandLine::parse();
    let error_code = match command {
        // 1 means that the login was denied.
        RootCommand::Login(_) | RootCommand::Authorize(_) => login::UNDECIDED,
        _ => 1,
    };
    run(command, &global).unwrap_or_else(|error| {
        note(&format!("error: {}", error::describe(&error)));
        ExitCode::from(error_code)
    })
}

fn run(command: RootCommand, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    match command {
        RootCommand::Dev(options) => block_on(dev::run(options)),
        RootCommand::Serve {
            config,
            join,
            join_token_file,
        } => Ok(serve::run(&config, join.zip(join_token_file))),
        RootCommand::Secrets(command) => secrets::run(command),
        RootCommand::Config(ConfigCommand::Reference) => print(config::REFERENCE).map(|()| ExitCode::SUCCESS),
        RootCommand::Cluster(command) => block_on(nodes::run(command, global)),
        RootCommand::Settings(command) => block_on(settings::run(command, global)),
        RootCommand::Authenticator(command) => block_on(authenticators::run(command, global)),
        RootCommand::User(command) => block_on(users::run(command, global)),
        RootCommand::Login(options) => block_on(login::run(options, global)),
        RootCommand::Operator(command) => block_on(operators::run(command, global)),
        RootCommand::Rules(command) => block_on(rules::run(command, global)),
        RootCommand::Authorize(options) => block_on(authorize::run(options, global)),
        RootCommand::Audit(command) => block_on(audit::run(command, global)),
        RootCommand::Status { wait } => block_on(status::run(global, wait)),
        RootCommand::Health { live, config } => block_on(local::health(config, live)),
        RootCommand::Restore(options) => block_on(backup::restore(options)),
        RootCommand::Man { folder } => std::fs::create_dir_all(&folder)
            .and_then(|()| clap_mangen::generate_to(CommandLine::command(), &folder))
            .map(|()| ExitCode::SUCCESS)
            .with_context(|| format!("cannot write to `{}`", folder.display())),
        RootCommand::Doctor => block_on(doctor::run(global)),
        RootCommand::Completion { shell } => print(&completion(shell)).map(|()| ExitCode::SUCCESS),
    }
}

fn block_on(command: impl Future<Output = anyhow::Result<ExitCode>>) -> anyhow::Result<ExitCode> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context("cannot start the runtime")?.block_on(command)
}

/// All commands with their arguments, including the hidden ones.
pub fn command() -> clap::Command {
    CommandLine::command()
}

fn completion(shell: Shell) -> String {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut CommandLine::command(), "portcullis", &mut script);
    String::from_utf8_lossy(&script).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_valid(line: &str) -> bool {
        CommandLine::try_parse_from(line.split(' ')).is_ok()
    }

    #[test]
    fn every_command_and_option_has_a_short_help_text() {
        fn check(command: &clap::Command) {
            let name = command.get_name();
            let about = command.get_about().unwrap_or_else(|| panic!("{name}")).to_string();
            assert!(about.len() <= 100 && !about.ends_with('.'), "{name}: {about}");
            for argument in command.get_arguments().filter(|argument| !argument.is_hide_set()) {
                let id = argument.get_id();
                let help = argument.get_help().unwrap_or_else(|| panic!("{name} {id}")).to_string();
                assert!(help.len() <= 120 && !help.ends_with('.'), "{name} {id}: {help}");
            }
            command.get_subcommands().for_each(check);
        }
        CommandLine::command().debug_assert();
        check(&CommandLine::command());
    }

    #[test]
    fn the_help_describes_each_value_of_the_options_of_an_import() {
        let mut command = CommandLine::command();
        let import = command
            .find_subcommand_mut("user")
            .and_then(|user| user.find_subcommand_mut("import"));
        let help = import.unwrap().render_long_help().to_string();
        for value in ["- ndjson:", "- plain:", "- skip:"] {
            assert!(help.contains(value), "{help}");
        }
    }

    #[test]
    fn several_endpoints_can_be_given() {
        let endpoints = |line: &str| CommandLine::try_parse_from(line.split(' ')).unwrap().global.endpoint;
        assert_eq!(endpoints("portcullis status"), ["http://127.0.0.1:7600"]);
        let line = "portcullis --endpoint http://a:1 --endpoint http://b:1 status";
        assert_eq!(endpoints(line), ["http://a:1", "http://b:1"]);
    }

    #[test]
    fn a_password_cannot_be_an_argument() {
        assert!(!is_valid("portcullis user create ann --password x"));
        assert!(!is_valid("portcullis login --username ann --password x"));
    }

    #[test]
    fn users_to_delete_are_arguments_or_on_standard_input() {
        assert!(is_valid("portcullis user delete ann") && is_valid("portcullis user delete ann bob --yes"));
        assert!(is_valid("portcullis user delete --stdin"));
        assert!(!is_valid("portcullis user delete") && !is_valid("portcullis user delete ann --stdin"));
    }

    #[test]
    fn each_shell_has_a_completion_script() {
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
            assert!(completion(shell).contains("authenticator"), "{shell}");
        }
    }
}
