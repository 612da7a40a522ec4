//! The status of each node: what it reports, and the verdict on it.

pub(crate) mod fresh_reports;
pub(crate) mod links;
pub(crate) mod obstacles;
pub(crate) mod own_report;
pub(crate) mod readiness;
pub(crate) mod reports;
pub(crate) mod verdict;
pub(crate) mod voter_count;
