//! The page of cluster settings.

use std::time::Duration;

use axum::response::Response;
use maud::html;
use portcullis_model::auth::{ClusterSettings, GuessLimit, GuessLimitChange, NoAuthenticator};
use portcullis_server::admin::{AdminError, WholeCluster, op, read_exempt_networks};
use portcullis_store::SettingsChange;

use crate::form::FormData;
use crate::ui::page::{DashboardPage, Section};
use crate::ui::{Button, Field, FormErrors, Tone, banner, checkbox, format, hidden, radio_buttons, text};
use crate::web::flash::Flash;
use crate::web::page_error::PageError;
use crate::web::request::Session;

fn form_data(settings: &ClusterSettings) -> FormData {
    let [staleness, idle, lifetime] =
        [settings.max_staleness, settings.session_idle, settings.session_lifetime].map(format::duration);
    let exempt_networks = settings.exempt_network_names().join(", ");
    let mut pairs = vec![
        ("exempt_networks", &*exempt_networks),
        ("max_staleness", &*staleness),
        ("session_idle", &idle),
        ("session_lifetime", &lifetime),
    ];
    let limits = settings
        .guess_limit
        .named()
        .map(|(name, limit)| (name, limit.to_string()));
    pairs.extend(limits.iter().map(|(name, limit)| (*name, limit.as_str())));
    pairs.push(match settings.no_authenticator {
        NoAuthenticator::Allow => ("no_authenticator", "allow"),
        NoAuthenticator::Deny => ("no_authenticator", "deny"),
    });
    if settings.detailed_reasons {
        pairs.push(("detailed_reasons", "on"));
    }
    FormData::new(&pairs)
}

fn read_change(input: &FormData) -> Result<SettingsChange, FormErrors> {
    let mut errors = FormErrors::default();
    let [unknown, known, address] = GuessLimit::default().named().map(|(name, _)| {
        // A form of an earlier release does not have these fields.
        let text = Some(input.text(name).trim()).filter(|_| input.has(name))?;
        text.parse()
            .map_err(|_| errors.add(name, format!("must be a number from 0 to {}", GuessLimit::MAX)))
            .ok()
    });
    let mut exempt_networks = None;
    if input.has("exempt_networks") {
        match read_exempt_networks(input.text("exempt_networks").split([',', ';', ' '])) {
            Ok(networks) => exempt_networks = Some(networks),
            Err(violation) => errors.add("exempt_networks", violation.why),
        }
    }
    let mut duration = |name: &str| -> Option<Duration> {
        let parsed = portcullis_model::fields::parse_duration(input.text(name).trim());
        parsed.map_err(|why| errors.add(name, why)).ok()
    };
    let change = SettingsChange {
        no_authenticator: Some(match input.text("no_authenticator") {
            "allow" => NoAuthenticator::Allow,
            _ => NoAuthenticator::Deny,
        }),
        detailed_reasons: Some(input.has("detailed_reasons")),
        max_staleness: duration("max_staleness"),
        session_idle: duration("session_idle"),
        session_lifetime: duration("session_lifetime"),
        exempt_networks,
        guess_limit: GuessLimitChange {
            unknown,
            known,
            address,
        },
    };
    if errors.is_empty() { Ok(change) } else { Err(errors) }
}

/// `GET /settings`.
pub(crate) async fn page(session: Session) -> Response {
    let form = form_data(&session.admin().settings().settings);
    settings_page(&session, &form, &FormErrors::default())
}

fn settings_page(session: &Session, form: &FormData, errors: &FormErrors) -> Response {
    let settings = session.admin().settings().settings;
    let why_disabled = session.why_disabled(op::UpdateSettings);
    let field = |name, label, help| {
        let field = Field::new(name, label).value(form.text(name)).help(help);
        field.disabled(why_disabled.is_some()).errors(errors)
    };
    let body = html! {
        (errors.summary())
        @if let Some(why) = why_disabled { (banner(Tone::Info, &html! { "Read-only. " (why) }, None)) }
        form.form method="post" action="/settings" data-guard {
            (hidden("revision", &settings.revision.to_string()))
            h2 { "Logins" }
            (radio_buttons(
                field("no_authenticator", "Empty chains", "Applies while a chain has no enabled authenticator."),
                &[("allow", "Allow every client"), ("deny", "Deny every client")],
            ))
            (checkbox(
                field("detailed_reasons", "Detailed denial reasons", "Clients learn why they are denied. Attackers can use this to find user names."),
                form.has("detailed_reasons"),
            ))
            (text(field("max_staleness", "Maximum staleness", "How long a node without a quorum still answers logins. From `100ms` to `7d`, such as `5m`.")))
            h2.next { "Wrong passwords" }
            @if settings.guess_limit.named().iter().any(|(_, limit)| *limit == 0) {
                (banner(Tone::Warn, &html! { "A limit is off, so attackers can try more passwords." }, None))
            }
            (text(field("guess_limit.unknown", "Unknown clients", "For one name in 24 hours, from all clients that have not logged in with it. `0` is no limit.")))
            (text(field("guess_limit.known", "Known clients", "For one name in 24 hours, from each client that has logged in with it. `0` is no limit.")))
            (text(field("guess_limit.address", "One address", "After this many, an address gets 6 a minute. `0` is no limit.")))
            (text(field("exempt_networks", "Exempt networks", "Their addresses have no limit, as a proxy or a large site needs. Such as `10.0.0.0/8, 192.0.2.7`.")))
            h2.next { "Dashboard sessions" }
            (text(field("session_idle", "Idle timeout", "Signs out an operator who is inactive for this long. From `1m` to `24h`.")))
            (text(field("session_lifetime", "Session lifetime", "Signs out every operator after this time. From `5m` to `30d`.")))
            div.foot { (Button::primary("Save settings").disabled(why_disabled)) }
        }
        @if settings.revision > 0 {
            p.muted.small {
                "Changed by " (session.admin().author_name(&settings.updated_by)) " "
                (format::ago(session.now(), settings.updated_at)) ". " a href={ "/changes/" (settings.revision) } { "Versions" }
            }
        }
    };
    session.page(
        DashboardPage::new(Section::Settings, "Settings", body)
            .lead(html! { "These apply to all nodes at once. Ports, TLS and files are in the configuration of each node." })
            .refused(!errors.is_empty()),
    )
}

/// `POST /settings`.
pub(crate) async fn save(session: Session, input: FormData) -> Result<Response, PageError> {
    let call = session.call(op::UpdateSettings, WholeCluster)?;
    let change = match read_change(&input) {
        Ok(change) => change,
        Err(errors) => return Ok(settings_page(&session, &input, &errors)),
    };
    let call = call.if_revision(input.number("revision"));
    let errors = match session.admin().update_settings(&call, change, Vec::new()).await {
        Ok(_) => return Ok(Flash::new("Settings saved.").redirect("/settings")),
        Err(AdminError::RevisionMismatch { .. }) => {
            FormErrors::general("Another editor has changed the settings. Save again to replace the changes.")
        }
        Err(error) => FormErrors::from(&error),
    };
    Ok(settings_page(&session, &input, &errors))
}
