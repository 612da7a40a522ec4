//! Text to paste elsewhere, with a button that copies it.

use maud::{Markup, html};

use super::icon::icon;

pub(crate) fn copyable(id: &str, label: &str, text: &str) -> Markup {
    html! {
        div.copyable {
            pre { code id=(id) { (text) } }
            button.square type="button" hidden data-copy={ "#" (id) } aria-label={ "Copy: " (label) } { (icon("copy")) }
        }
    }
}
