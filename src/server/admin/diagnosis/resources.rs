//! Checks whether a node has a fast disk, and enough disk space, memory and open files.

use portcullis_client::pb::v1::Finding;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_cluster::NodeReport;

/// The next snapshot may not fit into less free space.
pub(super) const DISK_WARNING: u64 = 1 << 30;
/// The journal soon outgrows less free space.
pub(super) const DISK_FAILURE: u64 = 128 << 20;
/// An SSD needs a few milliseconds, and a hard disk about twenty. Writes begin to time out at twenty times this time.
pub(super) const SLOW_SYNC_MS: u64 = 100;
/// A node needs this many open files so that all brokers of a large fleet can connect to it.
pub(super) const MIN_FILES: u64 = 4096;
/// A node that installs a snapshot needs up to 1.3 times its usual memory.
const MEMORY_WARNING_PERCENT: u64 = 75;

pub(super) fn check_disk(report: &NodeReport, about: &str) -> Finding {
    let used = report.disk_bytes;
    let Some(free) = report.disk_free_bytes else {
        let found = format!("{} MiB used, free space unknown", used >> 20);
        return Finding::new(
            Severity::Warning,
            "disk",
            about,
            found,
            "Check the disk of its `node.data_dir`.",
        );
    };
    let found = format!("{} MiB used, {} MiB free", used >> 20, free >> 20);
    if report.disk_low {
        let advice = "Free some space, or lower `node.min_free_bytes`. New data is refused; logins work.";
        return Finding::new(Severity::Failure, "disk", about, found, advice);
    }
    // A snapshot is written next to the state that it copies.
    let severity = if free < DISK_FAILURE.max(used) {
        Severity::Failure
    } else if free < DISK_WARNING.max(used.saturating_mul(2)) {
        Severity::Warning
    } else {
        return Finding::ok("disk", about, found);
    };
    let advice = "Free some space. Below `node.min_free_bytes` new data is refused.";
    Finding::new(severity, "disk", about, found, advice)
}

pub(super) fn check_syncs(report: &NodeReport, about: &str) -> Option<Finding> {
    let millis = report.sync_ms?;
    if millis < SLOW_SYNC_MS {
        return None;
    }
    let found = format!("its disk is slow: its last syncs took {millis} ms each");
    let advice = "Give it a faster disk, or take other load off this one. A write waits for up to two syncs, and an election for about ten.";
    Some(Finding::new(Severity::Warning, "disk", about, found, advice))
}

pub(super) fn check_files(report: &NodeReport, about: &str) -> Finding {
    let found = format!("up to {} open files and connections", report.max_files);
    if report.max_files >= MIN_FILES {
        return Finding::ok("files", about, found);
    }
    let advice = format!("Raise its limit of open files to at least {MIN_FILES} (`LimitNOFILE` in systemd).");
    Finding::new(Severity::Warning, "files", about, found, advice)
}

pub(super) fn check_memory(report: &NodeReport, about: &str) -> Option<Finding> {
    let memory = report.memory?;
    let found = format!(
        "{} of {} MiB of memory used",
        memory.resident_bytes >> 20,
        memory.limit_bytes >> 20
    );
    if memory.resident_bytes <= memory.limit_bytes / 100 * MEMORY_WARNING_PERCENT {
        return Some(Finding::ok("memory", about, found));
    }
    let advice =
        "Give its container or machine more memory. It can be killed during an import, or while it catches up.";
    Some(Finding::new(Severity::Warning, "memory", about, found, advice))
}
