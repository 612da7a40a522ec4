//! Parses the command line and runs the command.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::error::ErrorKind;
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use clap_complete::Shell;

use super::authenticators::{self, AuthenticatorCommand};
use super::cluster::audit;
use super::cluster::audit::AuditCommand;
use super::cluster::backup;
use super::cluster::backup::RestoreOptions;
use super::cluster::nodes;
use super::cluster::nodes::ClusterCommand;
use super::cluster::secrets;
use super::cluster::secrets::SecretsCommand;
use super::cluster::settings;
use super::cluster::settings::SettingsCommand;
use super::cluster::{doctor, status};
use super::contexts::{self, ContextCommand};
use super::dev::{self, DevOptions};
use super::logins::authorize;
use super::logins::authorize::AuthorizeOptions;
use super::logins::denials;
use super::logins::denials::DenialOptions;
use super::logins::login;
use super::logins::login::LoginOptions;
use super::logins::{addresses, bans};
use super::machine::config;
use super::machine::config::ConfigCommand;
use super::machine::local;
use super::machine::local::ConfigFile;
use super::machine::serve;
use super::operators::api_keys;
use super::operators::api_keys::OperatorCommand;
use super::options::{GlobalOptions, duration};
use super::rules::chain_rules;
use super::rules::chain_rules::RulesCommand;
use super::sites::{self, SiteCommand};
use super::terminal::error::{UsageError, report};
use super::terminal::hints::{unknown_command, with_hint};
use super::terminal::output::{OutputFormat, note, print_verbatim};
use super::terminal::{help, layout};
use super::users::{self, UserCommand};
use super::{configuration, migrate, namespaces, revocations};

const INVALID_ARGUMENTS: u8 = 2;

/// A clustered authentication store in which each node answers all logins
#[derive(Parser)]
#[command(
    name = "portcullis",
    version,
    max_term_width = 80,
    after_help = "\
Examples:
  portcullis dev                   start a test cluster on this machine
  portcullis user create ann       create a user
  portcullis login --username ann  test a login
  portcullis status                show nodes, authenticators and problems

Commands go to the current context, or else to a running `dev`. Flags and variables take precedence."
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
    /// Exit with 0 if the node on this machine answers logins
    Health {
        /// Only ask whether it runs
        #[arg(long)]
        live: bool,
        #[command(flatten)]
        config: ConfigFile,
    },
    /// Start a new cluster from a backup or a surviving data folder
    Restore(RestoreOptions),
    /// Create the secrets with which nodes form a cluster
    #[command(subcommand)]
    Secrets(SecretsCommand),
    /// Explain and check the configuration file of a node
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Save how to reach clusters, and choose one
    #[command(subcommand)]
    Context(ContextCommand),
    /// Form a cluster, and manage its nodes
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Manage sites, which decide at the edge without a network link
    #[command(subcommand)]
    Site(SiteCommand),
    /// Show and change the settings of the cluster
    #[command(subcommand)]
    Settings(SettingsCommand),
    /// Manage authenticators and rule sources
    #[command(subcommand)]
    Authenticator(AuthenticatorCommand),
    /// Manage the users of a built-in database
    #[command(subcommand)]
    User(UserCommand),
    /// Show and change which topics the clients of a chain may use
    #[command(subcommand)]
    Rules(RulesCommand),
    /// List and delete the namespaces of tenants
    #[command(subcommand)]
    Namespace(namespaces::NamespaceCommand),
    /// Deny a user name, a client ID or a network everything
    #[command(subcommand)]
    Ban(bans::BanCommand),
    /// List, unlock and exempt addresses with many wrong passwords
    #[command(subcommand)]
    Address(addresses::AddressCommand),
    /// Follow revocations, and disconnect their clients
    #[command(subcommand)]
    Revocations(revocations::RevocationsCommand),
    /// Write authenticators, rules and settings as YAML
    Dump(configuration::DumpOptions),
    /// Make the cluster match YAML files
    Apply(configuration::ApplyOptions),
    /// Convert the files of EMQX, Mosquitto or RabbitMQ for `apply`
    #[command(subcommand)]
    Migrate(migrate::MigrateCommand),
    /// Test the login of a client
    Login(LoginOptions),
    /// List the logins and topics that were denied recently, and why
    Denials(DenialOptions),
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
        #[command(flatten)]
        absence: status::Absence,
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

/// Runs the program and returns its exit code.
pub fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args_os().collect();
    let CommandLine { mut global, command } = match parse(&arguments) {
        Ok(line) => line,
        Err(error) => return refuse(&error, &arguments),
    };
    layout::measure_screen(global.wide);
    global.ignores_dev = matches!(command, RootCommand::Cluster(ClusterCommand::Init { .. }));
    let error_code = match command {
        // 1 means that the login was denied.
        RootCommand::Login(_) | RootCommand::Authorize(_) => login::UNDECIDED,
        _ => 1,
    };
    run(command, &global).unwrap_or_else(|error| {
        report(&error, global.output);
        ExitCode::from(error_code)
    })
}

fn parse(arguments: &[OsString]) -> Result<CommandLine, clap::Error> {
    let matches = command().try_get_matches_from(arguments)?;
    let mut line = CommandLine::from_arg_matches(&matches)?;
    line.global.apply_precedence(&matches);
    Ok(line)
}

/// Prints the help, or why the arguments are invalid.
fn refuse(error: &clap::Error, arguments: &[OsString]) -> ExitCode {
    let is_missing_command = error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand;
    let wants_json = wants_json(arguments);
    if !error.use_stderr() || is_missing_command && !wants_json {
        error.exit();
    }
    layout::measure_screen(false);
    let text = error.render().to_string();
    if wants_json {
        let cause = text.split("\n\nUsage:").next().unwrap_or_default();
        let cause = cause.split("\n\nFor more information").next().unwrap_or_default();
        let cause = if is_missing_command {
            "a command is missing"
        } else {
            cause
        };
        let words: Vec<_> = cause.trim_start_matches("error: ").split_whitespace().collect();
        report(&UsageError(words.join(" ")).into(), OutputFormat::Json);
    } else if let Some(hint) = unknown_command(error) {
        note(&format!("{}\n\n{hint}", text.lines().next().unwrap_or_default()));
    } else {
        note(text.trim_end());
    }
    ExitCode::from(INVALID_ARGUMENTS)
}

/// Looks for `--output json` in arguments that cannot be parsed.
fn wants_json(arguments: &[OsString]) -> bool {
    let is_joined = |one: &OsString| ["--output=json", "-ojson", "-o=json"].iter().any(|form| one == form);
    let is_pair =
        |pair: &[OsString]| matches!(pair, [name, value] if (name == "--output" || name == "-o") && value == "json");
    arguments.iter().any(is_joined) || arguments.windows(2).any(is_pair)
}

fn run(command: RootCommand, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    match command {
        RootCommand::Dev(options) => block_on(dev::run(options)),
        RootCommand::Serve {
            config,
            join,
            join_token_file,
        } => Ok(serve::run(&config, join, join_token_file, global.output)),
        RootCommand::Secrets(command) => secrets::run(command),
        RootCommand::Config(command) => config::run(command, global),
        RootCommand::Context(command) => contexts::run(command, global),
        RootCommand::Cluster(command) => call(global, nodes::run(command, global)),
        RootCommand::Site(command) => call(global, sites::run(command, global)),
        RootCommand::Settings(command) => call(global, settings::run(command, global)),
        RootCommand::Authenticator(command) => call(global, authenticators::run(command, global)),
        RootCommand::User(command) => call(global, users::run(command, global)),
        RootCommand::Login(options) => call(global, login::run(options, global)),
        RootCommand::Denials(options) => call(global, denials::run(options, global)),
        RootCommand::Operator(command) => call(global, api_keys::run(command, global)),
        RootCommand::Rules(command) => call(global, chain_rules::run(command, global)),
        RootCommand::Address(command) => call(global, addresses::run(command, global)),
        RootCommand::Namespace(command) => call(global, namespaces::run(command, global)),
        RootCommand::Dump(options) => call(global, configuration::dump(options, global)),
        RootCommand::Apply(options) => call(global, configuration::apply(options, global)),
        RootCommand::Migrate(command) => migrate::run(command, global),
        RootCommand::Ban(command) => call(global, bans::run(command, global)),
        RootCommand::Revocations(command) => call(global, revocations::run(command, global)),
        RootCommand::Authorize(options) => call(global, authorize::run(options, global)),
        RootCommand::Audit(command) => call(global, audit::run(command, global)),
        RootCommand::Status { wait, absence } => call(global, status::run(global, wait, absence)),
        RootCommand::Health { live, config } => block_on(local::health(config, live)),
        RootCommand::Restore(options) => block_on(backup::restore(options)),
        RootCommand::Man { folder } => write_man_pages(&folder),
        RootCommand::Doctor => block_on(doctor::run(global)),
        RootCommand::Completion { shell } => print_verbatim(&completion(shell)).map(|()| ExitCode::SUCCESS),
    }
}

/// Runs a command that calls a cluster. Its error gets a hint.
fn call(global: &GlobalOptions, command: impl Future<Output = anyhow::Result<ExitCode>>) -> anyhow::Result<ExitCode> {
    block_on(async {
        match Box::pin(command).await {
            Err(error) => Err(with_hint(error, global, None).await),
            code => code,
        }
    })
}

fn block_on(command: impl Future<Output = anyhow::Result<ExitCode>>) -> anyhow::Result<ExitCode> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context("cannot start the runtime")?.block_on(command)
}

/// All commands with their arguments, including the hidden ones.
pub fn command() -> clap::Command {
    help::arrange(CommandLine::command())
}

fn write_man_pages(folder: &Path) -> anyhow::Result<ExitCode> {
    let cannot_write = || format!("cannot write to `{}`", folder.display());
    std::fs::create_dir_all(folder).with_context(cannot_write)?;
    clap_mangen::generate_to(command(), folder).with_context(cannot_write)?;
    Ok(ExitCode::SUCCESS)
}

fn completion(shell: Shell) -> String {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command(), "portcullis", &mut script);
    String::from_utf8_lossy(&script).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Result<CommandLine, clap::Error> {
        parse(&line.split(' ').map(OsString::from).collect::<Vec<_>>())
    }

    fn is_valid(line: &str) -> bool {
        parsed(line).is_ok()
    }

    #[test]
    fn every_help_fits_80_columns_and_only_the_root_explains_the_connection() {
        fn check(command: &mut clap::Command, problems: &mut Vec<String>) {
            let path = command.get_bin_name().unwrap_or("portcullis").to_owned();
            let help = format!("{}\n{}", command.render_help(), command.render_long_help());
            // Wrapping would break an example.
            let after = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            let lines = help.lines().chain(after.lines().filter(|line| line.starts_with("  ")));
            problems.extend(
                lines
                    .filter(|line| line.chars().count() > 80)
                    .map(|line| format!("{path}: {line}")),
            );
            assert_eq!(help.contains("--request-id <ID>"), path == "portcullis", "{help}");
            for child in command.get_subcommands_mut().filter(|child| child.get_name() != "help") {
                check(child, problems);
            }
        }
        let mut root = command();
        let mut problems = Vec::new();
        root.build();
        check(&mut root, &mut problems);
        assert!(problems.is_empty(), "{problems:#?}");
    }

    #[test]
    fn short_names_work_and_the_own_option_o_still_names_a_file() {
        let output = |line| parsed(line).unwrap().global.output;
        assert_eq!(output("portcullis user ls -o json"), OutputFormat::Json);
        assert_eq!(output("portcullis user export -o json"), OutputFormat::Table);
        assert_eq!(output("portcullis -o json user export -o a.csv"), OutputFormat::Json);
        assert_eq!(
            output("portcullis user template -o a.csv --output json"),
            OutputFormat::Json
        );
        assert!(is_valid("portcullis user add ann") && is_valid("portcullis authenticator rm jwt -y"));
    }

    #[test]
    fn an_update_has_a_file_or_single_settings() {
        let is_valid = |options: &str| is_valid(&format!("portcullis authenticator update jwt{options}"));
        assert!(is_valid(" -f a") && is_valid(" --set a=b") && is_valid(" --unset a"));
        assert!(!is_valid("") && !is_valid(" -f a --set a=b"));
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
        command().debug_assert();
        check(&command());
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
        let endpoints = |line: &str| parsed(line).unwrap().global.given().unwrap().endpoints;
        assert_eq!(endpoints("portcullis --context a status"), [""; 0]);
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
