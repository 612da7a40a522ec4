//! A storm of logins at a slow backend ends, with the defaults of the plugin. `figures storm` has the times of larger ones.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::auth_server::{AuthServer, Reply, Request};
use cluster_tests::calls::create_authenticator;
use cluster_tests::device::{Device, DeviceSettings};
use cluster_tests::mqtt::Connect;
use cluster_tests::{let_pass, wait_at_most, wait_for};
use serde_json::{Value, json};

use super::fleets::default_plugin_lines;
use super::mosquitto_undecided::{BrokerTest, PASSWORD};

/// The storms take about five seconds.
const DEADLINE: Duration = Duration::from_secs(90);

fn decide(request: &Request) -> Reply {
    let result = if request.text().contains(PASSWORD) {
        "allow"
    } else {
        "deny"
    };
    Reply::json(json!({"result": result}))
}

fn without_client_id() -> Value {
    json!({"username": "${username}", "password": "${password}"})
}

/// Starts a broker whose last authenticator is a service that takes this long, and is asked about the values in `body`.
async fn start(delay_ms: u64, body: Value) -> Result<(BrokerTest, AuthServer)> {
    let test = BrokerTest::start(1, default_plugin_lines).await?;
    let service = AuthServer::start(decide).await?;
    service.set_delay(Duration::from_millis(delay_ms));
    let settings = json!({"method": "post", "url": service.url(), "body": body});
    let authenticator =
        json!({"id": "service", "mechanism": "password_based", "backend": "http", "settings": settings});
    create_authenticator(&test.test.cluster.client(1).await?, authenticator).await?;
    Ok((test, service))
}

/// Connects the devices at once, with MQTT 5, which no Mosquitto can delay. Meanwhile a connected client keeps working.
async fn check_storm(test: &BrokerTest, count: usize, change: impl Fn(&mut DeviceSettings)) -> Result<()> {
    let bystander = test.device("app").subscribing_to("data/#").connect().await?;
    let start = |number| {
        let mut settings = DeviceSettings {
            is_mqtt_5: true,
            retry_interval: Duration::from_millis(300),
            ..test.device(&format!("device-{number}"))
        };
        change(&mut settings);
        settings.start()
    };
    let devices: Vec<Device> = (0..count).map(start).collect();
    bystander.publish_all("data/own", 0..10).await?;
    bystander.receive_all(0..10).await?;
    wait_at_most("the end of the storm", DEADLINE, async || {
        let connected = devices.iter().filter(|device| device.record().is_ready).count();
        ensure!(connected == count, "{connected} of {count} are in");
        Ok(Some(()))
    })
    .await?;
    assert!(devices.iter().all(|device| device.record().denials.is_empty()));
    assert_eq!(bystander.record().logins.len(), 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_answer_decides_the_retry_also_if_the_backend_is_slower_than_the_broker_waits() -> Result<()> {
    let body = json!({"username": "${username}", "password": "${password}", "clientid": "${clientid}"});
    let (test, _service) = start(400, body).await?;
    check_storm(&test, 60, |_| {}).await?;
    test.passed().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn devices_with_random_client_ids_get_in_also_if_they_share_a_password() -> Result<()> {
    let (test, _service) = start(400, without_client_id()).await?;
    check_storm(&test, 60, |settings| settings.client_id = None).await?;
    check_storm(&test, 20, |settings| {
        settings.client_id = None;
        settings.username = "shared".to_owned();
    })
    .await?;
    test.passed().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn some_logins_get_their_whole_time_if_no_request_is_ever_repeated() -> Result<()> {
    let body = json!({"username": "${username}", "password": "${password}", "clientid": "${clientid}"});
    let (test, _service) = start(50, body).await?;
    check_storm(&test, 25, |settings| settings.client_id = None).await?;
    test.passed().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_answer_admits_no_revoked_client_and_no_other_password() -> Result<()> {
    let (test, service) = start(400, without_client_id()).await?;
    let address = test.broker.address();
    let login = |name, password| Connect {
        is_mqtt_5: true,
        ..Connect::new(name, password)
    };
    // The broker gives this login up, and the backend answers it later.
    let abandon = async |name| {
        let before = service.requests().len();
        assert_ne!(login(name, PASSWORD).send(address).await?.reason_code().await?, Some(0));
        wait_for("the lookup", async || {
            Ok((service.requests().len() > before).then_some(()))
        })
        .await?;
        let_pass(Duration::from_secs(1)).await;
        anyhow::Ok(())
    };
    let is_never_admitted = async |name, password| {
        wait_for("a denial", async || {
            let code = login(name, password).send(address).await?.reason_code().await?;
            assert_ne!(code, Some(0), "{name}");
            Ok(code.filter(|code| ![0x88, 0x89].contains(code)))
        })
        .await
    };

    abandon("first").await?;
    is_never_admitted("first", "wrong").await?;
    test.shell.script("ban add --username first").await?;
    is_never_admitted("first", PASSWORD).await?;

    abandon("second").await?;
    service.decide(|_| Reply::json(json!({"result": "deny"})));
    test.shell.script("authenticator purge-cache service").await?;
    is_never_admitted("second", PASSWORD).await?;
    test.passed().await
}

/// This test sends the plugin's requests itself, because a built-in login is seldom late.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_answer_is_not_confirmed_if_a_new_login_would_fail() -> Result<()> {
    let test = BrokerTest::with("").await?;
    let http = reqwest::Client::builder().no_proxy().build()?;
    let log_in = async |name: &str, earlier: &Value| {
        let login = json!({"username": name, "client_id": "c1", "password": PASSWORD, "earlier_session": earlier});
        let request = http.post(test.test.url("/mosquitto/login")).bearer_auth(&test.test.key);
        anyhow::Ok(request.body(login.to_string()).send().await?.json::<Value>().await?)
    };
    test.shell.text("user rotate meter --generate --overlap 1h").await?;
    for (name, change) in [("meter", "--end-overlap"), ("app", "--client-id c2")] {
        let session = log_in(name, &json!("")).await?["session"].take();
        test.shell.text("user update other --add-attribute site=east").await?;
        assert_eq!(log_in(name, &session).await?["is_confirmation"], true);
        test.shell.text(&format!("user update {name} {change}")).await?;
        assert_eq!(log_in(name, &session).await?["result"], "deny", "{change}");
    }
    test.passed().await
}
