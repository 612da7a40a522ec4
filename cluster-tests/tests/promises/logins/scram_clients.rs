//! SCRAM logins with an independent client: `scramp` from PyPI.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use cluster_tests::Options;
use cluster_tests::calls::{SCRAM, authenticate, message, update_authenticator};
use cluster_tests::node_binary;
use cluster_tests::scram::{request, start};
use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::time::timeout;

const DEADLINE: Duration = Duration::from_secs(30);

/// A client process that waits for the server-first message.
struct Scramp {
    process: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
    first: String,
    /// The keys that scramp derives from the password.
    keys: Value,
}

impl Scramp {
    async fn start(mechanism: &str, name: &str, password: &str) -> Result<Self> {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let python = root.join("target/tests-python/bin/python");
        ensure!(
            python.exists(),
            "`target/tests-python` is missing: `cluster-tests/install` makes it, with scramp"
        );
        let mut process = Command::new(python)
            .arg(root.join("cluster-tests/data/scram.py"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let input = process.stdin.take().context("no standard input")?;
        let output = process.stdout.take().context("no standard output")?;
        let mut client = Self {
            process,
            input,
            output: BufReader::new(output).lines(),
            first: String::new(),
            keys: Value::Null,
        };
        let order = json!({"mechanism": mechanism, "username": name, "password": password});
        let first_line: Value = serde_json::from_str(&client.response(order.to_string().as_bytes()).await?)?;
        let part = |name: &str| first_line.get(name).cloned().with_context(|| format!("no `{name}`"));
        client.first = part("first")?.as_str().context("no text")?.to_owned();
        client.keys = part("keys")?;
        Ok(client)
    }

    /// Sends a line and returns the next one.
    async fn response(&mut self, line: &[u8]) -> Result<String> {
        self.input.write_all(line).await?;
        self.input.write_all(b"\n").await?;
        let response = timeout(DEADLINE, self.output.next_line())
            .await
            .context("no response")??;
        response.context("the client has exited: see its standard error")
    }

    /// Logs in at a node. Fails if the client rejects the server signature.
    async fn log_in(mut self, on: &Client, mechanism: &str) -> Result<v1::AuthenticateResponse> {
        let first = request(mechanism, self.first.clone().into_bytes(), &[]);
        let challenge = authenticate(on, first).await?;
        if challenge.decision() != v1::Decision::Continue {
            bail!("no challenge: {challenge:?}");
        }
        let last = self.response(&challenge.auth_data).await?;
        let last = request(mechanism, last.into_bytes(), &challenge.exchange);
        let response = authenticate(on, last).await?;
        if response.decision() == v1::Decision::Allow {
            ensure!(self.response(&response.auth_data).await? == "believed");
            ensure!(timeout(DEADLINE, self.process.wait()).await??.success());
        }
        Ok(response)
    }
}

/// Names and passwords as stored, and as typed at the login.
const TYPED: [[(&str, &str); 2]; 6] = [
    [("bob", "secret"), ("bob", "secret")],
    [("a=b,c", "p,=\"'; "), ("a=b,c", "p,=\"'; ")],
    // Composed and decomposed letters, full width, other digits, no-break space and soft hyphen.
    [("zo\u{eb}", "caf\u{e9}"), ("zoe\u{308}", "cafe\u{301}")],
    [("\u{ff21}\u{2168}\u{2460}", "\u{fb01}le\u{a0}1"), ("AIX1", "file 1")],
    [("I\u{ad}X", "\u{540d}\u{524d}"), ("IX", "\u{540d}\u{524d}\u{ad}")],
    [
        ("\u{627}\u{628}", "\u{5d0}\u{5d1}"),
        ("\u{627}\u{628}", "\u{5d0}\u{5d1}"),
    ],
];

async fn log_in(client: &Client, mechanism: &str, name: &str, password: &str) -> Result<v1::AuthenticateResponse> {
    Scramp::start(mechanism, name, password)
        .await?
        .log_in(client, mechanism)
        .await
}

async fn create(client: &Client, name: &str, password: Value) -> Result<v1::User> {
    let request: v1::CreateUserRequest = message(json!({
        "user": {"authenticator": SCRAM, "userId": name},
        "password": password,
    }))?;
    Ok(client.users().create(request).await?.into_inner())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_scram_client_logs_in_with_names_in_many_scripts() -> Result<()> {
    let (cluster, clients) = start(Options::new(node_binary!(), 1)).await?;
    let client = &clients[0];
    for (mechanism, algorithm) in [("SCRAM-SHA-256", "sha256"), ("SCRAM-SHA-512", "sha512")] {
        update_authenticator(
            client,
            json!({"id": SCRAM, "settings": {"algorithm": algorithm}}),
            &["settings"],
        )
        .await?;
        for [(set_name, set_password), (name, password)] in TYPED {
            // Both mechanisms use the same names, one after the other.
            let user = create(client, set_name, json!({"password": set_password})).await?;
            assert_eq!(user.hash, mechanism, "{set_name:?}");
            let response = log_in(client, mechanism, name, password).await?;
            assert_eq!(response.decision(), v1::Decision::Allow, "{name:?} by {mechanism}");
            let proven = response.client_attrs.get("scram_username");
            assert_eq!(proven, Some(&user.user_id), "{name:?} by {mechanism}");
            let wrong = log_in(client, mechanism, name, "wrong").await?;
            assert_eq!(wrong.reason(), v1::Reason::ScramBadProof, "{name:?} by {mechanism}");
            let delete = v1::DeleteUserRequest {
                authenticator: SCRAM.into(),
                user_id: name.into(),
                ..v1::DeleteUserRequest::default()
            };
            client.users().delete(delete).await?;
        }
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scram_keys_from_another_implementation_work() -> Result<()> {
    let (cluster, clients) = start(Options::new(node_binary!(), 1)).await?;
    let client = &clients[0];
    for (number, mechanism) in ["SCRAM-SHA-256", "SCRAM-SHA-512"].into_iter().enumerate() {
        let name = format!("zo\u{eb}-{number}");
        let maker = Scramp::start(mechanism, &name, "cafe\u{301}").await?;
        let mut keys = maker.keys.clone();
        keys["algorithm"] = mechanism.into();
        let user = create(client, &name, keys).await?;
        assert_eq!(user.hash, mechanism);
        let response = maker.log_in(client, mechanism).await?;
        assert_eq!(response.decision(), v1::Decision::Allow, "{mechanism}");
    }
    cluster.passed()
}
