//! Finds the notation of other programs in the topic of a rule.

use super::placeholders;

/// Says how to write the topic instead. Foreign notation would match only itself, so a rule that denies would deny nothing.
pub(super) fn foreign_syntax(topic: &str) -> Option<&'static str> {
    const QUOTES: [char; 7] = ['\'', '"', '`', '‘', '’', '“', '”'];
    let topic = placeholders::masked(topic);
    let has_level = |fits: fn(&str) -> bool| topic.split('/').any(fits);
    if topic.contains(',') {
        Some("a rule has one topic, so write one rule for each topic of the list")
    } else if topic.ends_with(QUOTES) || topic.split('/').any(|level| level.starts_with(QUOTES)) {
        Some("remove the quotes; only a topic with spaces needs them, as double quotes around all of it")
    } else if topic.ends_with(';') {
        Some("remove the `;` after the topic")
    } else if topic.contains(['\u{ad}', '\u{200b}', '\u{2060}', '\u{feff}']) {
        Some("the topic has an invisible character, so type it again")
    } else if topic.contains('*') || topic.rsplit(['/', '.']).next() == Some(">") {
        Some("the only wildcards are `+` for one level and `#` for all further levels")
    } else if has_level(has_short_placeholder_inside) {
        Some("`%u` and `%c` must be a whole level; inside a level, write `${username}` or `${clientid}`")
    } else if has_level(has_foreign_placeholder) {
        Some("write placeholders as `${username}` and `${clientid}`")
    } else {
        None
    }
}

fn has_short_placeholder_inside(level: &str) -> bool {
    // `%c3` is a percent-encoded byte.
    let is_placeholder = |rest: &str| match rest.as_bytes() {
        [b'c', next, ..] => !next.is_ascii_hexdigit(),
        [first, ..] => matches!(first, b'u' | b'c'),
        [] => false,
    };
    level.len() > 2 && level.split('%').skip(1).any(is_placeholder)
}

/// Finds placeholders such as `$username`, `{clientid}`, `<user>`, `{0}` or `%U`.
fn has_foreign_placeholder(level: &str) -> bool {
    const NAMES: [&str; 6] = ["username", "user_name", "user", "clientid", "client_id", "client-id"];
    let lower = level.to_ascii_lowercase();
    let starts_with_name = |rest: &str| {
        let mut ends = NAMES.iter().filter_map(|name| rest.strip_prefix(name));
        ends.any(|end| !end.starts_with(char::is_alphanumeric))
    };
    lower.split(['$', '{', '<']).skip(1).any(starts_with_name)
        || level.contains("{0}")
        || matches!(level.as_bytes(), [b'%', letter] if letter.is_ascii_alphabetic() && !b"uc".contains(letter))
}
