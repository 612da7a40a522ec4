//! Tests of the errors and the caller of calls to other nodes.

use std::collections::HashMap;
use std::time::Duration;

use portcullis_client::pb::peer::v1::{Caller, ReportRequest};
use tonic::Status;

use super::{PeerError, PeerNode, Peers, error_of};

fn node(address: &str) -> PeerNode {
    PeerNode {
        id: 2,
        address: address.to_owned(),
        incarnation: 7,
        keys: Vec::new(),
    }
}

fn peers() -> Peers {
    let tls = crate::net::PeerTls::open(tempfile::tempdir().unwrap().path(), &Default::default());
    Peers::new(Caller::default(), tls.unwrap().into(), HashMap::new())
}

async fn report(address: &str, timeout: Duration) -> Result<(), PeerError> {
    peers().report(&node(address), ReportRequest::default(), timeout).await
}

#[test]
fn errors_tell_broken_connections_from_refusals_and_timeouts() {
    let error = |status| error_of(&node("127.0.0.1:1"), &status);
    let broken = Status::from_error(Box::new(tonic::ConnectError("x".into())));
    assert!(matches!(error(broken), PeerError::Unreachable { id: 2, .. }));
    for status in [Status::deadline_exceeded("x"), Status::cancelled("x")] {
        assert_eq!(error(status), PeerError::Timeout { id: 2 });
    }
    for status in [Status::permission_denied("x"), Status::failed_precondition("x")] {
        assert!(matches!(error(status), PeerError::Refused { .. }));
    }
    for status in [Status::unavailable("x"), Status::internal("x")] {
        assert_eq!(error(status), PeerError::Failed { id: 2, why: "x".into() });
    }
}

#[tokio::test]
async fn a_node_that_does_not_listen_is_unreachable() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    drop(listener);
    let error = report(&address, Duration::from_secs(5)).await;
    let Err(PeerError::Unreachable { id: 2, why, .. }) = error else {
        panic!("{error:?}")
    };
    assert!(why.contains("refused"), "{why}");
}

#[tokio::test]
async fn a_node_that_accepts_a_connection_and_does_not_answer_times_out() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let error = report(&address, Duration::from_millis(50)).await;
    assert_eq!(error, Err(PeerError::Timeout { id: 2 }));
}

#[tokio::test]
async fn an_invalid_address_is_named_in_the_error() {
    let error = report("not an address", Duration::from_secs(1)).await;
    let error = error.unwrap_err().to_string();
    assert!(error.contains("not an address"), "{error}");
}

#[test]
fn calls_name_the_cluster_that_the_node_joined_last() {
    let peers = peers();
    peers.clone().set_cluster_id("c");
    let caller = peers.caller(&node("x")).unwrap();
    assert_eq!((caller.cluster_id.as_str(), caller.to_incarnation), ("c", 7));
}
