//! A corrected clock ends what the wrong one has allowed on Mosquitto.

use anyhow::{Context as _, Result};
use cluster_tests::clock::ShiftedClock;
use cluster_tests::mqtt::Connect;
use cluster_tests::servers::Mosquitto;
use cluster_tests::token_fixtures::hs256_token;
use cluster_tests::wait_for;
use jiff::{SignedDuration, Timestamp};
use serde_json::json;

use super::fleets::plugin_lines;
use super::setup::{AdapterTest, SUPERUSER};
use crate::command_line::shell::Shell;

const TWO_DAYS: SignedDuration = SignedDuration::from_hours(48);

fn login_of<'a>(name: &'a str, password: &'a str) -> Connect<'a> {
    Connect {
        client_id: name,
        ..Connect::new(name, password)
    }
}

async fn restart(test: &mut AdapterTest, while_stopped: impl FnOnce() -> Result<()>) -> Result<()> {
    test.cluster.node_mut(1)?.kill().await?;
    while_stopped()?;
    test.cluster.node_mut(1)?.start()?;
    test.cluster.node_ready(1).await
}

async fn check_correction(is_node_stopped: bool) -> Result<()> {
    let mut test = AdapterTest::start().await?;
    let shell = Shell::new(&test.cluster, 1)?;
    let an_hour_ago = Timestamp::now() - SignedDuration::from_hours(1);
    shell
        .script(&format!(
            "user create banned --password-stdin <<< pw
            ban add --username banned --for 1d
            user create expired --expires-at {an_hour_ago} --password-stdin <<< pw
            user create rotated --password-stdin <<< pw
            user rotate rotated --generate --overlap 1s"
        ))
        .await?;
    let expired_token = hs256_token(&json!({"exp": an_hour_ago.as_second()}));
    let early_token = hs256_token(&json!({"nbf": an_hour_ago.as_second() + 7200, "exp": 4_000_000_000_u64}));
    let clock = ShiftedClock::set(test.cluster.node_mut(1)?, Timestamp::now())?;
    // No list runs out during the test.
    let broker = Mosquitto::start(&(plugin_lines(&test)? + "plugin_opt_cache_ms 3600000\n")).await?;
    let log_in = async |name: &str, password: &str| login_of(name, password).attempt(broker.address()).await;

    for (offset, logins) in [
        (TWO_DAYS, vec![("banned", "pw"), ("early", &early_token)]),
        (
            -TWO_DAYS,
            vec![("expired", "pw"), ("late", &expired_token), ("rotated", "pw")],
        ),
    ] {
        restart(&mut test, || clock.move_to(offset)).await?;
        let mut observer = wait_for("the observer", async || log_in(SUPERUSER.0, SUPERUSER.1).await).await?;
        observer.subscribe("#").await?;
        let mut clients = Vec::new();
        for (name, password) in &logins {
            let mut client = log_in(name, password)
                .await?
                .with_context(|| format!("{name} is refused"))?;
            client.publish(&format!("devices/{name}/state")).await?;
            clients.push(client);
        }
        assert_eq!(observer.received_topics().await?.len(), logins.len());

        if is_node_stopped {
            restart(&mut test, || clock.move_to(SignedDuration::ZERO)).await?;
        } else {
            clock.move_to(SignedDuration::ZERO)?;
        }
        for ((name, password), mut client) in logins.into_iter().zip(clients) {
            wait_for(&format!("the end of the access of {name}"), async || {
                let _is_closed = client.publish(&format!("devices/{name}/state")).await;
                // The end of an overlap disconnects no client.
                let publishes = !observer.received_topics().await?.is_empty() && name != "rotated";
                Ok((!publishes && login_of(name, password).is_denied(broker.address()).await?).then_some(()))
            })
            .await?;
        }
    }
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrected_clock_ends_connections_and_readmissions() -> Result<()> {
    check_correction(false).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clock_that_is_corrected_while_the_node_is_stopped_ends_them_too() -> Result<()> {
    check_correction(true).await
}
