//! Capital letters, thousands separators and plurals.

use portcullis_model::auth::Timestamp;

pub fn capitalized(text: &str) -> String {
    let mut letters = text.chars();
    letters
        .next()
        .into_iter()
        .flat_map(char::to_uppercase)
        .chain(letters)
        .collect()
}

/// The text with a capital letter, and with a full stop unless it has its last mark already.
pub fn sentence(text: &str) -> String {
    let mut sentence = capitalized(text);
    if !sentence.ends_with(['.', '?']) {
        sentence.push('.');
    }
    sentence
}

/// A number with thousands separators: `1,204,118`.
pub fn count(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::with_capacity(digits.len() + digits.len() / 3);
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// A number with its noun: `1 user`, `2 users`.
pub fn count_of(number: u64, noun: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("{} {noun}{plural}", count(number))
}

/// RFC 3339, or milliseconds since 1970 for times that it cannot express.
pub(crate) fn time(Timestamp(millis): Timestamp) -> String {
    let date = i64::try_from(millis)
        .ok()
        .and_then(|millis| jiff::Timestamp::from_millisecond(millis).ok());
    date.map_or_else(|| millis.to_string(), |date| date.to_string())
}

/// Names a few sites, and counts the others.
pub(super) fn some_sites(names: &[String]) -> String {
    const MAX_NAMED: usize = 5;
    let noun = if names.len() == 1 { "the site" } else { "the sites" };
    let named = quoted(names.iter().take(MAX_NAMED).map(String::as_str));
    match names.len().saturating_sub(MAX_NAMED) {
        0 => format!("{noun} {named}"),
        more => format!("{noun} {named} and {more} more"),
    }
}

pub(super) fn quoted<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let names: Vec<_> = names.into_iter().map(|name| format!("`{name}`")).collect();
    names.join(", ")
}
