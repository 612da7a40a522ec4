//! Lets a centre tell a restarted machine from a copy of its data folder, although both have the same cluster id.
//!
//! A site draws an id for each *run*, and names the runs before it with the revisions at which they have ended. So a run takes the
//! place of an earlier one, unless that has gone on beyond its end. Two runs with the same predecessor are two machines.

use serde::{Deserialize, Serialize};

use crate::handle::Store;
use crate::state::key;

pub const MAX_EARLIER_RUNS: usize = 8;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteRun {
    pub id: u32,
    /// The last revision of [`super::Following`] in this run.
    pub revision: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteRuns {
    pub present: u32,
    /// The newest one comes first.
    pub earlier: Vec<SiteRun>,
}

impl Store {
    /// `None` before the first run.
    pub fn site_runs(&self) -> Option<SiteRuns> {
        self.get(&[key::SITE_RUNS])
    }
}
