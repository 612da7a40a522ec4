//! Benchmarks: compares Portcullis to reference programs in the same run.
//!
//! `cargo run --release -p cluster-tests --bin figures` prints one table.

mod adapters;
mod argon;
mod bare_stores;
mod brokers;
mod echo;
mod etcd;
mod fleet;
mod imports;
mod ldap;
mod logins;
mod lookups;
mod messages;
mod mosquitto;
mod namespaces;
mod node_program;
mod pages;
mod process_figures;
mod rate;
mod redis;
mod rule_sources;
mod scale;
mod scram;
mod sql;
mod storm;
mod table;
mod tickets;
mod tokens;
mod writes;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::{Parser, Subcommand, ValueEnum as _};

use self::table::Table;

/// The same allocator as in `portcullis`, also for the reference programs.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Measures Portcullis and prints one table.
#[derive(Debug, Parser)]
struct Arguments {
    /// How long each rate is measured in each round, in seconds; 0.1 is enough to see that everything works.
    #[arg(long, default_value_t = 2.0)]
    seconds: f64,
    /// How often the product and its reference take turns.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// How many users are imported. Only `scale` creates more: ten times as many.
    #[arg(long, default_value_t = 1_000_000)]
    users: u64,
    /// Another build of `portcullis` for the nodes, such as that of a package or of an earlier release.
    #[arg(long, value_name = "FILE")]
    program: Option<PathBuf>,
    /// What to measure; everything if none is named.
    #[arg(value_enum)]
    sections: Vec<Section>,
    #[command(subcommand)]
    child: Option<ChildRole>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Section {
    Logins,
    Namespaces,
    Adapters,
    Argon,
    Scram,
    Writes,
    Import,
    Scale,
    Tokens,
    Sql,
    Redis,
    Pages,
    Mosquitto,
    Messages,
    Ldap,
    Storm,
    Tickets,
}

impl Section {
    async fn measure(self, table: &mut Table, span: Duration, users: u64) -> Result<()> {
        match self {
            Self::Logins => logins::measure(table, span, users).await,
            Self::Namespaces => namespaces::measure(table, span, users).await,
            Self::Adapters => adapters::measure(table, span, users).await,
            Self::Argon => argon::measure(table, users).await,
            Self::Scram => scram::measure(table, span, users).await,
            Self::Writes => writes::measure(table, span).await,
            Self::Import => imports::measure(table, users).await,
            Self::Scale => scale::measure(table, users).await,
            Self::Tokens => tokens::measure(table, span).await,
            Self::Sql => sql::measure(table, span, users).await,
            Self::Redis => redis::measure(table, span, users).await,
            Self::Pages => pages::measure(table, span, users).await,
            Self::Ldap => ldap::measure(table, span, users).await,
            Self::Storm => storm::measure(table, users).await,
            Self::Tickets => tickets::measure(table, span, users).await,
            Self::Messages => messages::measure(table, span, users).await,
            Self::Mosquitto => mosquitto::measure(table, span, users).await,
        }
    }
}

/// Roles of this program as a child process.
#[derive(Debug, Subcommand)]
enum ChildRole {
    /// The empty login service.
    #[command(hide = true)]
    Echo { listen: std::net::SocketAddr },
}

fn main() -> ExitCode {
    // This program also runs as the nodes, so that one `cargo run` builds everything.
    if std::env::args().nth(1).as_deref() == Some("serve") {
        return portcullis::cli::main();
    }
    match run(Arguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("figures: {error:#}");
            ExitCode::FAILURE
        }
    }
}

#[tokio::main]
async fn run(arguments: Arguments) -> Result<()> {
    if let Some(ChildRole::Echo { listen }) = arguments.child {
        return echo::serve(listen).await;
    }
    if let Some(program) = arguments.program {
        let found = program.canonicalize();
        node_program::choose(found.with_context(|| format!("cannot find the program `{}`", program.display()))?);
    }
    let span = Duration::try_from_secs_f64(arguments.seconds)?;
    let mut table = Table::new(arguments.rounds);
    for section in Section::value_variants() {
        if arguments.sections.is_empty() || arguments.sections.contains(section) {
            let measured = section.measure(&mut table, span, arguments.users).await;
            measured.with_context(|| format!("section {section:?}"))?;
        }
    }
    print!("{table}");
    Ok(())
}
