//! Tickets and remembered logins on real nodes. The tests in `src/server/login/tests` cover which rights they give.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_tests::calls::{create_authenticator, credentials, message, set_rules};
use cluster_tests::proxy::Fault;
use cluster_tests::token_fixtures::{hs256_authenticator, hs256_token};
use cluster_tests::{Cluster, TIMEOUT, node_binary, wait_for};
use portcullis::wire::pb::v1;
use serde_json::{Value, json};

use crate::command_line::shell::Shell;

/// A cluster with the superuser `root`, and with tokens before the built-in database. All clients may use `open`.
async fn start(nodes: u64) -> Result<(Cluster, Shell)> {
    let cluster = Cluster::start(node_binary!(), nodes).await?;
    let client = cluster.client(1).await?;
    let shell = Shell::new(&cluster, 1)?;
    create_authenticator(&client, hs256_authenticator()).await?;
    set_rules(&client, "", &["allow all open"]).await?;
    shell
        .script("authenticator move jwt front\nuser create root --superuser --password-stdin <<< pw")
        .await?;
    cluster.agree().await?;
    Ok((cluster, shell))
}

fn token_with(rule: &str, topic: &str) -> String {
    hs256_token(&json!({"sub": "holder", "acl": [{"permission": rule, "action": "all", "topic": topic}]}))
}

/// EMQX's HTTP requests to one node.
struct Emqx {
    url: String,
    key: String,
    http: reqwest::Client,
}

impl Emqx {
    fn at(cluster: &Cluster, node: u64) -> Result<Self> {
        Ok(Self {
            url: format!("http://{}/emqx", cluster.node(node)?.adapters),
            key: cluster.api_key().to_owned(),
            http: cluster_tests::http::client()?,
        })
    }

    async fn post(&self, endpoint: &str, body: &Value) -> Result<Value> {
        let request = self
            .http
            .post(format!("{}/{endpoint}", self.url))
            .bearer_auth(&self.key);
        let response = request.body(body.to_string()).send().await?.error_for_status()?;
        Ok(serde_json::from_slice(&response.bytes().await?)?)
    }

    /// Returns the ticket.
    async fn log_in(&self, username: &str, client_id: &str, password: &str) -> Result<String> {
        let body = json!({"username": username, "clientid": client_id, "password": password});
        let response = self.post("authenticate", &body).await?;
        let ticket = response["client_attrs"]["portcullis"].as_str();
        Ok(ticket.with_context(|| format!("no ticket in {response}"))?.to_owned())
    }

    /// Which of the topics `open`, `own` and `secret` the client in this body may use.
    async fn topics(&self, mut body: Value) -> Result<String> {
        let mut allowed = Vec::new();
        for topic in ["open", "own", "secret"] {
            body["action"] = json!("publish");
            body["topic"] = json!(topic);
            if self.post("authorize", &body).await?["result"] == "allow" {
                allowed.push(topic);
            }
        }
        Ok(allowed.join(" "))
    }
}

async fn stop_all(cluster: &mut Cluster) -> Result<()> {
    for id in cluster.ids() {
        cluster.node(id)?.terminate()?;
        cluster.node_mut(id)?.exited(TIMEOUT).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_name_alone_makes_no_superuser_and_a_ticket_tells_namesakes_apart() -> Result<()> {
    let (cluster, _) = start(1).await?;
    let emqx = Emqx::at(&cluster, 1)?;
    let root = |ticket: &str| json!({"username": "root", "clientid": "c", "ticket": ticket});
    for unfilled in ["", "undefined", "${client_attrs.portcullis}"] {
        assert_eq!(emqx.topics(root(unfilled)).await?, "open");
    }

    let superuser = emqx.log_in("root", "c", "pw").await?;
    assert_eq!(emqx.topics(root("")).await?, "open own secret");
    let on_open_listener = json!({"username": "root", "clientid": "c", "ticket": "", "require_ticket": "true"});
    assert_eq!(emqx.topics(on_open_listener).await?, "open");

    let holder = emqx.log_in("root", "c", &token_with("allow", "own")).await?;
    assert_eq!(emqx.topics(root(&superuser)).await?, "open own secret");
    assert_eq!(emqx.topics(root(&holder)).await?, "open own");
    assert_eq!(emqx.topics(root("")).await?, "open own");
    assert_eq!(emqx.topics(root(&superuser[..superuser.len() - 1])).await?, "");
    assert_eq!(
        emqx.topics(json!({"username": "root", "clientid": "d", "ticket": superuser}))
            .await?,
        ""
    );
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_node_knows_a_client_at_once_and_after_a_restart_of_all_nodes() -> Result<()> {
    let (mut cluster, shell) = start(3).await?;
    let [first, second, third] = [1, 2, 3].map(|node| Emqx::at(&cluster, node).unwrap());
    let token = token_with("deny", "open");
    let holder = json!({"username": "root", "clientid": "holder"});
    let superuser = json!({"username": "root", "clientid": "superuser"});
    let ticket = first.log_in("root", "holder", &token).await?;
    first.log_in("root", "superuser", "pw").await?;
    wait_for("the copies", async || {
        let topics = [
            second.topics(superuser.clone()).await?,
            third.topics(holder.clone()).await?,
        ];
        Ok((topics == ["open own secret", ""]).then_some(()))
    })
    .await?;

    stop_all(&mut cluster).await?;
    cluster.start_all()?;
    cluster.ready().await?;
    assert_eq!(second.topics(superuser.clone()).await?, "open own secret");
    assert_eq!(third.topics(holder.clone()).await?, "");

    stop_all(&mut cluster).await?;
    for id in cluster.ids() {
        let file = cluster.node(id)?.data_dir().join("logins-1");
        let bytes = std::fs::read(&file)?;
        assert!(
            !bytes.windows(6).any(|part| part == b"holder"),
            "the file is not encrypted"
        );
        std::fs::write(file, &bytes[..bytes.len().min(20)])?;
    }
    cluster.start_all()?;
    cluster.ready().await?;
    assert_eq!(second.topics(superuser.clone()).await?, "open");
    assert_eq!(third.topics(holder.clone()).await?, "open");
    assert_eq!(
        third
            .topics(json!({"username": "root", "clientid": "holder", "ticket": ticket}))
            .await?,
        ""
    );

    crate::sites::wait_for_output(&shell, "doctor", "--forgotten deny").await?;
    shell.text("rules set --forgotten deny").await?;
    assert_eq!(first.topics(holder).await?, "");
    first.log_in("root", "superuser", "pw").await?;
    assert_eq!(first.topics(superuser).await?, "open own secret");
    assert!(!shell.json("doctor").await?.to_string().contains("--forgotten deny"));
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn known_clients_of_the_guess_limits_outlast_a_crash() -> Result<()> {
    let (mut cluster, shell) = start(1).await?;
    shell.text("settings set --guess-limit-unknown 2").await?;
    let own_login = "--username root --client-id own --password-stdin <<< pw";
    assert_eq!(shell.login(own_login).await?, "ALLOW");
    let file = cluster.node(1)?.data_dir().join("logins-1");
    // The login itself and the known client are saved in two parts.
    wait_for("the file", async || {
        Ok((std::fs::metadata(&file)?.len() > 150).then_some(()))
    })
    .await?;
    cluster.node_mut(1)?.kill().await?;
    cluster.start_all()?;
    cluster.ready().await?;
    for guess in ["one", "two", "three"] {
        shell
            .login(&format!(
                "--username root --client-id other --password-stdin <<< {guess}"
            ))
            .await?;
    }
    assert_eq!(
        shell
            .login("--username root --client-id new --password-stdin <<< pw")
            .await?,
        "LOCKED"
    );
    assert_eq!(shell.login(own_login).await?, "ALLOW");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_api_takes_a_ticket_within_the_scope_of_its_key_and_says_whom_it_assumes_without_one() -> Result<()> {
    let (cluster, shell) = start(1).await?;
    let client = cluster.client(1).await?;
    let ticket = client
        .login()
        .authenticate(credentials("root", "pw"))
        .await?
        .into_inner()
        .ticket;
    let with_ticket = format!("--username root --client-id test --ticket {ticket} publish secret");
    assert_eq!(shell.permission(&with_ticket).await?, "ALLOW SUPERUSER");
    let tenant = shell.with_new_key("tenant --role client --namespace acme").await?;
    assert_eq!(
        tenant.json(&format!("authorize {with_ticket}")).await?["permissions"][0]["reason"],
        "TICKET_INVALID"
    );
    assert_eq!(
        shell
            .login(&format!("--username root --password-stdin <<< {ticket}"))
            .await?,
        "BAD_USERNAME_OR_PASSWORD"
    );

    let by_name = shell
        .text("authorize --username root --client-id never publish secret")
        .await?;
    assert!(
        by_name.ends_with("Assumed the user `root` of Built-in database.\n"),
        "{by_name}"
    );
    shell
        .login(&format!(
            "--username root --client-id test --password-stdin <<< {}",
            token_with("allow", "own")
        ))
        .await?;
    let of_two = shell
        .json("authorize --username root --client-id test publish secret")
        .await?;
    assert_eq!(of_two["permissions"][0]["reason"], "CLIENT_UNCERTAIN");
    assert_eq!(
        (&of_two["assumed"][0]["subject"], &of_two["assumed"][1]["userId"]),
        (&json!("holder"), &json!("root"))
    );

    let check = message::<v1::CheckClientsRequest>(
        json!({"clients": [{"username": "root", "clientId": "test", "ticket": ticket}]}),
    )?;
    assert!(
        client
            .login()
            .check_clients(check.clone())
            .await?
            .get_ref()
            .revoked
            .is_empty()
    );
    client
        .nodes()
        .rotate_root_key(v1::RotateRootKeyRequest { compromised: true })
        .await?;
    assert_eq!(client.login().check_clients(check).await?.get_ref().revoked, [0]);
    assert_eq!(shell.permission(&with_ticket).await?, "DENY USER_STATUS");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_lacks_the_user_of_a_ticket_does_not_deny_it() -> Result<()> {
    let (cluster, _) = start(3).await?;
    let leader = cluster.leader().await?;
    let behind = cluster.follower().await?;
    let shell = Shell::new(&cluster, leader)?;
    let client = cluster.client(behind).await?;
    cluster.isolate(behind, Fault::Silence);
    shell.text("user create new --password-stdin <<< pw").await?;
    let login = cluster
        .client(leader)
        .await?
        .login()
        .authenticate(credentials("new", "pw"))
        .await?;
    let question = json!({"username": "new", "clientId": "test", "ticket": login.get_ref().ticket, "accesses": [{"action": "PUBLISH", "topic": "open"}]});
    let question = message::<v1::AuthorizeRequest>(question)?;
    let mut impatient = tonic::Request::new(question.clone());
    impatient.set_timeout(Duration::from_millis(300));
    let early = client.login().authorize(impatient).await;
    assert!(early.is_err(), "{early:?}");

    cluster.heal();
    let answer = wait_for("a decision", async || {
        Ok(Some(client.login().authorize(question.clone()).await?))
    })
    .await?;
    assert_eq!(answer.get_ref().permissions[0].decision(), v1::Decision::Allow);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_node_knows_at_once_that_a_login_has_narrowed_the_rights_of_its_names() -> Result<()> {
    let (cluster, _) = start(3).await?;
    let first = Emqx::at(&cluster, 1)?;
    let second = Emqx::at(&cluster, 2)?;
    let superuser = hs256_token(&json!({"sub": "boss", "is_superuser": true}));
    let attempts = AtomicU32::new(0);
    let is_narrowed_at_once = async |subject: &str| {
        let name = format!("client-{}", attempts.fetch_add(1, Ordering::Relaxed));
        let client = json!({"username": name, "clientid": "c"});
        first.log_in(&name, "c", &superuser).await?;
        let was_superuser = second.topics(client.clone()).await?.contains("secret");
        first.log_in(&name, "c", &hs256_token(&json!({"sub": subject}))).await?;
        let mut question = client;
        question["action"] = json!("publish");
        question["topic"] = json!("secret");
        anyhow::Ok(was_superuser && second.post("authorize", &question).await?["result"] == "deny")
    };
    // A login waits only 0.1 s, which a busy machine can miss. The copy of each second cannot be in time so often in a row.
    wait_for("six narrowed clients in a row", async || {
        for subject in ["boss", "guest"].repeat(3) {
            if !is_narrowed_at_once(subject).await? {
                return Ok(None);
            }
        }
        Ok(Some(()))
    })
    .await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_client_id_counts_for_the_prefix_only_at_a_broker_that_applies_it() -> Result<()> {
    let (cluster, shell) = start(1).await?;
    shell.text("rules set --client-id-prefix '${namespace}:'").await?;
    let token = hs256_token(&json!({"client_attrs": {"tns": "zeta"}, "clientid_override": "zeta:1"}));
    let emqx = Emqx::at(&cluster, 1)?;
    let login = json!({"username": "pump", "clientid": "acme:1", "password": token, "applies_override": "true"});
    assert_eq!(emqx.post("authenticate", &login).await?["result"], "allow");
    let mosquitto = Emqx {
        url: emqx.url.replace("/emqx", "/mosquitto"),
        ..emqx
    };
    for (client_id, expected) in [("acme:1", "deny"), ("zeta:2", "allow")] {
        let login = json!({"username": "pump", "client_id": client_id, "password": token});
        assert_eq!(mosquitto.post("login", &login).await?["result"], expected);
    }
    cluster.passed()
}
