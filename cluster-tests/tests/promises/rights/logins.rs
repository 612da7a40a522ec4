//! The names, the groups and the end of a login.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Result;
use cluster_tests::auth_server::{AuthServer, Reply};
use cluster_tests::calls::create_authenticator;
use cluster_tests::clock::ShiftedClock;
use cluster_tests::{Cluster, TIMEOUT, wait_for};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use super::{Broker, start, token, with, with_rule};

/// Adds an HTTP authenticator behind the others.
pub(super) async fn add_service(cluster: &Cluster, service: &AuthServer, more: Value) -> Result<()> {
    let settings =
        json!({"method": "post", "url": service.url(), "body": {"name": "${username}", "password": "${password}"}});
    let authenticator = json!({"mechanism": "password_based", "backend": "http", "settings": with(settings, more)});
    create_authenticator(&cluster.client(1).await?, authenticator).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_name_that_a_client_has_only_sent_takes_nothing_from_its_owner() -> Result<()> {
    let (cluster, shell) = start(1).await?;
    let broker = Broker::at(&cluster, 1, &shell)?;
    shell
        .script("authenticator move jwt front\nuser create billing --rule 'allow all own' --password-stdin <<< pw")
        .await?;
    let billing = json!({"username": "billing"});
    let as_owner = with(billing.clone(), json!({"password": "pw"}));
    let as_stranger = with(billing.clone(), json!({"password": token("eve", json!({}))}));

    let answer = broker.rabbitmq("user", &as_stranger).await?;
    let stranger = with(
        billing.clone(),
        json!({"tags": answer.trim_start_matches("allow").trim()}),
    );
    assert_eq!(broker.rabbitmq("user", &as_owner).await?, "allow");
    assert!(broker.may_route(&billing, "own").await?);
    assert!(broker.may_route(&stranger, "open").await?);
    assert!(!broker.may_route(&stranger, "own").await?);
    assert_eq!(broker.rabbitmq("user", &as_stranger).await?, "deny");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn vernemq_keeps_mountpoints_apart_and_ends_a_connection_with_its_token() -> Result<()> {
    let (cluster, shell) = start(1).await?;
    let broker = Broker::at(&cluster, 1, &shell)?;
    let at = |mountpoint: &str| json!({"mountpoint": mountpoint, "username": "ada", "client_id": "c"});
    let wide = with(
        with_rule("allow", "own"),
        json!({"exp": Timestamp::now().as_second() + 3600}),
    );
    broker
        .vernemq(
            "auth_on_register",
            &with(at("narrow"), json!({"password": token("ada", json!({}))})),
        )
        .await?;
    let answer = broker
        .vernemq(
            "auth_on_register",
            &with(at("wide"), json!({"password": token("ada", wide)})),
        )
        .await?;

    for (mountpoint, is_allowed) in [("narrow", false), ("wide", true)] {
        let message = with(at(mountpoint), json!({"topic": "own", "qos": 0, "retain": false}));
        let result = &broker.vernemq("auth_on_publish", &message).await?["result"];
        assert_eq!(result == "ok", is_allowed, "{mountpoint}");
    }
    let lifetime = answer["modifiers"]["max_connection_lifetime"].as_u64();
    assert!(
        lifetime.is_some_and(|seconds| (3000..=3600).contains(&seconds)),
        "{answer}"
    );
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_will_outlasts_an_expiry_for_a_moment_but_no_ban() -> Result<()> {
    let (cluster, shell) = start(1).await?;
    let broker = Broker::at(&cluster, 1, &shell)?;
    // A stalled machine can miss the moment, so the test takes the first attempt that is quick enough.
    let client = wait_for("a question right after an expiry", async || {
        let end = Timestamp::now().as_second() + 2;
        let password = token("ada", json!({"exp": end}));
        let client = broker
            .connect(json!({"username": "ada", "clientid": "c", "password": password}))
            .await?;
        wait_for("the expiry", async || {
            Ok((!broker.allows(&client, "subscribe", "open").await?).then_some(()))
        })
        .await?;
        let has_will = broker.allows(&client, "publish", "open").await?;
        assert!(has_will || Timestamp::now().as_second() >= end + 4);
        Ok(has_will.then_some(client))
    })
    .await?;
    shell.text("ban add --username ada").await?;
    assert!(!broker.allows(&client, "publish", "open").await?);
    shell.text("ban remove --username ada").await?;
    wait_for("the end of the will", async || {
        Ok((!broker.allows(&client, "publish", "open").await?).then_some(()))
    })
    .await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_login_at_a_backend_ends_with_its_longest_age() -> Result<()> {
    let (mut cluster, shell) = start(1).await?;
    let broker = Broker::at(&cluster, 1, &shell)?;
    let service = AuthServer::start(|_| Reply::json(json!({"result": "allow"}))).await?;
    add_service(&cluster, &service, json!({"max_login_age": "1h"})).await?;
    let client = broker
        .connect(json!({"username": "ada", "clientid": "c", "password": "pw"}))
        .await?;
    assert!(broker.allows(&client, "publish", "open").await?);

    let node = cluster.node_mut(1)?;
    node.terminate()?;
    node.exited(TIMEOUT).await?;
    let _clock = ShiftedClock::set(node, Timestamp::now() + SignedDuration::from_mins(61))?;
    node.start()?;
    cluster.ready().await?;
    assert!(
        !Broker::at(&cluster, 1, &shell)?
            .allows(&client, "publish", "open")
            .await?
    );
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_denying_group_holds_in_each_form_and_doctor_names_one_that_cannot() -> Result<()> {
    let (cluster, shell) = start(1).await?;
    let broker = Broker::at(&cluster, 1, &shell)?;
    let service = AuthServer::start(|_| Reply::json(json!({"result": "allow", "groups": "quarantine"}))).await?;
    add_service(&cluster, &service, json!({})).await?;
    shell
        .script("rules set --group meters 'allow all open'\nrules set --group quarantine 'deny all open'")
        .await?;

    let claims = [
        json!("meters,quarantine"),
        json!(["meters", "cn=quarantine,ou=groups,dc=test"]),
        json!(["meters", "spare,quarantine"]),
    ];
    let tokens = claims.map(|roles| token("ada", json!({"roles": roles})));
    for password in tokens.iter().map(String::as_str).chain(["of-the-backend"]) {
        let client = broker
            .connect(json!({"username": "ada", "clientid": "c", "password": password}))
            .await?;
        assert!(!broker.allows(&client, "publish", "open").await?, "{password}");
    }

    let warning = "of the group `quarantine` does not hold";
    assert!(!shell.json("doctor").await?.to_string().contains(warning));
    shell
        .text("rules set --group quarantine 'deny all open' 'allow all help'")
        .await?;
    assert!(shell.json("doctor").await?.to_string().contains(warning));
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn denials_have_the_name_in_a_token_and_say_that_a_signature_is_bad() -> Result<()> {
    let (cluster, shell) = start(1).await?;
    let broker = Broker::at(&cluster, 1, &shell)?;
    let password = token("zoe", with_rule("allow", "own"));
    let forged = format!("{}AAAA", &password[..password.len() - 4]);
    assert!(
        !broker
            .admits(&json!({"username": "Bearer", "password": forged}))
            .await?
    );
    let client = broker
        .connect(json!({"username": "Bearer", "clientid": "c", "password": password}))
        .await?;
    assert!(!broker.allows(&client, "publish", "secret").await?);

    let lists = wait_for("both denials", async || {
        let lists = [shell.json("denials").await?, shell.json("denials --topics").await?];
        let is_complete = lists[0]["denials"][0].is_object() && lists[1]["topics"][0].is_object();
        Ok(is_complete.then_some(lists))
    });
    let [logins, topics] = lists.await?;
    assert_eq!(logins["denials"][0]["reason"], "TOKEN_BAD_SIGNATURE");
    assert_eq!(topics["topics"][0]["username"], "zoe");
    assert_eq!(
        shell.permission("--username zoe --client-id c publish own").await?,
        "ALLOW CLIENT_RULE"
    );
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_faulty_service_and_expired_tokens_lock_no_device_out() -> Result<()> {
    let (cluster, shell) = start(1).await?;
    let broker = Broker::at(&cluster, 1, &shell)?;
    let is_faulty = Arc::new(AtomicBool::new(false));
    let fault = Arc::clone(&is_faulty);
    let service = AuthServer::start(move |request| {
        let is_known = request.text().contains("signed") && !fault.load(Ordering::Relaxed);
        Reply::status(if is_known { "204 No Content" } else { "404 Not Found" })
    })
    .await?;
    add_service(&cluster, &service, json!({})).await?;
    let device = |name: &str, number| json!({"username": name, "clientid": "c", "peerhost": "192.0.2.1", "password": format!("signed-{number}")});

    assert!(broker.admits(&device("meter", 0)).await?);
    is_faulty.store(true, Ordering::Relaxed);
    for number in 1..=12 {
        assert!(!broker.admits(&device("meter", number)).await?);
    }
    for number in 0..40 {
        assert!(
            !broker
                .admits(&device(&token(&format!("old-{number}"), json!({"exp": 1})), 0))
                .await?
        );
    }
    is_faulty.store(false, Ordering::Relaxed);
    assert!(broker.admits(&device("meter", 13)).await?);
    assert!(broker.admits(&device("newcomer", 0)).await?);
    cluster.passed()
}
