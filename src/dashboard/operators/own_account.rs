//! The signed-in operator's account: password, sessions, appearance.

use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use cookie::time::Duration;
use cookie::{Cookie, SameSite};
use maud::{Markup, html};
use portcullis_model::auth::Secret;

use super::second_factor;
use crate::form::FormData;
use crate::nodes::cluster_health::HealthWords as _;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Button, Field, FormErrors, checkbox, format, hidden, password, radio_buttons, table};
use crate::web::confirmation::password_errors;
use crate::web::flash::Flash;
use crate::web::page_error::PageError;
use crate::web::request::{OFF, SHORTCUTS_COOKIE, Session, THEME_COOKIE, Theme, role_name};
use crate::web::{cookies, flash};

const YEAR: Duration = Duration::days(365);

/// `GET /account`.
pub(crate) async fn page(session: Session) -> Response {
    account_page(&session, &FormErrors::default())
}

fn account_page(session: &Session, errors: &FormErrors) -> Response {
    let account = &session.operator.account;
    let why_disabled = session.health.why_read_only();
    let body = html! {
        (errors.summary())
        section.stack {
            h2 { "Appearance" }
            form.form method="post" action="/account/theme" {
                (radio_buttons(Field::new("theme", "Theme").value(session.context.theme.as_str()), &[
                    ("auto", "As the system"), ("light", "Light"), ("dark", "Dark"),
                ]))
                (checkbox(Field::new("keys", "Keyboard shortcuts").help("For example `g u` for users and `/` for search."), session.context.has_shortcuts))
                div { (Button::new("Save")) }
            }
        }
        @if account.provider.is_none() { (password_section(session, errors)) (second_factor::own_section(session)) }
        section.stack { h2 { "Sessions" } (sessions(session, why_disabled)) }
    };
    session.page(
        DashboardPage::new(Section::Account, "Your account", body)
            .lead(html! { (account.name) " · " (role_name(account.role)) })
            .refused(!errors.is_empty()),
    )
}

fn password_section(session: &Session, errors: &FormErrors) -> Markup {
    let account = &session.operator.account;
    let why_disabled = session.health.why_read_only();
    html! {
        section.stack {
            h2 { "Password" }
            form.form method="post" action="/account/password" {
                input type="text" name="username" value=(account.name) autocomplete="username" hidden aria-hidden="true" tabindex="-1";
                (password(Field::new("password", "Current password").required().autocomplete("current-password").errors(errors)))
                (password(Field::new("new_password", "New password").required().autocomplete("new-password").errors(errors)
                    .help("At least 12 characters. Your other sessions end.")))
                (password(Field::new("again", "Repeat new password").required().autocomplete("new-password").errors(errors)))
                div { (Button::primary("Change password").disabled(why_disabled)) }
            }
        }
    }
}

fn sessions(session: &Session, why_disabled: Option<&str>) -> Markup {
    let now = session.now();
    let rows = html! {
        @for open in session.admin().sessions_of(&session.operator.account.name) {
            tr {
                th scope="row" { @if open.agent.is_empty() { "Unknown" } @else { (open.agent) } }
                td { (open.address) }
                td { (format::ago(now, open.opened_at)) }
                td { (format::ago(now, open.renewed_at)) }
                td {
                    @if open.id() == session.operator.session_id { "This session" } @else {
                        form method="post" action="/account/sessions" {
                            (hidden("session", &open.id()))
                            (Button::new("End").accessible_name("End this session").disabled(why_disabled))
                        }
                    }
                }
            }
        }
    };
    html! {
        (table("Sessions", &["Browser", "Address", "Signed in", "Last used", "Actions"], &rows))
        form method="post" action="/account/sessions" { (Button::new("End all others").disabled(why_disabled)) }
    }
}

/// `POST /account/theme`: stores theme and shortcuts in cookies.
pub(crate) async fn save_appearance(_: Session, input: FormData) -> Response {
    let shortcuts = if input.has("keys") { "on" } else { OFF };
    let theme = Theme::parse(input.text("theme")).as_str();
    let mut headers = HeaderMap::new();
    for (name, value) in [(THEME_COOKIE, theme), (SHORTCUTS_COOKIE, shortcuts)] {
        // The cookie is not `Secure`, so that it works over plain HTTP too.
        let cookie = Cookie::build((name, value))
            .path("/")
            .http_only(true)
            .same_site(SameSite::Lax)
            .max_age(YEAR);
        cookies::set(&mut headers, cookie.build());
    }
    (headers, flash::redirect("/account")).into_response()
}

/// `POST /account/password`.
pub(crate) async fn change_password(session: Session, input: FormData) -> Response {
    if input.text("new_password") != input.text("again") {
        return account_page(&session, &FormErrors::new("again", "differs from the new password"));
    }
    let old = Secret::new(input.text("password"));
    let new = Secret::new(input.text("new_password"));
    match session
        .admin()
        .sign_in
        .change_own_password(&session.secret, old, new)
        .await
    {
        Ok(()) => Flash::new("Password changed. Your other sessions have ended.").redirect("/account"),
        Err(error) => account_page(&session, &password_errors(&error)),
    }
}

/// `POST /account/sessions`: ends one session, or all others.
pub(crate) async fn end_sessions(session: Session, input: FormData) -> Result<Response, PageError> {
    let admin = session.admin();
    match input.text("session") {
        "" => admin.sign_in.end_other_sessions(&session.secret).await?,
        id => admin.sign_in.end_session(&session.secret, id).await?,
    }
    Ok(Flash::new("Ended.").redirect("/account"))
}
