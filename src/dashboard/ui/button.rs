//! Buttons, and links that look like buttons.

use maud::{Markup, Render, html};

use super::icon::icon;

/// A submit button. If it is disabled, it shows the reason.
#[derive(Clone, Copy, Default)]
pub(crate) struct Button<'a> {
    label: &'a str,
    class: Option<&'a str>,
    /// Accessible name, if it differs from the label.
    name: Option<&'a str>,
    /// Name and value that the form sends.
    value: Option<(&'a str, &'a str)>,
    why_disabled: Option<&'a str>,
}

impl<'a> Button<'a> {
    pub(crate) fn new(label: &'a str) -> Self {
        Self {
            label,
            ..Self::default()
        }
    }

    pub(crate) fn primary(label: &'a str) -> Self {
        Self {
            class: Some("primary"),
            ..Self::new(label)
        }
    }

    pub(crate) fn danger(label: &'a str) -> Self {
        Self {
            class: Some("danger"),
            ..Self::new(label)
        }
    }

    pub(crate) fn accessible_name(mut self, name: &'a str) -> Self {
        self.name = Some(name);
        self
    }

    pub(crate) fn value(mut self, name: &'a str, value: &'a str) -> Self {
        self.value = Some((name, value));
        self
    }

    pub(crate) fn disabled(mut self, why: Option<&'a str>) -> Self {
        self.why_disabled = why;
        self
    }
}

impl Render for Button<'_> {
    fn render(&self) -> Markup {
        let (name, value) = self.value.unzip();
        html! {
            button class=[self.class] name=[name] value=[value] aria-label=[self.name]
                disabled[self.why_disabled.is_some()] title=[self.why_disabled.or(self.name)] { (self.label) }
        }
    }
}

/// A link that looks like a button.
pub(crate) fn link(url: &str, label: &str) -> Markup {
    html! { a.button href=(url) { (label) } }
}

/// A link that looks like a button, and is disabled if there is a reason.
pub(crate) fn link_unless(url: &str, label: &str, why_disabled: Option<&str>) -> Markup {
    match why_disabled {
        None => link(url, label),
        Some(why) => disabled_link(label, why),
    }
}

/// The link to the main action of a page. It is disabled if there is a reason.
pub(crate) fn primary_link(url: &str, label: &str, why_disabled: Option<&str>) -> Markup {
    match why_disabled {
        None => html! { a.button.primary href=(url) { (icon("add")) (label) } },
        Some(why) => disabled_link(label, why),
    }
}

pub(crate) fn icon_link(url: &str, image: &str, label: &str, why_disabled: Option<&str>) -> Markup {
    match why_disabled {
        None => html! { a.button href=(url) { (icon(image)) (label) } },
        Some(why) => disabled_link(label, why),
    }
}

/// More actions for the thing with this name.
pub(crate) fn menu(name: &str, items: &Markup) -> Markup {
    html! { details.menu { summary.button.plain.square aria-label={ "More about " (name) } { (icon("more")) } div.popover.items { (items) } } }
}

/// An entry of a menu or of the breadcrumbs.
pub(crate) struct NamedUrl {
    pub(crate) url: String,
    pub(crate) name: String,
}

/// A name that becomes a menu if there are several choices.
pub(crate) fn picker(current: &str, choices: &[NamedUrl]) -> Markup {
    html! {
        @if choices.len() < 2 { strong { (current) } } @else {
            details.menu.picker {
                summary { (current) (icon("down")) }
                div.popover.items { @for NamedUrl { url, name } in choices { a href=(url) { (name) } } }
            }
        }
    }
}

fn disabled_link(label: &str, why: &str) -> Markup {
    html! { a.button role="link" aria-disabled="true" title=(why) { (label) } }
}

/// A hidden field.
pub(crate) fn hidden(name: &str, value: &str) -> Markup {
    html! { input type="hidden" name=(name) value=(value); }
}

#[cfg(test)]
mod tests {
    use super::{Button, Render as _, primary_link};

    #[test]
    fn a_button_that_cannot_be_pressed_says_why() {
        let shown = Button::primary("Save")
            .disabled(Some("Your role is viewer."))
            .render()
            .into_string();
        assert_eq!(
            shown,
            "<button class=\"primary\" disabled title=\"Your role is viewer.\">Save</button>"
        );
    }

    #[test]
    fn a_button_sends_its_own_value() {
        let shown = Button::new("↑")
            .accessible_name("Move JWT up")
            .value("to", "1")
            .render()
            .into_string();
        assert_eq!(
            shown,
            "<button name=\"to\" value=\"1\" aria-label=\"Move JWT up\" title=\"Move JWT up\">↑</button>"
        );
    }

    #[test]
    fn a_link_that_cannot_be_followed_leads_nowhere() {
        assert!(!primary_link("/x", "Add", Some("no")).into_string().contains("href"));
    }
}
