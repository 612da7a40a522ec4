//! The choices of an import: their form fields, and the options that they mean.

use maud::{Markup, html};
use portcullis_client::pb::v1::ImportPreview;
use portcullis_model::auth::UserOwner;
use portcullis_server::admin::{ImportOptions, PasswordType, Twins};
use portcullis_store::OnConflict;
use serde_json::{Value, json};

use super::columns;
use crate::form::FormData;
use crate::ui::{Field, FormErrors, checkbox, folded, radio_buttons, select, text};
use crate::users::password_length::{length_field, read_length};
use crate::users::twins::{TwinOffer, chosen_twins};
use crate::web::request::Session;

const ALGORITHMS: [(&str, &str); 7] = [
    ("", "As in the settings of the database"),
    ("sha256", "SHA-256"),
    ("sha512", "SHA-512"),
    ("sha", "SHA-1"),
    ("md5", "MD5"),
    ("pbkdf2", "PBKDF2"),
    ("plain", "Not hashed"),
];
const SALT_POSITIONS: [(&str, &str); 3] = [
    ("prefix", "Before the password"),
    ("suffix", "After the password"),
    ("disable", "No salt"),
];
const HASH_FUNCTIONS: [(&str, &str); 5] = [
    ("sha256", "SHA-256"),
    ("sha512", "SHA-512"),
    ("sha384", "SHA-384"),
    ("sha224", "SHA-224"),
    ("sha", "SHA-1"),
];
/// The fields of the API, and their controls.
pub(super) const CONTROLS: [(&str, &str); 5] = [
    ("algorithm.iterations", "iterations"),
    ("algorithm.dk_length", "key_length"),
    ("algorithm.mac_fun", "hash_function"),
    ("algorithm.salt_position", "salt_position"),
    ("algorithm", "algorithm"),
];

pub(super) fn read(owner: &UserOwner, input: &FormData) -> ImportOptions {
    ImportOptions {
        owner: owner.clone(),
        password_type: match input.text("passwords") {
            "plain" => Some(PasswordType::Plain),
            "hash" => Some(PasswordType::Hash),
            _ => None,
        },
        on_conflict: match input.text("on_conflict") {
            "skip" => OnConflict::Skip,
            _ => OnConflict::Replace,
        },
        merges: !matches!(input.text("on_conflict"), "skip" | "replace"),
        twins: chosen_twins(input),
        all_or_nothing: input.has("all_or_nothing"),
        dry_run: input.has("check_only"),
        columns: columns::read(input),
        guesses_columns: input.has("check_only"),
        generates_passwords: input.has("generate"),
        password_length: read_length(input),
        algorithm: read_algorithm(input),
        ..ImportOptions::default()
    }
}

/// The chosen algorithm as JSON; empty if that of the database applies.
fn read_algorithm(input: &FormData) -> String {
    // An invalid number stays text, so that it gets the error of its field.
    let number = |name| match input.text(name).trim() {
        "" => Value::Null,
        digits => digits.parse::<u64>().map_or_else(|_| digits.into(), Value::from),
    };
    let mut algorithm = match input.text("algorithm") {
        "" => return String::new(),
        "pbkdf2" => json!({
            "name": "pbkdf2", "mac_fun": input.filled("hash_function"),
            "iterations": number("iterations"), "dk_length": number("key_length"),
        }),
        name => json!({"name": name, "salt_position": input.filled("salt_position")}),
    };
    if let Some(parameters) = algorithm.as_object_mut() {
        parameters.retain(|_, value| !value.is_null());
    }
    algorithm.to_string()
}

/// The algorithm that the form proposes for hashes that name none: the one that has read them, or else one of their length.
pub(super) fn proposed_algorithm(preview: &ImportPreview) -> String {
    let used: Value = serde_json::from_str(&preview.algorithm).unwrap_or_default();
    let name = used.get("name").and_then(Value::as_str).unwrap_or_default();
    if preview.rows.iter().any(|row| row.hash.starts_with(name)) && label(&ALGORITHMS, name).is_some() {
        return preview.algorithm.clone();
    }

    // The length counts hexadecimal digits.
    let name = match preview.bare_hash_length {
        32 => "md5",
        40 => "sha",
        128 => "sha512",
        _ => "sha256",
    };
    json!({"name": name, "salt_position": if preview.has_salt { "prefix" } else { "disable" }}).to_string()
}

fn label<'a>(choices: &[(&str, &'a str)], value: &str) -> Option<&'a str> {
    let found = choices.iter().find(|(other, _)| *other == value);
    found.map(|(_, label)| *label)
}

/// A parameter of an algorithm in JSON, as text.
fn parameter(algorithm: &str, name: &str) -> String {
    let algorithm: Value = serde_json::from_str(algorithm).unwrap_or_default();
    match algorithm.get(name) {
        Some(Value::String(text)) => text.clone(),
        other => other.map(Value::to_string).unwrap_or_default(),
    }
}

/// The algorithm in words, such as "SHA-256, salt before the password". `None` if the algorithm reads no hashes that do not name it.
pub(super) fn describe(algorithm: &str) -> Option<String> {
    let get = |name| parameter(algorithm, name);
    let name = label(&ALGORITHMS, &get("name"))?;
    Some(match (get("name").as_str(), get("salt_position").as_str()) {
        ("pbkdf2", _) => format!(
            "{name} with {}, {} iterations",
            label(&HASH_FUNCTIONS, &get("mac_fun"))?,
            get("iterations")
        ),
        ("plain", _) => "plain text".to_owned(),
        (_, "disable") => format!("{name} without salt"),
        (_, position) => format!("{name}, salt {}", label(&SALT_POSITIONS, position)?.to_lowercase()),
    })
}

pub(super) fn algorithm_fields(algorithm: &str, errors: &FormErrors) -> Markup {
    let name = parameter(algorithm, "name");
    let position = parameter(algorithm, "salt_position");
    let function = parameter(algorithm, "mac_fun");
    let iterations = parameter(algorithm, "iterations");
    let length = parameter(algorithm, "dk_length");
    let field = |name, label, value| Field::new(name, label).value(value).errors(errors);
    let position_help = "With the wrong position, the import succeeds and logins fail.";
    html! {
        (select(field("algorithm", "Algorithm", &name).help("As set in the program that made the hashes."), &ALGORITHMS))
        (select(field("salt_position", "Salt position", &position).help(position_help), &SALT_POSITIONS))
        (folded("PBKDF2", "hash function, iterations, key length", name == "pbkdf2", &html! {
            (select(field("hash_function", "Hash function", &function), &HASH_FUNCTIONS))
            (text(field("iterations", "Iterations", &iterations)))
            (text(field("key_length", "Key length", &length).help("In bytes. Empty: as long as the hash function's result.")))
        }))
    }
}

pub(super) fn password_field(options: &ImportOptions) -> Markup {
    let value = match options.password_type {
        None => "",
        Some(PasswordType::Plain) => "plain",
        Some(PasswordType::Hash) => "hash",
    };
    let choices = [
        ("", "What its header says"),
        ("plain", "Passwords"),
        ("hash", "Hashed passwords"),
    ];
    radio_buttons(Field::new("passwords", "The file contains").value(value), &choices)
}

pub(super) fn generate_field(options: &ImportOptions, is_ticked: bool) -> Markup {
    let help = "For new users that have none in the file. You download them after the import.";
    html! {
        (checkbox(Field::new("generate", "Generate passwords").help(help), is_ticked))
        div.for-generate { (length_field(options.password_length)) }
    }
}

/// What is known so far about the rows of a file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FileRows {
    NoneInvalid,
    SomeInvalid,
}

pub(super) fn conflict_fields(session: &Session, owner: &UserOwner, options: &ImportOptions, rows: FileRows) -> Markup {
    let help = if rows == FileRows::SomeInvalid {
        "This file has invalid rows. Clear this to store the valid ones."
    } else {
        "Store nothing if a row is invalid."
    };
    let value = if options.on_conflict == OnConflict::Skip {
        "skip"
    } else if options.merges {
        "merge"
    } else {
        "replace"
    };
    let choices = [
        ("merge", "Merge: change only what the file has a column for"),
        ("replace", "Replace: also clear all other fields"),
        ("skip", "Skip: keep the user as it is"),
    ];
    html! {
        (radio_buttons(Field::new("on_conflict", "If a user exists").value(value), &choices))
        (TwinOffer::of_database(session, owner).field(options.twins == Twins::Included))
        (checkbox(Field::new("all_or_nothing", "All or nothing").help(help), options.all_or_nothing))
    }
}
