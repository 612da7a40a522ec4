//! Keys that a server knows.

use portcullis_model::fields::read;
use serde_json::Value;

use super::cluster::InMemoryCluster;
use super::*;
use crate::backend::BackendSettings as _;
use crate::scram::ScramHttpSettings;
use crate::testing;
use crate::testing::auth_server::{AuthServer, Reply, Request};

/// Those of `user` with the password `pencil`, salt and iterations as in RFC 7677.
fn keys_of_user() -> Value {
    json!({
        "salt": "5b6d99689d12358eeca04b141236fa81",
        "stored_key": "586e5df283e6dceb5c3e791d8b8528ec191e664045ce971792e2e6b5bb13e2a6",
        "server_key": "c1f3cbc1c13a9d35a14c0990eed97629ea225863e566a4314ab99f3f00e5d9d5",
        "is_superuser": true,
        "client_attrs": {"tenant": "a"},
    })
}

fn knows_user(request: &Request) -> Reply {
    match request.text().as_str() {
        r#"{"u":"user"}"# => Reply::json(keys_of_user()),
        r#"{"u":"gone"}"# => Reply::status("404 Not Found"),
        r#"{"u":"barred"}"# => Reply::status("403 Forbidden"),
        _ => Reply::json("{}"),
    }
}

fn node(cluster: &Arc<InMemoryCluster>, server: &AuthServer) -> Arc<dyn Provider> {
    let settings = json!({
        "method": "post", "url": server.url(), "headers": {"connection": "keep-alive"}, "body": {"u": "${username}"},
        "request_timeout": "2s",
    });
    let settings = Box::new(read::<ScramHttpSettings>(&settings).ok().unwrap());
    settings.open(&testing::key(), &cluster.context()).unwrap()
}

async fn both(decide: impl Fn(&Request) -> Reply + Send + Sync + 'static) -> (AuthServer, [Arc<dyn Provider>; 2]) {
    let cluster = cluster().await;
    let server = AuthServer::start(decide).await.unwrap();
    let nodes = [node(&cluster, &server), node(&cluster, &server)];
    (server, nodes)
}

#[tokio::test]
async fn another_node_checks_the_proof_with_the_fetched_keys() {
    let (server, [one, other]) = both(knows_user).await;
    let bare = "n=user,r=nonce";
    let challenge = challenged(&one, &format!("n,,{bare}")).await;
    // What the server says from now on is too late for this exchange.
    server.decide(|_| Reply::json("{}"));
    let (last, signature) = final_message(ScramHash::Sha256, bare, &challenge, "pencil", "n,,");
    let answer = send(&other, METHOD, &last, &challenge.exchange).await;
    let identity = identity(answer);
    assert_eq!(String::from_utf8(identity.auth_data).unwrap(), signature);
    assert!(identity.is_superuser);
    let expected = [("scram_username", "user"), ("tenant", "a")];
    assert_eq!(
        identity.client_attrs,
        expected.map(|(k, v)| (k.to_owned(), v.to_owned())).into()
    );
}

#[tokio::test]
async fn a_user_unknown_to_the_server_fails_like_a_wrong_password() {
    let (_server, [one, other]) = both(knows_user).await;
    let wrong = denial(exchange(&one, &other, "user", "pen").await.0);
    assert_eq!((wrong.0, wrong.1.as_str()), (Reason::ScramBadProof, "e=invalid-proof"));
    for name in ["nobody", "gone", "barred"] {
        assert_eq!(denial(exchange(&one, &other, name, "pencil").await.0), wrong, "{name}");
    }
}

#[tokio::test]
async fn an_incomplete_response_is_an_error() {
    let (server, [node, _]) = both(knows_user).await;
    for (field, value) in [
        ("salt", json!("xyz")),
        ("salt", json!("")),
        ("stored_key", json!(null)),
        ("stored_key", json!("abcd")),
        ("server_key", json!(7)),
        ("client_attrs", json!([])),
        ("expire_at", json!("soon")),
    ] {
        let mut keys = keys_of_user();
        keys[field] = value;
        server.decide(move |request| {
            if request.text().contains("ann") {
                Reply::json(&keys)
            } else {
                Reply::json("{}")
            }
        });
        let error = send(&node, METHOD, "n,,n=ann,r=nonce", b"").await.unwrap_err();
        assert_eq!(error.reason, Reason::BackendBadResponse, "{field}: {error}");
    }
    server.decide(|_| Reply::status("500 Internal Server Error"));
    let error = send(&node, METHOD, "n,,n=user,r=nonce", b"").await.unwrap_err();
    assert_eq!(error.reason, Reason::BackendBadResponse);
}

#[tokio::test]
async fn a_probe_requests_no_keys() {
    let (server, nodes) = both(knows_user).await;
    for node in nodes {
        while node.health().probed_at.is_none() {
            tokio::task::yield_now().await;
        }
        assert_eq!(node.health().status, ProviderStatus::Connected);
    }
    assert_eq!(server.requests().len(), 0);
}

#[tokio::test]
async fn another_mechanism_is_ignored_and_an_expired_user_is_denied() {
    let (server, [node, _]) = both(knows_user).await;
    assert!(!node.supports("SCRAM-SHA-512") && node.supports(METHOD));
    let answer = send(&node, "SCRAM-SHA-512", "n,,n=user,r=nonce", b"").await;
    assert_eq!(answer, Ok(Verdict::ignore(Reason::MethodMismatch)));
    server.decide(|_| {
        let mut keys = keys_of_user();
        keys["expire_at"] = json!(1);
        Reply::json(keys)
    });
    assert_eq!(
        denial(exchange(&node, &node, "user", "pencil").await.0).0,
        Reason::CredentialExpired
    );
}

#[tokio::test]
async fn a_user_with_many_rules_is_fetched_again_after_the_proof() {
    let mut user = keys_of_user();
    let rule = |at| json!({"permission": "deny", "action": "all", "topic": format!("fleet/north/devices/{at:030}/#")});
    user["acl"] = (0..400).map(rule).collect();
    let (server, [one, other]) = both(move |_| Reply::json(&user)).await;
    let (answer, _) = exchange(&one, &other, "user", "pencil").await;
    assert_eq!(identity(answer).acl.len(), 400);
    assert_eq!(
        denial(exchange(&one, &other, "user", "pen").await.0).0,
        Reason::ScramBadProof
    );
    assert_eq!(server.requests().len(), 3);

    let bare = "n=user,r=nonce";
    let challenge = challenged(&one, &format!("n,,{bare}")).await;
    assert!(challenge.exchange.len() <= 8 << 10, "a login request cannot return it");
    server.decide(|_| {
        let mut changed = keys_of_user();
        changed["salt"] = "00112233445566778899aabbccddeeff".into();
        Reply::json(changed)
    });
    let (last, _) = final_message(ScramHash::Sha256, bare, &challenge, "pencil", "n,,");
    assert_eq!(
        denial(send(&other, METHOD, &last, &challenge.exchange).await).0,
        Reason::ScramBadState
    );
}
