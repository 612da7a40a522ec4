//! Downloads the users of an authenticator, with their password hashes.

use axum::body::Body;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use futures_util::TryStreamExt as _;
use maud::html;
use portcullis_model::auth::UserOwner;
use portcullis_server::admin::{ImportFormat, op};
use tokio_stream::wrappers::ReceiverStream;

use crate::authenticators::details::Tab;
use crate::form::FormData;
use crate::ui::{Button, Field, FormErrors, format, link, radio_buttons};
use crate::urls;
use crate::urls::DatabaseInUrl;
use crate::web::page_error::PageError;
use crate::web::request::Session;

/// `GET /authenticators/{id}/export`.
pub(crate) async fn form(session: Session, DatabaseInUrl(owner): DatabaseInUrl) -> Result<Response, PageError> {
    session.require(op::ExportUsers)?;
    export_page(&session, &owner, "csv", &FormErrors::default())
}

fn export_page(session: &Session, owner: &UserOwner, chosen: &str, errors: &FormErrors) -> Result<Response, PageError> {
    let authenticator = session.database(owner)?;
    let users = format::count_of(session.admin().count_users_of(owner), "user");
    let body = html! {
        (errors.summary())
        form.form method="post" action=(urls::of_owner(owner, "/export")) data-download {
            p { "The file contains the password hashes, so keep it secret. An import reads it without loss." }
            (radio_buttons(Field::new("format", "Format").value(chosen), &[("csv", "CSV"), ("json", "JSON")]))
            (session.password_confirmation(errors))
            div.foot {
                (Button::primary(&format!("Export {users}")).disabled(session.why_disabled(op::ExportUsers)))
                (link(&urls::of_owner(owner, "/users"), "Back to users"))
            }
        }
    };
    let title = format!("Export the users of {}", authenticator.name());
    Ok(session.page(
        authenticator
            .page(session, Tab::Users, &title, &body)
            .refused(!errors.is_empty()),
    ))
}

/// `POST /authenticators/{id}/export`. A later error breaks the connection, so that the browser keeps no partial file.
pub(crate) async fn download(
    session: Session,
    DatabaseInUrl(owner): DatabaseInUrl,
    input: FormData,
) -> Result<Response, PageError> {
    let call = session.call(op::ExportUsers, owner.clone())?;
    let admin = session.admin();
    if let Err(errors) = session.confirm(input.text("password")).await {
        return export_page(&session, &owner, input.text("format"), &errors);
    }
    let (format, media_type) = match input.text("format") {
        "json" => (ImportFormat::Json, "application/json"),
        _ => (ImportFormat::Csv, "text/csv; charset=utf-8"),
    };
    let chunks = admin.imports.export_users(&call, String::new(), format).await?;
    let headers = [
        (CONTENT_TYPE, media_type.to_owned()),
        (
            CONTENT_DISPOSITION,
            format!("attachment; filename=\"users.{}\"", format.extension()),
        ),
    ];
    Ok((
        headers,
        Body::from_stream(ReceiverStream::new(chunks).map_ok(|chunk| chunk.data)),
    )
        .into_response())
}
