//! Devices that stay connected through all faults and are never restricted. In a last outage, each must return three times.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use cluster_tests::device::{Device, DeviceSettings};
use cluster_tests::token_fixtures::hs256_token;
use cluster_tests::{let_pass, wait_at_most};
use futures_util::future::join_all;
use serde_json::json;

use super::RECOVERY;
use super::changes::Operator;
use super::members::PASSWORD;
use super::settings::Settings;
use super::site::Service;

/// The time that the broker gets for fetching all leases again.
const RENEWAL: Duration = Duration::from_secs(6);

pub(super) fn names() -> impl Iterator<Item = String> {
    (0..12).map(|number| format!("r-commuter-{number}"))
}

pub(super) struct Commuters(Vec<Device>);

impl Commuters {
    /// Those without a session subscribe after each login.
    pub(super) fn start(broker: SocketAddr) -> Self {
        let mut devices = Vec::new();
        for (number, name) in names().enumerate() {
            let token = hs256_token(&json!({"sub": name}));
            let settings = DeviceSettings {
                keeps_session: number % 2 == 0,
                retry_interval: Duration::from_millis(500),
                ..DeviceSettings::new(broker, &name, if number % 3 == 0 { &token } else { PASSWORD })
            };
            devices.push(settings.subscribing_to(&format!("own/{name}")).start());
        }
        Self(devices)
    }

    async fn wait_until_ready(&self) -> Result<()> {
        wait_at_most("the commuters", RECOVERY, async || {
            Ok(self.0.iter().all(|device| device.record().is_ready).then_some(()))
        })
        .await
    }

    /// Returns what has failed. The broker must have fetched its leases again after an unrelated change.
    pub(super) async fn return_in_outage(
        &self,
        service: &mut Service,
        operator: &Operator,
        settings: &Settings,
    ) -> Result<Vec<String>> {
        operator.wait_for_sources().await?;
        operator.run("rules set --group unrelated 'allow all last'").await?;
        let_pass(RENEWAL).await;
        self.wait_until_ready().await?;
        // Some have a login that is newer than all changes.
        for device in self.0.iter().take(4) {
            device.leave().await?;
            device.come_back();
        }
        self.wait_until_ready().await?;

        service.test.stop_nodes().await?;
        let results = join_all(self.0.iter().map(|device| commute(device, settings))).await;
        service.test.cluster.start_all()?;
        service.test.cluster.ready().await?;
        Ok(results.into_iter().filter_map(Result::err).collect())
    }
}

async fn commute(device: &Device, settings: &Settings) -> Result<(), String> {
    // The list is no longer fresh after this time.
    let_pass(settings.cache).await;
    for round in 0..3 {
        let logins = device.record().logins.len();
        if return_once(device, round).await.is_err() {
            let has_login = device.record().logins.len() > logins;
            let lack = if has_login { "its subscription" } else { "a login" };
            return Err(format!("{} lacks {lack} after {round} messages", device.name));
        }
    }
    Ok(())
}

async fn return_once(device: &Device, number: u64) -> Result<()> {
    device.leave().await?;
    device.come_back();
    device.ready().await?;
    device.publish(&format!("own/{}", device.name), number);
    device.receive_all(number..number + 1).await
}
