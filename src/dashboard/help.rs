//! Help pages with examples: chains, placeholders, preconditions, permissions, and the settings of each backend.

mod guides;

use axum::extract::Path;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_backends::BackendInfo;
use portcullis_server::words;
use serde_json::Value;

use crate::authenticators::types::summary;
use crate::form::{FieldKind, FormField, form_fields, shown_text};
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{backend_icon, icon, with_code};
use crate::web::page_error::PageError;
use crate::web::request::Session;

static PLACEHOLDERS: &[(&str, &str)] = &[
    ("${username}", "Username, such as `sensor-17`"),
    ("${clientid}", "Client ID, such as `sensor-17-a3f9`"),
    ("${password}", "Password. Only for backends that check it themselves"),
    ("${peerhost}", "IP address, such as `192.0.2.7`"),
    ("${peerport}", "Port, such as `51234`"),
    (
        "${cert_common_name}",
        "Common name of the TLS certificate, such as `sensor-17`",
    ),
    (
        "${cert_subject}",
        "Subject of the TLS certificate, such as `CN=sensor-17,O=Example`",
    ),
    ("${cert_pem}", "TLS certificate as PEM"),
    (
        "${namespace}",
        "Namespace of the API key or the request, such as `acme`",
    ),
    ("${listener}", "Listener of the broker, such as `tcp:default`"),
    ("${zone}", "MQTT zone, such as `default`"),
    ("${client_attrs.NAME}", "Client attribute with this name"),
];

static PRECONDITIONS: &[(&str, &str)] = &[
    ("str_eq(listener, 'tcp:default')", "Clients of one listener"),
    ("regex_match(username, '^dev-')", "Usernames that begin with `dev-`"),
    ("in_network(peerhost, '10.20.0.0/16')", "Clients in a network"),
    ("str_neq(cert_common_name, '')", "Clients with a certificate"),
    ("clientid.startsWith('car-') && zone == 'eu'", "Both must be true"),
];

const RULE_ORDER: &str = "Rules (the ACL) say which topics a client may use. The first match decides, in this order: the client's own rules, \
    those of its client ID, username, groups and namespace, the rule sources, and the rules of the chain. \
    If none matches, the topic is denied, unless the chain is set to allow it. Superusers skip all rules.";

static RULES: &[(&str, &str)] = &[
    (
        "allow publish devices/${username}/#",
        "Each client writes below its own name",
    ),
    (
        "allow subscribe news/+ qos=0,1",
        "One level below `news`, with QoS 0 or 1",
    ),
    ("deny all secret/#", "Neither publish nor subscribe"),
];

static VALUES: &[(&str, &str)] = &[
    (
        "250ms  5s  1m30s  12h",
        "Durations, with the units `ms`, `s`, `m`, `h` and `d`",
    ),
    (
        "file:db-password",
        "A secret from this file on each node, in `secrets/` of its data folder or in `backends.secrets_dir`",
    ),
    (
        "env:PORTCULLIS_SECRET_DB",
        "A secret from this environment variable of each node",
    ),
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
pub(crate) async fn page(session: Session) -> Response {
    if let Some(namespace) = session.namespace() {
        return session.page(DashboardPage::new(Section::Help, "Help", for_tenant(namespace)));
    }
    let body = html! {
        section.topic {
            h2 id="chains" { "Chains" }
            div.stack {
                p {
                    "A login goes down its chain until a step allows or denies it. A step that does not know the client passes it to the next. "
                    "If none knows it, the client is denied. " a href="/try" { "Try a login" } " shows each step."
                }
                p { (with_code("All clients use the chain `global`, unless their listener has a chain with its name, such as `tcp:default`.")) }
            }
        }
        section.topic {
            h2 id="brokers" { "Brokers" }
            p {
                "A broker or proxy asks Portcullis about each login and topic. It needs an API key and a few lines in its configuration. "
                a href="/connect" { "Connect a broker" } " makes both."
            }
        }
        (topic("rules", "Permission rules", RULE_ORDER, RULES))
        (guides::sections())
        section.types {
            div { h2 id="types" { "Authenticator settings" } p.small.muted { "Each with an example." } }
            div { @for kind in portcullis_backends::kinds() {
                a href=(url(kind)) {
                    (backend_icon(kind.mechanism, kind.backend))
                    span { strong { (kind.title) } " " span.small.muted { (summary(kind)) } }
                    (icon("next"))
                }
            } }
        }
        (topic("placeholders", "Placeholders", "For queries, filters, URLs and bodies: `WHERE name = ${username}`. Values are always escaped or sent separately. In SQL they need no quotes.", PLACEHOLDERS))
        (topic("preconditions", "Preconditions", "A step with a precondition checks only the clients that match it. Use the names above without `${}`. If it cannot be evaluated, the step fails.", PRECONDITIONS))
        (topic("values", "Durations and secrets", "", VALUES))
        (topic("keys", "Keyboard shortcuts", "Single-letter shortcuts are off while you type.", SHORTCUTS))
    };
    session.page(DashboardPage::new(
        Section::Help,
        "Help",
        html! { (guides::contents()) div { (body) } },
    ))
}

fn for_tenant(namespace: &str) -> Markup {
    html! {
        div {
            section.topic {
                h2 id="yours" { "Your devices" }
                div.stack {
                    p { "You manage the users, groups and bans of " strong { (namespace) } ". " a href="/try" { "Try a login" } " shows the name that a device must send." }
                    p { a href="/permissions" { "Permissions" } " shows the topics that your devices may use. Your own rules can allow only topics that begin with " code { (namespace) "/" } "." }
                }
            }
            (topic("rules", "Permission rules", RULE_ORDER, RULES))
            (guides::tenant_sections())
        }
    }
}

fn topic(id: &str, title: &str, text: &str, examples: &[(&str, &str)]) -> Markup {
    html! {
        section.topic { h2 id=(id) { (title) } div.stack { @if !text.is_empty() { p { (with_code(text)) } } (definitions(examples)) } }
    }
}

fn definitions(pairs: &[(&str, &str)]) -> Markup {
    html! { dl.terms { @for (term, definition) in pairs { dt { code { (term) } } dd { (with_code(definition)) } } } }
}

/// The columns or the response that a backend must return, if it has any. Certificates need steps outside of the form instead.
pub(crate) fn expected(kind: &BackendInfo) -> Markup {
    if kind.mechanism == "certificate" {
        return guides::certificate_needs();
    }
    let title = kind.schema.pointer("/x-expects/title").and_then(Value::as_str);
    let names = kind.schema.pointer("/x-expects/names").and_then(Value::as_array);
    let pairs: Vec<_> = names
        .into_iter()
        .flatten()
        .filter_map(|pair| pair.get(0)?.as_str().zip(pair.get(1)?.as_str()))
        .collect();
    html! { @if let Some(title) = title { section.topic.expected { h2 { (title) } (definitions(&pairs)) } } }
}

/// Help page of a backend.
pub(crate) fn url(kind: &BackendInfo) -> String {
    format!("/help/{}:{}", kind.mechanism, kind.backend)
}

fn description(kind: &BackendInfo) -> &str {
    let description = kind.schema.get("description");
    description.and_then(|text| text.as_str()).unwrap_or_default()
}

/// `GET /help/{kind}`.
pub(crate) async fn kind(session: Session, Path(name): Path<String>) -> Result<Response, PageError> {
    let (mechanism, backend) = name.split_once(':').ok_or_else(PageError::no_such_page)?;
    let kind = portcullis_backends::kind(mechanism, backend).ok_or_else(PageError::no_such_page)?;
    let example = kind
        .schema
        .pointer("/examples/0")
        .map(|example| serde_json::to_string_pretty(example).unwrap_or_default());
    let body = html! {
        div {
            @if let Some(example) = example {
                section.topic { div { h2 { "Example" } p.small.muted { "The settings for the command line and the API." } } pre { code { (example) } } }
            }
            (expected(kind))
            section.topic { h2 { "Settings" } dl.settings { @for field in form_fields(&kind.schema) { (setting_help(&field, HelpEntry::Setting)) } } }
        }
    };
    let page = DashboardPage::new(Section::Help, kind.title, body)
        .title_icon(backend_icon(kind.mechanism, kind.backend))
        .lead(html! { span { (with_code(description(kind))) } });
    Ok(session.page(page.breadcrumbs([("/help", "Help")])))
}

/// Type, unit, bounds and default of a setting.
fn facts(field: &FormField) -> String {
    let kind = match field.kind {
        FieldKind::Number => "whole number",
        FieldKind::Duration => "duration",
        FieldKind::Flag => "`true` or `false`",
        FieldKind::List => "one text or a list",
        FieldKind::Map | FieldKind::SecretMap { .. } => "names and values",
        FieldKind::Secret { .. } => "secret",
        FieldKind::Json => "JSON",
        _ => "",
    };
    let default = shown_text(&field.default, &field.kind);

    let mut facts = Vec::new();
    if field.is_required {
        facts.push("required".to_owned());
    }
    if !kind.is_empty() {
        facts.push(kind.to_owned());
    }
    if let Some(bounds) = &field.bounds {
        facts.push(bounds.clone());
    }
    if !default.is_empty() {
        facts.push(format!("default `{default}`"));
    }
    words::capitalized(&facts.join(" · "))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum HelpEntry {
    /// A setting is shown with its whole path.
    Setting,
    /// A parameter of an alternative is shown with its name alone.
    Parameter,
}

/// A setting with its values and its nested settings.
fn setting_help(field: &FormField, entry: HelpEntry) -> Markup {
    let path = match entry {
        HelpEntry::Setting => field.path.strip_prefix("settings.").unwrap_or(&field.name),
        HelpEntry::Parameter => field.name.as_str(),
    };
    html! {
        div.parameter[entry == HelpEntry::Parameter] {
            dt { strong { (field.title) } " " code.muted { (path) } }
            dd {
                p { (with_code(&field.help)) }
                @if let FieldKind::Choice(choices) = &field.kind {
                    ul { @for (value, label) in choices.iter().filter(|(value, _)| !value.is_empty()) { li { (label) ": " code { (value) } } } }
                }
                p.small.muted { (with_code(&facts(field))) }
            }
        }
        @match &field.kind {
            FieldKind::Group(fields) => { @for field in fields { (setting_help(field, HelpEntry::Setting)) } }
            FieldKind::OneOf(alternatives) => {
                // Neighbours with the same parameters list them once.
                @for same in alternatives.chunk_by(|one, other| one.fields == other.fields) {
                    @for alternative in same {
                        div { dt { (alternative.label) " " code.muted { r#""name": ""# (alternative.name) "\"" } } dd { (with_code(&alternative.help)) } }
                    }
                    @for field in same.iter().take(1).flat_map(|alternative| &alternative.fields) { (setting_help(field, HelpEntry::Parameter)) }
                }
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::AclRule;

    use super::{PRECONDITIONS, RULES, facts, form_fields, words};

    #[test]
    fn the_examples_are_valid() {
        for (text, _) in PRECONDITIONS {
            assert_eq!(portcullis_backends::check_precondition(text), Ok(()));
        }
        for (text, _) in RULES {
            assert!(text.parse::<AclRule>().is_ok(), "{text}");
        }
    }

    #[test]
    fn defaults_have_units_and_bounds() {
        let fields = form_fields(&portcullis_backends::kind("password_based", "mysql").unwrap().schema);
        let of = |name: &str| facts(fields.iter().find(|field| field.name == name).unwrap());
        assert_eq!(of("query_timeout"), "Duration · 10ms to 1m · default `5s`");
        assert_eq!(of("pool_size"), "Whole number · 1 to 1,024 · default `8`");
        assert_eq!(of("query"), "Required");
    }

    #[test]
    fn messages_name_settings_and_values_as_the_form_does() {
        assert_eq!(words::field("guess_limit.unknown"), "Unknown clients");
        assert_eq!(
            words::field("settings.password_hash_algorithm.pbkdf2.mac_fun"),
            "Password hash, pbkdf2, Hash function"
        );
        assert_eq!(
            words::with_labels("`ssl.verify` is `verify_none`"),
            "“Verify” is “Nothing”"
        );
        assert_eq!(
            words::with_labels("with `verify_ca`, not `deny`"),
            "with “Certificate only”, not `deny`"
        );
    }
}
