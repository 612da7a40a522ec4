//! What the operator of the routine must renew: `doctor` and an alert announce it two weeks before, and are quiet after the renewal.

use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::auth_server::{AuthServer, Reply};
use cluster_tests::authority::Authority;
use cluster_tests::calls::{create_authenticator, create_operator, message, update_authenticator};
use cluster_tests::{Cluster, wait_for};
use jiff::{SignedDuration, Timestamp};
use portcullis::wire::pb::v1;
use serde_json::{Value, json};
use tokio::process::Command;

use super::fixture::{AgeingCluster, DAY, OLDEST_NODE};
use super::peer_certificates::{issue, wait_for_certificate};

const ALERTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/monitoring/alerts.yaml");
const LIFETIME_DAYS: i32 = 135;
/// The alerts are evaluated for this time, because each waits before it fires.
const EVALUATED_MINUTES: i64 = 65;

/// Each row has a text of `doctor`, and the labels of the alert.
const ANNOUNCEMENTS: [(&str, &str); 4] = [
    (
        "peer port expires within",
        r#"alertname="PortcullisCertificateExpires""#,
    ),
    ("API key service", r#"alertname="PortcullisApiKeyExpires""#),
    (
        "the CA `",
        r#"alertname="PortcullisBackendWarning",authenticator="devices""#,
    ),
    (
        "`ssl.certfile` expires within",
        r#"alertname="PortcullisBackendWarning",authenticator="backend""#,
    ),
];

/// The certificates of the nodes, an API key, a CA of devices and a client certificate for a backend, which all end together.
pub(super) struct Renewables {
    authority: Authority,
    backend: AuthServer,
    key_id: String,
    end: Timestamp,
}

impl Renewables {
    pub(super) async fn new() -> Result<Self> {
        Ok(Self {
            authority: Authority::new("nodes")?,
            backend: AuthServer::start(|_| Reply::json(json!({"result": "ignore"}))).await?,
            key_id: String::new(),
            end: Timestamp::now() + DAY * LIFETIME_DAYS,
        })
    }

    pub(super) fn issue_certificate(&self, cluster: &mut Cluster, id: u64) -> Result<()> {
        issue(&self.authority, cluster, id, self.end)
    }

    pub(super) async fn create(&mut self, test: &AgeingCluster) -> Result<()> {
        let client = test.cluster.client(OLDEST_NODE).await?;
        for authenticator in self.authenticators()? {
            create_authenticator(&client, authenticator).await?;
        }
        self.key_id = create_operator(&client, "service", v1::Role::Client)
            .await?
            .operator
            .unwrap()
            .id;
        self.rotate_key(test).await
    }

    /// The alerts must begin to wait at this time, so that they fire two weeks before the end.
    pub(super) fn announced_at(&self) -> Timestamp {
        self.end - DAY * 14 - SignedDuration::from_mins(2 * EVALUATED_MINUTES)
    }

    pub(super) async fn renew(&mut self, test: &mut AgeingCluster) -> Result<()> {
        expect_announcements(test, true).await?;
        self.end = test.now() + DAY * LIFETIME_DAYS;
        for id in test.cluster.ids() {
            self.issue_certificate(&mut test.cluster, id)?;
            test.cluster.node(id)?.reload()?;
            wait_for_certificate(&test.cluster, id, self.end).await?;
        }
        // The nodes still withdraw their old keys, and connect again for that. On busy cores, a write can time out meanwhile.
        wait_for("the renewals", async || self.renew_stored(test).await.map(Some)).await?;
        expect_announcements(test, false).await
    }

    /// Renews what the cluster stores. This can be repeated.
    async fn renew_stored(&self, test: &AgeingCluster) -> Result<()> {
        let client = test.cluster.client(OLDEST_NODE).await?;
        for authenticator in self.authenticators()? {
            update_authenticator(&client, authenticator, &["settings"]).await?;
        }
        self.rotate_key(test).await
    }

    fn authenticators(&self) -> Result<[Value; 2]> {
        let identity = self.authority.server_until(self.end)?;
        let ssl = json!({"certfile": identity.certificate, "keyfile": identity.key});
        let backend = json!({"method": "post", "url": self.backend.url(), "ssl": ssl});
        let devices = json!({"cacertfile": Authority::until("devices", self.end)?.certificate, "require_user": false});
        Ok([
            json!({"chain": "outside", "id": "devices", "mechanism": "certificate", "settings": devices}),
            json!({"chain": "outside", "id": "backend", "mechanism": "password_based", "backend": "http", "settings": backend}),
        ])
    }

    async fn rotate_key(&self, test: &AgeingCluster) -> Result<()> {
        let request: v1::RotateOperatorRequest =
            message(json!({"id": self.key_id, "expiresAt": self.end.to_string()}))?;
        test.cluster
            .client(OLDEST_NODE)
            .await?
            .operators()
            .rotate(request)
            .await?;
        Ok(())
    }
}

async fn expect_announcements(test: &AgeingCluster, are_due: bool) -> Result<()> {
    wait_for("the findings", async || {
        let findings = test.findings(OLDEST_NODE).await?;
        for (text, _) in ANNOUNCEMENTS {
            ensure!(findings.contains(text) == are_due, "{text}: {findings}");
        }
        Ok(Some(()))
    })
    .await?;
    wait_for("the alerts", async || evaluate_alerts(test, are_due).await.map(Some)).await
}

/// Lets Prometheus evaluate the shipped rules on the present metrics of a node.
async fn evaluate_alerts(test: &AgeingCluster, should_fire: bool) -> Result<()> {
    let metrics = test.metrics(OLDEST_NODE).await?;
    let mut inputs = Vec::new();
    for line in metrics
        .lines()
        .filter(|line| line.starts_with("portcullis_") && !line.contains("_bucket"))
    {
        let (series, value) = line.rsplit_once(' ').unwrap();
        let mut value: f64 = value.parse()?;
        // The time of promtool begins at zero.
        if series.contains("_timestamp_seconds") {
            value -= test.now().as_second() as f64;
        }
        inputs.push(json!({"series": series, "values": format!("{value}+0x{EVALUATED_MINUTES}")}));
    }
    let expectations = ANNOUNCEMENTS.map(|(_, labels)| {
        json!({
            "expr": format!(r#"count(ALERTS{{alertstate="firing",{labels}}}) or vector(0)"#),
            "eval_time": format!("{EVALUATED_MINUTES}m"),
            "exp_samples": [{"value": u8::from(should_fire)}],
        })
    });
    let case = json!({"interval": "1m", "input_series": inputs, "promql_expr_test": expectations});
    let file = tempfile::NamedTempFile::new()?;
    fs::write(&file, json!({"rule_files": [ALERTS], "tests": [case]}).to_string())?;
    let output = Command::new("promtool")
        .args(["test", "rules"])
        .arg(file.path())
        .output()
        .await?;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}
