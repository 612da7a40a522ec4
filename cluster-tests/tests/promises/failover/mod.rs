//! No caller notices one bad node among three with TLS. Each test prints the failed calls and the slowest call of each caller.

pub(crate) mod callers;
mod database;
mod downloads;
mod load;

use std::cell::Cell;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::calls::{authenticator_status, create_scram_with_user};
use cluster_tests::proxy::{Fault, Proxy};
use cluster_tests::servers::PostgreSql;
use cluster_tests::{Cluster, Options, TIMEOUT, let_pass, node_binary, wait_for};
use futures_util::future::join_all;
use portcullis::wire::pb::v1;
use portcullis::wire::{Client, Connection};

use self::callers::{Caller, PASSWORD};
use self::database::{POSTGRESQL, connect_nodes};
use self::load::{DEADLINE, Load, SCRAM_USER};

/// A call cannot succeed by waiting for the end of the fault.
const FAULT_TIME: Duration = DEADLINE.saturating_add(Duration::from_secs(2));
/// A node that returns can still have requests that their callers have repeated elsewhere.
const TIME_AFTER_REPAIR: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug)]
enum Victim {
    Leader,
    Follower,
}

#[derive(Clone, Copy, Debug)]
enum Trouble {
    Killed,
    Frozen,
    Isolated,
    Drained,
    LosesDatabase(Fault),
}

macro_rules! tests {
    ($($name:ident: $victim:ident, $trouble:expr;)+) => {$(
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn $name() -> Result<()> {
            check(Victim::$victim, $trouble).await
        }
    )+};
}

tests! {
    no_caller_notices_a_killed_leader: Leader, Trouble::Killed;
    no_caller_notices_a_killed_follower: Follower, Trouble::Killed;
    no_caller_notices_a_frozen_leader: Leader, Trouble::Frozen;
    no_caller_notices_a_frozen_follower: Follower, Trouble::Frozen;
    no_caller_notices_an_isolated_leader: Leader, Trouble::Isolated;
    no_caller_notices_an_isolated_follower: Follower, Trouble::Isolated;
    no_caller_notices_a_drained_leader: Leader, Trouble::Drained;
    no_caller_notices_a_drained_follower: Follower, Trouble::Drained;
    no_caller_notices_a_leader_whose_database_refuses: Leader, Trouble::LosesDatabase(Fault::Cut);
    no_caller_notices_a_follower_whose_database_hangs: Follower, Trouble::LosesDatabase(Fault::Silence);
}

async fn check(role: Victim, trouble: Trouble) -> Result<()> {
    let postgresql = PostgreSql::start().await?;
    let mut cluster = Options::as_shipped(node_binary!(), 3)
        .with_proxies()
        .with_api_tls()
        .start()
        .await?;
    let victim = match role {
        Victim::Leader => cluster.leader().await?,
        Victim::Follower => cluster.follower().await?,
    };
    let admin = cluster.client(cluster.others(victim)[0]).await?;
    create_scram_with_user(&admin, SCRAM_USER, PASSWORD).await?;
    let database = connect_nodes(&postgresql, &admin, cluster.pid(victim)?).await?;
    wait_for("PostgreSQL on all nodes", async || {
        let status = authenticator_status(&admin, POSTGRESQL).await?.status();
        Ok((status == v1::authenticator_status::Status::Connected).then_some(()))
    })
    .await?;

    let connection = Connection {
        timeout: DEADLINE,
        ..cluster.connection_to_all(victim)?
    };
    let variables = [
        ("PORTCULLIS_ENDPOINT", connection.endpoints.join(",")),
        ("PORTCULLIS_CA_FILE", cluster.ca_file().display().to_string()),
        ("PORTCULLIS_API_KEY", cluster.api_key().to_owned()),
    ];
    let generated = tempfile::tempdir()?;
    let callers = [
        Caller::Rust(Client::connect(&connection).await?),
        Caller::CommandLine(variables.clone()),
        Caller::python(variables, generated.path()).await?,
    ];
    let loads = callers.map(|caller| Load::new(caller, victim));
    let is_over = Cell::new(false);
    let calls = join_all(loads.iter().map(|load| load.run(&is_over)));
    let fault = async {
        let caused = cause(trouble, victim, &mut cluster, &database, &loads).await;
        is_over.set(true);
        caused
    };
    let (_, caused) = tokio::join!(calls, fault);

    let mut failures = Vec::new();
    for Load { caller, outcome, .. } in loads {
        let outcome = outcome.into_inner();
        println!(
            "RESULT {role:?} {trouble:?}, {}: {} of {} calls failed, the slowest took {:.1?}",
            caller.name(),
            outcome.failures.len(),
            outcome.calls,
            outcome.slowest
        );
        failures.extend(outcome.failures);
        require_two_changes_each(&admin, &outcome.users).await?;
    }
    ensure!(failures.is_empty(), "\n{}", failures.join("\n"));
    caused?;
    cluster.passed()
}

/// Begins the trouble once all callers work, and ends it later.
async fn cause(trouble: Trouble, victim: u64, cluster: &mut Cluster, database: &Proxy, loads: &[Load]) -> Result<()> {
    let has_written = |load: &Load| !load.outcome.borrow().users.is_empty();
    wait_for("a write of each caller", async || {
        Ok(loads.iter().all(has_written).then_some(()))
    })
    .await?;
    match trouble {
        Trouble::Killed => cluster.node_mut(victim)?.kill().await?,
        Trouble::Frozen => cluster.node(victim)?.pause()?,
        Trouble::Isolated => cluster.isolate(victim, Fault::Silence),
        Trouble::Drained => cluster.node(victim)?.terminate()?,
        Trouble::LosesDatabase(fault) => database.set(fault),
    }
    for load in loads {
        load.has_fault_begun.set(true);
    }
    let_pass(FAULT_TIME).await;
    match trouble {
        Trouble::Killed => cluster.start_all()?,
        Trouble::Frozen => cluster.node(victim)?.resume()?,
        Trouble::Isolated => cluster.heal(),
        Trouble::Drained => {
            ensure!(cluster.node_mut(victim)?.exited(TIMEOUT).await?.success());
            let log = cluster.node(victim)?.log();
            ensure!(!log.contains("unfinished requests"), "a stream has delayed the stop");
            cluster.start_all()?;
        }
        Trouble::LosesDatabase(_) => {
            for node in authenticator_status(&cluster.client(victim).await?, POSTGRESQL)
                .await?
                .nodes
            {
                let has_failed = node.metrics.unwrap_or_default().failures > 0;
                ensure!(
                    has_failed == (node.node == victim.to_string()),
                    "the fault has missed its node"
                );
            }
            database.set(Fault::None);
        }
    }
    cluster.ready().await?;
    let_pass(TIME_AFTER_REPAIR).await;
    Ok(())
}

/// A write that was applied twice has two records.
async fn require_two_changes_each(admin: &Client, users: &[String]) -> Result<()> {
    let filter = v1::AuditFilter {
        limit: 1000,
        ..v1::AuditFilter::default()
    };
    wait_for("two changes of each user", async || {
        let changes = admin.audit().list_changes(filter.clone()).await?.into_inner().events;
        for user in users {
            let count = changes.iter().filter(|change| change.name == *user).count();
            ensure!(count == 2, "{user} has {count}");
        }
        Ok(Some(()))
    })
    .await
}
