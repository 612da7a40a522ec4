//! The setting with which the name of a built-in user selects its namespace.

use portcullis_model::auth::is_separator;
use portcullis_model::fields::Violation;

/// Release 0.1.0 does not know this setting, so it is left out of the stored settings while it is empty.
pub(crate) const SEPARATOR: &str = "namespace_separator";

pub(crate) fn separator(setting: &str) -> Option<char> {
    setting.chars().next()
}

/// A character that namespaces can have would make names ambiguous.
pub(crate) fn check_separator(setting: &str) -> Option<Violation> {
    let is_valid = match setting.as_bytes() {
        [] => true,
        [sign] => is_separator(char::from(*sign)),
        _ => false,
    };
    if is_valid {
        return None;
    }
    let why = "must be one character such as `:` or `/`, but not `.`, `_` or `-`";
    Some(Violation::new(SEPARATOR, why))
}
