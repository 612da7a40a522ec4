//! Reads a column of dates in one order of day and month: the one that the operator has named, or that its rows prove.

/// What people and databases write for a user who does not expire.
const NEVER: [&str; 5] = ["never", "none", "infinity", "0000-00-00", "0000-00-00 00:00:00"];

pub fn means_never(text: &str) -> bool {
    NEVER.iter().any(|never| never.eq_ignore_ascii_case(text))
}
