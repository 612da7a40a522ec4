//! The line from a site to its centre. Like a NAT, it carries only the connections that the site opens.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;

use crate::Cluster;
use crate::line::{Line, NetworkPath};
use crate::proxy::{Fault, Proxy};

/// One relay for each node of the centre. All share the capacity.
#[derive(Debug)]
pub struct SiteLine {
    relays: Vec<Proxy>,
    up: Arc<Line>,
    down: Arc<Line>,
}

impl SiteLine {
    /// A line that limits nothing.
    pub async fn open(centre: &Cluster) -> Result<Self> {
        Self::open_slow(centre, Duration::ZERO, u32::MAX).await
    }

    pub async fn open_slow(centre: &Cluster, round_trip: Duration, bytes_per_second: u32) -> Result<Self> {
        let mut line = Self {
            relays: Vec::new(),
            up: Line::new(bytes_per_second),
            down: Line::new(bytes_per_second),
        };
        let path = |direction: &Arc<Line>| NetworkPath {
            delay: round_trip / 2,
            lines: vec![Arc::clone(direction)],
        };
        for id in centre.ids() {
            let relay = Proxy::open(centre.node(id)?.api).await?;
            relay.set_paths(path(&line.up), path(&line.down));
            line.relays.push(relay);
        }
        Ok(line)
    }

    /// The addresses that the site follows.
    pub fn endpoints(&self) -> Vec<String> {
        let url = |relay: &Proxy| format!("http://{}", relay.address());
        self.relays.iter().map(url).collect()
    }

    pub fn set(&self, fault: Fault) {
        for relay in &self.relays {
            relay.set(fault);
        }
    }

    /// Leads all new connections to the first node of another cluster.
    pub fn lead_to(&self, centre: &Cluster) -> Result<()> {
        let api = centre.node(centre.ids().first().copied().unwrap_or(1))?.api;
        for relay in &self.relays {
            relay.retarget(api);
        }
        Ok(())
    }

    /// The bytes of both directions, without the headers of TCP and IP.
    pub fn bytes(&self) -> u64 {
        self.up.bytes() + self.down.bytes()
    }
}
