//! The second factor of an account: its set-up with a QR code, its recovery codes, and its removal.

use axum::extract::Path;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_server::admin::{SecretToken, WholeCluster, op};
use portcullis_store::AccountRecord;

use super::accounts::find_account;
use crate::form::FormData;
use crate::nodes::cluster_health::HealthWords as _;
use crate::ui::navigation::Section;
use crate::ui::page::{DashboardPage, page_without_navigation};
use crate::ui::{Button, Field, FormErrors, Tone, banner, copyable, format, hidden, link, pill, qr_code, text};
use crate::urls;
use crate::web::flash::{Flash, redirect};
use crate::web::page_error::PageError;
use crate::web::request::Session;

pub(crate) const SET_UP: &str = "/account/second-factor";
const REMOVE: &str = "/account/second-factor/remove";
/// With this many recovery codes or fewer, the page of the account warns.
const FEW_CODES: usize = 2;

/// The part of *Your account*.
pub(super) fn own_section(session: &Session) -> Markup {
    html! {
        section.stack {
            h2 { "Second factor" }
            @if let Some(factor) = &session.operator.account.second_factor {
                @let left = factor.recovery_codes.len();
                p { (pill(Tone::Ok, "On")) " You have " (format::count_of(left as u64, "recovery code")) " left." }
                @if left <= FEW_CODES { (banner(Tone::Warn, &html! { "Set it up again to get new recovery codes." }, None)) }
                div.actions {
                    (link(SET_UP, "Set up again…"))
                    @if !session.admin().sign_in.sign_in_methods().requires_second_factor { (link(REMOVE, "Turn off…")) }
                }
            } @else {
                p.muted { "A sign-in then also needs a code from an authenticator app." }
                div { (link(SET_UP, "Set up…")) }
            }
        }
    }
}

/// `GET /account/second-factor`.
pub(crate) async fn form(session: Session) -> Result<Response, PageError> {
    if session.operator.account.provider.is_some() {
        return Ok(redirect("/account"));
    }
    set_up_page(&session, "", &FormErrors::default())
}

fn set_up_page(session: &Session, sealed: &str, errors: &FormErrors) -> Result<Response, PageError> {
    let issuer = format!(
        "Portcullis {}",
        session.context.app.cluster_name(&session.health.cluster_id)
    );
    let enrolment = session.admin().sign_in.enrolment(&session.secret, sealed, &issuer)?;
    let is_required = session.operator.lacks_second_factor;
    let body = html! {
        (errors.summary())
        form.form method="post" action=(SET_UP) {
            @if is_required { p { "This cluster requires a second factor of every account with a password." } }
            (hidden("enrolment", &enrolment.sealed))
            p { "Scan this code with an authenticator app, or type its key into the app." }
            @if let Some(image) = qr_code(enrolment.url.reveal(), "QR code with the key below") { (image) }
            (copyable("key", "Key", enrolment.secret.expose()))
            (text(Field::new("code", "Code").required().secret().autocomplete("one-time-code").errors(errors)
                .help("The six digits that the app shows now.")))
            (session.password_confirmation(errors))
            div.foot { (Button::primary("Turn on").disabled(session.health.why_read_only())) @if !is_required { (link("/account", "Cancel")) } }
        }
        @if is_required { form method="post" action="/logout" { (Button::new("Sign out")) } }
    };
    // The navigation would show the state of the cluster to a password alone.
    if is_required {
        return Ok(page_without_navigation(
            &session.context,
            "Set up a second factor",
            body,
        ));
    }
    Ok(session.page(page_of_account("Set up a second factor", body).refused(!errors.is_empty())))
}

fn page_of_account(title: &str, body: Markup) -> DashboardPage<'_> {
    DashboardPage::new(Section::Account, title, body).breadcrumbs([("/account", "Your account")])
}

/// `POST /account/second-factor`. Only this response shows the recovery codes.
pub(crate) async fn set_up(session: Session, input: FormData) -> Result<Response, PageError> {
    let sealed = input.text("enrolment");
    if let Err(errors) = session.confirm(input.text("password")).await {
        return set_up_page(&session, sealed, &errors);
    }
    let admin = session.admin();
    let codes = match admin
        .sign_in
        .set_second_factor(&session.secret, sealed, input.text("code"))
        .await
    {
        Ok(codes) => codes,
        Err(error) => return set_up_page(&session, sealed, &FormErrors::from(&error)),
    };
    let codes: Vec<_> = codes.iter().map(SecretToken::reveal).collect();
    let body = html! {
        section.stack {
            (banner(Tone::Ok, &html! { strong { "The second factor is on." } " Your other sessions have ended." }, None))
            p { "Keep these codes apart from your phone. Each replaces the app for one sign-in. They are shown once." }
            (copyable("codes", "Recovery codes", &codes.join("\n")))
        }
        p { (link("/", "Done")) }
    };
    Ok(session.page(page_of_account("Recovery codes", body)))
}

/// `GET /account/second-factor/remove`.
pub(crate) async fn confirm_removal(session: Session) -> Response {
    removal_page(&session, &FormErrors::default())
}

fn removal_page(session: &Session, errors: &FormErrors) -> Response {
    let body = html! {
        (errors.summary())
        form.form method="post" action=(REMOVE) {
            p { "Your password alone will then be enough to sign in." }
            (session.password_confirmation(errors))
            div.foot { (Button::danger("Turn off").disabled(session.health.why_read_only())) (link("/account", "Cancel")) }
        }
    };
    session.page(page_of_account("Turn the second factor off?", body).refused(!errors.is_empty()))
}

/// `POST /account/second-factor/remove`.
pub(crate) async fn remove(session: Session, input: FormData) -> Response {
    if let Err(errors) = session.confirm(input.text("password")).await {
        return removal_page(&session, &errors);
    }
    match session.admin().sign_in.remove_own_second_factor(&session.secret).await {
        Ok(()) => Flash::new("The second factor is off.").redirect("/account"),
        Err(error) => removal_page(&session, &FormErrors::from(&error)),
    }
}

/// The part of an admin's page of an account.
pub(super) fn reset_section(account: &AccountRecord) -> Markup {
    html! {
        @if account.second_factor.is_some() {
            section.stack {
                h2 { "Second factor" }
                p.muted { "After a lost phone, a reset lets the owner set up another one." }
                div { (link(&urls::account(&account.name, "/second-factor"), "Reset…")) }
            }
        }
    }
}

/// `GET /operators/accounts/{name}/second-factor`.
pub(crate) async fn confirm_reset(session: Session, Path(name): Path<String>) -> Result<Response, PageError> {
    session.require(op::UpdateAccount)?;
    reset_page(&session, &name, &FormErrors::default())
}

fn reset_page(session: &Session, name: &str, errors: &FormErrors) -> Result<Response, PageError> {
    let account = find_account(session, name)?;
    let body = html! {
        (errors.summary())
        form.form method="post" action=(urls::account(&account.name, "/second-factor")) {
            p { "The sessions of " (account.name) " end, and the password alone is enough for the next sign-in." }
            (session.password_confirmation(errors))
            div.foot { (Button::danger("Reset").disabled(session.why_disabled(op::UpdateAccount))) (link("/operators", "Cancel")) }
        }
    };
    let title = format!("Reset the second factor of {}?", account.name);
    let page = DashboardPage::new(Section::Operators, &title, body).breadcrumbs([("/operators", "Operators")]);
    Ok(session.page(page.refused(!errors.is_empty())))
}

/// `POST /operators/accounts/{name}/second-factor`.
pub(crate) async fn reset(session: Session, Path(name): Path<String>, input: FormData) -> Result<Response, PageError> {
    let call = session.call(op::UpdateAccount, WholeCluster)?;
    if let Err(errors) = session.confirm(input.text("password")).await {
        return reset_page(&session, &name, &errors);
    }
    session.admin().sign_in.reset_second_factor(&call, &name).await?;
    Ok(Flash::new(format!("{name} has no second factor now.")).redirect("/operators"))
}
