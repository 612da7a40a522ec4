//! The field for the length of generated passwords.

use maud::Markup;
use portcullis_server::admin::PasswordLength;

use crate::form::FormData;
use crate::ui::{Field, select};

/// The field has only valid choices.
pub(crate) fn read_length(input: &FormData) -> PasswordLength {
    input.text("password_length").parse().unwrap_or_default()
}

pub(crate) fn length_field(chosen: PasswordLength) -> Markup {
    let all = (0..=PasswordLength::default().letters()).rev();
    let valid = all.filter(|letters| PasswordLength::new(*letters).is_ok());
    let texts: Vec<_> = valid
        .map(|letters| (letters.to_string(), format!("{letters} characters")))
        .collect();
    let choices: Vec<_> = texts
        .iter()
        .map(|(value, label)| (value.as_str(), label.as_str()))
        .collect();
    let help = "For firmware that keeps fewer. Below 26, logins need a slow hash.";
    let value = chosen.letters().to_string();
    select(
        Field::new("password_length", "Generated length")
            .value(&value)
            .help(help),
        &choices,
    )
}
