//! Crashes, partitions, bad disks and restores.

pub(crate) mod accidents;
pub(crate) mod blocked_log;
pub(crate) mod catch_up;
pub(crate) mod disk_faults;
pub(crate) mod full_disk;
pub(crate) mod journal_faults;
pub(crate) mod lost_leader;
pub(crate) mod partition;
pub(crate) mod recovery;
pub(crate) mod restored_revisions;
pub(crate) mod shutdown;
pub(crate) mod snapshot_installs;
pub(crate) mod state_rebuild;
