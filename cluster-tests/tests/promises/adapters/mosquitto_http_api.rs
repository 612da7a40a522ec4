//! The HTTP API of Mosquitto 2.1, whose server calls the plugin from a thread of its own.

use std::net::SocketAddr;

use anyhow::{Result, ensure};
use cluster_tests::calls::set_rules;
use cluster_tests::mqtt::Connect;
use cluster_tests::servers::Mosquitto;
use cluster_tests::token_fixtures::hs256_token;
use cluster_tests::wait_for;
use reqwest::Client;
use serde_json::json;

use super::fleets::plugin_lines;
use super::setup::{ADA, AdapterTest, Login, SUPERUSER};

/// The logins of devices that run beside the requests.
const LOGINS: usize = 200;

struct Visitor {
    http: Client,
    api: SocketAddr,
}

impl Visitor {
    async fn status(&self, path: &str, login: Option<Login<'_>>) -> Result<u16> {
        let mut request = self.http.get(format!("http://{}{path}", self.api));
        if let Some((name, password)) = login {
            request = request.basic_auth(name, Some(password));
        }
        Ok(request.send().await?.status().as_u16())
    }

    /// Ada may read only the version, and the token only the listeners.
    async fn check_rights(&self) -> Result<()> {
        let token = hs256_token(&json!({"acl": {"sub": ["/api/v1/listeners"]}}));
        for (path, login, expected) in [
            ("/api/v1/version", None, 401),
            ("/api/v1/version", Some(ADA), 200),
            ("/api/v1/version", Some((ADA.0, "wrong")), 401),
            ("/api/v1/listeners", Some(ADA), 401),
            ("/api/v1/listeners", Some(("joe", &token)), 200),
            ("/api/v1/version", Some(("joe", &token)), 401),
        ] {
            let status = self.status(path, login).await?;
            ensure!(status == expected, "{path} has status {status} for {login:?}");
        }
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Mosquitto 2.1: run cluster-tests/plugin with PORTCULLIS_TEST_MOSQUITTO"]
async fn visitors_of_the_http_api_get_their_rights_while_devices_log_in() -> Result<()> {
    let mut test = AdapterTest::start().await?;
    let rules = ["allow subscribe /api/v1/version", "allow all devices/${username}/#"];
    set_rules(&test.cluster.client(1).await?, "", &rules).await?;
    let visitor = Visitor {
        http: Client::builder().no_proxy().build()?,
        api: test.ports.take()?,
    };
    let listener = format!("listener {} 127.0.0.1\nprotocol http_api", visitor.api.port());
    let broker = Mosquitto::start(&(plugin_lines(&test)? + listener.as_str())).await?;
    wait_for("the API", async || visitor.status("/", None).await.map(Some)).await?;
    visitor.check_rights().await?;

    // A device may have the client ID that Mosquitto gives to each visitor.
    let device = Connect {
        client_id: "http-api",
        ..Connect::new(SUPERUSER.0, SUPERUSER.1)
    };
    let log_in = async {
        for _ in 0..LOGINS {
            let mut client = wait_for("a login", async || device.attempt(broker.address()).await).await?;
            client.publish("devices/a").await?;
            client.disconnect().await?;
        }
        anyhow::Ok(())
    };
    let visit = async {
        loop {
            if let Err(error) = visitor.check_rights().await {
                return error;
            }
        }
    };
    tokio::select! {
        result = log_in => result?,
        error = visit => return Err(error),
    }

    test.stop_nodes().await?;
    assert_eq!(visitor.status("/api/v1/version", Some(ADA)).await?, 401);
    broker.stop().await?;
    test.passed()
}
