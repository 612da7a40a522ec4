//! Isolates Unicode characters that change the direction of text, so that a name cannot reorder the text next to it.

/// Elements that cannot contain other elements.
const TEXT_ONLY: [&str; 3] = ["title", "textarea", "option"];

/// Embeddings, overrides, isolates and their terminators.
pub(crate) const fn is_direction_control(letter: char) -> bool {
    matches!(letter, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Wraps each control character in rendered HTML in its own `bdi` element. Rendered HTML has `<` and `>` only in tags.
pub(crate) fn isolate_controls(html: String) -> String {
    if !html.contains(is_direction_control) {
        return html;
    }
    let mut pieces = html.split('<');
    let mut isolated = isolate_in_text(pieces.next().unwrap_or_default());
    for piece in pieces {
        isolated.push('<');
        match piece.split_once('>') {
            Some((tag, text)) if !TEXT_ONLY.contains(&tag.split(' ').next().unwrap_or_default()) => {
                isolated.push_str(tag);
                isolated.push('>');
                isolated.push_str(&isolate_in_text(text));
            }
            _ => isolated.push_str(piece),
        }
    }
    isolated
}

fn isolate_in_text(text: &str) -> String {
    let mut isolated = String::with_capacity(text.len());
    for letter in text.chars() {
        if is_direction_control(letter) {
            isolated.push_str("<bdi>");
            isolated.push(letter);
            isolated.push_str("</bdi>");
        } else {
            isolated.push(letter);
        }
    }
    isolated
}

#[cfg(test)]
mod tests {
    use maud::html;

    use super::isolate_controls;

    #[test]
    fn control_characters_are_isolated() {
        let name = "\u{202e}x>\u{2069}";
        let page = html! { p title=(name) { (name) " is saved." } };
        assert_eq!(
            isolate_controls(page.into_string()),
            "<p title=\"\u{202e}x&gt;\u{2069}\"><bdi>\u{202e}</bdi>x&gt;<bdi>\u{2069}</bdi> is saved.</p>"
        );
    }

    #[test]
    fn elements_for_text_only_are_unchanged() {
        let name = "\u{202e}x";
        let page =
            html! { title { (name) } textarea name="a" { (name) } select { option value=(name) selected { (name) } } };
        let page = page.into_string();
        assert_eq!(isolate_controls(page.clone()), page);
    }

    #[test]
    fn other_text_is_unchanged() {
        let page = html! { p { "דוגמה, مثال, 🦊 <b>" } }.into_string();
        assert_eq!(isolate_controls(page.clone()), page);
    }
}
