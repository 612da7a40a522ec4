//! The HTTP API of Mosquitto 2.1, whose server calls the plugin from a thread of its own.

use std::net::SocketAddr;
use std::{fs, io};

use anyhow::{Result, ensure};
use cluster_tests::calls::set_rules;
use cluster_tests::mqtt::Connect;
use cluster_tests::servers::Mosquitto;
use cluster_tests::token_fixtures::hs256_token;
use cluster_tests::wait_for;
use reqwest::Client;
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use tokio::task::JoinSet;

use super::fleets::plugin_lines;
use super::setup::{ADA, AdapterTest, Login, SUPERUSER, output_of};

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

/// Mosquitto asks about the path as it was sent, and resolves it afterwards.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Mosquitto 2.1: run cluster-tests/plugin with PORTCULLIS_TEST_MOSQUITTO"]
async fn a_denied_file_is_denied_in_each_spelling_of_its_path() -> Result<()> {
    let mut test = AdapterTest::start().await?;
    let rules = ["deny subscribe /secret/#", "allow subscribe /#"];
    set_rules(&test.cluster.client(1).await?, "", &rules).await?;
    let files = test.folder.path().join("files");
    for folder in ["public", "secret", "..dots"] {
        fs::create_dir_all(files.join(folder))?;
        fs::write(files.join(folder).join("index.html"), folder)?;
    }
    let api = test.ports.take()?;
    let listener = format!(
        "listener {} 127.0.0.1\nprotocol http_api\nhttp_dir {}",
        api.port(),
        files.display()
    );
    let broker = Mosquitto::start(&(plugin_lines(&test)? + listener.as_str())).await?;
    let read = async |path: &str| {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--path-as-is", "--noproxy", "*", "--user"]);
        output_of(curl.args([format!("{}:{}", ADA.0, ADA.1), format!("http://{api}{path}")])).await
    };
    wait_for("the API", async || read("/").await.map(Some)).await?;
    for (path, expected) in [
        ("/public/", "public"),
        ("/..dots/index.html", "..dots"),
        ("/secret/index.html", "Not authorised"),
        ("//secret/index.html", "Not authorised"),
        ("/./secret/index.html", "Not authorised"),
        ("/public/../secret/index.html", "Not authorised"),
        ("/public/%2e%2e/secret/index.html", "Not authorised"),
    ] {
        assert_eq!(read(path).await?, expected, "{path}");
    }
    broker.stop().await?;
    test.passed()
}

/// The API has one thread, and the broker waits for it when it stops. The silent node is a mock.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Mosquitto 2.1: run cluster-tests/plugin with PORTCULLIS_TEST_MOSQUITTO"]
async fn queued_visitors_do_not_each_wait_for_a_silent_node() -> Result<()> {
    const VISITORS: usize = 4;
    let mut test = AdapterTest::start().await?;
    let silent_node = TcpListener::bind("127.0.0.1:0").await?;
    let lines = plugin_lines(&test)?.replace(
        &test.cluster.node(1)?.adapters.to_string(),
        &silent_node.local_addr()?.to_string(),
    );
    let api = test.ports.take()?;
    let broker = Mosquitto::start(&format!("{lines}listener {} 127.0.0.1\nprotocol http_api", api.port())).await?;
    wait_for("the API", async || Ok(Some(TcpStream::connect(api).await?))).await?;

    let mut visits = JoinSet::new();
    for _ in 0..VISITORS {
        let visitor = Visitor {
            http: Client::builder().no_proxy().build()?,
            api,
        };
        visits.spawn(async move { visitor.status("/api/v1/version", Some(ADA)).await });
    }
    for status in visits.join_all().await {
        assert_eq!(status?, 401);
    }
    broker.stop().await?;

    // The connections of the plugin have waited in the listener's queue.
    let silent_node = silent_node.into_std()?;
    let requests = silent_node.incoming().map_while(Result::ok).map(io::read_to_string);
    let logins = requests.flatten().filter(|request| request.contains("http-api"));
    assert!((1..VISITORS).contains(&logins.count()));
    test.passed()
}
