//! The plugin with `https` nodes. It shares OpenSSL with the TLS listeners of Mosquitto.

use std::fs;
use std::net::SocketAddr;

use anyhow::{Context as _, Result};
use cluster_tests::authority::Authority;
use cluster_tests::mqtt::Connect;
use cluster_tests::servers::Mosquitto;
use cluster_tests::{TIMEOUT, wait_for};
use tokio::io::{AsyncReadExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use super::fleets::plugin_lines;
use super::setup::{ADA, AdapterTest};
use super::transports::TlsListener;

/// How a node fails in the TLS handshake.
#[derive(Clone, Copy, Debug)]
enum Failure {
    Freezes,
    Closes,
    HasAnotherAuthority,
}

/// Starts a stand-in for such a node. The receiver changes whenever the plugin has given up a connection to it.
async fn start_failing_node(failure: Failure) -> Result<(SocketAddr, watch::Receiver<()>)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let acceptor = Authority::new("another")?.acceptor("localhost", None)?;
    let (failed, failures) = watch::channel(());
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            match failure {
                Failure::Freezes => drop(stream.read_to_end(&mut Vec::new()).await),
                Failure::Closes => drop(stream),
                Failure::HasAnotherAuthority => drop(acceptor.accept(stream).await),
            }
            failed.send_replace(());
        }
    });
    Ok((address, failures))
}

/// Mosquitto up to 2.0.18 takes an error that libcurl has left in OpenSSL's queue for the error of its next read.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failing_https_node_disconnects_no_tls_client() -> Result<()> {
    let mut test = AdapterTest::start().await?;
    for failure in [Failure::Freezes, Failure::Closes, Failure::HasAnotherAuthority] {
        let (node, mut failures) = start_failing_node(failure).await?;
        let listener = TlsListener::prepare(&mut test, "")?;
        let urls = format!("https://localhost:{}\nplugin_opt_api_key", node.port());
        let plugin = plugin_lines(&test)?.replace("\nplugin_opt_api_key", &urls);
        let ca = format!("plugin_opt_ca_file {}/clients.pem\n", test.folder.path().display());
        let broker = Mosquitto::start(&[&plugin, &ca, listener.lines.as_str()].concat()).await?;
        let stream = listener.connect(&listener.authority.client(ADA.0)?).await?;
        let mut client = Connect::new(ADA.0, ADA.1).send_on(stream).await?;
        assert_eq!(client.reason_code().await?, Some(0));

        // After each piece of this PUBLISH, Mosquitto tries to read more, and must find that there is nothing yet.
        for piece in [&b"\x30\x0d"[..], b"\0\x0bdevices", b"/ada"] {
            failures.mark_unchanged();
            // The plugin stops its polls when its only client is gone.
            let failed = timeout(TIMEOUT, failures.changed()).await;
            failed.with_context(|| format!("{failure:?}: {}", broker.log()))??;
            client.send_bytes(piece).await?;
        }
        let result = client.ping().await;
        assert!(result.is_ok(), "{failure:?}: {}", broker.log());
        broker.stop().await?;
    }
    test.passed()
}

/// Starts a proxy with TLS in front of a node. A new acceptor closes all connections, as a restart of the node does.
async fn start_tls_proxy(node: SocketAddr, mut acceptors: watch::Receiver<TlsAcceptor>) -> Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    tokio::spawn(async move {
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                Ok((stream, _)) = listener.accept() => {
                    let handshake = acceptors.borrow().accept(stream);
                    connections.spawn(async move {
                        copy_bidirectional(&mut handshake.await?, &mut TcpStream::connect(node).await?).await
                    });
                }
                Ok(()) = acceptors.changed() => connections.abort_all(),
            }
        }
    });
    Ok(address)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_connections_to_the_nodes_use_a_changed_ca_file() -> Result<()> {
    let test = AdapterTest::start().await?;
    let old = Authority::new("old")?;
    let new = Authority::new("new")?;
    let ca_file = test.folder.path().join("nodes.pem");
    fs::write(&ca_file, &old.certificate)?;
    let (acceptor, acceptors) = watch::channel(old.acceptor("localhost", None)?);
    let proxy = start_tls_proxy(test.node, acceptors).await?;
    let broker = Mosquitto::with_plugin(&[
        &format!("url https://localhost:{}", proxy.port()),
        &format!("api_key {}", test.key),
        &format!("ca_file {}", ca_file.display()),
        "timeout_ms 5000",
        "pause_ms 0",
    ])
    .await?;
    let log_in = async || Connect::new(ADA.0, ADA.1).attempt(broker.address()).await;
    wait_for("a login with the old CA", log_in).await?;

    fs::write(&ca_file, old.certificate.clone() + new.certificate.as_str())?;
    acceptor.send_replace(new.acceptor("localhost", None)?);
    wait_for("a login with the new CA", log_in).await?;

    // The node keeps its TLS sessions. A resumed session would skip the check of its certificate.
    fs::write(&ca_file, &old.certificate)?;
    let refusals = || broker.log().matches("certificate").count();
    let earlier_refusals = refusals();
    wait_for("a refusal of the withdrawn CA", async || {
        acceptor.send_modify(|_| {});
        log_in().await?;
        Ok((refusals() > earlier_refusals).then_some(()))
    })
    .await?;
    broker.stop().await?;
    test.passed()
}
