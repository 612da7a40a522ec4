//! The choice of what each column of a file means.

use std::collections::BTreeMap;

use maud::{Markup, html};
use portcullis_client::pb::v1::ImportColumn;
use portcullis_server::admin::{ImportOptions, attribute_name};

use crate::form::FormData;
use crate::ui::{FormErrors, hidden};

const MEANINGS: [(&str, &str); 15] = [
    ("user_id", "Username"),
    ("password", "Password"),
    ("groups", "Groups"),
    ("client_id", "Client ID"),
    ("expires_at", "Expiry"),
    ("expires_at:day-first", "Expiry, day first"),
    ("expires_at:month-first", "Expiry, month first"),
    ("attribute", "An attribute"),
    ("ignore", "Nothing"),
    ("password_hash", "Password hash or pin"),
    ("salt", "Salt"),
    ("enabled", "Enabled (yes, no or a state)"),
    ("disabled", "Disabled (yes or no)"),
    ("is_superuser", "Superuser (yes or no)"),
    ("namespace", "Namespace"),
];

/// The meanings by the names of their columns. The form has the three fields of each column in the same order.
pub(super) fn read(input: &FormData) -> BTreeMap<String, String> {
    let meanings = input.all("meaning").into_iter().zip(input.all("attribute"));
    let meanings = meanings.map(|(meaning, attribute)| {
        if meaning == "attribute" && !attribute.trim().is_empty() {
            return format!("attribute:{attribute}");
        }
        meaning
    });
    input.all("column").into_iter().zip(meanings).collect()
}

pub(super) fn check(options: &ImportOptions, errors: &mut FormErrors) {
    let names = options.columns.values().filter(|meaning| *meaning == "user_id").count();
    if !options.columns.is_empty() && names != 1 {
        errors.add_general("Choose exactly one column as the username.");
    }
}

/// Whether the file was read without a column for passwords.
pub(super) fn lack_passwords(columns: &[ImportColumn]) -> bool {
    let has_passwords =
        |column: &ImportColumn| matches!(column.meaning.as_str(), "password" | "password_hash" | "stored_key");
    !columns.is_empty() && !columns.iter().any(has_passwords)
}

/// Shows how each column was read, unless `options` has another choice for it.
pub(super) fn fields(columns: &[ImportColumn], options: &ImportOptions) -> Markup {
    html! {
        @for (at, column) in columns.iter().enumerate() {
            @let read_as = if column.may_restrict { "" } else { &column.meaning };
            (field(at, column, options.columns.get(&column.name).map_or(read_as, String::as_str)))
        }
    }
}

fn field(at: usize, column: &ImportColumn, meaning: &str) -> Markup {
    let id = format!("f-column-{at}");
    let attribute = meaning.strip_prefix("attribute:");
    let chosen = if attribute.is_some() { "attribute" } else { meaning };
    let attribute = attribute.map_or_else(|| attribute_name(&column.name), str::to_owned);
    html! {
        div.field.file-column {
            label for=(id) { (column.name) }
            div {
                (hidden("column", &column.name))
                select id=(id) name="meaning" required {
                    @if chosen.is_empty() { option value="" selected { "Choose one" } }
                    @for (value, label) in MEANINGS { option value=(value) selected[value == chosen] { (label) } }
                    @if !chosen.is_empty() && MEANINGS.iter().all(|(value, _)| *value != chosen) { option value=(chosen) selected { (chosen) } }
                }
                input type="text" name="attribute" value=(attribute) aria-label={ "Name of the attribute in " (column.name) } autocomplete="off" spellcheck="false";
            }
            @if column.may_restrict {
                div.help { "This column may say which users are blocked. As “Nothing”, it blocks none." }
            }
        }
    }
}
