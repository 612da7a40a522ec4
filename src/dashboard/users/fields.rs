//! The fields in the forms for new and existing users: how they are shown and read.

use std::collections::BTreeMap;

use maud::{Markup, html};
use portcullis_model::auth::{Secret, Timestamp, UserOwner};
use portcullis_server::admin::{NewPassword, User, UserPatch, op};

use super::attribute_lines;
use super::password_length::read_length;
use crate::form::FormData;
use crate::rules::permissions::{read_rules, rule_lines, rules_field};
use crate::ui::{Field, FormErrors, checkbox, format, text, textarea};
use crate::web::request::Session;
use crate::web::time_zone;

pub(super) fn form_data(user: &User) -> FormData {
    let attributes = attribute_lines::write(&user.attributes);
    let expires_at = user
        .expires_at
        .map(|end| format::time(end, "%F %T"))
        .unwrap_or_default();
    let rules = rule_lines(&user.acl);
    let groups = user.groups.join(", ");
    let mut pairs = vec![
        ("expires_at", &*expires_at),
        ("client_id", &user.client_id),
        ("attributes", &attributes),
        ("rules", &rules),
        ("groups", &groups),
    ];
    if user.is_superuser {
        pairs.push(("is_superuser", "on"));
    }
    if user.disabled {
        pairs.push(("disabled", "on"));
    }
    FormData::new(&pairs)
}

/// The fields of both forms.
pub(super) fn common_fields(
    session: &Session,
    owner: &UserOwner,
    form: &FormData,
    errors: &FormErrors,
    is_read_only: bool,
) -> Markup {
    let expiry_help = format!(
        "Such as `2027-01-31` or `2027-01-31 18:00`. Time zone: {}.",
        time_zone::name()
    );
    let field = |name, label, help| {
        let field = Field::new(name, label).value(form.text(name)).help(help);
        field.disabled(is_read_only).errors(errors)
    };
    html! {
        @if owner.namespace().is_empty() {
            (checkbox(field("is_superuser", "Superuser", "Bypasses all permission checks."), form.has("is_superuser")))
        }
        (checkbox(field("disabled", "Disabled", "The user cannot log in."), form.has("disabled")))
        (text(field("expires_at", "Expires at", &expiry_help).placeholder("Never")))
        (text(field("client_id", "Client ID", "Logins with any other client ID are denied.").placeholder("Any")))
        @if session.may(op::UpdateUser) {
            (textarea(field("attributes", "Attributes", "Returned with each login. One `name: value` per line; `\"…\"` is a JSON string.")))
        }
        (text(field("groups", "Groups", "With commas between them. Their rules follow the user's own, in this order.").placeholder("None")))
        (rules_field(form, errors, is_read_only))
    }
}

pub(super) fn read_expiry(input: &FormData, errors: &mut FormErrors) -> Option<Timestamp> {
    let text = input.text("expires_at").trim();
    if text.is_empty() || text.eq_ignore_ascii_case("never") {
        return None;
    }
    errors.check("expires_at", time_zone::read_time(text))
}

pub(super) fn read_attributes(input: &FormData, errors: &mut FormErrors) -> BTreeMap<String, String> {
    errors
        .check("attributes", attribute_lines::read(input.text("attributes")))
        .unwrap_or_default()
}

/// Leaves out the fields that still have the text of `shown`. So a field that the operator has not touched keeps its exact value.
pub(super) fn read_patch(input: &FormData, shown: Option<&FormData>, errors: &mut FormErrors) -> UserPatch {
    let is_changed = |name| shown.is_none_or(|shown| !shown.text(name).lines().eq(input.text(name).lines()));
    UserPatch {
        password: Some(read_password(input)).filter(|new| new.password.is_some()),
        is_superuser: is_changed("is_superuser").then(|| input.has("is_superuser")),
        disabled: is_changed("disabled").then(|| input.has("disabled")),
        expires_at: is_changed("expires_at").then(|| read_expiry(input, errors)),
        client_id: is_changed("client_id").then(|| input.text("client_id").to_owned()),
        attributes: is_changed("attributes").then(|| read_attributes(input, errors)),
        groups: is_changed("groups").then(|| read_groups(input)),
        ends_overlap: input.has("end_overlap"),
        acl: is_changed("rules").then(|| read_rules(input, errors)),
    }
}

pub(super) fn changes_nothing(patch: &UserPatch) -> bool {
    matches!(
        patch,
        UserPatch {
            password: None,
            is_superuser: None,
            disabled: None,
            expires_at: None,
            attributes: None,
            acl: None,
            client_id: None,
            groups: None,
            ends_overlap: false
        }
    )
}

pub(super) fn read_groups(input: &FormData) -> Vec<String> {
    input
        .text("groups")
        .split(',')
        .map(str::trim)
        .filter(|name| !name.is_empty())
        .map(str::to_owned)
        .collect()
}

pub(super) fn read_password(input: &FormData) -> NewPassword {
    let secret = |name: &str| input.filled(name).map(Secret::new);
    NewPassword {
        password: secret("password"),
        password_hash: secret("password_hash"),
        salt: input.text("salt").to_owned(),
        generate: input.has("generate").then(|| read_length(input)),
        was_generated: input.filled("suggested") == Some(input.text("password")),
        ..NewPassword::default()
    }
}
