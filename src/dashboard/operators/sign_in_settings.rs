//! The page *Sign-in*: the provider in use, passwords, and the second factor.

use axum::response::Response;
use maud::{Markup, html};
use portcullis_server::admin::{SignInPatch, SignInView, WholeCluster, op};
use serde_json::{Map, Value};

use super::provider_form::PROVIDER;
use crate::form::{FieldKind, FormData, shown_text};
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Button, Field, FormErrors, Tone, banner, checkbox, hidden, link, link_unless, with_code};
use crate::web::flash::Flash;
use crate::web::page_error::PageError;
use crate::web::request::Session;

pub(crate) const SIGN_IN: &str = "/operators/sign-in";
pub(crate) const REMOVE_PROVIDER: &str = "/operators/sign-in/remove";
const ALLOW_PASSWORDS: &str = "allow_passwords";
const REQUIRE_SECOND_FACTOR: &str = "require_second_factor";

/// `GET /operators/sign-in`.
pub(crate) async fn page(session: Session) -> Result<Response, PageError> {
    settings_page(&session, &FormErrors::default())
}

fn settings_page(session: &Session, errors: &FormErrors) -> Result<Response, PageError> {
    let settings = session
        .admin()
        .sign_in
        .known_sign_in(&session.call(op::UpdateSignIn, WholeCluster)?);
    let why_disabled = session.why_disabled(op::UpdateSignIn);
    let passwords = Field::new(ALLOW_PASSWORDS, "Allow passwords")
        .errors(errors)
        .help("Without them, only the provider lets people in. The way back is `portcullis operator recover`, and then `portcullis operator sign-in set --passwords on`.");
    let second_factor = Field::new(REQUIRE_SECOND_FACTOR, "Require a second factor")
        .help("Each account with a password must set one up before it can go on.");
    let body = html! {
        (errors.summary())
        section.stack {
            h2 { "Single sign-on" }
            @if settings.provider.is_empty() {
                p.muted { "People can sign in at an OpenID provider, such as Keycloak, Entra ID or Google. Their groups give the role." }
                div { (link_unless(PROVIDER, "Add a provider…", why_disabled)) }
            } @else {
                (provider_summary(&settings))
                div.actions { (link_unless(PROVIDER, "Change…", why_disabled)) (link_unless(REMOVE_PROVIDER, "Remove…", why_disabled)) }
            }
        }
        section.stack {
            h2 { "Passwords" }
            form.form method="post" action=(SIGN_IN) {
                (hidden("revision", &settings.revision.to_string()))
                (checkbox(passwords, settings.allows_passwords))
                (checkbox(second_factor, settings.requires_second_factor))
                div { (Button::primary("Save").disabled(why_disabled)) }
            }
        }
    };
    let page = DashboardPage::new(Section::Operators, "Sign-in", body).breadcrumbs([("/operators", "Operators")]);
    Ok(session.page(page.refused(!errors.is_empty())))
}

/// The main settings of a provider, with its warnings.
pub(super) fn provider_summary(settings: &SignInView) -> Markup {
    let text = |name: &str| shown_text(settings.provider.get(name).unwrap_or(&Value::Null), &FieldKind::List);
    html! {
        @for warning in &settings.warnings { (banner(Tone::Warn, &with_code(warning), None)) }
        dl.pairs {
            dt { "Issuer" } dd { (text("issuer")) }
            dt { "Client ID" } dd { (text("client_id")) }
            dt { "Redirect URI" } dd { code { (settings.redirect_uri) } }
            dt { "Roles" } dd { @for line in text("roles").lines() { div { code { (line) } } } }
        }
    }
}

pub(super) fn page_of_sign_in(title: &str, body: Markup) -> DashboardPage<'_> {
    DashboardPage::new(Section::Operators, title, body).breadcrumbs([("/operators", "Operators"), (SIGN_IN, "Sign-in")])
}

/// `POST /operators/sign-in`.
pub(crate) async fn save(session: Session, input: FormData) -> Result<Response, PageError> {
    let call = session
        .call(op::UpdateSignIn, WholeCluster)?
        .if_revision(input.number("revision"));
    let patch = SignInPatch {
        provider: None,
        allows_passwords: Some(input.has(ALLOW_PASSWORDS)),
        requires_second_factor: Some(input.has(REQUIRE_SECOND_FACTOR)),
    };
    match session.admin().sign_in.update_sign_in(&call, patch, false).await {
        Ok(_) => Ok(Flash::new("The sign-in settings are saved.").redirect(SIGN_IN)),
        Err(error) => settings_page(&session, &FormErrors::from(&error)),
    }
}

/// `GET /operators/sign-in/remove`.
pub(crate) async fn confirm_removal(session: Session) -> Result<Response, PageError> {
    session.require(op::UpdateSignIn)?;
    let body = html! {
        form.form method="post" action=(REMOVE_PROVIDER) {
            p { "The sessions of all its accounts end, and only accounts with a password can sign in." }
            div.foot { (Button::danger("Remove provider").disabled(session.why_disabled(op::UpdateSignIn))) (link(SIGN_IN, "Cancel")) }
        }
    };
    Ok(session.page(page_of_sign_in("Remove the provider?", body)))
}

/// `POST /operators/sign-in/remove`.
pub(crate) async fn remove(session: Session) -> Result<Response, PageError> {
    let call = session.call(op::UpdateSignIn, WholeCluster)?;
    let patch = SignInPatch {
        provider: Some(Map::new()),
        ..SignInPatch::default()
    };
    match session.admin().sign_in.update_sign_in(&call, patch, false).await {
        Ok(_) => Ok(Flash::new("The provider is removed.").redirect(SIGN_IN)),
        Err(error) => settings_page(&session, &FormErrors::from(&error)),
    }
}
