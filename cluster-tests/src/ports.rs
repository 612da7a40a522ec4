//! Free loopback ports below the ephemeral range. One further port for each block keeps the test processes of all users apart.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};

use anyhow::{Context as _, Result, bail};

const FIRST: u16 = 20_000;
/// Large enough for `dev`, which uses four ports in every ten.
const BLOCK: u16 = 64;
const BLOCKS: u16 = 190;
/// The owner of a block binds one UDP port, from this one on.
const FIRST_LOCK: u16 = FIRST - BLOCKS;

/// A range of ports that no other test process uses while this value exists.
#[derive(Debug)]
pub struct PortBlock {
    first: u16,
    next: u16,
    _lock: UdpSocket,
}

impl PortBlock {
    /// Starts at a random block, so that parallel processes rarely compete.
    pub fn reserve() -> Result<Self> {
        let (seed, _) = uuid::Uuid::new_v4().as_u64_pair();
        let start = u16::try_from(seed % u64::from(BLOCKS))?;
        for step in 0..BLOCKS {
            let number = (start + step) % BLOCKS;
            let Ok(lock) = UdpSocket::bind(loopback(FIRST_LOCK + number)) else {
                continue;
            };
            let first = FIRST + number * BLOCK;
            if (first..first + BLOCK).all(is_free) {
                return Ok(Self {
                    first,
                    next: first,
                    _lock: lock,
                });
            }
        }
        bail!("every block of ports from {FIRST} is taken")
    }

    /// Takes the next free port.
    pub fn take(&mut self) -> Result<SocketAddr> {
        let port = self.next;
        if port >= self.first + BLOCK {
            bail!("the block of {BLOCK} ports is used up");
        }
        self.next = port.checked_add(1).context("port numbers end here")?;
        Ok(loopback(port))
    }

    /// First port of the range, for programs that choose the following ports themselves.
    pub fn first(&self) -> u16 {
        self.first
    }
}

fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, port))
}

fn is_free(port: u16) -> bool {
    TcpListener::bind(loopback(port)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_blocks_share_no_port() -> Result<()> {
        let (mut one, mut other) = (PortBlock::reserve()?, PortBlock::reserve()?);
        let mut taken = std::collections::BTreeSet::new();
        for _ in 0..BLOCK {
            taken.extend([one.take()?.port(), other.take()?.port()]);
        }
        assert_eq!(taken.len(), 2 * usize::from(BLOCK));
        assert!(one.take().is_err(), "a block has no end");
        Ok(())
    }
}
