//! Help pages: placeholders, preconditions, and the settings of each backend.

use axum::extract::Path;
use axum::response::Response;
use maud::{Markup, html};

use super::form::{FieldKind, FormField, form_fields};
use super::page::{DashboardPage, Section};
use super::page_error::PageError;
use super::request::Session;
use super::ui::with_code;
use crate::admin::{self, BackendInfo};

static PLACEHOLDERS: &[(&str, &str)] = &[
    ("${username}", "Username"),
    ("${clientid}", "Client ID"),
    ("${password}", "Password. Only for backends that check it themselves"),
    ("${peerhost}", "IP address"),
    ("${peerport}", "Port"),
    ("${cert_common_name}", "Common name of the TLS certificate"),
    ("${cert_subject}", "Subject of the TLS certificate"),
    ("${cert_pem}", "TLS certificate as PEM"),
    ("${listener}", "Listener of the broker"),
    ("${zone}", "MQTT zone"),
    ("${client_attrs.NAME}", "Client attribute with this name"),
];

static SHORTCUTS: &[(&str, &str)] = &[
    ("Ctrl K", "Search pages, authenticators and users"),
    ("/", "Go to the search field"),
    ("g o", "Overview"),
    ("g a", "Authenticators"),
    ("g u", "Users"),
    ("g t", "Try a login"),
    ("g c", "Cluster"),
    ("g s", "Settings"),
    ("?", "Help"),
    ("Esc", "Close menus and dialogs"),
];

/// `GET /help`.
pub(super) async fn page(session: Session) -> Response {
    let body = html! {
        section.stack {
            h2 id="placeholders" { "Placeholders" }
            p { "You can use data of the client in queries, filters, URLs and request bodies. Values are always escaped or sent separately." }
            (definitions(PLACEHOLDERS))
        }
        section.stack {
            h2 id="preconditions" { "Preconditions" }
            p {
                "An authenticator with a precondition checks only the clients that match it. Use the names above without " code { "${}" } ": "
                code { "str_eq(listener, 'tcp:default')" } ", " code { "regex_match(username, '^dev-')" } ". "
                "If a precondition cannot be evaluated, the authenticator fails. “Try a login” shows the error."
            }
        }
        section.stack {
            h2 { "Authenticator settings" }
            ul { @for kind in admin::kinds() { li { a href=(url(kind)) { (kind.title) } } } }
        }
        section.stack { h2 id="keys" { "Keyboard shortcuts" } (definitions(SHORTCUTS)) p.muted.small { "Single-letter shortcuts are off while you type." } }
    };
    session.page(DashboardPage::new(Section::Help, "Help", body))
}

fn definitions(pairs: &[(&str, &str)]) -> Markup {
    html! { dl.pairs { @for (term, definition) in pairs { dt { code { (term) } } dd { (definition) } } } }
}

/// Help page of a backend.
pub(super) fn url(kind: &BackendInfo) -> String {
    format!("/help/{}:{}", kind.mechanism, kind.backend)
}

fn description(kind: &BackendInfo) -> &str {
    let description = kind.schema.get("description");
    description.and_then(|text| text.as_str()).unwrap_or_default()
}

/// `GET /help/{kind}`.
pub(super) async fn kind(session: Session, Path(name): Path<String>) -> Result<Response, PageError> {
    let (mechanism, backend) = name.split_once(':').ok_or_else(PageError::no_such_page)?;
    let kind = admin::kind(mechanism, backend).ok_or_else(PageError::no_such_page)?;
    let body = html! {
        p { (with_code(description(kind))) }
        dl.settings { @for field in form_fields(&kind.schema) { (setting_help(&field)) } }
    };
    Ok(session.page(DashboardPage::new(Section::Help, kind.title, body).breadcrumbs([("/help", "Help")])))
}

/// A setting with its nested settings.
fn setting_help(field: &FormField) -> Markup {
    let default = if field.default.is_null() || matches!(field.kind, FieldKind::Group(_)) {
        String::new()
    } else {
        field.default.to_string()
    };
    html! {
        div {
            dt {
                code { strong { (field.path.strip_prefix("settings.").unwrap_or(&field.path)) } }
                @if !default.is_empty() { span.muted.small { "default " code { (default) } } }
            }
            dd { (field.title) @if !field.help.is_empty() { ". " (with_code(&field.help)) } }
        }
        @match &field.kind {
            FieldKind::Group(fields) => { @for field in fields { (setting_help(field)) } }
            FieldKind::OneOf(alternatives) => {
                @for alternative in alternatives {
                    div { dt { code { (field.name) " " (alternative.name) } } dd { (with_code(&alternative.help)) } }
                    @for field in &alternative.fields { (setting_help(field)) }
                }
            }
            _ => {}
        }
    }
}
