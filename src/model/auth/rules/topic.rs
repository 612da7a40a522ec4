//! MQTT topic names and filters (MQTT 5, section 4.7).

/// The limit of MQTT.
const MAX_BYTES: usize = 65_535;

/// Checks a topic filter.
pub(in crate::auth) fn check_filter(filter: &str) -> Result<(), &'static str> {
    let is_mixed = |level: &str| level.len() > 1 && level.contains(['+', '#']);
    check_bytes(filter)?;
    if filter.split('/').any(is_mixed) || filter.contains("#/") {
        Err("may have `+` only as a whole level, and `#` only as the whole last level")
    } else {
        Ok(())
    }
}

/// Checks the topic of a message.
pub(in crate::auth) fn check_name(name: &str) -> Result<(), &'static str> {
    if name.contains(['+', '#']) {
        return Err("may contain `+` and `#` only in a subscription");
    }
    check_bytes(name)
}

fn check_bytes(topic: &str) -> Result<(), &'static str> {
    if topic.is_empty() || topic.len() > MAX_BYTES || topic.contains('\0') {
        return Err("must have 1 to 65535 bytes and no NUL");
    }
    Ok(())
}

/// Checks a name of another protocol. A level `+` or `#` in it counts as a wildcard, so it gets no more than a subscription would.
pub(in crate::auth) fn check_length(name: &str) -> Result<(), &'static str> {
    if name.len() > MAX_BYTES {
        return Err("must have at most 65535 bytes");
    }
    Ok(())
}

/// Removes `$share/GROUP/` from the filter of a shared subscription.
pub(in crate::auth) fn without_share(filter: &str) -> &str {
    let shared = filter.strip_prefix("$share/").and_then(|rest| rest.split_once('/'));
    shared.map_or(filter, |(_group, filter)| filter)
}

/// Whether `outer` matches every topic that `inner` matches.
pub fn covers(outer: &str, inner: &str) -> bool {
    if excludes_dollar(outer, inner) {
        return false;
    }
    // Both match the same topics, because a topic has at least one level.
    let inner = if inner == "#" { "+/#" } else { inner };
    let mut outer = outer.split('/');
    let mut inner = inner.split('/');
    loop {
        match (outer.next(), inner.next()) {
            (Some("#"), _) | (None, None) => return true,
            (Some("+"), Some(level)) if level != "#" => {}
            (one, other) if one == other => {}
            _ => return false,
        }
    }
}

/// Whether some topic matches both filters.
pub fn overlaps(one: &str, other: &str) -> bool {
    if excludes_dollar(one, other) || excludes_dollar(other, one) {
        return false;
    }
    let mut one = one.split('/');
    let mut other = other.split('/');
    loop {
        match (one.next(), other.next()) {
            (Some("#"), _) | (_, Some("#")) | (None, None) => return true,
            (Some("+"), Some(_)) | (Some(_), Some("+")) => {}
            (one, other) if one == other => {}
            _ => return false,
        }
    }
}

/// The filter of the topics that match both filters. `None` if no topic does.
pub(in crate::auth) fn intersection(one: &str, other: &str) -> Option<String> {
    if !overlaps(one, other) {
        return None;
    }
    let mut one = one.split('/');
    let mut other = other.split('/');
    let mut levels = Vec::new();
    loop {
        match (one.next(), other.next()) {
            (Some("#"), Some(level)) => levels.extend(std::iter::once(level).chain(other.by_ref())),
            (Some(level), Some("#")) => levels.extend(std::iter::once(level).chain(one.by_ref())),
            (Some("+"), Some(level)) | (Some(level), Some(_)) => levels.push(level),
            (None, _) | (_, None) => return Some(levels.join("/")),
        }
    }
}

/// A wildcard at the start does not match topics that begin with `$`.
fn excludes_dollar(filter: &str, topic: &str) -> bool {
    filter.starts_with(['+', '#']) && topic.starts_with('$')
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn filters_match_as_in_the_mqtt_specification() {
        for (filter, topic, expected) in [
            ("sport/tennis/#", "sport/tennis/player1/ranking", true),
            ("sport/#", "sport", true),
            ("sport/+", "sport", false),
            ("sport/+", "sport/", true),
            ("sport/+", "sport/tennis/player1", false),
            ("+/+", "/finance", true),
            ("+", "/finance", false),
            ("#", "$SYS/uptime", false),
            ("+/uptime", "$SYS/uptime", false),
            ("$SYS/#", "$SYS/uptime", true),
            ("a/+", "a/$b", true),
            ("Sport", "sport", false),
        ] {
            assert_eq!(covers(filter, topic), expected, "{filter} {topic}");
        }
    }

    /// All valid filters of these levels.
    fn combinations(levels: &[&str], depth: usize) -> Vec<String> {
        let mut all: Vec<_> = levels.iter().map(ToString::to_string).collect();
        if depth > 1 {
            for rest in combinations(levels, depth - 1) {
                all.extend(levels.iter().map(|level| format!("{level}/{rest}")));
            }
        }
        all.retain(|filter| check_filter(filter).is_ok());
        all
    }

    #[test]
    fn filters_compare_like_the_sets_of_their_topics() {
        let topics = combinations(&["a", "b", "$s"], 4);
        let with_topics = |filter: String| {
            let matched: BTreeSet<_> = topics.iter().filter(|topic| covers(&filter, topic)).collect();
            (filter, matched)
        };
        let filters = combinations(&["a", "$s", "+", "#"], 3);
        let filters: Vec<_> = filters.into_iter().map(with_topics).collect();
        for (one, ones) in &filters {
            for (other, others) in &filters {
                assert_eq!(covers(one, other), ones.is_superset(others), "{one} {other}");
                assert_eq!(overlaps(one, other), !ones.is_disjoint(others), "{one} {other}");
            }
        }
    }
}
