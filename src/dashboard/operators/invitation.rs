//! Invitations: the link for an admin, and the page on which its owner chooses a password.

use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use maud::html;
use portcullis_model::auth::Secret;
use portcullis_server::admin::{Invitation, WholeCluster, invitation_link, op};
use portcullis_store::account_name_error;

use super::accounts::{FOR_LINK, account_page};
use super::sign_in::{Browser, plain_http_warning, try_password};
use crate::form::FormData;
use crate::ui::navigation::Section;
use crate::ui::page::{DashboardPage, page_without_navigation};
use crate::ui::{Button, Field, FormErrors, Tone, banner, copyable, format, link, password, text};
use crate::urls;
use crate::web::page_error::PageError;
use crate::web::request::{RequestContext, Session};

/// `POST /operators/accounts/{name}/invitation`: gives an existing account a new link.
pub(crate) async fn renew(session: Session, Path(name): Path<String>, input: FormData) -> Result<Response, PageError> {
    let call = session.call(op::InviteAccount, WholeCluster)?;
    if let Err(errors) = session.confirm_with(FOR_LINK, &input).await {
        return account_page(&session, &name, &input, &errors);
    }
    let invitation = session.admin().sign_in.invite_account(&call, &name, None, "").await?;
    Ok(link_page(&session, &invitation))
}

/// Only this response shows the link.
pub(super) fn link_page(session: &Session, invitation: &Invitation) -> Response {
    let Invitation { account, token } = invitation;
    let url = invitation_link(&session.context.dashboard_url(), &account.name, token.reveal());
    let body = html! {
        section.stack {
            (banner(Tone::Ok, &html! { strong { "This link is shown once." } " Send it to " (account.name) "." }, None))
            (copyable("link", "Invitation link", &url))
        }
        @if let Some(stored) = &account.invitation {
            p { "It works once, until " (format::date_time(stored.expires_at)) ". Any person with the link can choose the password." }
        }
        p { (link("/operators", "Done")) }
    };
    let title = format!("Invitation for {}", account.name);
    session.page(DashboardPage::new(Section::Operators, &title, body).breadcrumbs([("/operators", "Operators")]))
}

/// `GET /invitation/{name}`. The page does not show whether the account exists.
pub(crate) async fn form(context: RequestContext, Path(name): Path<String>) -> Result<Response, PageError> {
    if account_name_error(&name).is_some() {
        return Err(PageError::no_such_page());
    }
    Ok(password_page(&context, &name, "", &FormErrors::default()))
}

/// `POST /invitation/{name}`: sets the password, and signs in with it.
pub(crate) async fn accept(
    context: RequestContext,
    Browser(browser): Browser,
    Path(name): Path<String>,
    input: FormData,
) -> Result<Response, PageError> {
    if account_name_error(&name).is_some() {
        return Err(PageError::no_such_page());
    }
    let token = input.text("token");
    let secret = Secret::new(input.text("password"));
    let errors = if input.text("password") == input.text("again") {
        match context.app.admin.sign_in.accept_invitation(&name, token, &secret).await {
            Ok(()) => return Ok(try_password(&context, browser, &name, secret, "").await),
            Err(error) => FormErrors::from(&error),
        }
    } else {
        FormErrors::new("again", "differs from the password")
    };
    let page = password_page(&context, &name, token, &errors);
    Ok((StatusCode::UNPROCESSABLE_ENTITY, page).into_response())
}

fn password_page(context: &RequestContext, name: &str, token: &str, errors: &FormErrors) -> Response {
    let body = html! {
        (plain_http_warning(context))
        p { "You will sign in as " strong { (name) } "." }
        (errors.summary())
        form.form method="post" action={ "/invitation/" (urls::encode(name)) } {
            input type="text" name="username" value=(name) autocomplete="username" hidden aria-hidden="true" tabindex="-1";
            (text(Field::new("token", "Token").value(token).required().errors(errors).help("Paste the whole link of your invitation.")))
            (password(Field::new("password", "Password").autocomplete("new-password").required().errors(errors)
                .help("At least 12 characters.")))
            (password(Field::new("again", "Repeat password").autocomplete("new-password").required().errors(errors)))
            (Button::primary("Set password"))
        }
    };
    page_without_navigation(context, "Choose your password", body)
}
