//! The Redis backend.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::calls::message;
use cluster_tests::conformance::{self, Expected, Row, Server as _, TestNode, User, hostile_texts, merge};
use cluster_tests::servers::redis::{
    ADMIN, COMMAND, GROUP, PASSWORD as SERVER_PASSWORD, SENTINEL_PASSWORD, SENTINEL_USER, USER,
};
use cluster_tests::servers::{Redis, RedisCluster, Sentinel};
use cluster_tests::{TIMEOUT, node_binary, wait_for};
use futures_util::future::try_join_all;
use futures_util::{StreamExt as _, TryStreamExt as _};
use portcullis::wire::pb::v1::authenticator_status::Status;
use portcullis::wire::pb::v1::{Reason, TestAuthenticatorRequest, Verdict};
use serde_json::{Value, json};

use super::plain_passwords;

const PASSWORD: &str = "secret word";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn redis_logins_follow_the_conformance_table_and_recover_after_outages() -> Result<()> {
    conformance::check_backend(node_binary!(), &mut Redis::start().await?).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lookups_that_share_a_connection_get_their_own_replies() -> Result<()> {
    let (server, node) = (Redis::start().await?, TestNode::start(node_binary!()).await?);
    let names: Vec<_> = (0..60).map(|number| format!("user {number}")).collect();
    for (number, name) in names.iter().enumerate() {
        let value = match number % 20 {
            7 => "x".repeat(1 << 20),
            _ => json!({"password": format!("{{noop}}{name}")}).to_string(),
        };
        server.command::<()>(&["SET", &format!("mqtt:{name}"), &value]).await?;
    }
    let settings =
        json!({"cmd": "GET mqtt:${username}", "pool_size": 1, "allow_legacy_hashes": true, "query_timeout": "30s"});
    let redis = node.create_for(&server, settings, json!({"timeout": "30s"})).await?;
    node.wait_for_status(&redis, Status::Connected).await?;
    // The commands gather while the first one has no reply.
    server.command::<()>(&["CLIENT", "PAUSE", "500"]).await?;
    let steps = try_join_all(names.iter().map(|name| node.step(&redis, name, name))).await?;
    for (number, step) in steps.iter().enumerate() {
        let expected = if number % 20 == 7 {
            Verdict::Failed
        } else {
            Verdict::Allowed
        };
        ensure!(step.verdict() == expected, "{number}: {step:?}");
    }
    node.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn redis_commands_return_users_or_fail() -> Result<()> {
    let server = Redis::start().await?;
    let node = TestNode::start(node_binary!()).await?;
    server.put(&User::new("hash", PASSWORD)).await?;
    server.command::<()>(&["HSET", "mqtt:bare", "salt", "x"]).await?;
    server.command::<()>(&["SADD", "mqtt:set", "x"]).await?;
    let document = json!({"password_hash": PASSWORD, "is_superuser": true, "client_attrs": {"tns": "acme"}, "age": 7});
    server
        .command::<()>(&["SET", "mqtt:json", &document.to_string()])
        .await?;
    server
        .command::<()>(&["SET", "mqtt:null", r#"{"password_hash": null}"#])
        .await?;
    server.command::<()>(&["SET", "mqtt:text", "no json"]).await?;
    // As mosquitto-go-auth stores the password `tide-pool 7`.
    let hash = "PBKDF2$sha512$1000$goOEhYaHiImKi4yNjo+QkQ==$ucLt8UNL15j8xwnYH8bfQMtE+j/7H5LhUsaeUbM6h107TjoM3UloS3Rxm6bMf5/P/KW3EUeuTLva7DhjiUN2Iw==";
    server.command::<()>(&["SET", "mqtt:alone", hash]).await?;
    server
        .command::<()>(&["ACL", "SETUSER", "open", "on", "nopass", "~mqtt:*", "+get"])
        .await?;
    server
        .command::<()>(&["SET", "mqtt:twice", r#"{"password": "a", "password": "b"}"#])
        .await?;
    server
        .command::<()>(&["SET", "mqtt:huge", &"x".repeat(2 << 20)])
        .await?;
    let bad_response = || Expected::Failed(&[Reason::BackendBadResponse]);
    let allowed = || Expected::Allowed(json!({}));
    let denied = || Expected::Denied(Reason::BadUsernameOrPassword);
    let superuser = || Expected::Allowed(json!({"isSuperuser": true, "clientAttrs": {"tns": "acme"}}));
    let mut rows = Vec::new();
    for (command, cases) in [
        (
            "hmget mqtt:${username} password_hash salt",
            vec![
                ("hash", allowed()),
                ("bare", bad_response()),
                ("set", bad_response()),
                ("json", bad_response()),
            ],
        ),
        (
            "HGET mqtt:${username} password_hash",
            vec![
                ("hash", allowed()),
                ("bare", Expected::NotFound),
                ("set", bad_response()),
            ],
        ),
        (
            "HGETALL \"mqtt:${username}\"",
            vec![("hash", allowed()), ("bare", bad_response()), ("set", bad_response())],
        ),
        (
            "Get 'mqtt:${username}'",
            vec![
                ("json", superuser()),
                ("null", denied()),
                ("text", bad_response()),
                ("twice", bad_response()),
                ("huge", bad_response()),
                ("hash", bad_response()),
                ("json", superuser()),
            ],
        ),
    ] {
        for (name, expected) in cases {
            let about = format!("{command}: {name}");
            rows.push(Row::new(about, name, PASSWORD, expected).with(plain_passwords(json!({"cmd": command}))));
        }
        let about = format!("{command}: unknown user");
        rows.push(
            Row::new(about, "unknown", PASSWORD, Expected::NotFound).with(plain_passwords(json!({"cmd": command}))),
        );
    }
    let without_password = json!({"cmd": "GET mqtt:${username}", "username": "open", "password": null});
    rows.push(Row::new("the hash alone", "alone", "tide-pool 7", allowed()).with(without_password));
    conformance::run(&node, &server, rows).await?;
    node.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn redis_tls_is_verified() -> Result<()> {
    let server = Redis::start_encrypted().await?;
    let node = TestNode::start(node_binary!()).await?;
    let ssl = json!({"enable": true, "cacertfile": server.authority.certificate});
    conformance::tls_verifies_authority_and_host_name(&node, &server).await?;
    for (overrides, expected) in [
        (json!({"ssl": ssl, "password": "wrong"}), "WRONGPASS"),
        (json!({"ssl": ssl, "username": "", "password": ""}), "NOAUTH"),
        (json!({"ssl": ssl, "cmd": "HGETALL other:${username}"}), "NOPERM"),
        (json!({}), ""),
    ] {
        let authenticator = node.create_for(&server, overrides, json!({})).await?;
        let error = node.wait_for_status(&authenticator, Status::Disconnected).await?;
        ensure!(!error.is_empty() && error.contains(expected), "{expected}: {error}");
        node.delete(authenticator).await?;
    }
    node.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn late_redis_replies_are_discarded() -> Result<()> {
    let server = Redis::start().await?;
    let node = TestNode::start(node_binary!()).await?;
    let names: Vec<_> = (0..64).map(|number| format!("late {number}")).collect();
    for name in &names {
        let user = User {
            password_hash: Some(name.clone()),
            ..User::new(name, PASSWORD)
        };
        server.put(&user).await?;
    }
    let hasty = plain_passwords(json!({"probe_interval": "1s"}));
    let authenticator = node.create_for(&server, hasty, json!({"timeout": "0.100s"})).await?;
    let round = async |may_fail: bool| {
        let logins = names.iter().zip(names.iter().cycle().skip(1)).map(anyhow::Ok);
        futures_util::stream::iter(logins)
            .try_for_each_concurrent(if may_fail { 16 } else { 2 }, async |(name, other)| {
                for (password, expected) in [(name, Verdict::Allowed), (other, Verdict::Denied)] {
                    let step = node.step(&authenticator, name, password).await?;
                    assert!(
                        [expected, Verdict::Failed].contains(&step.verdict()),
                        "{name} with {password}: {step:?}"
                    );
                    ensure!(
                        may_fail || step.verdict() == expected,
                        "{name} with {password}: {step:?}"
                    );
                }
                Ok(())
            })
            .await
    };
    // A busy machine can miss the short timeout too.
    let round_without_failures = || wait_for("a round without failures", async || round(false).await.map(Some));
    round_without_failures().await?;
    for _ in 0..3 {
        let (_, waited) = tokio::try_join!(server.command::<()>(&["DEBUG", "SLEEP", "0.3"]), round(true))?;
        let () = waited;
    }
    node.wait_for_status(&authenticator, Status::Connected).await?;
    round_without_failures().await?;
    node.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_values_cannot_change_redis_commands() -> Result<()> {
    let server = Redis::start().await?;
    let node = TestNode::start(node_binary!()).await?;
    let authenticator = node.create_for(&server, plain_passwords(json!({})), json!({})).await?;
    let mut monitor = server.client()?.get_async_monitor().await?.into_on_message::<String>();
    let as_sent = |name: &str| {
        let arguments = COMMAND.replace("${username}", "\u{1}");
        let arguments = arguments.split(' ').map(|argument| argument.replace('\u{1}', name));
        arguments
            .map(|argument| as_monitor_shows(&argument))
            .collect::<Vec<_>>()
            .join(" ")
    };
    let mut awaited: BTreeMap<String, String> = BTreeMap::new();
    for name in hostile_texts() {
        awaited.insert(as_sent(&name), name);
    }
    ensure!(awaited.len() >= 500, "only {} hostile commands", awaited.len());
    let names: Vec<_> = awaited.values().cloned().collect();
    let logins = futures_util::stream::iter(names.iter().map(anyhow::Ok)).try_for_each_concurrent(16, async |name| {
        let step = node.step(&authenticator, name, PASSWORD).await?;
        ensure!(step.verdict() == Verdict::NotFound, "{name:?}: {step:?}");
        Ok(())
    });
    let seen = async {
        let probe = as_sent("");
        while !awaited.is_empty() {
            let line = tokio::time::timeout(TIMEOUT, monitor.next()).await;
            let line = line.context("commands are missing")?.context("the monitor has ended")?;
            let (_, command) = line.split_once("] ").context("a line without a command")?;
            ensure!(
                awaited.remove(command).is_some() || command == probe || command.starts_with("\"AUTH\""),
                "unexpected command: {line}"
            );
        }
        Ok(())
    };
    tokio::try_join!(logins, seen)?;
    node.passed()
}

/// Quotes an argument as `MONITOR` does.
fn as_monitor_shows(argument: &str) -> String {
    let mut shown = String::from("\"");
    for byte in argument.bytes() {
        match byte {
            b'"' | b'\\' => shown.extend(['\\', char::from(byte)]),
            b'\n' => shown.push_str("\\n"),
            b'\r' => shown.push_str("\\r"),
            b'\t' => shown.push_str("\\t"),
            7 => shown.push_str("\\a"),
            8 => shown.push_str("\\b"),
            32..127 => shown.push(char::from(byte)),
            _ => shown.push_str(&format!("\\x{byte:02x}")),
        }
    }
    shown + "\""
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn redis_sentinel_failover_is_followed() -> Result<()> {
    let mut master = Redis::start().await?;
    master.put(&User::new("ada", PASSWORD)).await?;
    let replica = Redis::replica_of(&master).await?;
    wait_for("the replica to have the account", async || {
        let is_there: bool = replica.command(&["EXISTS", "mqtt:ada"]).await?;
        Ok(is_there.then_some(()))
    })
    .await?;
    let sentinel = Sentinel::of(&master).await?;
    let node = TestNode::start(node_binary!()).await?;
    let settings = |more: Value| {
        let mut settings = plain_passwords(json!({
            "redis_type": "sentinel",
            // The first server is down.
            "servers": format!("127.0.0.1:1,{}", sentinel.address),
            "sentinel": GROUP,
            "sentinel_username": SENTINEL_USER,
            "sentinel_password": SENTINEL_PASSWORD,
            "username": USER,
            "password": SERVER_PASSWORD,
            "cmd": COMMAND,
            "probe_interval": "1s",
        }));
        merge(&mut settings, more);
        settings
    };
    let only = sentinel.address.to_string();
    for (overrides, expected) in [
        (json!({"sentinel": "other", "servers": only}), "no master named `other`"),
        (
            json!({"sentinel_password": SERVER_PASSWORD, "servers": only}),
            "WRONGPASS",
        ),
        (json!({"password": SENTINEL_PASSWORD, "servers": only}), "WRONGPASS"),
    ] {
        let authenticator = node.create("redis", settings(overrides), json!({})).await?;
        let error = node.wait_for_status(&authenticator, Status::Disconnected).await?;
        ensure!(error.contains(expected), "{expected}: {error}");
        node.delete(authenticator).await?;
    }
    let authenticator = node.create("redis", settings(json!({})), json!({})).await?;
    let step = node.step(&authenticator, "ada", PASSWORD).await?;
    ensure!(step.verdict() == Verdict::Allowed, "{step:?}");
    // Without probes, these two learn of the new master during a login.
    let without_probes = || node.create("redis", settings(json!({"probe_interval": "1h"})), json!({}));
    let (meets_frozen, meets_dead) = (without_probes().await?, without_probes().await?);
    master.freeze()?;
    node.wait_for_verdict(&authenticator, ("ada", PASSWORD), Verdict::Allowed)
        .await?;
    let step = node.step(&meets_frozen, "ada", PASSWORD).await?;
    ensure!(step.verdict() == Verdict::Allowed, "with a frozen master: {step:?}");
    master.kill()?;
    let step = node.step(&meets_dead, "ada", PASSWORD).await?;
    ensure!(step.verdict() == Verdict::Allowed, "with a dead master: {step:?}");
    let role: Vec<redis::Value> = replica.command(&["ROLE"]).await?;
    ensure!(format!("{:?}", role.first()).contains("master"), "{role:?}");
    node.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn redis_cluster_slots_are_followed() -> Result<()> {
    let mut cluster = RedisCluster::start().await?;
    let names: Vec<_> = (0..30).map(|number| format!("user {number}")).collect();
    for name in &names {
        cluster.put(&User::new(name, PASSWORD)).await?;
    }
    let node = TestNode::start(node_binary!()).await?;
    let first = cluster.servers.first().context("no server")?.plain.to_string();
    let settings = |servers: Value| {
        plain_passwords(json!({
            "redis_type": "cluster",
            "servers": servers,
            "username": USER,
            "password": SERVER_PASSWORD,
            "cmd": COMMAND,
            "query_timeout": "2s",
            "connect_timeout": "2s",
        }))
    };
    for server in &cluster.servers {
        let single =
            json!({"server": server.plain.to_string(), "username": USER, "password": SERVER_PASSWORD, "cmd": COMMAND});
        let request = json!({"authenticator": {"mechanism": "password_based", "backend": "redis", "settings": plain_passwords(single)}});
        let tested = node
            .client
            .authenticators()
            .test(message::<TestAuthenticatorRequest>(request)?)
            .await?
            .into_inner();
        ensure!(tested.nodes[0].error.contains("`redis_type`"), "{tested:?}");
    }
    // One reachable server is enough.
    let authenticator = node
        .create("redis", settings(json!(["127.0.0.1:1", first])), json!({}))
        .await?;
    let is_in = async |name: &str| {
        let step = node.step(&authenticator, name, PASSWORD).await?;
        anyhow::Ok(step.verdict() == Verdict::Allowed)
    };
    for name in &names {
        ensure!(is_in(name).await?, "{name}");
    }
    ensure!(node.step(&authenticator, "unknown", PASSWORD).await?.verdict() == Verdict::NotFound);

    let as_one =
        plain_passwords(json!({"server": first, "username": USER, "password": SERVER_PASSWORD, "cmd": COMMAND}));
    let as_one = node.create("redis", as_one, json!({})).await?;
    let mut error = String::new();
    for name in &names {
        error.push_str(&node.step(&as_one, name, PASSWORD).await?.detail);
    }
    ensure!(error.contains("`redis_type` to `cluster`"), "{error}");
    node.delete(as_one).await?;

    let key = "mqtt:user 7";
    let slot: u16 = cluster.servers[0].command(&["CLUSTER", "KEYSLOT", key]).await?;
    let owner = usize::from(slot / 5461).min(2);
    let (from, to) = (&cluster.servers[owner], &cluster.servers[(owner + 1) % 3]);
    let (from_id, to_id): (String, String) = (
        from.command(&["CLUSTER", "MYID"]).await?,
        to.command(&["CLUSTER", "MYID"]).await?,
    );
    let (slot, port) = (slot.to_string(), to.plain.port().to_string());
    to.command::<()>(&["CLUSTER", "SETSLOT", &slot, "IMPORTING", &from_id])
        .await?;
    from.command::<()>(&["CLUSTER", "SETSLOT", &slot, "MIGRATING", &to_id])
        .await?;
    from.command::<()>(&[
        "MIGRATE",
        "127.0.0.1",
        &port,
        key,
        "0",
        "5000",
        "AUTH2",
        "default",
        ADMIN,
    ])
    .await?;
    ensure!(is_in("user 7").await?, "the login failed while the key was moved");
    for server in [to, from] {
        server
            .command::<()>(&["CLUSTER", "SETSLOT", &slot, "NODE", &to_id])
            .await?;
    }
    ensure!(is_in("user 7").await?, "the login failed after the key was moved");

    // The users of a frozen server take neither the places of the others, nor open the circuit breaker for them.
    let mut narrow = settings(json!(first));
    merge(&mut narrow, json!({"pool_size": 2, "max_waiting": 0}));
    let narrow = node.create("redis", narrow, json!({})).await?;
    cluster.servers[owner].freeze()?;
    let steps = try_join_all(names.iter().take(20).map(|name| node.step(&narrow, name, PASSWORD))).await?;
    let error = node.wait_for_status(&narrow, Status::Disconnected).await?;
    let healthy = node.step(&narrow, "user 7", PASSWORD).await?;
    cluster.servers[owner].thaw()?;
    let frozen = cluster.servers[owner].plain.to_string();
    ensure!(
        error.contains(&frozen) && healthy.verdict() == Verdict::Allowed,
        "{error}, {healthy:?}"
    );
    for step in steps {
        ensure!(
            step.verdict() == Verdict::Allowed || step.detail.contains(&frozen),
            "{step:?}"
        );
    }
    node.delete(narrow).await?;

    cluster.servers[owner].kill()?;
    let mut failed = 0;
    for name in &names {
        let step = node.step(&authenticator, name, PASSWORD).await?;
        match step.verdict() {
            Verdict::Allowed => {}
            Verdict::Failed => failed += 1,
            _ => anyhow::bail!("{name}: {step:?}"),
        }
        // Repeated failures would open the circuit breaker.
        is_in("user 7").await?;
    }
    ensure!(failed > 0, "no login failed while a server was down");
    cluster.servers[owner].start_again().await?;
    for name in &names {
        wait_for("all users to log in again", async || {
            Ok(is_in(name).await?.then_some(()))
        })
        .await?;
    }
    node.passed()
}
