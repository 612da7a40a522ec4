//! Switches an authenticator on or off, or lets logins skip it while it is down.

use axum::response::Response;
use maud::{Markup, html};
use portcullis_model::auth::{AuthenticatorKey, OnFailure};
use portcullis_server::admin::{AuthenticatorPatch, Consequence, op};
use portcullis_server::words;

use super::backend_status::AuthenticatorDetails;
use crate::form::FormData;
use crate::permissions::page::page_of_sources;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Button, Tone, banner, hidden, link};
use crate::urls;
use crate::urls::AuthenticatorInUrl;
use crate::web::flash::{Flash, plain_warning};
use crate::web::page_error::PageError;
use crate::web::request::Session;

pub(crate) fn switch(authenticator: &AuthenticatorDetails, why_disabled: Option<&str>) -> Markup {
    let is_on = authenticator.view.record.enabled;
    html! {
        form method="post" action=(urls::authenticator(authenticator.key(), "/enabled")) {
            (hidden("enabled", if is_on { "false" } else { "true" }))
            button.switch role="switch" aria-checked=(is_on) aria-label=(authenticator.name()) disabled[why_disabled.is_some()] title=[why_disabled] {}
        }
    }
}

/// `POST /authenticators/{id}/enabled`: changes no other setting, even from an old page.
pub(crate) async fn set_enabled(
    session: Session,
    AuthenticatorInUrl(key): AuthenticatorInUrl,
    input: FormData,
) -> Result<Response, PageError> {
    let call = session.call(op::UpdateAuthenticator, key.clone())?;
    let authenticator = session.authenticator(&key)?;
    let name = authenticator.name();
    let enabled = match input.text("enabled") {
        "true" => true,
        "false" => false,
        _ => return Err(PageError::invalid_request("The field `enabled` must be true or false.")),
    };
    if !enabled && !input.has("sure") {
        let patch = AuthenticatorPatch {
            enabled: Some(false),
            ..AuthenticatorPatch::default()
        };
        let consequences = session.admin().previews.preview_update(&call, patch)?;
        if !consequences.is_empty() {
            return Ok(confirm_disabling(&session, &key, name, &consequences));
        }
    }
    session
        .admin()
        .authenticators
        .set_authenticator_enabled(&call, enabled)
        .await?;

    let text = if enabled {
        format!("{name} is enabled.")
    } else {
        format!("{name} is disabled.")
    };
    let undo = if enabled { "false" } else { "true" };
    // The browser returns to the page with the switch, so that a second click undoes the first.
    let own_pages = ["", "/settings", "/changes"].map(|page| urls::authenticator(&key, page));
    let page = own_pages.into_iter().find(|page| *page == session.context.page_url);
    Ok(Flash::new(text)
        .with_undo(urls::authenticator(&key, "/enabled"), &[("enabled", undo)])
        .redirect(&page.unwrap_or_else(|| page_of_sources(&session, &key.chain))))
}

fn confirm_disabling(session: &Session, key: &AuthenticatorKey, name: &str, consequences: &[Consequence]) -> Response {
    let last_one = |result, setting| {
        let text = html! {
            strong { "Every client will be " (result) ". " }
            (name) " is the last enabled authenticator, and the cluster setting for chains without one is to " (setting) "."
        };
        banner(Tone::Error, &text, None)
    };
    let mut button = "Disable";
    let mut banners = Vec::new();
    for consequence in consequences.iter().rev() {
        banners.push(match consequence {
            Consequence::OpensChain(_) => {
                button = "Disable and allow every login";
                last_one("allowed", "allow")
            }
            Consequence::ClosesChain(_) => {
                button = "Disable and deny every login";
                last_one("denied", "deny")
            }
            other => banner(Tone::Warn, &html! { (plain_warning(&other.to_string())) }, None),
        });
    }
    let body = html! {
        @for banner in banners { (banner) }
        form.actions method="post" action=(urls::authenticator(key, "/enabled")) {
            (hidden("enabled", "false"))
            (hidden("sure", "true"))
            (Button::danger(button))
            (link(&urls::chain(&key.chain), "Cancel"))
        }
    };
    let title = format!("Disable {name}?");
    session.page(
        DashboardPage::new(Section::Authenticators, &title, body).breadcrumbs([("/authenticators", "Authenticators")]),
    )
}

/// `GET /authenticators/{id}/skip`.
pub(crate) async fn confirm_skipping(
    session: Session,
    AuthenticatorInUrl(key): AuthenticatorInUrl,
) -> Result<Response, PageError> {
    session.require(op::UpdateAuthenticator)?;
    let title = format!("Skip {} while it is down?", session.authenticator(&key)?.name());
    let body = html! {
        (banner(Tone::Warn, &html! { "Logins continue with the next step. It may allow clients that this step would deny." }, None))
        form.actions method="post" action=(urls::authenticator(&key, "/skip")) {
            (Button::primary("Skip while down").disabled(session.why_disabled(op::UpdateAuthenticator))) (link(&urls::chain(&key.chain), "Cancel"))
        }
    };
    Ok(session.page(
        DashboardPage::new(Section::Authenticators, &title, body)
            .breadcrumbs([(urls::chain(&key.chain), "Authenticators")]),
    ))
}

/// `GET /authenticators/{id}/purge`.
pub(crate) async fn confirm_clearing_cache(
    session: Session,
    AuthenticatorInUrl(key): AuthenticatorInUrl,
) -> Result<Response, PageError> {
    let call = session.call(op::PurgeCache, key.clone())?;
    let counted = session.admin().previews.preview_purge(&call).pop();
    let step = session.authenticator(&key)?;
    let title = format!("Clear the cache of {}?", step.name());
    let effect = if step.is_rule_source() {
        "The rules of all active clients are looked up again. The clients stay connected."
    } else {
        "The clients that its tokens or its backend have admitted are cut off until they log in again."
    };
    let body = html! {
        (banner(Tone::Warn, &html! { @if let Some(counted) = counted { (counted.to_string()) } @else { (effect) } }, None))
        form.actions method="post" action=(urls::authenticator(&key, "/purge")) {
            (Button::primary("Clear cache").disabled(session.why_disabled(op::PurgeCache))) (link(&urls::authenticator(&key, ""), "Cancel"))
        }
    };
    Ok(session.page(
        DashboardPage::new(Section::Authenticators, &title, body)
            .breadcrumbs([(urls::chain(&key.chain), "Authenticators")]),
    ))
}

/// `POST /authenticators/{id}/skip`.
pub(crate) async fn skip(session: Session, AuthenticatorInUrl(key): AuthenticatorInUrl) -> Result<Response, PageError> {
    let call = session.call(op::UpdateAuthenticator, key.clone())?;
    let patch = AuthenticatorPatch {
        on_failure: Some(OnFailure::Next),
        ..AuthenticatorPatch::default()
    };
    session
        .admin()
        .authenticators
        .update_authenticator(&call, patch)
        .await?;
    Ok(Flash::new(format!(
        "{} is skipped while it is down.",
        words::authenticator(&key.id)
    ))
    .redirect(&urls::chain(&key.chain)))
}
