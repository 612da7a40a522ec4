//! Warns about lookups that cannot tell clients apart: placeholders of other programs, or none at all.

use crate::lookups::template::{Placeholder, Template, TemplatePart};

/// Placeholders of Mosquitto, EMQX 4, VerneMQ, NATS and Java's LDAP libraries, and the names that replace them.
const FOREIGN: [(&str, &str); 9] = [
    ("%u", "username"),
    ("%c", "clientid"),
    ("%C", "cert_common_name"),
    ("%P", "password"),
    ("{0}", "username"),
    ("{username}", "username"),
    ("{clientid}", "clientid"),
    ("$username", "username"),
    ("$clientid", "clientid"),
];

/// Warns if the setting `field` has a placeholder of another program, which stays plain text.
pub(crate) fn foreign_warning(field: &str, text: &str) -> Option<String> {
    let template = Template::parse(text, |_| true).ok()?;
    let (foreign, name) = FOREIGN.into_iter().find(|(foreign, _)| {
        let mut parts = template.parts().iter();
        parts.any(|part| matches!(part, TemplatePart::Text(text) if has_word(text, foreign)))
    })?;
    let other = match name {
        "username" => "",
        _ => ", and `${username}` for the user name",
    };
    Some(format!(
        "`{field}` has `{foreign}`, which is plain text here and not a placeholder: write `${{{name}}}`{other}"
    ))
}

/// Warns if a lookup uses no value of the client. `inputs` are all its placeholders, and `field` is where one belongs.
pub(crate) fn constant_warning(field: &str, inputs: &[Placeholder]) -> Option<String> {
    if !inputs.is_empty() {
        return None;
    }
    Some(format!(
        "`{field}` has no placeholder, so all clients get the same result whatever their name: add `${{username}}`"
    ))
}

/// A letter or digit after the word makes it something else, as in `LIKE '%user'` or the URL escape `%c3`.
fn has_word(text: &str, word: &str) -> bool {
    let mut rests = text.split(word).skip(1);
    rests.any(|rest| word.ends_with('}') || !rest.starts_with(|next: char| next.is_ascii_alphanumeric()))
}

#[cfg(test)]
mod tests {
    use super::{Placeholder, constant_warning, foreign_warning};

    #[test]
    fn placeholders_of_other_programs_get_a_warning_that_names_ours() {
        for (text, ours) in [
            ("SELECT 1 WHERE name = '%u' LIMIT 1", "`${username}`"),
            ("HGET mqtt:%c password", "`${clientid}`"),
            ("(&(uid={0})(ou=${zone}))", "`${username}`"),
            ("/users/{username}s", "`${username}`"),
            ("%u_${clientid}", "`${username}`"),
            ("name = $username", "`${username}`"),
        ] {
            let warning = foreign_warning("query", text).unwrap();
            assert!(warning.contains(ours) && warning.contains("`${username}`"), "{warning}");
        }
    }

    #[test]
    fn own_placeholders_patterns_and_url_escapes_get_none() {
        for text in [
            "",
            "${username} ${.clientid}",
            "LIKE '%user%'",
            "/caf%c3%A9%C3%a9",
            "100%",
        ] {
            assert_eq!(foreign_warning("query", text), None, "{text}");
        }
    }

    #[test]
    fn a_lookup_without_a_placeholder_gets_a_warning() {
        assert!(constant_warning("cmd", &[]).unwrap().contains("`${username}`"));
        assert_eq!(constant_warning("cmd", &[Placeholder::ClientId]), None);
    }
}
