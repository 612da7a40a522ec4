//! Form fields with label, help and error, linked for screen readers.

use maud::{Markup, html};
use portcullis_model::text::non_empty;

use super::form_errors::{FormErrors, id_of, sentence};
use super::icon::icon;
use super::text::with_code;

/// Common properties of a field.
#[derive(Clone, Copy, Default)]
pub(crate) struct Field<'a> {
    /// Name in the form.
    pub(crate) name: &'a str,
    pub(crate) label: &'a str,
    pub(crate) help: &'a str,
    pub(crate) value: &'a str,
    pub(crate) required: bool,
    /// `autocomplete` attribute.
    pub(crate) autocomplete: &'a str,
    pub(crate) placeholder: &'a str,
    pub(crate) error: Option<&'a str>,
    pub(crate) disabled: bool,
    /// Whether the browser must not store the input.
    pub(crate) secret: bool,
    pub(crate) autofocus: bool,
}

impl<'a> Field<'a> {
    pub(crate) fn new(name: &'a str, label: &'a str) -> Self {
        Self {
            name,
            label,
            autocomplete: "off",
            ..Self::default()
        }
    }

    pub(crate) fn help(mut self, help: &'a str) -> Self {
        self.help = help;
        self
    }

    pub(crate) fn value(mut self, value: &'a str) -> Self {
        self.value = value;
        self
    }

    pub(crate) fn required(mut self) -> Self {
        self.required = true;
        self
    }

    pub(crate) fn autocomplete(mut self, autocomplete: &'a str) -> Self {
        self.autocomplete = autocomplete;
        self
    }

    pub(crate) fn placeholder(mut self, placeholder: &'a str) -> Self {
        self.placeholder = placeholder;
        self
    }

    pub(crate) fn secret(mut self) -> Self {
        self.secret = true;
        self
    }

    pub(crate) fn disabled(mut self, disabled: bool) -> Self {
        self.disabled = disabled;
        self
    }

    pub(crate) fn errors(mut self, errors: &'a FormErrors) -> Self {
        self.error = errors.field(self.name);
        self
    }

    fn id(&self) -> String {
        id_of(self.name)
    }

    /// The ids of the help and the error, for `aria-describedby`.
    fn described_by(&self) -> Option<String> {
        let id = self.id();
        let mut ids = Vec::new();
        if !self.help.is_empty() {
            ids.push(format!("{id}-help"));
        }
        if self.error.is_some() {
            ids.push(format!("{id}-error"));
        }
        (!ids.is_empty()).then(|| ids.join(" "))
    }

    fn invalid(&self) -> Option<&'static str> {
        self.error.is_some().then_some("true")
    }

    fn help_and_error(&self) -> Markup {
        let id = self.id();
        html! {
            @if !self.help.is_empty() { div.help id={ (id) "-help" } { (with_code(self.help)) } }
            @if let Some(error) = self.error { div.error id={ (id) "-error" } { "✕ " (with_code(&sentence(self.label, error))) } }
        }
    }

    fn labelled(&self, control: &Markup) -> Markup {
        html! {
            div.field {
                label for=(self.id()) { (self.label) }
                (control)
                (self.help_and_error())
            }
        }
    }
}

fn input(field: &Field<'_>, kind: &str) -> Markup {
    html! {
        input type=(kind) autofocus[field.autofocus] id=(field.id()) name=(field.name) value=[non_empty(field.value)] autocomplete=(field.autocomplete)
            placeholder=[non_empty(field.placeholder)] spellcheck="false" autocapitalize="none" required[field.required]
            disabled[field.disabled] data-secret[field.secret] aria-invalid=[field.invalid()] aria-describedby=[field.described_by()];
    }
}

/// A text field.
pub(crate) fn text(field: Field<'_>) -> Markup {
    field.labelled(&input(&field, "text"))
}

/// A password field; never prefilled.
pub(crate) fn password(field: Field<'_>) -> Markup {
    let unfilled = Field {
        value: "",
        secret: true,
        ..field
    };
    unfilled.labelled(&html! {
        div.with-button {
            (input(&unfilled, "password"))
            button.plain.square type="button" hidden data-reveal aria-pressed="false" aria-label={ "Show " (field.label) } { (icon("eye")) }
        }
    })
}

/// A multi-line text field.
pub(crate) fn textarea(field: Field<'_>) -> Markup {
    field.labelled(&html! {
        textarea id=(field.id()) name=(field.name) placeholder=[non_empty(field.placeholder)] spellcheck="false" autocapitalize="none" required[field.required]
            disabled[field.disabled] data-secret[field.secret] aria-invalid=[field.invalid()] aria-describedby=[field.described_by()] { "\n" (field.value) }
    })
}

/// A select box. Each choice is a value with its label.
pub(crate) fn select(field: Field<'_>, choices: &[(&str, &str)]) -> Markup {
    field.labelled(&html! {
        select id=(field.id()) name=(field.name) disabled[field.disabled] aria-invalid=[field.invalid()]
            aria-describedby=[field.described_by()] {
            @for (value, shown) in choices { option value=(value) selected[*value == field.value] { (shown) } }
        }
    })
}

/// A group of radio buttons. Each choice is a value with its label.
pub(crate) fn radio_buttons(field: Field<'_>, choices: &[(&str, &str)]) -> Markup {
    let id = field.id();
    html! {
        fieldset.radios id=(id) tabindex=[field.error.map(|_| "-1")] aria-invalid=[field.invalid()] aria-describedby=[field.described_by()] {
            legend { (field.label) }
            @for (at, (value, shown)) in choices.iter().enumerate() {
                div.field.check {
                    input type="radio" id={ (id) "-" (at) } name=(field.name) value=(value) checked[*value == field.value]
                        disabled[field.disabled];
                    label for={ (id) "-" (at) } { (shown) }
                }
            }
            (field.help_and_error())
        }
    }
}

/// A checkbox. The form sends `on` or nothing.
pub(crate) fn checkbox(field: Field<'_>, is_on: bool) -> Markup {
    html! {
        div.field.check {
            input type="checkbox" id=(field.id()) name=(field.name) checked[is_on] disabled[field.disabled]
                aria-invalid=[field.invalid()] aria-describedby=[field.described_by()];
            label for=(field.id()) { (field.label) }
            (field.help_and_error())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Field, password, text};

    #[test]
    fn a_password_field_is_never_prefilled() {
        let shown = password(Field::new("password", "Password").value("hunter2")).into_string();
        assert!(!shown.contains("hunter2") && shown.contains(" data-secret"), "{shown}");
    }

    #[test]
    fn values_are_escaped() {
        let shown = text(Field::new("q", "Q").value("\"><script>alert(1)</script>")).into_string();
        assert!(!shown.contains("<script>"), "{shown}");
    }
}
