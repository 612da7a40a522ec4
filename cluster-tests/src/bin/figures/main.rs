//! Benchmarks: compares Portcullis to reference programs in the same run.
//!
//! `cargo run --release -p cluster-tests --bin figures` prints one table.

mod adapters;
mod argon;
mod bare_stores;
mod brokers;
mod bulk;
mod callgrind;
mod catch_up;
mod churn;
mod echo;
mod etcd;
mod fleet;
mod idle;
mod imports;
mod instructions;
mod ldap;
mod logins;
mod lookups;
mod messages;
mod mosquitto;
mod namespaces;
mod node_program;
mod pages;
mod pauses;
mod process_figures;
mod rate;
mod redis;
mod regions;
mod rule_sources;
mod scale;
mod scram;
mod site_line;
mod site_updates;
mod sites;
mod slow_backend;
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
    /// Fail if a count of `instructions` has grown by more than a tenth over its committed figure.
    #[arg(long)]
    check: bool,
    /// What to measure; everything if none is named.
    #[arg(value_enum)]
    sections: Vec<Section>,
    #[command(subcommand)]
    child: Option<ChildRole>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Section {
    /// 100,000 users with SHA-256 hashes log in at one of three nodes, 64 at a time: on one connection, on eight, and
    /// on a stream. All have logged in before, so the first row can include sled's delayed write of those logins. The
    /// reference is the same gRPC service, which allows every login. It uses tonic's codec, which a node bypasses, so a
    /// ratio near 1 does not mean that a login is free.
    Logins,
    /// Logins of 100,000 users at one node: in one namespace, in 10,000, and with 100,000 bans.
    Namespaces,
    /// The request of each broker and proxy for 100,000 users, 64 at a time. The node has verified their argon2id
    /// hashes before. The reference responds without deciding.
    Adapters,
    /// The first logins of 128 users with argon2id, at one node with all cores. The reference only hashes.
    Argon,
    /// Whole exchanges of 100,000 users, with SHA-256 and SHA-512. The reference is two empty calls and the arithmetic.
    Scram,
    /// The leader of three nodes creates users with a given hash. The references are three calls to three processes
    /// of etcd 3.4: a put of 96 bytes, a transaction that stores 96, 96 and 48 bytes if the first key is absent, and `UserAdd`
    /// without a password. Each round of that starts with 1,000 users.
    Writes,
    /// The leader of three nodes is killed or frozen, and a follower gets a new write every 20 ms until one succeeds. The
    /// reference is etcd 3.4. Both have their default timing.
    Pauses,
    /// Three nodes import `--users` hashed users and 128 plain ones; then their memory and start time. The references
    /// are three sled stores and the hash function.
    Import,
    /// The command line rotates, changes and deletes 100,000 users on three nodes. The reference is their import.
    Bulk,
    /// An import of ten times `--users`, a snapshot on every node, and a restart. It counts elections, and needs more
    /// than ten times the memory.
    Scale,
    /// A frozen follower misses new passwords for a quarter of `--users`, and catches up from the log. Then it misses new passwords
    /// for all, and installs a snapshot. The reference is its memory before each pause. At the end, all users are deleted.
    CatchUp,
    /// Three nodes with `--users` users age for 1,800 times `--seconds`, so an hour. Each second brings 1,000 logins with new client
    /// IDs, 100 wrong passwords, 100 denied topics, 100 new and 100 deleted users, 30 bans and 10 rotations. An authenticator
    /// changes every 5 seconds, and a backup is taken every 5 minutes. The reference of the last sixth is the sixth before it.
    Churn,
    /// One token each for HS256, RS256, ES256 and EdDSA, which the node checks at every login. The reference is an
    /// empty call and the signature check.
    Tokens,
    /// Logins of 100,000 users on a stream, through 8 connections to PostgreSQL. The reference is a loop with the same
    /// driver and hash.
    Sql,
    /// The same as `sql`, with Redis.
    Redis,
    /// Time and size of dashboard pages with `--users` users.
    Pages,
    /// 10,000 devices connect to Mosquitto and disconnect, 64 at a time: with the client IDs of their last logins, and
    /// with new ones. The reference uses their `password_file`, with the default hash of `mosquitto_passwd`.
    Mosquitto,
    /// Mosquitto passes messages with QoS 0: 100,000 on one topic, with and without a subscriber; from 500 devices with 20 topics each; 10,000
    /// retained ones; 20 to 500 subscribers. Each pass has new topics. The reference uses an `acl_file`.
    Messages,
    /// Logins of 100,000 users with salted SHA-256 hashes, 64 at a time. The reference is simple binds at OpenLDAP.
    Ldap,
    /// 20,000 devices return after their node is killed, 512 at a time. One argon2id hash serves 100 devices.
    /// Meanwhile 400 attackers guess, each time from another network. Then all nodes restart with saved passwords.
    Storm,
    /// 1,000 devices connect to Mosquitto at once through a backend of 50 or 400 ms, and retry until all are in.
    /// `PORTCULLIS_TEST_MOSQUITTO` can name another broker than Debian's.
    SlowBackend,
    /// Topic checks of 100,000 users, with and without tickets. Then the node remembers the logins of `--users`
    /// clients.
    Tickets,
    /// The traffic and the processor time of three idle voters with up to 15 learners. The bytes are those of both
    /// directions, without the headers of TCP and IP.
    Idle,
    /// Five voters in three regions 150 ms apart, and ten learners on 1 Mbit/s, of which one is down. All have the default
    /// timing. The reference of a write and of a failover is the same cluster without distance. The section fails if a learner
    /// refuses a login. The 64 writes at a time go to the voters alone, and their reference is the round trip.
    Regions,
    /// A centre of three nodes has a site for each 1,000 of `--users`. This process simulates them: each has its own connection
    /// and polls, but keeps no copy. The reference is the same centre while no site calls. Then a real site with a fifth of
    /// `--users` is 150 ms away on 1 Mbit/s, which breaks for two seconds in each thirty. The bytes are those of both directions,
    /// without TLS and the headers of TCP and IP. Then come the figures of `site-updates`.
    Sites,
    /// Large updates of a site, and revocations on a slow link
    ///
    /// A site with a fifth of `--users` gets its first copy, and then a rotation of all passwords in one switch, while one
    /// device logs in again and again. Another has a fiftieth, and is 150 ms away on 128 kbit/s, with ten new users a second.
    SiteUpdates,
    /// Callgrind counts the instructions of one node, with 2,000 users that have SHA-256 hashes. The reference is
    /// `cluster-tests/data/instructions.txt`, and the profiles go to `target/callgrind`. Valgrind hides the processor's
    /// instructions for SHA-256, so that hash counts about ten times too much.
    Instructions,
}

impl Section {
    async fn measure(self, table: &mut Table, span: Duration, arguments: &Arguments) -> Result<()> {
        let users = arguments.users;
        match self {
            Self::Logins => logins::measure(table, span, users).await,
            Self::Namespaces => namespaces::measure(table, span, users).await,
            Self::Adapters => adapters::measure(table, span, users).await,
            Self::Argon => argon::measure(table, users).await,
            Self::Scram => scram::measure(table, span, users).await,
            Self::Writes => writes::measure(table, span, users).await,
            Self::Pauses => pauses::measure(table).await,
            Self::Import => imports::measure(table, users).await,
            Self::Bulk => bulk::measure(table, users).await,
            Self::Scale => scale::measure(table, users).await,
            Self::CatchUp => catch_up::measure(table, span, users).await,
            Self::Churn => churn::measure(table, span, users).await,
            Self::Tokens => tokens::measure(table, span).await,
            Self::Sql => sql::measure(table, span, users).await,
            Self::Redis => redis::measure(table, span, users).await,
            Self::Pages => pages::measure(table, span, users).await,
            Self::Ldap => ldap::measure(table, span, users).await,
            Self::Storm => storm::measure(table, users).await,
            Self::SlowBackend => slow_backend::measure(table, users).await,
            Self::Tickets => tickets::measure(table, span, users).await,
            Self::Idle => idle::measure(table, span, users).await,
            Self::Regions => regions::measure(table, span, users).await,
            Self::SiteUpdates => site_updates::measure(table, span, users).await,
            Self::Sites => {
                sites::measure(table, span, users).await?;
                site_line::measure(table, span, users).await?;
                site_updates::measure(table, span, users).await
            }
            Self::Instructions => instructions::measure(table, users, arguments.check).await,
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
    // This program also runs as the nodes and the command line, so that one `cargo run` builds everything.
    if matches!(
        std::env::args().nth(1).as_deref(),
        Some("serve" | "user" | "--endpoint")
    ) {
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
    if let Some(program) = &arguments.program {
        let found = program.canonicalize();
        node_program::choose(found.with_context(|| format!("cannot find the program `{}`", program.display()))?);
    }
    let span = Duration::try_from_secs_f64(arguments.seconds)?;
    let mut table = Table::new(arguments.rounds);
    for section in Section::value_variants() {
        let is_part_of_all = arguments.sections.is_empty() && *section != Section::SiteUpdates;
        if is_part_of_all || arguments.sections.contains(section) {
            let measured = section.measure(&mut table, span, &arguments).await;
            measured.with_context(|| format!("section {section:?}"))?;
        }
    }
    print!("{table}");
    Ok(())
}
