//! What to do with many users: the controls, and the action that they mean.

use maud::{Markup, html};
use portcullis_client::pb::timestamp;
use portcullis_client::pb::v1::batch_update_users_request::{Attribute, Edit, Group};
use portcullis_model::fields::parse_duration;
use portcullis_server::admin::{BatchRotation, BulkAction, PasswordSeed};
use portcullis_server::words::bulk::BulkWords;
use portcullis_store::command::KeptPassword;

use crate::form::FormData;
use crate::permissions::membership::{AUTOMATIC_PLACE, PLACE_HELP};
use crate::ui::{Field, FormErrors, format, radio_buttons, select, text};
use crate::users::fields::read_expiry;
use crate::users::password_length::{length_field, read_length};
use crate::users::rotation::OVERLAPS;
use crate::web::time_zone;

/// Users of certificates lack the first.
const ACTIONS: [(&str, &str); 10] = [
    ("rotate", "Rotate passwords"),
    ("end-overlap", "End the overlap of a rotation"),
    ("add-group", "Add to a group"),
    ("remove-group", "Remove from a group"),
    ("set-attribute", "Set an attribute"),
    ("remove-attribute", "Remove an attribute"),
    ("expiry", "Set the expiry"),
    ("disable", "Disable"),
    ("enable", "Enable"),
    ("delete", "Delete"),
];
const KEPT_PASSWORDS: [(&str, &str); 4] = [
    ("", "Choose one"),
    ("used", "The one of the last recorded login"),
    ("current", "The newer one"),
    ("old", "The older one"),
];
/// The names of all controls of [`fields`].
pub(super) const FIELDS: [&str; 10] = [
    "do",
    "overlap",
    "keep",
    "password_length",
    "target_group",
    "place",
    // A page of release 0.4.0 has this box instead.
    "first",
    "key",
    "value",
    "expires_at",
];
/// The fields of the API, and their controls.
pub(super) const CONTROLS: [(&str, &str); 8] = [
    ("groups", "target_group"),
    ("attributes", "key"),
    ("overlap", "overlap"),
    ("keep", "keep"),
    ("expires_at", "expires_at"),
    ("do", "do"),
    ("target_group", "target_group"),
    ("key", "key"),
];

/// The style sheet shows only the controls of the chosen action.
pub(super) fn fields(form: &FormData, has_certificates: bool, errors: &FormErrors) -> Markup {
    let field = |name, label| Field::new(name, label).value(form.text(name)).errors(errors);
    let actions = ACTIONS.get(usize::from(has_certificates)..).unwrap_or_default();
    let expiry_help = format!("Such as `2027-01-31`, or `never`. Time zone: {}.", time_zone::name());
    html! {
        (radio_buttons(field("do", "Action"), actions))
        div.stack.for-rotate {
            (select(field("overlap", "Old passwords work").help("The time that you have to update the devices."), &OVERLAPS))
            (length_field(read_length(form)))
            @if errors.affects("keep") || form.filled("keep").is_some() {
                (select(field("keep", "Password to keep").help("Some users still have two passwords. Only one stays valid beside the new one."), &KEPT_PASSWORDS))
            }
        }
        div.for-group { (text(field("target_group", "Group name"))) }
        div.for-add-group {
            (select(field("place", "Place").help(PLACE_HELP), &[AUTOMATIC_PLACE, ("last", "Last"), ("first", "First")]))
        }
        div.for-attribute { (text(field("key", "Attribute name"))) }
        div.for-set-attribute { (text(field("value", "Value"))) }
        div.for-expiry { (text(field("expires_at", "Expires at").help(&expiry_help))) }
    }
}

/// `None` if an error was added. A rotation gets the seed.
pub(super) fn read(form: &FormData, seed: PasswordSeed, errors: &mut FormErrors) -> Option<BulkAction> {
    let edit = match form.text("do") {
        "rotate" => return Some(BulkAction::Rotate(read_rotation(form, errors)?, seed)),
        "delete" => return Some(BulkAction::Delete),
        "add-group" => Edit::AddGroup(Group {
            name: required(form, "target_group", errors)?,
            first: form.text("place") == "first" || form.has("first"),
        }),
        "remove-group" => Edit::RemoveGroup(required(form, "target_group", errors)?),
        "set-attribute" => Edit::SetAttribute(Attribute {
            name: required(form, "key", errors)?,
            value: form.text("value").trim().to_owned(),
        }),
        "remove-attribute" => Edit::RemoveAttribute(required(form, "key", errors)?),
        "expiry" => {
            required(form, "expires_at", errors)?;
            match read_expiry(form, errors) {
                Some(end) => Edit::ExpiresAt(timestamp(end)),
                None if errors.affects("expires_at") => return None,
                None => Edit::NeverExpires(true),
            }
        }
        "end-overlap" => Edit::EndOverlap(true),
        "disable" => Edit::Disabled(true),
        "enable" => Edit::Disabled(false),
        _ => {
            errors.add("do", "is required");
            return None;
        }
    };
    Some(BulkAction::Edit(edit))
}

fn required(form: &FormData, name: &str, errors: &mut FormErrors) -> Option<String> {
    let value = form.text(name).trim();
    if value.is_empty() {
        errors.add(name, "is required");
        return None;
    }
    Some(value.to_owned())
}

fn read_rotation(form: &FormData, errors: &mut FormErrors) -> Option<BatchRotation> {
    Some(BatchRotation {
        overlap: errors.check("overlap", parse_duration(form.text("overlap")))?,
        length: read_length(form),
        kept: match form.text("keep") {
            "used" => Some(KeptPassword::Used),
            "current" => Some(KeptPassword::Current),
            "old" => Some(KeptPassword::Old),
            _ => None,
        },
    })
}

pub(super) fn words(action: &BulkAction, users: usize) -> BulkWords {
    let users = users as u64;
    match action {
        BulkAction::Edit(edit) => BulkWords::of_edit(edit, users),
        BulkAction::Rotate(rotation, _) => {
            let length = OVERLAPS
                .iter()
                .find(|(value, _)| parse_duration(value) == Ok(rotation.overlap))
                .and_then(|(_, label)| label.strip_prefix("For "));
            let length = length.map_or_else(|| format::duration(rotation.overlap), str::to_owned);
            BulkWords::of_rotation(rotation.overlap, &length, users)
        }
        BulkAction::Delete => BulkWords::of_deletion(users),
    }
}
