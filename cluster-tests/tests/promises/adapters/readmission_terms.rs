//! What a node says about readmitting a device: whether, for how long, and what it does with the reports.

use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_tests::auth_server::{AuthServer, Reply};
use cluster_tests::calls::{create_authenticator, create_built_in, create_user, create_user_of};
use cluster_tests::clock::ShiftedClock;
use cluster_tests::guesses::metric;
use cluster_tests::token_fixtures::{hs256_authenticator, hs256_token};
use cluster_tests::{Options, TIMEOUT, node_binary, wait_for};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use super::setup::AdapterTest;
use crate::command_line::shell::Shell;
use crate::logins::certificates::Certificates;

const HOUR: Duration = Duration::from_secs(3600);
const WEEK: Duration = Duration::from_secs(7 * 24 * 3600);

impl AdapterTest {
    async fn post_as_plugin(&self, endpoint: &str, body: &Value) -> Result<Value> {
        let request = reqwest::Client::new().post(self.url(&format!("/mosquitto/{endpoint}?protocol=2")));
        let response = request.bearer_auth(&self.key).body(body.to_string()).send().await?;
        Ok(serde_json::from_str(&response.error_for_status()?.text().await?)?)
    }

    /// The terms of a login that must be allowed. `more` replaces fields of the superuser's login.
    async fn readmission(&self, more: Value) -> Result<Value> {
        let mut login = json!({
            "username": "root", "password": "pw", "client_id": "one", "peer_host": "192.0.2.1",
            "wants_lease": true, "wants_readmission": true,
        });
        cluster_tests::conformance::merge(&mut login, more);
        let mut response = self.post_as_plugin("login", &login).await?;
        assert_eq!(response["result"], "allow", "{login}");
        Ok(response["readmission"].take())
    }

    /// Logs in, and returns what the plugin sends for a new lease of that login.
    async fn lease_request(&self, name: &str, password: &str) -> Result<Value> {
        let mut request = json!({"username": name, "client_id": "one", "peer_host": "192.0.2.1"});
        let mut login = json!({"password": password, "wants_lease": true, "wants_readmission": true});
        cluster_tests::conformance::merge(&mut login, request.clone());
        let response = self.post_as_plugin("login", &login).await?;
        request["session"] = response["session"].clone();
        request["readmission"] = json!(response["readmission"]["note"].as_str().context("no readmission")?);
        request["is_stored"] = json!(true);
        Ok(request)
    }

    /// Returns the new time of the readmission, and puts its new note into the request.
    async fn renew(&self, request: &mut Value) -> Result<Option<Duration>> {
        let response = self
            .post_as_plugin("revocations", &json!({"wants_lease": true, "leases": [request]}))
            .await?;
        let terms = &response["leases"][0]["readmission"];
        request["readmission"] = terms["note"].clone();
        Ok(terms["for_ms"].as_u64().map(Duration::from_millis))
    }

    async fn readmission_time(&self, more: Value) -> Result<Option<Duration>> {
        let terms = self.readmission(more).await?;
        Ok(terms["for_ms"].as_u64().map(Duration::from_millis))
    }

    /// Asserts that the time is that of an end which was an hour away a moment ago.
    async fn assert_ends_in_an_hour(&self, more: Value) -> Result<()> {
        let time = self.readmission_time(more.clone()).await?.context("no readmission")?;
        assert!(HOUR / 2 < time && time <= HOUR, "{time:?} for {more}");
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_readmission_ends_with_its_user_token_overlap_or_revocation_list() -> Result<()> {
    let test = AdapterTest::start().await?;
    let shell = Shell::new(&test.cluster, 1)?;
    assert_eq!(test.readmission_time(json!({})).await?, Some(WEEK));

    let in_an_hour = Timestamp::now() + SignedDuration::from_hours(1);
    let token = hs256_token(&json!({"sub": "a", "exp": in_an_hour.as_second()}));
    test.assert_ends_in_an_hour(json!({"password": token})).await?;
    shell
        .text("authenticator update jwt --set disconnect_after_expire=false")
        .await?;
    test.assert_ends_in_an_hour(json!({"password": token})).await?;

    let create = format!("user create brief --expires-at {in_an_hour:.0} --password-stdin <<< pw");
    shell.text(&create).await?;
    test.assert_ends_in_an_hour(json!({"username": "brief"})).await?;

    shell
        .text("user rotate root --overlap 1h --password-stdin <<< new")
        .await?;
    test.assert_ends_in_an_hour(json!({})).await?;
    assert_eq!(test.readmission_time(json!({"password": "new"})).await?, Some(WEEK));

    // The certificate ends in 20 days, and its CA and its list in 30.
    let files = Certificates::create(&shell).await?;
    let by_certificate = json!({"username": "", "password": "", "certificate": files.read("ada.crt")?});
    assert_eq!(test.readmission_time(by_certificate.clone()).await?, Some(WEEK));
    let settings = json!({"crlfile": files.read("brief.crl")? + files.read("branch.crl")?.as_str()});
    let update = format!(
        "authenticator update certificate --set crl_grace_period=0s --set 'crlfile={}'",
        settings["crlfile"]
    );
    shell.text(&update).await?;
    test.assert_ends_in_an_hour(by_certificate).await?;
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn there_is_no_readmission_where_no_lease_follows_what_decides() -> Result<()> {
    let test = AdapterTest::start().await?;
    let shell = Shell::new(&test.cluster, 1)?;
    let client = test.cluster.client(1).await?;
    let is_granted = async |more: Value| anyhow::Ok(test.readmission_time(more).await?.is_some());
    assert!(!is_granted(json!({"client_id": ""})).await?);
    assert!(!is_granted(json!({"wants_lease": false})).await?);

    // The first user of `acme` would hide `root`, and would forbid the client ID.
    assert!(!is_granted(json!({"namespace": "acme"})).await?);
    shell
        .text("rules set 'allow all #' --client-id-prefix '${namespace}:'")
        .await?;
    assert!(!is_granted(json!({"client_id": "acme:one"})).await?);

    // The service can learn of this user at any time.
    let service = AuthServer::start(|_| Reply::json(json!({"result": "ignore"}))).await?;
    let settings = json!({"method": "post", "url": service.url()});
    let asked = json!({"chain": "asked", "mechanism": "password_based", "backend": "http", "settings": settings});
    create_authenticator(&client, asked).await?;
    let mut tokens = hs256_authenticator();
    tokens["chain"] = json!("asked");
    create_authenticator(&client, tokens.clone()).await?;
    let token = hs256_token(&json!({"sub": "a", "iat": Timestamp::now().as_second()}));
    assert!(is_granted(json!({"password": token})).await?);
    assert!(!is_granted(json!({"password": token, "listener": "asked"})).await?);

    let secrets = test.cluster.node(1)?.data_dir().join("secrets");
    std::fs::create_dir_all(&secrets)?;
    std::fs::write(
        secrets.join("key"),
        tokens["settings"]["secret"].as_str().context("no secret")?,
    )?;
    tokens["chain"] = json!("file");
    tokens["settings"]["secret"] = json!("file:key");
    create_authenticator(&client, tokens).await?;
    assert!(!is_granted(json!({"password": token, "listener": "file"})).await?);

    shell.text("authenticator update jwt --set max_age=1h").await?;
    assert!(!is_granted(json!({"password": token})).await?);
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_readmission_ends_with_the_answer_of_a_rule_source() -> Result<()> {
    let test = AdapterTest::start().await?;
    let service = AuthServer::start(|_| Reply::json(json!({"result": "allow"}))).await?;
    let body = json!({"username": "${username}"});
    let settings = json!({"method": "post", "url": service.url(), "body": body, "cache": {"ttl": "1h"}});
    let source = json!({"mechanism": "rules", "backend": "http", "settings": settings});
    create_authenticator(&test.cluster.client(1).await?, source).await?;
    let token = hs256_token(&json!({"sub": "a"}));
    test.assert_ends_in_an_hour(json!({"password": token})).await?;
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reported_login_counts_and_keeps_its_user_in_use_and_its_client_known() -> Result<()> {
    let options = Options::new(node_binary!(), 1).set("admin", "last_login_interval_s", 1);
    let mut test = AdapterTest::start_with(options).await?;
    let shell = Shell::new(&test.cluster, 1)?;
    let note = test.readmission(json!({})).await?["note"].take();

    // The node has forgotten the client after 30 days.
    let later = Timestamp::now() + SignedDuration::from_hours(40 * 24);
    let node = test.cluster.node_mut(1)?;
    node.terminate()?;
    node.exited(TIMEOUT).await?;
    let _clock = ShiftedClock::set(node, later)?;
    node.start()?;
    test.cluster.ready().await?;
    let report = json!({"readmitted": [note, "forged", 7, note]});
    test.post_as_plugin("revocations", &report).await?;

    assert_eq!(metric(&test.cluster, 1, "portcullis_readmissions_total").await?, 2.0);
    let allowed = r#"portcullis_authenticator_results_total{chain="global",authenticator="password_based:built_in_database",result="success"}"#;
    assert_eq!(metric(&test.cluster, 1, allowed).await?, 2.0);
    wait_for("the later login", async || {
        let user = shell.json("user get root").await?;
        let day: Timestamp = user["lastLogin"].as_str().context("no login")?.parse()?;
        Ok((day > later - SignedDuration::from_hours(48)).then_some(()))
    })
    .await?;

    shell.text("settings set --guess-limit-unknown 1 --yes").await?;
    let guess = json!({"username": "root", "password": "guess", "client_id": "thief", "peer_host": "198.51.100.1"});
    assert_eq!(test.post_as_plugin("login", &guess).await?["result"], "deny");
    assert!(test.readmission(json!({})).await?.is_object());
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_receipt_names_the_brokers_that_can_have_missed_the_end_of_the_setting() -> Result<()> {
    let test = AdapterTest::start().await?;
    let shell = Shell::new(&test.cluster, 1)?;
    shell.text("settings set --detailed-reasons true --yes").await?;
    let receipt = shell.text("ban add --wait --username one").await?;
    assert!(!receipt.contains("Mosquitto"), "{receipt}");

    shell.text("settings set --admit-during-outage true").await?;
    shell.text("settings set --admit-during-outage false").await?;
    shell.text("settings set --detailed-reasons false --yes").await?;
    let receipt = shell.text("ban add --wait --username two").await?;
    assert!(receipt.contains("A Mosquitto that reaches no node"), "{receipt}");
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_readmission_is_renewed_only_while_its_login_would_be_allowed() -> Result<()> {
    const ROTATE: &str = "user rotate NAME --overlap 1h --password-stdin <<< new";
    let test = AdapterTest::start().await?;
    let shell = Shell::new(&test.cluster, 1)?;
    let client = test.cluster.client(1).await?;
    let cases: [(&[&str], Option<Duration>); _] = [
        (
            &[
                "rules set --group unrelated 'allow all a'",
                "ban add --address 198.51.100.1",
            ],
            Some(WEEK),
        ),
        (&["user update NAME --group unrelated --client-id one"], Some(WEEK)),
        (&["cluster rotate-root-key"], Some(WEEK)),
        (&["authenticator delete password_based:http --yes"], Some(WEEK)),
        (&[ROTATE], Some(HOUR)),
        (
            &[ROTATE, "user rotate NAME --overlap 1h --keep old --generate"],
            Some(HOUR),
        ),
        (
            &[ROTATE, "user rotate NAME --overlap 1h --keep current --generate"],
            None,
        ),
        (&[ROTATE, "user update NAME --end-overlap"], None),
        (&["user update NAME --password-stdin <<< new"], None),
        (&["user update NAME --client-id two"], None),
        (&["user disable NAME"], None),
        (&["ban add --username NAME"], None),
        (&["user delete NAME --yes", "user create NAME --generate"], None),
        (&["authenticator update jwt --set on_missing_jwt=deny --yes"], None),
    ];
    for (number, (changes, expected)) in cases.into_iter().enumerate() {
        let name = format!("pump-{number}");
        create_user(&client, &name, "pw").await?;
        // One broker follows each change, and the other one sees only their result.
        let mut follower = test.lease_request(&name, "pw").await?;
        let mut latecomer = follower.clone();
        for change in changes {
            shell.text(&change.replace("NAME", &name)).await?;
            test.renew(&mut follower).await?;
        }
        for request in [&mut follower, &mut latecomer] {
            let time = test.renew(request).await?;
            assert!(
                expected.map(|time| time / 2) <= time && time <= expected,
                "{changes:?}: {time:?}"
            );
        }
    }
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_readmission_follows_the_authenticators_before_its_own() -> Result<()> {
    let test = AdapterTest::start().await?;
    let shell = Shell::new(&test.cluster, 1)?;
    let client = test.cluster.client(1).await?;
    let token = hs256_token(&json!({"sub": "a"}));
    let mut of_token = test.lease_request("joe", &token).await?;
    shell
        .text("authenticator update jwt --set secret=the-secret-of-another-issuer-of-tokens --yes")
        .await?;
    assert_eq!(test.renew(&mut of_token).await?, None);

    let mut second = hs256_authenticator();
    second["id"] = json!("second");
    create_authenticator(&client, second).await?;
    create_built_in(&client, json!({"id": "later"})).await?;
    create_user_of(&client, "", "later", "pump", "pw").await?;
    for (name, password) in [("joe", token.as_str()), ("pump", "pw")] {
        let mut request = test.lease_request(name, password).await?;
        assert_eq!(test.renew(&mut request).await?, Some(WEEK));
        create_user_of(&client, "", "password_based:built_in_database", name, "another").await?;
        assert_eq!(test.renew(&mut request).await?, None);
    }
    test.passed()
}

/// That plugin would keep the shares of a client that must log in, however long it stays away.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_plugin_of_0_4_0_takes_the_shares_from_clients_of_a_disabled_authenticator() -> Result<()> {
    let test = AdapterTest::start().await?;
    let mut client = test.lease_request("root", "pw").await?;
    client["shares"] = json!([{"topic": "$share/workers/jobs"}]);
    let poll = json!({"wants_lease": true, "leases": [client], "clients": [client]});
    let before = test.post_as_plugin("revocations", &poll).await?;
    assert_eq!(before["leases"][0]["lost_shares"], Value::Null);

    let shell = Shell::new(&test.cluster, 1)?;
    shell
        .script("authenticator disable password_based:built_in_database")
        .await?;
    let after = test.post_as_plugin("revocations", &poll).await?;
    assert_eq!(after["revoked"], json!([0]));
    assert_eq!(after["must_log_in"], Value::Null);
    assert_eq!(after["leases"][0]["lost_shares"], json!(["$share/workers/jobs"]));
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewals_keep_a_readmission_for_months_but_not_beyond_its_token() -> Result<()> {
    let mut test = AdapterTest::start().await?;
    test.stop_nodes().await?;
    let clock = ShiftedClock::set(test.cluster.node_mut(1)?, Timestamp::now())?;
    test.cluster.start_all()?;
    test.cluster.ready().await?;
    let expiry = Timestamp::now() + SignedDuration::from_hours(40 * 24);
    let token = hs256_token(&json!({"sub": "a", "exp": expiry.as_second()}));
    let mut of_token = test.lease_request("joe", &token).await?;
    let mut of_user = test.lease_request("root", "pw").await?;
    for _ in 0..20 {
        clock.skip(SignedDuration::from_hours(6 * 24))?;
        // The node is stale for a moment.
        let time = wait_for("a poll", async || test.renew(&mut of_user).await.map(Some)).await?;
        assert_eq!(time, Some(WEEK), "{}", clock.now());
        assert_eq!(test.renew(&mut of_token).await?.is_some(), clock.now() < expiry);
    }
    test.passed()
}
