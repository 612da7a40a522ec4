//! A TCP proxy between two nodes whose faults can be changed at any time.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::Instant;

use crate::line::NetworkPath;

/// Chunks that a delayed connection may hold back.
const HELD_CHUNKS: usize = 256;

/// A network fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Nothing.
    None,
    /// Closes connections, and new ones at once.
    Cut,
    /// Drops what the client sends; the socket stays open.
    DropRequests,
    /// Drops what the server sends; the socket stays open.
    DropReplies,
    /// Drops both directions without closing, as a network partition does.
    Silence,
    /// Delays every chunk.
    Delay(Duration),
    /// Passes this many bytes per second on each connection, and queues the rest.
    Slow(u32),
}

/// Direction of the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Direction {
    Request,
    Reply,
}

impl Fault {
    fn drops(self, direction: Direction) -> bool {
        match self {
            Self::DropRequests => direction == Direction::Request,
            Self::DropReplies => direction == Direction::Reply,
            Self::Silence => true,
            Self::None | Self::Cut | Self::Delay(_) | Self::Slow(_) => false,
        }
    }

    /// When to deliver a chunk, if the one before is delivered at `previous`.
    fn due(self, bytes: usize, previous: Instant) -> Instant {
        let now = Instant::now();
        match self {
            Self::Delay(delay) => now + delay,
            Self::Slow(rate) => now.max(previous) + Duration::from_secs(bytes as u64) / rate,
            _ => now,
        }
    }
}

/// The paths of both directions. They stay when a fault ends.
#[derive(Clone, Debug, Default)]
struct Paths {
    requests: watch::Sender<NetworkPath>,
    replies: watch::Sender<NetworkPath>,
}

/// A proxy from its address to the target.
#[derive(Debug)]
pub struct Proxy {
    address: SocketAddr,
    fault: watch::Sender<Fault>,
    target: watch::Sender<SocketAddr>,
    paths: Paths,
    accepting: JoinHandle<()>,
}

impl Proxy {
    /// Starts a proxy without faults.
    pub async fn open(target: SocketAddr) -> Result<Self> {
        Self::open_at((Ipv4Addr::LOCALHOST, 0).into(), target).await
    }

    /// Like [`Self::open`], at a given address.
    pub async fn open_at(address: SocketAddr, target: SocketAddr) -> Result<Self> {
        let listener = TcpListener::bind(address).await?;
        let address = listener.local_addr()?;
        let (fault, faults) = watch::channel(Fault::None);
        let (target, targets) = watch::channel(target);
        let paths = Paths::default();
        let accepting = tokio::spawn(accept(listener, faults, targets, paths.clone()));
        Ok(Self {
            address,
            fault,
            target,
            paths,
            accepting,
        })
    }

    /// Address to connect to.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sets the fault, also for open connections.
    pub fn set(&self, fault: Fault) {
        self.fault.send_replace(fault);
    }

    /// Sets the paths, also for open connections.
    pub fn set_paths(&self, requests: NetworkPath, replies: NetworkPath) {
        self.paths.requests.send_replace(requests);
        self.paths.replies.send_replace(replies);
    }

    /// Changes the target and closes open connections.
    pub fn retarget(&self, target: SocketAddr) {
        self.target.send_replace(target);
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

/// Runs until the proxy is dropped, which aborts its connections.
async fn accept(
    listener: TcpListener,
    fault: watch::Receiver<Fault>,
    target: watch::Receiver<SocketAddr>,
    paths: Paths,
) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                let Ok((caller, _)) = accepted else { continue };
                if *fault.borrow() != Fault::Cut {
                    connections.spawn(carry(caller, fault.clone(), target.clone(), paths.clone()));
                }
            }
            Some(_) = connections.join_next() => {}
        }
    }
}

/// Forwards one connection until a side closes it or a fault breaks it.
async fn carry(
    caller: TcpStream,
    mut fault: watch::Receiver<Fault>,
    mut target: watch::Receiver<SocketAddr>,
    paths: Paths,
) {
    let address = *target.borrow_and_update();
    let Ok(called) = TcpStream::connect(address).await else {
        return;
    };
    // Nagle's algorithm would delay small frames.
    if caller.set_nodelay(true).is_err() || called.set_nodelay(true).is_err() {
        return;
    }
    let (from_caller, to_caller) = caller.into_split();
    let (from_called, to_called) = called.into_split();
    let requests = pump(
        Direction::Request,
        from_caller,
        to_called,
        fault.clone(),
        &paths.requests,
    );
    let replies = pump(Direction::Reply, from_called, to_caller, fault.clone(), &paths.replies);
    tokio::select! {
        () = requests => {}
        () = replies => {}
        _ = fault.wait_for(|fault| *fault == Fault::Cut) => {}
        _ = target.changed() => {}
    }
}

async fn pump(
    direction: Direction,
    from: OwnedReadHalf,
    to: OwnedWriteHalf,
    fault: watch::Receiver<Fault>,
    path: &watch::Sender<NetworkPath>,
) {
    let (queue, held) = mpsc::channel(HELD_CHUNKS);
    tokio::join!(receive(direction, from, queue, fault, path), deliver(held, to));
}

async fn receive(
    direction: Direction,
    mut from: OwnedReadHalf,
    queue: mpsc::Sender<(Instant, Bytes)>,
    mut fault: watch::Receiver<Fault>,
    path: &watch::Sender<NetworkPath>,
) {
    let mut buffer = vec![0; 64 << 10];
    let (mut lost, mut due) = (false, Instant::now());
    loop {
        buffer.resize(path.borrow().chunk_bytes(), 0);
        tokio::select! {
            changed = fault.changed() => {
                // Data is missing: the connection must be replaced when the fault ends.
                if changed.is_err() || (lost && !fault.borrow().drops(direction)) {
                    return;
                }
            }
            read = from.read(&mut buffer) => {
                let Ok(count @ 1..) = read else { return };
                let Some(chunk) = buffer.get(..count) else { return };
                let path = path.borrow().clone();
                path.pass(count).await;
                let fault = *fault.borrow();
                due = fault.due(count, due);
                if fault.drops(direction) {
                    lost = true;
                } else if queue.send((due + path.delay, Bytes::copy_from_slice(chunk))).await.is_err() {
                    return;
                }
            }
        }
    }
}

async fn deliver(mut held: mpsc::Receiver<(Instant, Bytes)>, mut to: OwnedWriteHalf) {
    while let Some((due, chunk)) = held.recv().await {
        tokio::time::sleep_until(due).await;
        if to.write_all(&chunk).await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wait_at_most;

    const SOON: Duration = Duration::from_secs(5);

    /// A proxy to an echo server.
    async fn proxy_to_an_echo() -> Result<Proxy> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let proxy = Proxy::open(listener.local_addr()?).await?;
        tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                let (mut from, mut to) = stream.into_split();
                connections.spawn(async move { tokio::io::copy(&mut from, &mut to).await });
            }
        });
        Ok(proxy)
    }

    /// Sends a byte and reads the echo. `None` if the connection ended.
    async fn ask(stream: &mut TcpStream) -> Result<Option<u8>> {
        stream.write_all(b"x").await?;
        let mut response = [0];
        Ok((stream.read(&mut response).await? == 1).then_some(response[0]))
    }

    async fn works(proxy: &Proxy) -> Result<Option<()>> {
        let mut stream = TcpStream::connect(proxy.address()).await?;
        Ok(ask(&mut stream).await?.map(|_| ()))
    }

    #[tokio::test]
    async fn a_cut_proxy_ends_its_connections_and_a_healed_one_works() -> Result<()> {
        let proxy = proxy_to_an_echo().await?;
        let mut open = TcpStream::connect(proxy.address()).await?;
        assert_eq!(ask(&mut open).await?, Some(b'x'));
        proxy.set(Fault::Cut);
        assert_ne!(
            open.read(&mut [0]).await.ok(),
            Some(1),
            "an open connection was not closed"
        );
        assert!(
            works(&proxy).await.ok().flatten().is_none(),
            "a new connection was accepted"
        );
        proxy.set(Fault::None);
        wait_at_most("the proxy to forward data", SOON, async || works(&proxy).await).await
    }

    #[tokio::test]
    async fn a_silent_proxy_swallows_and_is_replaced_when_healed() -> Result<()> {
        for fault in [Fault::Silence, Fault::DropRequests, Fault::DropReplies] {
            let proxy = proxy_to_an_echo().await?;
            let mut open = TcpStream::connect(proxy.address()).await?;
            assert_eq!(ask(&mut open).await?, Some(b'x'));
            proxy.set(fault);
            let response = tokio::time::timeout(Duration::from_millis(100), ask(&mut open)).await;
            assert!(response.is_err(), "{response:?} was forwarded despite {fault:?}");
            proxy.set(Fault::None);
            assert_ne!(
                open.read(&mut [0]).await.ok(),
                Some(1),
                "a connection with missing data stayed open"
            );
            wait_at_most("the proxy to forward data", SOON, async || works(&proxy).await).await?;
        }
        Ok(())
    }

    #[tokio::test]
    async fn a_delayed_proxy_is_late_both_ways_and_keeps_the_order() -> Result<()> {
        let proxy = proxy_to_an_echo().await?;
        let delay = Duration::from_millis(40);
        proxy.set(Fault::Delay(delay));
        let mut open = TcpStream::connect(proxy.address()).await?;
        let started = Instant::now();
        open.write_all(b"abc").await?;
        let mut response = [0; 3];
        open.read_exact(&mut response).await?;
        assert_eq!(&response, b"abc");
        assert!(started.elapsed() >= 2 * delay);
        Ok(())
    }
}
