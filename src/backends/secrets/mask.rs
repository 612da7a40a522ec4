//! Hides constants in URLs and request bodies, because they can be API keys. Placeholders stay visible.

use crate::lookups::template::{Template, TemplatePart};

/// Shown instead of a hidden value. Callers send it back to keep the value.
pub const HIDDEN: &str = "******";

/// Hides everything except placeholders: `key-${username}` becomes `******${username}`.
pub fn mask_constants(template: &str) -> String {
    let Ok(template) = Template::parse(template, |_| true) else {
        return HIDDEN.to_owned();
    };
    let shown = |part: &TemplatePart| match part {
        TemplatePart::Text(_) => HIDDEN.to_owned(),
        TemplatePart::Value(placeholder) => format!("${{{}}}", placeholder.name()),
    };
    template.parts().iter().map(shown).collect()
}

/// Hides the values in the query of a URL. Settings refuse URLs with a user name or password.
pub fn mask_query(url: &str) -> String {
    let Some((address, query)) = url.split_once('?') else {
        return url.to_owned();
    };
    let shown = |parameter: &str| match parameter.split_once('=') {
        Some((name, value)) => format!("{name}={}", mask_constants(value)),
        None => mask_constants(parameter),
    };
    let query: Vec<_> = query.split('&').map(shown).collect();
    format!("{address}?{}", query.join("&"))
}

#[cfg(test)]
mod tests {
    use super::{mask_constants, mask_query};

    #[test]
    fn constants_are_masked_and_placeholders_are_not() {
        for (text, shown) in [
            ("", ""),
            ("hunter2", "******"),
            ("${username}", "${username}"),
            ("key-${username}:${password}", "******${username}******${password}"),
            ("${unknown}", "******"),
            ("a${$}b", "******"),
        ] {
            assert_eq!(mask_constants(text), shown, "{text}");
            assert_eq!(mask_constants(shown), shown, "masked twice");
        }
    }

    #[test]
    fn only_the_values_of_a_query_are_masked() {
        for (url, shown) in [
            ("https://a.test/${clientid}", "https://a.test/${clientid}"),
            (
                "https://a.test/x?apikey=hunter2&user=${username}&=&flag",
                "https://a.test/x?apikey=******&user=${username}&=&******",
            ),
            ("https://a.test?a=b=c?d", "https://a.test?a=******"),
        ] {
            assert_eq!(mask_query(url), shown);
            assert_eq!(mask_query(shown), shown, "masked twice");
        }
    }
}
