//! Hands over the passwords that an import has generated.

use axum::extract::Path;
use axum::response::Response;
use maud::{Markup, html};
use portcullis_cluster::ImportState;
use portcullis_model::auth::UserOwner;
use portcullis_server::admin::{NodeImport, op};

use super::progress::{ImportPath, find, import_url};
use super::upload::csv_file;
use crate::ui::format::{count_of, time};
use crate::ui::{Button, Tone, banner, link};
use crate::urls::OwnerInUrl;
use crate::web::flash::Flash;
use crate::web::page_error::PageError;
use crate::web::request::Session;

const LOST: &str = "If you do not have the file, rotate the passwords of these users with “Change many”.";

pub(super) fn offer(session: &Session, owner: &UserOwner, import: &NodeImport) -> Markup {
    let report = &import.report;
    if report.generated == 0 || report.state() == ImportState::Running {
        return html! {};
    }
    let passwords = format!("generated passwords of {}", count_of(report.generated, "user"));
    let download = html! {
        form method="post" action=(import_url(owner, &report.id, "/passwords.csv")) data-download { (Button::primary("Download passwords")) }
    };
    html! {
        @if report.passwords_for == session.operator.session_id {
            (banner(Tone::Warn, &html! { strong { "Save the " (passwords) " now." } " You can download the file once, within 12 hours and before you sign out." }, Some(download)))
        } @else if report.passwords_for.is_empty() {
            p { "The " (passwords) " cannot be downloaded again. " (LOST) }
        } @else {
            p { "Only the session that has started this import can download the " (passwords) "." }
        }
        @if report.state() == ImportState::Failed {
            (banner(Tone::Warn, &html! { "The next rows can be stored too, without their passwords being in the file." }, None))
        }
    }
}

/// Leads back to the imports whose passwords this session has not downloaded.
pub(crate) fn reminders(session: &Session) -> Markup {
    html! {
        @for import in session.admin().imports_with_passwords(&session.operator.session_id) {
            @let report = &import.report;
            @let url = import_url(&import.owner(), &report.id, "");
            (banner(Tone::Warn, &html! { "The passwords for " strong { (report.file_name) } " are not saved yet." }, Some(link(&url, "Open the import"))))
        }
    }
}

/// `POST …/imports/{import}/passwords.csv`.
pub(crate) async fn download(
    session: Session,
    OwnerInUrl(owner): OwnerInUrl,
    Path(ImportPath { import }): Path<ImportPath>,
) -> Result<Response, PageError> {
    let call = session.call(op::ImportUsers, owner)?;
    let import = find(&session, call.target(), &import)?;
    let session_id = &session.operator.session_id;
    if import.report.passwords_for != *session_id {
        let flash = Flash::warning("The passwords can be downloaded only once.");
        return Ok(flash.redirect(&import_url(call.target(), &import.report.id, "")));
    }
    let file = session
        .admin()
        .imports
        .take_import_passwords(&call, &import, session_id)
        .await?;
    Ok(csv_file(
        &format!("passwords-{}.csv", time(session.now(), "%F-%H%M%S")),
        file,
    ))
}
