//! Who may use the peer port, and how keys and addresses of nodes change.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use cluster_tests::authority::Authority;
use cluster_tests::calls::{all_log_in, join_token, list_nodes, wait_for_voters};
use cluster_tests::load::Load;
use cluster_tests::other_version::{peer_node, peers_as};
use cluster_tests::ports::PortBlock;
use cluster_tests::{Cluster, Options, TIMEOUT, node_binary, wait_for};
use portcullis::wire::pb::peer::v1::{JoinRequest, ReadIndex, leader_request, node_request};
use portcullis::wire::{PeerError, PeerNode, Peers, Transport as _};

use crate::command_line::cli::{ask, succeed};

/// How many of the five calls for members are refused.
async fn refused_calls(peers: &Peers, to: &PeerNode) -> usize {
    let errors = [
        peers.send(to, 0, Bytes::new(), TIMEOUT).await.err(),
        peers
            .send_snapshot(to, Bytes::new(), tokio::sync::mpsc::channel(1).1, TIMEOUT)
            .await
            .err(),
        peers
            .forward(to, leader_request::Request::ReadIndex(ReadIndex {}), TIMEOUT)
            .await
            .err(),
        peers
            .execute(to, node_request::Request::ReadCaches(Default::default()), TIMEOUT)
            .await
            .err(),
        peers.report(to, Default::default(), TIMEOUT).await.err(),
    ];
    errors
        .iter()
        .filter(|error| matches!(error, Some(PeerError::Refused { .. })))
        .count()
}

/// Waits, because a node can close the connection of a stranger during a call.
async fn require_refused(peers: &Peers, to: &PeerNode) -> Result<()> {
    wait_for("all calls to be refused", async || {
        Ok((refused_calls(peers, to).await == 5).then_some(()))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_members_with_their_own_key_may_call() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 3).await?;
    let (first, empty, identity) = (
        peer_node(&cluster, 1)?,
        tempfile::tempdir()?,
        cluster.node(3)?.data_dir().join("identity"),
    );
    let (member, stranger) = (
        peers_as(&cluster, 3, &identity).await?,
        peers_as(&cluster, 3, empty.path()).await?,
    );
    assert_eq!(refused_calls(&member, &first).await, 0);
    require_refused(&stranger, &first).await?;
    require_refused(&peers_as(&cluster, 2, &identity).await?, &first).await?;
    for (bytes, expected) in [(0, "is wrong"), (32, "is wrong"), (5000, "too large")] {
        let request = |_| JoinRequest {
            stays_learner: false,
            newest_version: 1,
            proof: vec![0; bytes].into(),
            ..Default::default()
        };
        let error = stranger.join(&first.address, request, TIMEOUT).await.unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    for scheme in ["http", "https"] {
        let without_certificate = reqwest::Client::builder()
            .http2_prior_knowledge()
            .tls_danger_accept_invalid_certs(true)
            .build()?;
        assert!(
            without_certificate
                .post(format!("{scheme}://{}/", first.address))
                .send()
                .await
                .is_err()
        );
    }
    let impostor = PeerNode {
        address: cluster.node(2)?.peer.to_string(),
        ..first.clone()
    };
    let error = member.report(&impostor, Default::default(), TIMEOUT).await.unwrap_err();
    assert!(error.to_string().contains("unknown key"), "{error}");

    assert_eq!(refused_calls(&member, &first).await, 0);
    succeed(&cluster, &["cluster", "remove", "3"]).await?;
    require_refused(&member, &first).await?;

    // A token admits one node. That node gets an id that was never used.
    let token = join_token(&cluster.client(2).await?).await?;
    cluster.start_empty_node(4, &token).await?;
    cluster.node_ready(4).await?;
    cluster.start_empty_node(5, &token).await?;
    cluster.wait_for_log(5, "wrong, expired or used").await?;
    let nodes = list_nodes(&cluster.client(4).await?).await?.nodes;
    assert_eq!(nodes.iter().map(|node| node.id).collect::<Vec<_>>(), [1, 2, 4]);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_and_addresses_change_while_the_cluster_works() -> Result<()> {
    let mut cluster = Options::as_shipped(node_binary!(), 3).start().await?;
    let (old_key, first) = (
        peers_as(&cluster, 3, &cluster.node(3)?.data_dir().join("identity")).await?,
        peer_node(&cluster, 1)?,
    );
    let load = Load::start(&cluster, 1, Duration::from_millis(50))?;
    for id in ["1", "2", "3"] {
        wait_for("a rotation", async || {
            succeed(&cluster, &["cluster", "rotate-identity", id]).await.map(Some)
        })
        .await?;
    }
    let (acknowledged, admin) = (load.finish().await?, cluster.client(1).await?);
    cluster.agree().await?;
    all_log_in(&admin, &acknowledged).await?;
    assert_ne!(peer_node(&cluster, 1)?, first);
    require_refused(&old_key, &peer_node(&cluster, 1)?).await?;

    // A node keeps its key while a member is down, and changes it when that member is back, here at another address.
    cluster.node_mut(3)?.kill().await?;
    let before = peer_node(&cluster, 1)?;
    wait_for("the missing member to be named", async || {
        let output = format!("{:?}", ask(&cluster, 1, &["cluster", "rotate-identity"], "").await?);
        ensure!(output.contains("node 3 does not know"), "{output}");
        Ok(Some(()))
    })
    .await?;
    assert_eq!(peer_node(&cluster, 1)?, before);
    let mut ports = PortBlock::reserve()?;
    let address = ports.take()?.to_string();
    cluster
        .node_mut(3)?
        .set_environment("PORTCULLIS__PEER__LISTEN", address.as_ref());
    cluster.start_all()?;
    cluster.ready().await?;
    wait_for("the new key", async || {
        Ok((peer_node(&cluster, 1)? != before).then_some(()))
    })
    .await?;
    wait_for_voters(&admin, &[1, 2, 3]).await?;
    assert_eq!(list_nodes(&admin).await?.nodes[2].peer_address, address);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_of_an_own_authority_are_required_and_renewed() -> Result<()> {
    let (authority, folder) = (Authority::new("nodes")?, tempfile::tempdir()?);
    let (mut cluster, ca) = (
        Options::new(node_binary!(), 2).prepare().await?,
        folder.path().join("ca.pem"),
    );
    fs::write(&ca, &authority.certificate)?;
    for id in cluster.ids() {
        let (cert, key) = authority.local_server()?.write(folder.path(), &id.to_string())?;
        for (name, file) in [("CERT", &cert), ("KEY", &key), ("CA", &ca)] {
            cluster
                .node_mut(id)?
                .set_environment(&format!("PORTCULLIS__PEER__TLS__{name}"), file);
        }
    }
    cluster.start_all()?;
    cluster.initialize().await?;
    cluster.ready().await?;
    let (empty, first) = (tempfile::tempdir()?, peer_node(&cluster, 1)?);
    let self_signed = peers_as(&cluster, 2, empty.path())
        .await?
        .report(&first, Default::default(), TIMEOUT)
        .await;
    assert!(
        !matches!(self_signed, Ok(()) | Err(PeerError::Refused { .. })),
        "the handshake must fail: {self_signed:?}"
    );

    for (issuer, logged, is_kept) in [
        (&Authority::new("other")?, "UnknownIssuer", true),
        (&authority, "node certificate changed", false),
    ] {
        issuer.local_server()?.write(folder.path(), "1")?;
        cluster.node(1)?.reload()?;
        cluster.wait_for_log(1, logged).await?;
        assert_eq!(peer_node(&cluster, 1)? == first, is_kept);
    }
    succeed(&cluster, &["rules", "set", "--no-rules"]).await?;
    cluster.passed()
}
