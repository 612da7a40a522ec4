//! Tests of the connection limits.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, advance, timeout};

use super::{Activity, ConnectionLimits, ConnectionPermit, Connections, LimitedConnections, MIN_IDLE};
use crate::net::PeerRank;

const PORT: ConnectionLimits = ConnectionLimits {
    total: 100,
    per_address: 100,
    is_reserved: false,
};

fn connect(connections: &Connections, limits: ConnectionLimits, peer: &str) -> Option<ConnectionPermit> {
    connections.admit("api", &limits, peer.parse().unwrap())
}

#[test]
fn one_address_cannot_use_up_a_port() {
    let connections = Connections::up_to(100);
    let limits = ConnectionLimits { per_address: 2, ..PORT };
    let first = connect(&connections, limits, "2001:db8::1");
    let second = connect(&connections, limits, "2001:db8::2");
    assert!(first.is_some() && second.is_some());
    // The same /64 prefix.
    assert!(connect(&connections, limits, "2001:db8::ffff:3").is_none());
    let others = ["2001:db8:0:1::1", "192.0.2.1"].map(|peer| connect(&connections, limits, peer));
    assert!(others.iter().all(Option::is_some));
    assert_eq!(connections.open(), [("api", 4)]);
    assert_eq!(connections.limited(), [met_once("address")]);
    drop(first);
    assert!(connect(&connections, limits, "2001:db8::3").is_some());
}

#[test]
fn a_full_port_accepts_no_further_connection() {
    let connections = Connections::up_to(100);
    let limits = ConnectionLimits { total: 1, ..PORT };
    let _open = connect(&connections, limits, "192.0.2.1");
    assert!(connect(&connections, limits, "192.0.2.2").is_none());
    assert_eq!(connections.limited(), [met_once("port")]);
}

#[tokio::test(start_paused = true)]
async fn on_a_full_node_a_new_connection_replaces_the_newest_idle_one() {
    let connections = Connections::up_to(3);
    let [old, idle, busy] = ["192.0.2.1", "192.0.2.2", "192.0.2.3"].map(|peer| {
        let admitted = connect(&connections, PORT, peer);
        admitted.unwrap()
    });
    let _request = busy.activity.begin();
    // Their first requests may be on the way.
    assert!(connect(&connections, PORT, "192.0.2.4").is_none());
    advance(MIN_IDLE).await;
    let new = connect(&connections, PORT, "192.0.2.4").unwrap();
    let is_closed = [&old, &idle, &busy, &new].map(|one| one.closed.is_cancelled());
    assert_eq!(is_closed, [false, true, false, false]);
    assert_eq!(connections.open(), [("api", 3)]);
    // Its place is already taken when it ends.
    drop(idle);
    assert_eq!(connections.open(), [("api", 3)]);
}

#[test]
fn a_full_node_without_idle_connections_accepts_none() {
    let connections = Connections::up_to(1);
    let busy = connect(&connections, PORT, "192.0.2.1").unwrap();
    let _request = busy.activity.begin();
    assert!(connect(&connections, PORT, "192.0.2.2").is_none());
    assert_eq!(connections.limited(), [met_once("files")]);
}

#[test]
fn on_a_full_port_for_nodes_a_new_connection_replaces_the_oldest_without_a_request() {
    let connections = Connections::up_to(100);
    let limits = ConnectionLimits {
        total: 3,
        is_reserved: true,
        ..PORT
    };
    let [node, old, new] = ["192.0.2.1", "192.0.2.2", "192.0.2.2"].map(|peer| {
        let admitted = connect(&connections, limits, peer);
        admitted.unwrap()
    });
    drop(node.activity.begin());
    let _next = connect(&connections, limits, "192.0.2.3").unwrap();
    let is_closed = [&node, &old, &new].map(|one| one.closed.is_cancelled());
    assert_eq!(is_closed, [false, true, false]);
    assert_eq!(connections.open(), [("api", 3)]);
}

#[test]
fn voters_come_first_on_a_full_port_and_behind_one_gateway() {
    for (total, per_address) in [(2, 100), (100, 2)] {
        let connections = Connections::up_to(100);
        let limits = ConnectionLimits {
            total,
            per_address,
            is_reserved: true,
        };
        let member = |rank| {
            let admitted = connect(&connections, limits, "192.0.2.1")?;
            drop(admitted.activity.begin());
            crate::net::ConnectionTrust(Arc::clone(&admitted.activity)).set(rank);
            Some(admitted)
        };
        let [voter, learner, next] =
            [PeerRank::Voter, PeerRank::Learner, PeerRank::Voter].map(|rank| member(rank).unwrap());
        assert_eq!(
            [&voter, &learner, &next].map(|one| one.closed.is_cancelled()),
            [false, true, false]
        );
        assert!(member(PeerRank::Learner).is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn connections_of_other_nodes_are_neither_refused_nor_closed_for_clients() {
    let connections = Connections::up_to(1);
    let reserved = ConnectionLimits {
        is_reserved: true,
        ..PORT
    };
    let client = connect(&connections, PORT, "192.0.2.1").unwrap();
    let node = connections
        .admit("peer", &reserved, "192.0.2.2".parse().unwrap())
        .unwrap();
    advance(MIN_IDLE).await;
    let _next = connect(&connections, PORT, "192.0.2.3").unwrap();
    assert!(client.closed.is_cancelled() && !node.closed.is_cancelled());
}

#[tokio::test(start_paused = true)]
async fn a_connection_is_idle_from_the_end_of_its_last_request() {
    let activity = Arc::new(Activity::default());
    let opened = Instant::now();
    assert!(activity.is_unused());
    let request = activity.begin();
    let limit = Duration::from_secs(10);
    assert!(timeout(limit * 10, activity.idle_for(limit)).await.is_err());
    drop(request);
    assert!(!activity.is_unused());
    activity.idle_for(limit).await;
    assert_eq!(opened.elapsed().as_secs(), 110);
}

fn met_once(limit: &'static str) -> LimitedConnections {
    LimitedConnections {
        port: "api",
        limit,
        count: 1,
    }
}
