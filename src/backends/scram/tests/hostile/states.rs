//! States that were changed, that are of elsewhere, or that something has overtaken.

use portcullis_model::auth::{ClusterKey, SharedKeys};

use super::*;
use crate::scram::tests::cluster::InMemoryCluster;

const FOREIGN: &str = "the exchange is from another cluster, or was modified";
const UNKNOWN_KEY: &str = "the exchange was encrypted with a deleted key";
const LATE: &str = "the client took longer than 30 seconds to respond";

/// What was done to the state, and why it is refused.
type StateRow = (&'static str, fn(&mut Vec<u8>), &'static str);

const STATES: &[StateRow] = &[
    ("one byte", |state| state.truncate(1), FOREIGN),
    ("the head alone", |state| state.truncate(5), FOREIGN),
    ("nothing that is sealed", |state| state.truncate(17), FOREIGN),
    ("cut in the middle", |state| state.truncate(state.len() / 2), FOREIGN),
    (
        "without its last byte",
        |state| state.truncate(state.len() - 1),
        FOREIGN,
    ),
    ("with a byte more", |state| state.push(0), FOREIGN),
    ("twice", |state| state.extend(state.clone()), FOREIGN),
    ("of another version", |state| state[0] = 200, FOREIGN),
    ("of another key", |state| state[4] ^= 4, UNKNOWN_KEY),
    ("under another nonce", |state| state[5] ^= 1, FOREIGN),
    ("changed in what is sealed", |state| state[17] ^= 0x80, FOREIGN),
    ("changed in its tag", |state| *state.last_mut().unwrap() ^= 1, FOREIGN),
    ("of zeros", |state| state.fill(0), FOREIGN),
    ("rubbish", |state| *state = b"rubbish".to_vec(), FOREIGN),
];

#[tokio::test]
async fn a_modified_state_is_refused() {
    let cluster = cluster().await;
    let node = cluster.node();
    for (what, change, why) in STATES {
        let (mut exchange, good) = prepared(&node).await;
        let untouched = exchange.clone();
        change(&mut exchange);
        let last = good.with_proof(&good.proof);
        expect(
            what,
            ask(&node, &last, &exchange).await,
            Reason::ScramBadState,
            "other-error",
            why,
        );
        // Who cannot bring it whole does not end it for whom it belongs to.
        identity(ask(&node, &last, &untouched).await);
    }
    let (_, good) = prepared(&node).await;
    let without_state = ask(&node, &good.with_proof(&good.proof), b"").await;
    expect(
        "no state",
        without_state,
        Reason::ScramBadState,
        "other-error",
        BAD_FLAG,
    );
}

/// What happened between the steps, and why the state is refused.
type CrossedRow = (&'static str, fn(&InMemoryCluster), &'static str);

const CROSSED: &[CrossedRow] = &[
    ("late", |cluster| cluster.clock.advance(Duration::from_secs(31)), LATE),
    (
        "the user was changed",
        |cluster| cluster.change("user", |user| user.revision = 5),
        "the user has changed since the exchange began",
    ),
    (
        "the key was forgotten",
        |cluster| *cluster.keys.lock() = keys(5),
        UNKNOWN_KEY,
    ),
    (
        "the keys were drawn anew",
        |cluster| *cluster.keys.lock() = other_keys(),
        FOREIGN,
    ),
];

/// What another cluster has under the same id.
fn other_keys() -> Option<Arc<SharedKeys>> {
    let mut shared = SharedKeys::clone(keys(1)?.as_ref());
    shared.sealing.first_mut()?.key = ClusterKey::new([99; 32]);
    Some(Arc::new(shared))
}

#[tokio::test]
async fn a_state_is_refused_after_changes_of_user_or_keys() {
    for (what, happens, why) in CROSSED {
        let cluster = cluster().await;
        let node = cluster.node();
        let (exchange, good) = prepared(&node).await;
        happens(&cluster);
        let answer = ask(&node, &good.with_proof(&good.proof), &exchange).await;
        expect(what, answer, Reason::ScramBadState, "other-error", why);
    }
}

#[tokio::test]
async fn a_state_is_valid_only_where_the_exchange_began() {
    let cluster = cluster().await;
    let node = cluster.node();
    let elsewhere = "the exchange began on another listener or chain";
    let (exchange, good) = prepared(&node).await;
    let last = good.with_proof(&good.proof);
    let credentials = |listener: &str, method: &str| Credentials {
        listener: listener.to_owned(),
        auth_method: method.to_owned(),
        auth_data: last.clone(),
        exchange: exchange.clone(),
        ..Credentials::default()
    };
    let on = |listener| credentials(listener, METHOD);
    let bad = |what, answer, why| expect(what, answer, Reason::ScramBadState, "other-error", why);

    bad("listener", node.authenticate(&on("ssl:default")).await, elsewhere);
    bad("no listener", node.authenticate(&on("")).await, elsewhere);
    let other_chain = cluster.node_of("tcp:default", "scram", json!({}));
    bad("chain", other_chain.authenticate(&on("tcp:default")).await, elsewhere);
    let other_settings = cluster.node_with("scram", json!({"iteration_count": 5000}));
    let why = "the authenticator's settings have changed since the exchange began";
    bad("settings", other_settings.authenticate(&on("tcp:default")).await, why);
    let why = "the exchange began with another mechanism";
    let answer = node.authenticate(&credentials("tcp:default", "SCRAM-SHA-512")).await;
    bad("mechanism", answer, why);
    for method in ["SCRAM-SHA-256-PLUS", "SCRAM-SHA-1", "scram-sha-256", ""] {
        let answer = node.authenticate(&credentials("tcp:default", method)).await;
        assert_eq!(answer, Ok(Verdict::ignore(Reason::MethodMismatch)), "{method}");
    }
    let other = cluster.node_with("other", json!({}));
    let Ok(Verdict::Ignore(finding)) = other.authenticate(&on("tcp:default")).await else {
        panic!("not passed on");
    };
    assert_eq!(finding.reason, Reason::MethodMismatch);
    // None of them has ended it.
    identity(node.authenticate(&on("tcp:default")).await);
    let replayed = node.authenticate(&on("tcp:default")).await.unwrap_err();
    assert_eq!(replayed.detail, "the exchange is already completed");
}
