//! The state and the scope of a site in words.

use std::collections::BTreeMap;

use portcullis_client::pb::v1::Site;
use portcullis_client::pb::v1::site::State;

use super::count;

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
        State::Silent => "The site does not call. It decides with its last copy until its limit.",
        State::Held => {
            "This cluster was restored from a backup, so the site keeps its copy. Repeat the changes since the backup, and then \
             accept the restore."
        }
        State::Failing => "The site calls, but has a problem. It decides with its last copy until its limit.",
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
