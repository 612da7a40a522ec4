//! Logins at a slow backend lock nobody else out of EMQX. EMQX does not run here, so the test imitates its HTTP client `ehttpc` 0.7.3:
//! each request takes a random connection of the pool, and is sent behind the others without waiting for their responses.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_tests::auth_server::{AuthServer, Reply};
use cluster_tests::calls::create_authenticator;
use cluster_tests::guesses::metric;
use futures_util::future::try_join_all;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::setup::{ADA, AdapterTest, Login};
use crate::command_line::shell::Shell;

const SLOW_LOGINS: usize = 400;
const OWN_LOGINS: usize = 20;

fn number_after(lines: &str, key: &str) -> Result<u64> {
    let (_, rest) = lines
        .split_once(key)
        .with_context(|| format!("the lines lack `{key}`"))?;
    let digits: String = rest.chars().take_while(char::is_ascii_digit).collect();
    Ok(digits.parse()?)
}

fn request(test: &AdapterTest, (name, password): Login<'_>, client_id: usize) -> String {
    let body = json!({"username": name, "password": password, "clientid": client_id.to_string()}).to_string();
    format!(
        "POST /emqx/authenticate HTTP/1.1\r\nhost: node\r\nauthorization: Bearer {}\r\ncontent-length: {}\r\n\r\n{body}",
        test.key,
        body.len()
    )
}

/// The requests of one connection. Those of built-in users come last.
#[derive(Clone, Default)]
struct Pipeline {
    slow: Vec<String>,
    own: Vec<String>,
}

impl Pipeline {
    /// Returns how many built-in users are allowed.
    async fn send(&self, test: &AdapterTest) -> Result<usize> {
        let mut stream = TcpStream::connect(test.node).await?;
        let last = "GET / HTTP/1.1\r\nhost: node\r\nconnection: close\r\n\r\n";
        let requests = [&self.slow.concat(), &self.own.concat(), last].concat();
        stream.write_all(requests.as_bytes()).await?;
        let mut text = String::new();
        stream.read_to_string(&mut text).await?;
        let responses = text.split("HTTP/1.1 ").skip(1 + self.slow.len());
        Ok(responses.filter(|response| response.contains(r#""allow""#)).count())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hundreds_of_logins_at_a_slow_backend_lock_no_built_in_user_out() -> Result<()> {
    let test = AdapterTest::start().await?;
    let service = Arc::new(AuthServer::start(|_| Reply::status("204 No Content")).await?);
    service.set_delay(Duration::from_secs(1));
    let settings = json!({"method": "post", "url": service.url(), "body": {"name": "${username}"}});
    let slow = json!({"id": "slow", "mechanism": "password_based", "backend": "http", "settings": settings});
    create_authenticator(&test.cluster.client(1).await?, slow).await?;

    let lines = test.lines("EMQX", 0);
    let mut pool = vec![Pipeline::default(); number_after(&lines, "pool_size = ")? as usize];
    let limit = Duration::from_secs(number_after(&lines, "request_timeout = \"")?);
    let mut rng = fastrand::Rng::with_seed(1);
    for number in 0..SLOW_LOGINS + OWN_LOGINS {
        let position = rng.usize(..pool.len());
        if number < SLOW_LOGINS {
            let name = format!("device-{number}");
            pool[position].slow.push(request(&test, (&name, "pw"), number));
        } else {
            pool[position].own.push(request(&test, ADA, number));
        }
    }
    let send = async |pipeline: &Pipeline| match timeout(limit, pipeline.send(&test)).await {
        Ok(allowed) => allowed,
        Err(_) => Ok(0),
    };
    let allowed = try_join_all(pool.iter().map(send)).await?;
    assert_eq!(allowed.iter().sum::<usize>(), OWN_LOGINS);

    let undecided = metric(
        &test.cluster,
        1,
        r#"portcullis_undecided_total{adapter="emqx",kind="login"}"#,
    )
    .await?;
    assert!(undecided > 0.0);
    let doctor = Shell::new(&test.cluster, 1)?.run("doctor --output json").await?;
    assert!(String::from_utf8(doctor.stdout)?.contains("went undecided"));
    test.passed()
}
