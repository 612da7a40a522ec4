//! Reloads of Mosquitto. `PORTCULLIS_TEST_MOSQUITTO` runs these tests with another version.

use anyhow::{Context as _, Result};
use cluster_tests::auth_server::{AuthServer, Reply, Request};
use cluster_tests::mqtt::{Connect, MqttClient};
use cluster_tests::servers::Mosquitto;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

const NOT_AUTHORIZED: u8 = 5;

fn is_login(request: &Request) -> bool {
    request.line().contains("/mosquitto/login")
}

/// The stand-in for a node allows every topic.
fn answer_logins_with(result: &'static str) -> impl Fn(&Request) -> Reply {
    move |request| Reply::json(json!({"result": if is_login(request) { result } else { "allow" }}))
}

fn count_logins(node: &AuthServer) -> usize {
    node.requests().into_iter().filter(is_login).count()
}

async fn admitted(broker: &Mosquitto, connect: Connect<'_>) -> Result<MqttClient> {
    cluster_tests::wait_for("a login", async || connect.attempt(broker.address()).await).await
}

/// Returns after the reload, because the broker looks for a signal in each round of its loop.
async fn reload(broker: &Mosquitto, witness: &mut MqttClient) -> Result<()> {
    kill_process(Pid::from_raw(broker.pid()?).context("no process")?, Signal::HUP)?;
    for _ in 0..3 {
        witness.ping().await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reload_keeps_every_session_and_admits_no_new_connection() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let plugin = Mosquitto::build_plugin(folder.path())?;
    for per_listener in [false, true] {
        let node = AuthServer::start(answer_logins_with("allow")).await?;
        let lines = format!(
            "per_listener_settings {per_listener}\nplugin {}\nplugin_opt_url {}\nplugin_opt_api_key none\n\
             plugin_opt_timeout_ms 20000",
            plugin.display(),
            node.url()
        );
        check_reloads(&Mosquitto::start(&lines).await?, &node).await?;
    }
    Ok(())
}

async fn check_reloads(broker: &Mosquitto, node: &AuthServer) -> Result<()> {
    let with_password = Connect::new("ada", "pw");
    let with_scram = Connect {
        is_mqtt_5: true,
        auth_method: Some("SCRAM-SHA-256"),
        ..Connect::new("sam", "")
    };
    let with_token = Connect {
        is_mqtt_5: true,
        omits_username: true,
        ..Connect::new("nameless", "token")
    };
    let persistent = Connect {
        keeps_session: true,
        ..Connect::new("sleeper", "pw")
    };
    let mut witness = admitted(broker, Connect::new("witness", "pw")).await?;
    let mut clients = Vec::new();
    for connect in [with_password, with_scram, with_token] {
        clients.push(admitted(broker, connect).await?);
    }
    let mut sleeper = admitted(broker, persistent).await?;
    sleeper.subscribe("news").await?;
    sleeper.disconnect().await?;

    node.decide(answer_logins_with("deny"));
    let logins = count_logins(node);
    for _ in 0..2 {
        reload(broker, &mut witness).await?;
    }
    assert_eq!(count_logins(node), logins, "the reload has repeated a login");

    // The second connection can get the memory of one that was admitted.
    let mut twin = with_password.send(broker.address()).await?;
    assert_eq!(twin.reason_code().await?, Some(NOT_AUTHORIZED));
    for mut client in clients {
        client.ping().await?;
        client.disconnect().await?;
    }
    for connect in [with_password, persistent] {
        let mut successor = connect.send(broker.address()).await?;
        assert_eq!(successor.reason_code().await?, Some(NOT_AUTHORIZED));
    }

    node.decide(answer_logins_with("allow"));
    let mut sleeper = admitted(broker, persistent).await?;
    witness.publish("news").await?;
    assert_eq!(sleeper.next_topic().await?, "news");

    // Without ticks, the plugin asks about an offline session that has no subscriptions. An allowed one must not count as connected.
    let idle = Connect {
        client_id: "idle",
        ..persistent
    };
    admitted(broker, idle).await?.disconnect().await?;
    let mut repeated = [0; 2];
    for logins in &mut repeated {
        let before = count_logins(node);
        reload(broker, &mut witness).await?;
        *logins = count_logins(node) - before;
    }
    assert_eq!(repeated[0], repeated[1]);
    Ok(())
}
