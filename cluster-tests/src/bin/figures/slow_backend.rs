//! A fleet connects to Mosquitto at once, and each login needs a slow backend. The plugin and the authenticator have their defaults.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster_tests::auth_server::{AuthServer, Reply};
use cluster_tests::calls::{create_authenticator, create_operator, create_user, set_rules};
use cluster_tests::device::{Device, DeviceSettings};
use cluster_tests::servers::Mosquitto;
use cluster_tests::wait::pause;
use cluster_tests::{Cluster, Options};
use portcullis::wire::pb::v1::Role;
use serde_json::json;

use crate::node_program;
use crate::table::Table;

const MAX_DEVICES: u64 = 1000;
const PASSWORD: &str = "secret";
/// The defaults of the authenticator's `pool_size`, and of the plugin's `login_ms_per_second` as a share.
const POOL_SIZE: f64 = 8.0;
const BROKER_BUDGET: f64 = 0.25;
const DEADLINE: Duration = Duration::from_secs(600);

#[derive(Clone, Copy)]
struct Storm {
    devices: u64,
    backend_time: Duration,
    has_random_ids: bool,
}

pub(crate) async fn measure(table: &mut Table, users: u64) -> Result<()> {
    for millis in [50, 400] {
        for has_random_ids in [false, true] {
            let storm = Storm {
                devices: users.clamp(1, MAX_DEVICES),
                backend_time: Duration::from_millis(millis),
                has_random_ids,
            };
            storm.measure(table).await?;
        }
    }
    Ok(())
}

impl Storm {
    async fn start_node(self, backend: &AuthServer) -> Result<Cluster> {
        let cluster = Options::as_shipped(node_program::path()?, 1).start().await?;
        let client = cluster.patient_client(1).await?;
        let body = json!({"username": "${username}", "password": "${password}"});
        let settings = json!({"method": "post", "url": backend.url(), "body": body});
        let authenticator = json!({"mechanism": "password_based", "backend": "http", "settings": settings});
        create_authenticator(&client, authenticator).await?;
        create_user(&client, "bystander", PASSWORD).await?;
        set_rules(&client, "", &["allow all own/${username}"]).await?;
        Ok(cluster)
    }

    /// The devices speak MQTT 5, whose logins no Mosquitto can delay. They retry after one to three seconds.
    fn start_device(self, broker: &Mosquitto, number: u64) -> Device {
        let mut settings = DeviceSettings {
            is_mqtt_5: true,
            keeps_session: false,
            retry_interval: Duration::from_secs(1),
            ..DeviceSettings::new(broker.address(), &format!("device-{number}"), PASSWORD)
        };
        if self.has_random_ids {
            settings.client_id = None;
        }
        settings.start()
    }

    async fn measure(self, table: &mut Table) -> Result<()> {
        let backend = AuthServer::start(|_| Reply::status("204 No Content")).await?;
        backend.set_delay(self.backend_time);
        let cluster = self.start_node(&backend).await?;
        let key = create_operator(&cluster.client(1).await?, "broker", Role::Client)
            .await?
            .api_key;
        let folder = tempfile::tempdir()?;
        let lines = format!(
            "set_tcp_nodelay true\nplugin {}\nplugin_opt_url http://{}\nplugin_opt_api_key {key}",
            Mosquitto::build_plugin(folder.path())?.display(),
            cluster.node(1)?.adapters
        );
        let broker = Mosquitto::start(&lines).await?;
        let bystander = DeviceSettings::new(broker.address(), "bystander", PASSWORD)
            .connect()
            .await?;

        let started = Instant::now();
        let devices: Vec<_> = (0..self.devices)
            .map(|number| self.start_device(&broker, number))
            .collect();
        let mut longest_wait = Duration::ZERO;
        let mut number = 0;
        while !devices.iter().all(|device| device.record().is_ready) {
            ensure!(started.elapsed() < DEADLINE, "the storm does not end");
            let sent_at = Instant::now();
            bystander.publish_all("own/bystander", number..number + 1).await?;
            let acknowledged_at = bystander.record().acknowledged.last().map_or(sent_at, |event| event.at);
            longest_wait = longest_wait.max(acknowledged_at - sent_at);
            number += 1;
            pause().await;
        }
        self.add_rows(table, started.elapsed(), backend.requests().len());
        table.state(
            "  longest wait of a connected client",
            "ms",
            longest_wait.as_secs_f64() * 1000.0,
            "",
        );
        ensure!(
            bystander.record().logins.len() == 1,
            "the connected client was disconnected"
        );
        cluster.passed()
    }

    fn add_rows(self, table: &mut Table, took: Duration, lookups: usize) {
        let ids = if self.has_random_ids { "random" } else { "fixed" };
        let millis = self.backend_time.as_millis();
        let what = format!(
            "{} devices with {ids} IDs, backend of {millis} ms; beside its pool",
            self.devices
        );
        let serial_time = self.devices as f64 * self.backend_time.as_secs_f64();
        table.compare(&what, "s", took.as_secs_f64(), serial_time / POOL_SIZE, "");
        let what = "  beside a broker that waits for each login within its budget";
        table.compare(what, "s", took.as_secs_f64(), serial_time / BROKER_BUDGET, "");
        table.state(
            "  lookups for each device",
            "count",
            lookups as f64 / self.devices as f64,
            "",
        );
    }
}
