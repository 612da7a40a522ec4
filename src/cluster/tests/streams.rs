//! The stream of entries, between real peer ports.

use bytes::Bytes;

use super::{PATIENCE, formed, until_ok};
use crate::wire::{AppendStream as _, PeerNode, Transport as _};

/// A heartbeat of node 1 from before the first election, which a node answers with its higher vote.
const OUTDATED_HEARTBEAT: Bytes = Bytes::from_static(&[1, 0, 1, 1, 0, 0, 0]);

#[tokio::test(flavor = "multi_thread")]
async fn each_message_of_a_stream_is_checked_on_both_sides() {
    let nodes = formed(2).await;
    let peers = &nodes[0].cluster.inner.peers;
    let second = nodes[0].raft.member(2).unwrap().peer_node(2);
    let wiped = PeerNode {
        incarnation: second.incarnation ^ 1,
        ..second.clone()
    };
    for (to, payload, is_answered) in [
        (&second, OUTDATED_HEARTBEAT, true),
        (&second, "nonsense".into(), false),
        (&wiped, OUTDATED_HEARTBEAT, false),
    ] {
        let mut stream = until_ok(async || peers.open_stream(to).await).await;
        stream.send(payload).unwrap();
        let response = tokio::time::timeout(PATIENCE, stream.response()).await.unwrap();
        assert_eq!(response.is_ok(), is_answered, "{response:?}");
    }

    let mut stream = until_ok(async || peers.open_stream(&second).await).await;
    let tls = peers.tls();
    tls.begin_rotation().unwrap();
    tls.switch_to(tls.wanted().unwrap()).unwrap();
    let refused = stream.send(OUTDATED_HEARTBEAT).unwrap_err();
    assert!(refused.to_string().contains("key has changed"), "{refused}");
}
