//! Forms for the settings of authenticators, made from their schemas.

mod data;
mod fields;
mod objects;
mod read;
mod render;

pub(super) use self::data::{FormData, read_named_lines};
pub(super) use self::fields::{FieldKind, FormField, control_names, form_fields, take_field};
pub(super) use self::read::{read_settings, require_draft_secrets};
pub(super) use self::render::{FormValues, render_fields, shown_text};
