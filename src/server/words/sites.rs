//! The state and the scope of a site in words.

use std::collections::BTreeMap;

use portcullis_client::pb::v1::finding::Severity;
use portcullis_client::pb::v1::site::State;
use portcullis_client::pb::v1::{Site, SiteMachine};

use super::{count, count_of};

const STATES: [State; 7] = [
    State::Expired,
    State::Silent,
    State::Held,
    State::Failing,
    State::New,
    State::Copying,
    State::UpToDate,
];

pub const fn site_state(state: State) -> &'static str {
    match state {
        State::Expired => "expired",
        State::Silent => "silent",
        State::Held => "held",
        State::Failing => "failing",
        State::New | State::Unspecified => "new",
        State::Copying => "copying",
        State::UpToDate => "up to date",
    }
}

/// What a state means for the devices of a site, and what an operator can do.
pub const fn site_state_meaning(state: State) -> &'static str {
    match state {
        State::Expired => "The site has been silent for longer than its limit, so it decides no login.",
        State::Silent => "No valid call of the site arrives. It decides with its last copy.",
        State::Held => {
            "This cluster was restored from a backup, so the site keeps its copy. Repeat the changes since the backup, and then \
             accept the restore."
        }
        State::Failing => "The site calls, but has a problem, so it can decide otherwise than this cluster.",
        State::New | State::Unspecified => "The site has not called yet.",
        State::Copying => "The site is fetching changes.",
        State::UpToDate => "The site has all changes.",
    }
}

/// Such as `2 silent, 998 up to date`.
pub fn sites_by_state(counts: &BTreeMap<String, u64>) -> String {
    let part = |state: State| {
        Some(format!(
            "{} {}",
            count(*counts.get(state.as_str_name())?),
            site_state(state)
        ))
    };
    STATES.into_iter().filter_map(part).collect::<Vec<_>>().join(", ")
}

/// Which users a site gets, such as `groups plant-7, services`.
pub fn site_scope(site: &Site) -> String {
    let mut parts = Vec::new();
    if !site.namespace.is_empty() {
        parts.push(format!("namespace {}", site.namespace));
    }
    match site.groups.as_slice() {
        [] => {}
        [group] => parts.push(format!("group {group}")),
        groups => parts.push(format!("groups {}", groups.join(", "))),
    }
    if parts.is_empty() {
        return "all users".to_owned();
    }
    parts.join(", ")
}

/// Such as `1 failure, 2 warnings`. It is empty for a site without findings.
pub fn site_findings(site: &Site) -> String {
    let mut parts = Vec::new();
    for (severity, noun) in [(Severity::Failure, "failure"), (Severity::Warning, "warning")] {
        let found = site
            .findings
            .iter()
            .filter(|finding| finding.severity() == severity)
            .count();
        if found > 0 {
            parts.push(count_of(found as u64, noun));
        }
    }
    parts.join(", ")
}

pub const fn machine_state(machine: &SiteMachine) -> &'static str {
    if machine.has_unfollowed {
        "not following"
    } else if machine.is_calling {
        "calling"
    } else {
        "silent"
    }
}

/// The question before a machine is forgotten.
pub const FORGOTTEN_MACHINE: &str =
    "Receipts will no longer count this machine. If it still runs, it can admit revoked devices unnoticed.";

/// Whether a deletion at the centre cannot reach the site.
pub fn has_left_centre(site: &Site) -> bool {
    site.machines.first().is_some_and(|machine| machine.has_unfollowed)
}

pub const SITE_KEEPS_COPY: &str = "The site has stopped following, so it keeps its copy and goes on admitting devices.";
