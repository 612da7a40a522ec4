//! Makes text safe for terminals: it cannot move the cursor, change colours or reorder what stands beside it.

use std::borrow::Cow;

/// Embeddings, overrides, isolates and their terminators.
pub const fn is_direction_control(letter: char) -> bool {
    matches!(letter, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Whether a name begins or ends with a space, or has a character that a reader cannot see.
pub fn has_unseen_characters(name: &str) -> bool {
    name.trim() != name || name.contains(is_invisible)
}

fn is_invisible(letter: char) -> bool {
    letter.is_control()
        || is_direction_control(letter)
        || (letter.is_whitespace() && letter != ' ')
        || matches!(letter, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}')
}

/// Replaces control characters, line breaks and direction overrides with `�`.
pub fn printable(text: &str) -> Cow<'_, str> {
    replace(text, is_unprintable)
}

/// Like [`printable`], but keeps the line feeds and tabs of a whole message.
pub fn printable_lines(text: &str) -> Cow<'_, str> {
    replace(text, |letter| is_unprintable(letter) && !matches!(letter, '\n' | '\t'))
}

/// Cuts a text off after this many characters, without marking the cut.
pub fn first_chars(text: &str, max_chars: usize) -> String {
    text.chars().take(max_chars).collect()
}

fn is_unprintable(letter: char) -> bool {
    letter.is_control() || is_direction_control(letter) || matches!(letter, '\u{2028}' | '\u{2029}')
}

fn replace(text: &str, is_replaced: fn(char) -> bool) -> Cow<'_, str> {
    if text.contains(is_replaced) {
        Cow::Owned(text.replace(is_replaced, "\u{fffd}"))
    } else {
        Cow::Borrowed(text)
    }
}

/// Returns `None` for an empty text, which protobuf and forms send for a missing one.
pub fn non_empty<T: AsRef<str>>(text: T) -> Option<T> {
    if text.as_ref().is_empty() { None } else { Some(text) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_and_overrides_are_replaced() {
        assert_eq!(printable("\x1b[2J\u{9b}a\u{202e}\r\n"), "�[2J�a���");
        assert_eq!(printable_lines("a\x07\n\tb\r"), "a�\n\tb�");
        assert_eq!(printable("jürgen דוגמה 🦊"), "jürgen דוגמה 🦊");
    }
}
