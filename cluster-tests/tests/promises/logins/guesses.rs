//! Limits on guesses, over several nodes. The tests lower them to three, which involves no waiting time.

use anyhow::Result;
use cluster_tests::browser::WebClient;
use cluster_tests::calls::{
    BUILT_IN, authenticate, create_scram_with_user, create_user, credentials, ensure_account, explain, get_user, status,
};
use cluster_tests::guesses::{metric, set_limits};
use cluster_tests::scram::Exchange;
use cluster_tests::token_fixtures::{hs256_authenticator, hs256_token};
use cluster_tests::{Cluster, node_binary, wait_for};
use futures_util::future::try_join_all;
use portcullis::wire::Client;
use portcullis::wire::pb::v1::{self, Reason};
use serde_json::json;

use crate::command_line::cli::{ask, errors, succeed};

const ACCOUNT_PASSWORD: &str = "correct horse battery";

fn from(client_id: &str, address: &str, name: &str, password: &str) -> v1::AuthenticateRequest {
    v1::AuthenticateRequest {
        client_id: client_id.into(),
        peer_host: address.into(),
        ..credentials(name, password)
    }
}

fn device() -> v1::AuthenticateRequest {
    from("sensor", "10.0.0.7", "ada", "lovelace")
}

/// `Unspecified` if the login is allowed.
async fn reason(client: &Client, request: v1::AuthenticateRequest) -> Result<Reason> {
    let response = authenticate(client, request).await?;
    let is_limited = matches!(response.reason(), Reason::Locked | Reason::RateLimited);
    assert_eq!(response.retry_after.is_some(), is_limited, "{response:?}");
    Ok(response.reason())
}

/// Sends 20 new guesses at once. Returns how many were checked.
async fn guess(client: &Client, name: &str) -> Result<usize> {
    let guesses = (0..20).map(|_| reason(client, credentials(name, &uuid::Uuid::new_v4().to_string())));
    let reasons = try_join_all(guesses).await?;
    assert!(
        reasons
            .iter()
            .all(|reason| matches!(reason, Reason::BadUsernameOrPassword | Reason::Locked)),
        "{reasons:?}"
    );
    Ok(reasons.iter().filter(|reason| **reason != Reason::Locked).count())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn guesses_are_limited_over_all_nodes_and_the_owner_stays_in() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 3).await?;
    let client = cluster.client(1).await?;
    create_user(&client, "ada", "lovelace").await?;
    ensure_account(&client, "ann", v1::Role::Editor, ACCOUNT_PASSWORD).await?;
    cluster_tests::calls::create_authenticator(&client, hs256_authenticator()).await?;
    create_scram_with_user(&client, "grace", "hopper").await?;
    settings_have_defaults_limits_and_warnings(&cluster).await?;
    set_limits(&client, [3, 2, 4]).await?;
    cluster.agree().await?;
    a_lock_outlives_the_node_that_has_counted(&mut cluster).await?;
    operators_see_a_lock_and_lift_it_everywhere(&cluster).await?;
    explanations_proofs_and_addresses_are_limited_too(&cluster).await?;
    operators_see_unlock_and_exempt_an_address(&cluster).await?;
    cluster.passed()
}

async fn settings_have_defaults_limits_and_warnings(cluster: &Cluster) -> Result<()> {
    let shown: serde_json::Value =
        serde_json::from_str(&succeed(cluster, &["settings", "get", "--output", "json"]).await?)?;
    assert_eq!(shown["guessLimit"], json!({"unknown": 90, "known": 10, "address": 30}));
    let refused = ask(cluster, 1, &["settings", "set", "--guess-limit-known", "1001"], "").await?;
    assert!(errors(&refused).contains("at most 1000"), "{refused:?}");
    let off = ask(cluster, 1, &["settings", "set", "--guess-limit-unknown", "0"], "").await?;
    assert!(errors(&off).contains("`guess_limit.unknown` is 0"), "{off:?}");
    Ok(())
}

async fn a_lock_outlives_the_node_that_has_counted(cluster: &mut Cluster) -> Result<()> {
    let lost = cluster.follower().await?;
    let client = cluster.client(lost).await?;
    assert_eq!(reason(&client, device()).await?, Reason::Unspecified);
    let revision = status(&client).await?.applied_index;
    assert_eq!((guess(&client, "ada").await?, guess(&client, "unknown").await?), (3, 3));
    assert_eq!(guess(&client, " ADA").await?, guess(&client, " UNKNOWN").await?);
    assert!(
        status(&client).await?.applied_index < revision + 3,
        "guesses were written to the log"
    );
    for id in cluster.others(lost) {
        let is_copied = async || Ok((metric(cluster, id, "portcullis_locked_names").await? == 2.0).then_some(()));
        wait_for("the other nodes have the locks", is_copied).await?;
    }
    cluster.node_mut(lost)?.kill().await?;
    cluster.node_mut(lost)?.start()?;
    cluster.ready().await?;
    for id in cluster.ids() {
        let client = cluster.client(id).await?;
        assert_eq!(
            reason(&client, credentials("ada", "lovelace")).await?,
            Reason::Locked,
            "{id}"
        );
        assert_eq!(reason(&client, device()).await?, Reason::Unspecified, "{id}");
        let token = hs256_token(&json!({"exp": 4_000_000_000_u64}));
        assert_eq!(
            reason(&client, credentials("unknown", &token)).await?,
            Reason::Unspecified,
            "{id}"
        );
    }
    Ok(())
}

async fn operators_see_a_lock_and_lift_it_everywhere(cluster: &Cluster) -> Result<()> {
    let shown = succeed(cluster, &["user", "get", "ada"]).await?;
    assert!(
        shown.contains("3 wrong passwords") && shown.contains("for unknown clients until"),
        "{shown}"
    );
    let changed = succeed(cluster, &["user", "update", "ada", "--attribute", "site=north"]).await?;
    assert!(changed.contains("for unknown clients until"), "{changed}");
    let is_listed = async || {
        Ok(succeed(cluster, &["denials", "--output", "json"])
            .await?
            .contains("LOCKED")
            .then_some(()))
    };
    wait_for("the recent denials show the lock", is_listed).await?;
    assert!(
        succeed(cluster, &["user", "unlock", "unknown"])
            .await?
            .contains("Unlocked `unknown`")
    );

    let browser = WebClient::new(format!("http://{}", cluster.node(2)?.http))?
        .sign_in("ann", ACCOUNT_PASSWORD)
        .await?;
    let page = format!("/authenticators/{BUILT_IN}/users/ada");
    assert!(
        browser
            .get(&page)
            .await?
            .body
            .contains("Locked after 3 wrong passwords")
    );
    assert_eq!(browser.post(&format!("{page}/unlock"), &[]).await?.status, 303);
    assert!(!browser.get(&page).await?.body.contains("Locked after"));
    for id in cluster.ids() {
        // It has the unlock at once, unless it is too slow to answer.
        let is_lifted = async || Ok((metric(cluster, id, "portcullis_locked_names").await? == 0.0).then_some(()));
        wait_for("the node has lifted the locks", is_lifted).await?;
        let client = cluster.client(id).await?;
        assert_eq!(
            reason(&client, credentials("ada", "lovelace")).await?,
            Reason::Unspecified
        );
        assert_eq!(get_user(&client, "ada").await?.lock, None);
    }
    Ok(())
}

async fn explanations_proofs_and_addresses_are_limited_too(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(3).await?;
    for (number, is_locked) in [false, false, false, true].into_iter().enumerate() {
        let explained = explain(&client, from("stranger", "", "ada", &format!("guess {number}"))).await?;
        assert_eq!(
            explained.steps[0].reason() == Reason::Locked,
            is_locked,
            "{explained:?}"
        );
        let proved = Exchange::begin(&client, "SCRAM-SHA-256", "grace", "the same")
            .await?
            .finish(&client)
            .await?;
        assert_eq!(
            proved.reason(),
            if is_locked {
                Reason::Locked
            } else {
                Reason::ScramBadProof
            }
        );
    }
    let mut sprayed = 0;
    while reason(&client, from("x", "10.0.0.7", &format!("user-{sprayed}"), "123456")).await? != Reason::RateLimited {
        sprayed += 1;
        assert!(sprayed < 20, "the address is not limited");
    }
    assert!(sprayed >= 5);
    assert_eq!(reason(&client, device()).await?, Reason::Unspecified);
    Ok(())
}

/// Sends wrong passwords for new names. Returns whether that has limited the address.
async fn spray(client: &Client, address: &str) -> Result<bool> {
    for _ in 0..12 {
        let request = from("x", address, &uuid::Uuid::new_v4().to_string(), "123456");
        if reason(client, request).await? == Reason::RateLimited {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn operators_see_unlock_and_exempt_an_address(cluster: &Cluster) -> Result<()> {
    const NETWORK: &str = "2001:db8:1::/64";
    let client = cluster.client(3).await?;
    let browser = WebClient::new(format!("http://{}", cluster.node(1)?.http))?
        .sign_in("ann", ACCOUNT_PASSWORD)
        .await?;
    let wait_until_listed = async |is_listed: bool| {
        let has_changed = async || {
            let list = succeed(cluster, &["address", "list"]).await?;
            Ok((list.contains(NETWORK) == is_listed).then_some(()))
        };
        wait_for("the list of limited addresses follows", has_changed).await
    };
    assert!(spray(&client, "2001:db8:1::7").await?);
    wait_until_listed(true).await?;
    let doctor = ask(cluster, 3, &["doctor"], "").await?;
    assert!(String::from_utf8_lossy(&doctor.stdout).contains(NETWORK), "{doctor:?}");
    let is_on_page = async || Ok(browser.get("/addresses").await?.body.contains(NETWORK).then_some(()));
    wait_for("the dashboard shows the address", is_on_page).await?;
    assert!(browser.get("/").await?.body.contains("sent too many wrong passwords"));
    assert!(browser.get("/try").await?.body.contains("counts as a guess"));

    let unlocked = succeed(cluster, &["address", "unlock", "2001:db8:1::9"]).await?;
    assert_eq!(unlocked.trim(), format!("Unlocked {NETWORK}"));
    wait_until_listed(false).await?;
    let refused = ask(cluster, 1, &["address", "unlock", "10.0.0.0/8"], "").await?;
    assert!(errors(&refused).contains("must be one address"), "{refused:?}");

    succeed(cluster, &["address", "exempt", "198.51.100.9/24"]).await?;
    let both = succeed(cluster, &["address", "exempt", "::ffff:203.0.113.1"]).await?;
    assert_eq!(both.trim(), "Exempt networks: 198.51.100.0/24, 203.0.113.1");
    cluster.agree().await?;
    assert!(!spray(&client, "198.51.100.200").await?);
    succeed(cluster, &["address", "exempt", "--remove", "198.51.100.0/24"]).await?;
    cluster.agree().await?;
    assert!(spray(&client, "198.51.100.200").await?);
    Ok(())
}
