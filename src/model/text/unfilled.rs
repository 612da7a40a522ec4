//! Recognises the placeholders that a shell, a CI system or a template engine should have replaced with a secret.
//!
//! Generated passwords contain `$` and braces too, so only a complete notation counts.

/// Whether the whole text is a placeholder such as `${NAME}`, `${{ secrets.NAME }}` or `{{ .Values.name }}`.
pub fn is_unfilled(text: &str) -> bool {
    let text = text.trim();
    let begins_so = text.starts_with("${") || text.starts_with("{{");
    begins_so && text.ends_with('}') && (has_variable(text) || has_double_braces(text))
}

/// Whether the text contains such a placeholder, or is one in a rarer notation such as `$(NAME)` or `$A_NAME`.
pub fn has_unfilled(text: &str) -> bool {
    has_variable(text) || has_double_braces(text) || is_other_notation(text.trim())
}

/// Whether the text contains `{{ … }}`.
pub fn has_double_braces(text: &str) -> bool {
    let inside = text.split_once("{{").and_then(|(_, rest)| rest.split_once("}}"));
    inside.is_some_and(|(expression, _)| expression.contains(char::is_alphabetic))
}

/// A colon can follow the name, as in `${NAME:-default}` and `${vault:path}`.
fn has_variable(text: &str) -> bool {
    let mut insides = text.split("${").skip(1).filter_map(|rest| rest.split_once('}'));
    insides.any(|(inside, _)| inside.trim().split(':').next().is_some_and(is_name))
}

fn is_other_notation(text: &str) -> bool {
    let between = |start: &str, end: &str| text.strip_prefix(start)?.strip_suffix(end);
    between("${", "}").is_some()
        || between("<%", "%>").is_some()
        || between("$(", ")").is_some()
        || between("$", "").is_some_and(is_environment_name)
        || between("%", "%").is_some_and(is_environment_name)
        // Go's templates print this for a missing value.
        || text == "<no value>"
}

fn is_name(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
        && text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte))
}

fn is_environment_name(text: &str) -> bool {
    is_name(text) && text.contains('_') && !text.contains(char::is_lowercase)
}

#[cfg(test)]
mod tests {
    use super::{has_unfilled, is_unfilled};

    #[test]
    fn placeholders_are_told_from_generated_passwords() {
        for text in [
            "${A}",
            " ${A_B:-x}\n",
            "${var.key}",
            "${{ secrets.A }}",
            "{{ .Values.a | quote }}",
            "{{a}}",
        ] {
            assert!(is_unfilled(text) && has_unfilled(text), "{text}");
        }
        for text in [
            "key-${A}-1",
            "Bearer {{ a }}",
            "$(A)",
            "$JWT_KEY",
            "%JWT_KEY%",
            "<%= a %>",
            "<no value>",
        ] {
            assert!(!is_unfilled(text) && has_unfilled(text), "{text}");
        }
        for text in [
            "",
            "pa$$word",
            "$ECRET",
            "a${b",
            "x${7#q}z",
            "}}a{{",
            "{a}",
            "$2b$10$a",
            r#"{"a":{"b":1}}"#,
        ] {
            assert!(!is_unfilled(text) && !has_unfilled(text), "{text}");
        }
    }
}
