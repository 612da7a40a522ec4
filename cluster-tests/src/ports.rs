//! Free loopback ports below the ephemeral range. Lock files keep test processes apart.

use std::env;
use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};

use anyhow::{Context as _, Result, bail};

const FIRST: u16 = 20_000;
/// Large enough for `dev`, which uses four ports in every ten.
const BLOCK: u16 = 64;
const BLOCKS: u16 = 190;

/// A range of ports that no other test process uses while this value exists.
#[derive(Debug)]
pub struct PortBlock {
    first: u16,
    next: u16,
    _lock: File,
}

impl PortBlock {
    /// Starts at a random block, so that parallel processes rarely compete.
    pub fn reserve() -> Result<Self> {
        let folder = env::temp_dir().join("portcullis-test-ports");
        fs::create_dir_all(&folder)?;
        let (seed, _) = uuid::Uuid::new_v4().as_u64_pair();
        let start = u16::try_from(seed % u64::from(BLOCKS))?;
        for step in 0..BLOCKS {
            let number = (start + step) % BLOCKS;
            let path = folder.join(format!("{number}.lock"));
            let lock = File::options().create(true).truncate(false).write(true).open(path)?;
            let first = FIRST + number * BLOCK;
            if lock.try_lock().is_ok() && (first..first + BLOCK).all(is_free) {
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
