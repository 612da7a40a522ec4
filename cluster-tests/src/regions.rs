//! Places the nodes of a cluster in regions, and puts some of them behind thin lines.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;

use crate::cluster::Cluster;
use crate::line::{Line, NetworkPath};

/// The round trip between two regions.
pub const DISTANCE: Duration = Duration::from_millis(150);

/// Where a node is, and its line.
#[derive(Clone, Debug)]
pub struct Place {
    region: u64,
    pub sent: Arc<Line>,
    pub received: Arc<Line>,
}

impl Place {
    /// A place whose line is no limit.
    pub fn in_region(region: u64) -> Self {
        Self::behind_line(region, u32::MAX)
    }

    pub fn behind_line(region: u64, bytes_per_second: u32) -> Self {
        Self {
            region,
            sent: Line::new(bytes_per_second),
            received: Line::new(bytes_per_second),
        }
    }

    fn path_to(&self, other: &Self) -> NetworkPath {
        let is_near = self.region == other.region;
        NetworkPath {
            delay: if is_near { Duration::ZERO } else { DISTANCE / 2 },
            lines: vec![Arc::clone(&self.sent), Arc::clone(&other.received)],
        }
    }
}

/// Gives the connections between these nodes their distance and their lines.
pub fn place_nodes(cluster: &Cluster, places: &BTreeMap<u64, Place>) -> Result<()> {
    for (from, here) in places {
        for (to, there) in places.iter().filter(|(to, _)| *to != from) {
            let proxy = cluster.proxy(*from, *to)?;
            proxy.set_paths(here.path_to(there), there.path_to(here));
        }
    }
    Ok(())
}
