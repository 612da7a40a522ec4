//! The form of an authenticator: the settings of its backend, and those that all authenticators have.

use std::time::Duration;

use maud::{Markup, html};
use portcullis_backends::BackendInfo;
use portcullis_model::auth::{AuthenticatorKey, AuthenticatorRecord, OnFailure};
use portcullis_model::text::with_line_feeds;
use portcullis_server::admin::{AuthenticatorDraft, AuthenticatorPatch, DEFAULT_TIMEOUT};
use serde_json::Value;

use super::drafts::{Draft, initial_settings};
use crate::form::{
    FormData, FormValues, control_names, form_fields, read_settings, render_fields, require_draft_secrets, take_field,
};
use crate::help;
use crate::ui::{Field, FormErrors, checkbox, folded, format, select, text, textarea};

pub(crate) struct AuthenticatorForm<'a> {
    pub(crate) kind: &'a BackendInfo,
    pub(crate) draft: &'a AuthenticatorDraft,
    pub(crate) errors: &'a FormErrors,
    /// `None` for a new authenticator.
    pub(crate) stored: Option<&'a AuthenticatorRecord>,
    /// Whether the chain has an authenticator of this type, so that a new one needs a name.
    pub(crate) needs_name: bool,
    pub(crate) is_read_only: bool,
}

/// A draft with the stored settings.
pub(crate) fn stored_draft(record: &AuthenticatorRecord) -> AuthenticatorDraft {
    AuthenticatorDraft {
        chain: record.key.chain.clone(),
        id: record.key.id.clone(),
        mechanism: record.mechanism.clone(),
        backend: record.backend.clone(),
        enabled: Some(record.enabled),
        settings: serde_json::from_str(&record.settings).unwrap_or_default(),
        precondition: record.precondition.clone(),
        on_failure: record.on_failure,
        timeout: Some(record.timeout),
        faults: Vec::new(),
    }
}

/// The change that makes a stored authenticator equal to the draft. A missing timeout becomes the default.
pub(crate) fn draft_patch(wanted: &AuthenticatorDraft) -> AuthenticatorPatch {
    AuthenticatorPatch {
        settings: Some(wanted.settings.clone()),
        precondition: Some(wanted.precondition.clone()),
        on_failure: Some(wanted.on_failure),
        timeout: Some(wanted.timeout.unwrap_or(DEFAULT_TIMEOUT)),
        ..AuthenticatorPatch::default()
    }
}

impl AuthenticatorForm<'_> {
    /// Renders the basic fields with `beside` next to them, and the other fields folded.
    pub(crate) fn render(&self, beside: &Markup) -> Markup {
        let draft = self.draft;
        let schema = &self.kind.schema;
        let mut rest = form_fields(schema);
        let mut controls = control_names(&rest, &draft.settings);
        let mut common = vec!["on_failure", "timeout", "precondition"];
        if self.stored.is_none() {
            common.push("id");
        }
        controls.extend(common.iter().map(|name| (name.to_string(), name.to_string())));
        let errors = &self.errors.at_controls(&controls);
        let values = FormValues {
            settings: &draft.settings,
            stored: &initial_settings(None, self.stored),
            errors,
            is_read_only: self.is_read_only,
        };

        let basic = schema
            .get("x-basic")
            .and_then(Value::as_array)
            .into_iter()
            .flatten()
            .filter_map(Value::as_str);
        let basic: Vec<_> = basic.filter_map(|path| take_field(&mut rest, path)).collect();
        if self.needs_name {
            // The name then stands among the basic fields.
            common.retain(|name| *name != "id");
        }
        let has_folded_error =
            rest.iter().any(|field| errors.affects(&field.path)) || common.iter().any(|name| errors.affects(name));

        let advanced = html! {
            (self.common_fields(errors)) (render_fields(&rest, &values))
            p.small.indent { a href=(help::url(self.kind)) { "Help for these settings" } }
        };
        html! {
            (errors.summary())
            div.fields {
                @if self.needs_name {
                    (text(self.name_field(errors).help("This chain already has one of this type. No spaces or slashes.")))
                }
                (render_fields(&basic, &values))
            }
            div.beside { (beside) (help::expected(self.kind)) }
            (folded("Advanced", &self.advanced_hint(), has_folded_error, &advanced))
        }
    }

    /// A summary of the folded fields.
    fn advanced_hint(&self) -> String {
        let position = if self.stored.is_none() { "Last step · " } else { "" };
        let timeout = format::duration(self.draft.timeout.unwrap_or(DEFAULT_TIMEOUT));
        let on_failure = match self.draft.on_failure {
            _ if self.kind.is_rule_source() => "Refuses topics",
            OnFailure::Deny => "Denies logins",
            OnFailure::Next => "Skipped",
        };
        format!("{position}Timeout {timeout} · {on_failure} while down")
    }

    fn name_field<'f>(&'f self, errors: &'f FormErrors) -> Field<'f> {
        Field::new("id", "Name")
            .value(&self.draft.id)
            .errors(errors)
            .disabled(self.is_read_only)
    }

    fn common_fields(&self, errors: &FormErrors) -> Markup {
        let draft = self.draft;
        let field = |name, label| Field::new(name, label).errors(errors).disabled(self.is_read_only);
        let timeout_label = if self.kind.is_rule_source() {
            "Timeout"
        } else {
            "Login timeout"
        };
        let on_failure = if draft.on_failure == OnFailure::Deny {
            "deny"
        } else {
            "next"
        };
        let timeout = format::duration(draft.timeout.unwrap_or(DEFAULT_TIMEOUT));
        html! {
            @if self.stored.is_none() {
                @if !self.needs_name { (text(self.name_field(errors).placeholder(self.kind.title).help("Optional. No spaces or slashes."))) }
                (checkbox(field("off", "Switched off"), draft.enabled == Some(false)))
            }
            @if self.kind.is_rule_source() {
                input type="hidden" name="on_failure" value="deny";
            } @else {
                (select(field("on_failure", "While down").value(on_failure), &[("next", "Skip this step"), ("deny", "Deny the client")]))
            }
            (text(field("timeout", timeout_label).value(errors.invalid_input("timeout").unwrap_or(&timeout))))
            (textarea(field("precondition", "Precondition").value(&draft.precondition)
                .help("Optional. Which clients to check, such as `str_eq(listener, 'tcp:default')`.")))
        }
    }
}

/// Reads the draft in a form, with errors for invalid fields. The form started with the draft `before`, or with the stored settings. If the
/// draft in the form has expired, its secrets must be entered again.
pub(crate) fn read_draft(
    input: &FormData,
    kind: &BackendInfo,
    key: AuthenticatorKey,
    before: Option<&Draft>,
    stored: Option<&AuthenticatorRecord>,
    errors: &mut FormErrors,
) -> AuthenticatorDraft {
    let fields = form_fields(&kind.schema);

    if before.is_none() && !input.text("draft").is_empty() {
        require_draft_secrets(&fields, input, errors);
    }
    let settings = read_settings(&fields, input, &initial_settings(before, stored), errors);

    AuthenticatorDraft {
        chain: key.chain,
        id: key.id,
        mechanism: kind.mechanism.to_owned(),
        backend: kind.backend.to_owned(),
        enabled: input.has("off").then_some(false),
        settings,
        precondition: read_precondition(input, stored),
        on_failure: match input.text("on_failure") {
            "next" => OnFailure::Next,
            "deny" => OnFailure::Deny,
            _ => OnFailure::default(),
        },
        timeout: read_timeout(input, errors),
        faults: Vec::new(),
    }
}

fn read_timeout(input: &FormData, errors: &mut FormErrors) -> Option<Duration> {
    let text = input.text("timeout").trim();
    if text.is_empty() {
        return None;
    }
    match portcullis_model::fields::parse_duration(text) {
        Ok(timeout) => Some(timeout),
        Err(why) => {
            errors.add_with_input("timeout", why, text);
            None
        }
    }
}

/// A precondition that the operator has not changed keeps its exact text, although browsers change line ends.
fn read_precondition(input: &FormData, stored: Option<&AuthenticatorRecord>) -> String {
    let typed = with_line_feeds(input.text("precondition"));
    match stored {
        Some(stored) if with_line_feeds(&stored.precondition) == typed => stored.precondition.clone(),
        _ => typed.trim().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_backend_names_its_basic_fields_and_asks_for_nothing_else() {
        for kind in portcullis_backends::kinds() {
            let mut rest = form_fields(&kind.schema);
            let schema = &kind.schema;
            for path in schema["x-basic"].as_array().unwrap() {
                assert!(
                    take_field(&mut rest, path.as_str().unwrap()).is_some(),
                    "{path} of {}",
                    kind.title
                );
            }
            let initial = schema.get("x-initial").cloned().unwrap_or(serde_json::json!({}));
            for violation in portcullis_backends::check(kind.mechanism, kind.backend, &initial)
                .err()
                .unwrap_or_default()
            {
                let name = violation.field.trim_start_matches("settings.");
                assert!(
                    initial.get(name).is_none() && rest.iter().all(|field| field.name != name),
                    "{}: {violation}",
                    kind.title
                );
            }
        }
    }
}
