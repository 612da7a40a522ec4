//! Deletes an authenticator, after a confirmation.

use axum::response::Response;
use maud::{Markup, html};
use portcullis_server::admin::{Call, Consequence, op};

use super::backend_status::AuthenticatorDetails;
use crate::form::FormData;
use crate::ui::format::count_of;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Button, Field, FormErrors, Tone, banner, link, text};
use crate::urls;
use crate::urls::AuthenticatorInUrl;
use crate::web::flash::{Flash, plain_warning};
use crate::web::page_error::PageError;
use crate::web::request::Session;

/// `GET /authenticators/{id}/delete`.
pub(crate) async fn confirm(
    session: Session,
    AuthenticatorInUrl(key): AuthenticatorInUrl,
) -> Result<Response, PageError> {
    let call = session.call(op::DeleteAuthenticator, key.clone())?;
    let authenticator = session.authenticator(&key)?;
    Ok(confirmation_page(
        &session,
        &call,
        &authenticator,
        &FormErrors::default(),
    ))
}

fn confirmation_page(
    session: &Session,
    call: &Call<op::DeleteAuthenticator>,
    authenticator: &AuthenticatorDetails,
    errors: &FormErrors,
) -> Response {
    let key = authenticator.key();
    let name = authenticator.name();
    let consequences = session.admin().previews.preview_deletion(call);
    let help = format!("Enter `{name}` to confirm.");
    let body = html! {
        (errors.summary())
        (banner(Tone::Error, &html! {
            "The settings of " (name) " and its counters will be deleted on all nodes."
            @for consequence in &consequences { " " (sentence(consequence)) }
            @if authenticator.is_rule_source() && consequences.is_empty() { " " strong { "The later rules can then allow what this source denies." } }
        }, None))
        form.form method="post" action=(urls::authenticator(key, "/delete")) {
            (text(Field::new("name", "Type its name").required().errors(errors).help(&help)))
            (session.password_confirmation(errors))
            div.foot {
                (Button::danger("Delete").disabled(session.why_disabled(op::DeleteAuthenticator)))
                (link(&urls::authenticator(key, ""), "Cancel"))
            }
        }
    };
    let title = format!("Delete {name}?");
    session.page(
        DashboardPage::new(Section::Authenticators, &title, body)
            .breadcrumbs([
                (urls::chain(&key.chain), "Authenticators"),
                (urls::authenticator(key, ""), name),
            ])
            .refused(!errors.is_empty()),
    )
}

fn sentence(consequence: &Consequence) -> Markup {
    html! { @match consequence {
        Consequence::DeletesUsers { users, .. } => { strong { (count_of(*users, "user")) } " will be deleted too. This cannot be undone." }
        Consequence::CutsOffUsers { .. } => {}
        Consequence::OpensChain(chain) => strong { "Then chain " (chain) " has no authenticator, and every client is allowed." },
        Consequence::ClosesChain(chain) => strong { "Then chain " (chain) " has no authenticator, and every client is denied." },
        other => (plain_warning(&other.to_string())),
    } }
}

/// `POST /authenticators/{id}/delete`.
pub(crate) async fn delete(
    session: Session,
    AuthenticatorInUrl(key): AuthenticatorInUrl,
    input: FormData,
) -> Result<Response, PageError> {
    let call = session.call(op::DeleteAuthenticator, key.clone())?;
    let authenticator = session.authenticator(&key)?;
    let key = authenticator.key();
    let confirmed = if [&*key.id, authenticator.name()].contains(&input.text("name").trim()) {
        session.confirm(input.text("password")).await
    } else {
        Err(FormErrors::new("name", "is not the name of this authenticator"))
    };
    if let Err(errors) = confirmed {
        return Ok(confirmation_page(&session, &call, &authenticator, &errors));
    }

    let deleted = session.admin().authenticators.delete_authenticator(&call).await?;
    let name = authenticator.name();
    let text = match deleted.users_deleted {
        0 => format!("{name} is deleted."),
        users => format!("{name} is deleted, with {}.", count_of(users, "user")),
    };
    Ok(Flash::new(text).redirect(&urls::chain(&key.chain)))
}
