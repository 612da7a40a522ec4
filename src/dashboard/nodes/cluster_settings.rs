//! The page of cluster settings.

use axum::response::Response;
use maud::html;
use portcullis_model::auth::{ClusterSettings, GuessLimit, NoAuthenticator};
use portcullis_model::fields::parse_duration;
use portcullis_server::admin::{AdminError, WholeCluster, op};
use portcullis_server::cluster_settings::{
    SETTINGS, Setting, SettingKind, SettingSection, durations_last, read_networks,
};
use portcullis_store::SettingsChange;

use crate::form::FormData;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Button, Field, FormErrors, Tone, banner, checkbox, format, hidden, radio_buttons, text};
use crate::web::flash::Flash;
use crate::web::page_error::PageError;
use crate::web::request::Session;

fn form_data(settings: &ClusterSettings) -> FormData {
    let mut texts = Vec::new();
    for setting in SETTINGS {
        let text = match &setting.kind {
            SettingKind::Decision(field) => match field.stored(settings) {
                NoAuthenticator::Allow => "allow".to_owned(),
                NoAuthenticator::Deny => "deny".to_owned(),
            },
            SettingKind::Switch(field) if field.stored(settings) => "on".to_owned(),
            // A form has no value for a checkbox that is off.
            SettingKind::Switch(_) => continue,
            SettingKind::Duration(field, _) => format::duration(field.stored(settings)),
            SettingKind::Limit(field) => field.stored(settings).to_string(),
            SettingKind::Networks(field) => field.stored_names(settings).join(", "),
        };
        texts.push((setting.path, text));
    }
    let pairs: Vec<_> = texts.iter().map(|(path, text)| (*path, text.as_str())).collect();
    FormData::new(&pairs)
}

fn read_change(input: &FormData) -> Result<SettingsChange, FormErrors> {
    let mut change = SettingsChange::default();
    let mut errors = FormErrors::default();
    for setting in durations_last() {
        if let Err(why) = read_setting(setting, input, &mut change) {
            errors.add(setting.path, why);
        }
    }
    if errors.is_empty() { Ok(change) } else { Err(errors) }
}

fn read_setting(setting: &Setting, input: &FormData, change: &mut SettingsChange) -> Result<(), String> {
    let text = input.text(setting.path);
    match &setting.kind {
        SettingKind::Decision(field) => {
            let decision = if text == "allow" {
                NoAuthenticator::Allow
            } else {
                NoAuthenticator::Deny
            };
            *field.in_change(change) = Some(decision);
        }
        SettingKind::Switch(field) => *field.in_change(change) = Some(input.has(setting.path)),
        SettingKind::Duration(field, _) => *field.in_change(change) = Some(parse_duration(text.trim())?),
        // A form of an earlier release does not have these fields.
        SettingKind::Limit(_) | SettingKind::Networks(_) if !input.has(setting.path) => {}
        SettingKind::Limit(field) => {
            let Ok(limit) = text.trim().parse() else {
                return Err(format!(
                    "must be a number from 0 to {}, in digits only",
                    GuessLimit::MAX
                ));
            };
            *field.in_change(change) = Some(limit);
        }
        SettingKind::Networks(field) => {
            let networks = read_networks(setting.path, text.split([',', ';', ' ']));
            *field.in_change(change) = Some(networks.map_err(|violation| violation.why)?);
        }
    }
    Ok(())
}

/// `GET /settings`.
pub(crate) async fn page(session: Session) -> Response {
    let form = form_data(&session.admin().settings().settings);
    settings_page(&session, &form, &FormErrors::default())
}

fn settings_page(session: &Session, form: &FormData, errors: &FormErrors) -> Response {
    let settings = session.admin().settings().settings;
    let why_disabled = session.why_disabled(op::UpdateSettings);
    let control = |setting: &Setting| {
        let field = Field::new(setting.path, setting.label)
            .value(form.text(setting.path))
            .help(setting.page_help)
            .disabled(why_disabled.is_some())
            .errors(errors);
        match setting.kind {
            SettingKind::Decision(_) => {
                radio_buttons(field, &[("allow", "Allow every client"), ("deny", "Deny every client")])
            }
            SettingKind::Switch(_) => checkbox(field, form.has(setting.path)),
            SettingKind::Duration(..) | SettingKind::Limit(_) | SettingKind::Networks(_) => text(field),
        }
    };
    let controls = |section: SettingSection| {
        html! {
            @for setting in SETTINGS {
                @if setting.section == section { (control(setting)) }
            }
        }
    };
    let body = html! {
        (errors.summary())
        @if let Some(why) = why_disabled { (banner(Tone::Info, &html! { "Read-only. " (why) }, None)) }
        form.form method="post" action="/settings" data-guard {
            (hidden("revision", &settings.revision.to_string()))
            h2 { "Logins" }
            (controls(SettingSection::Logins))
            h2.next { "Wrong passwords" }
            @if settings.guess_limit.named().iter().any(|(_, limit)| *limit == 0) {
                (banner(Tone::Warn, &html! { "A limit is off, so attackers can try more passwords." }, None))
            }
            (controls(SettingSection::WrongPasswords))
            h2.next { "Dashboard sessions" }
            (controls(SettingSection::Sessions))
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
        Err(errors) => return Ok(settings_page(&session, &input, &not_saved(errors))),
    };
    let call = call.if_revision(input.number("revision"));
    let errors = match session.admin().nodes.update_settings(&call, change, Vec::new()).await {
        Ok(_) => return Ok(Flash::new("Settings saved.").redirect("/settings")),
        Err(AdminError::RevisionMismatch { .. }) => FormErrors::general(
            "Not saved: another editor has changed the settings. Save again to replace the changes.",
        ),
        Err(error @ AdminError::Invalid(_)) => not_saved(FormErrors::from(&error)),
        Err(error) => FormErrors::from(&error),
    };
    Ok(settings_page(&session, &input, &errors))
}

fn not_saved(mut errors: FormErrors) -> FormErrors {
    errors.add_general("The settings were not saved.");
    errors
}
