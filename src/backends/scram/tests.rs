//! Tests of SCRAM exchanges with users and keys in memory.

mod cluster;
mod hostile;
mod http;

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use portcullis_hash::{Scram, ScramHash, scram_client_proof};
use portcullis_model::auth::{
    Challenge, ClientIdentity, Credentials, Provider, ProviderError, ProviderStatus, Reason, Rejection, Timestamp,
    Verdict,
};
use serde_json::json;

use self::cluster::{cluster, keys};
use crate::check;

type Answer = Result<Verdict, ProviderError>;

async fn send(node: &Arc<dyn Provider>, method: &str, data: &str, exchange: &[u8]) -> Answer {
    let credentials = Credentials {
        listener: "tcp:default".to_owned(),
        auth_method: method.to_owned(),
        auth_data: data.as_bytes().to_vec(),
        exchange: exchange.to_vec(),
        ..Credentials::default()
    };
    node.authenticate(&credentials).await
}

const METHOD: &str = "SCRAM-SHA-256";

async fn challenged(node: &Arc<dyn Provider>, first: &str) -> Challenge {
    match send(node, METHOD, first, b"").await {
        Ok(Verdict::Continue(challenge)) => challenge,
        other => panic!("no challenge for {first}: {other:?}"),
    }
}

/// The client-final message for a password, and the expected server signature.
fn final_message(hash: ScramHash, bare: &str, challenge: &Challenge, password: &str, gs2: &str) -> (String, String) {
    let server_first = std::str::from_utf8(&challenge.auth_data).unwrap();
    let mut parts = server_first.split(',');
    let nonce = parts.next().unwrap().strip_prefix("r=").unwrap();
    let salt = STANDARD
        .decode(parts.next().unwrap().strip_prefix("s=").unwrap())
        .unwrap();
    let iterations = parts.next().unwrap().strip_prefix("i=").unwrap().parse().unwrap();
    let without_proof = format!("c={},r={nonce}", STANDARD.encode(gs2));
    let auth_message = format!("{bare},{server_first},{without_proof}");
    let made = Scram { hash, iterations };
    let signatures = scram_client_proof(made, &salt, password.as_bytes(), auth_message.as_bytes()).unwrap();
    (
        format!("{without_proof},p={}", STANDARD.encode(signatures.client_proof)),
        format!("v={}", STANDARD.encode(signatures.server_signature)),
    )
}

/// A complete exchange with a different node for each step.
async fn exchange(one: &Arc<dyn Provider>, other: &Arc<dyn Provider>, name: &str, password: &str) -> (Answer, String) {
    let bare = format!("n={name},r=nonce");
    let challenge = challenged(one, &format!("n,,{bare}")).await;
    let (last, signature) = final_message(ScramHash::Sha256, &bare, &challenge, password, "n,,");
    (send(other, METHOD, &last, &challenge.exchange).await, signature)
}

fn identity(answer: Answer) -> Box<ClientIdentity> {
    match answer {
        Ok(Verdict::Allow(identity)) => identity,
        other => panic!("not allowed: {other:?}"),
    }
}

/// Reason, error for the client, and detail for operators.
fn denial(answer: Answer) -> (Reason, String, String) {
    match answer {
        Ok(Verdict::Deny(Rejection {
            reason,
            detail,
            auth_data,
        })) => (reason, String::from_utf8(auth_data).unwrap(), detail),
        other => panic!("not denied: {other:?}"),
    }
}

#[tokio::test]
async fn an_exchange_can_continue_on_another_node() {
    let cluster = cluster().await;
    let (answer, signature) = exchange(&cluster.node(), &cluster.node(), "user", "pencil").await;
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
async fn an_unknown_user_fails_like_a_wrong_password() {
    let cluster = cluster().await;
    let node = cluster.node();
    let wrong = denial(exchange(&node, &node, "user", "pen").await.0);
    let unknown = denial(exchange(&node, &node, "nobody", "pencil").await.0);
    assert_eq!(
        wrong,
        (Reason::ScramBadProof, "e=invalid-proof".to_owned(), String::new())
    );
    assert_eq!(unknown, wrong);
}

#[tokio::test]
async fn an_unknown_user_always_gets_the_same_salt() {
    let cluster = cluster().await;
    let reported = |challenge: Challenge| {
        let message = String::from_utf8(challenge.auth_data).unwrap();
        message.split_once(",s=").unwrap().1.to_owned()
    };
    let one = reported(challenged(&cluster.node(), "n,,n=nobody,r=a").await);
    *cluster.keys.lock() = keys(5);
    let other = reported(challenged(&cluster.node(), "n,,n=nobody,r=b").await);
    assert_eq!(one, other);
    let known = reported(challenged(&cluster.node(), "n,,n=user,r=b").await);
    assert_eq!((known.len(), one.ends_with(",i=4096")), (one.len(), true));
    assert_ne!(one, reported(challenged(&cluster.node(), "n,,n=somebody,r=b").await));
}

#[tokio::test]
async fn a_scram_exchange_survives_a_key_rotation() {
    let cluster = cluster().await;
    let node = cluster.node();
    let challenge = challenged(&node, "n,,n=user,r=nonce").await;
    *cluster.keys.lock() = keys(2);
    let (last, _) = final_message(ScramHash::Sha256, "n=user,r=nonce", &challenge, "pencil", "n,,");
    identity(send(&node, METHOD, &last, &challenge.exchange).await);
}

#[tokio::test]
async fn a_user_deleted_during_an_exchange_fails_at_the_proof() {
    let cluster = cluster().await;
    let node = cluster.node();
    let challenge = challenged(&node, "n,,n=user,r=nonce").await;
    let (last, _) = final_message(ScramHash::Sha256, "n=user,r=nonce", &challenge, "pencil", "n,,");
    cluster.users.lock().clear();
    assert_eq!(
        denial(send(&node, METHOD, &last, &challenge.exchange).await).0,
        Reason::ScramBadProof
    );
}

#[tokio::test]
async fn a_user_that_the_first_step_did_not_know_is_not_denied() {
    let cluster = cluster().await;
    let node = cluster.node();
    let challenge = challenged(&node, "n,,n=new,r=nonce").await;
    let (last, _) = final_message(ScramHash::Sha256, "n=new,r=nonce", &challenge, "pencil", "n,,");
    cluster.put("new", "pencil", "sha256").await;
    let undecided = send(&node, METHOD, &last, &challenge.exchange).await.unwrap_err();
    assert_eq!(undecided.reason, Reason::NotReady);
}

#[tokio::test]
async fn only_a_valid_proof_reveals_that_a_user_may_not_log_in() {
    let cluster = cluster().await;
    let node = cluster.node();
    cluster.change("user", |user| user.disabled = true);
    assert_eq!(
        denial(exchange(&node, &node, "user", "pencil").await.0).0,
        Reason::UserDisabled
    );
    assert_eq!(
        denial(exchange(&node, &node, "user", "wrong").await.0).0,
        Reason::ScramBadProof
    );
    cluster.change("user", |user| {
        user.disabled = false;
        user.expires_at = Some(Timestamp(1_000_000));
    });
    assert_eq!(
        denial(exchange(&node, &node, "user", "pencil").await.0).0,
        Reason::CredentialExpired
    );
}

#[tokio::test]
async fn the_connection_must_have_the_proven_user_name_by_default() {
    let cluster = cluster().await;
    for (bind, claimed, allowed) in [
        (true, "user", true),
        (true, "", true),
        (true, "I am another", false),
        (false, "I am another", true),
    ] {
        let node = cluster.node_with("scram", json!({ "bind_username": bind }));
        let challenge = challenged(&node, "n,,n=user,r=nonce").await;
        let (last, _) = final_message(ScramHash::Sha256, "n=user,r=nonce", &challenge, "pencil", "n,,");
        let credentials = Credentials {
            listener: "tcp:default".to_owned(),
            username: claimed.to_owned(),
            auth_method: METHOD.to_owned(),
            auth_data: last.into_bytes(),
            exchange: challenge.exchange,
            ..Credentials::default()
        };
        let answer = node.authenticate(&credentials).await;
        if allowed {
            identity(answer);
        } else {
            assert_eq!(denial(answer).0, Reason::NotAuthorized);
        }
    }
}

#[tokio::test]
async fn existing_users_can_log_in_after_a_settings_change() {
    let cluster = cluster().await;
    let changed = cluster.node_with("scram", json!({"algorithm": "sha512", "iteration_count": 10_000}));
    identity(exchange(&changed, &changed, "user", "pencil").await.0);

    cluster.put("new", "paper", "sha512").await;
    let bare = "n=new,r=nonce";
    let Ok(Verdict::Continue(challenge)) = send(&changed, "SCRAM-SHA-512", "n,,n=new,r=nonce", b"").await else {
        panic!("no challenge");
    };
    let (last, _) = final_message(ScramHash::Sha512, bare, &challenge, "paper", "n,,");
    identity(send(&changed, "SCRAM-SHA-512", &last, &challenge.exchange).await);
}

#[tokio::test]
async fn another_method_or_a_missing_message_is_ignored() {
    let cluster = cluster().await;
    let node = cluster.node();
    for (method, first, reason) in [
        ("SCRAM-SHA-512", "n,,n=nobody,r=x", Reason::MethodMismatch),
        ("SCRAM-SHA-512", "n,,n=user,r=x", Reason::MethodMismatch),
        ("SCRAM-SHA-1", "n,,n=user,r=x", Reason::MethodMismatch),
        ("", "n,,n=user,r=x", Reason::MethodMismatch),
        (METHOD, "", Reason::MissingCredential),
    ] {
        assert_eq!(
            send(&node, method, first, b"").await,
            Ok(Verdict::ignore(reason)),
            "{method} {first}"
        );
    }
    assert!(node.supports(METHOD) && node.supports("SCRAM-SHA-512") && !node.supports("SCRAM-SHA-1"));
}

#[tokio::test]
async fn names_are_prepared_with_saslprep() {
    let cluster = cluster().await;
    let node = cluster.node();
    cluster.put("IX", "pencil", "sha256").await;
    let challenge = challenged(&node, "n,,n=\u{2168},r=nonce").await;
    let (last, _) = final_message(ScramHash::Sha256, "n=\u{2168},r=nonce", &challenge, "pencil", "n,,");
    identity(send(&node, METHOD, &last, &challenge.exchange).await);
}

#[tokio::test]
async fn without_cluster_keys_the_authenticator_is_not_ready() {
    let cluster = cluster().await;
    *cluster.keys.lock() = None;
    let node = cluster.node();
    let error = send(&node, METHOD, "n,,n=user,r=x", b"").await.unwrap_err();
    assert_eq!(error.reason, Reason::BackendUnavailable);
    assert_eq!(node.health().status, ProviderStatus::Connecting);
}

#[test]
fn every_violation_in_the_settings_is_reported() {
    let settings = json!({"algorithm": "sha1", "iteration_count": 0, "bind_username": "yes", "name": "x"});
    let faults = check("scram", "built_in_database", &settings).unwrap_err();
    let fields: Vec<_> = faults.iter().map(|fault| fault.field.as_str()).collect();
    assert_eq!(
        fields,
        [
            "settings.algorithm",
            "settings.iteration_count",
            "settings.bind_username",
            "settings.name"
        ]
    );
    let defaults = json!({"algorithm": "sha256", "iteration_count": 4096, "bind_username": true});
    assert_eq!(check("scram", "built_in_database", &json!({})).unwrap(), defaults);
}
