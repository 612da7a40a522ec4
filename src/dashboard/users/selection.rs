//! Disables, enables or deletes the users that are ticked in the list.

use axum::extract::Query;
use axum::response::Response;
use maud::html;
use portcullis_server::admin::{UserPatch, op};

use super::deletion::delete_with_undo;
use super::list::{PAGE_SIZE, UserListQuery};
use crate::form::FormData;
use crate::ui::navigation::Section;
use crate::ui::page::DashboardPage;
use crate::ui::{Button, Tone, banner, format, hidden, link};
use crate::urls;
use crate::urls::OwnerInUrl;
use crate::web::flash::Flash;
use crate::web::page_error::PageError;
use crate::web::request::Session;

/// `POST /authenticators/{id}/users`: disables, enables or deletes the ticked users. Deleting several needs a confirmation.
pub(crate) async fn change_selected(
    session: Session,
    OwnerInUrl(owner): OwnerInUrl,
    Query(query): Query<UserListQuery>,
    input: FormData,
) -> Result<Response, PageError> {
    let call = session.call(op::UpdateUser, owner.clone())?;
    let admin = session.admin();
    let names = input.all("user");
    let action = input.text("action");
    let url = query.current(&urls::of_owner(&owner, "/users"));
    let users = format::count_of(names.len() as u64, "user");
    match action {
        _ if names.len() > PAGE_SIZE as usize => {
            return Err(PageError::invalid_request("Select the users of one page."));
        }
        _ if names.is_empty() => return Ok(Flash::warning("Select users first.").redirect(&url)),
        "delete" if names.len() == 1 => {
            return Ok(delete_with_undo(&session, &owner, input.text("user"))
                .await?
                .redirect(&url));
        }
        "delete" if input.has("sure") => {
            let call = session.call(op::DeleteUsers, owner.clone())?;
            let deleted = admin.delete_users(&call, names.clone()).await?;
            let text = format!("{} deleted.", format::count_of(deleted.deleted, "user"));
            let flash = session.flash_with_receipt(text, deleted.revision, "refuse them").await;
            return Ok(session.warn_of_namesakes(flash, &owner, &names).redirect(&url));
        }
        "delete" => {
            let body = html! {
                (banner(Tone::Error, &html! { strong { "These users and their passwords are deleted: " } (names.join(", ")) }, None))
                p { "Undo restores only a user that is deleted alone. To block users and keep them, disable them." }
                form.actions method="post" action=(url) {
                    @for name in &names { (hidden("user", name)) }
                    (hidden("sure", "true")) (Button::danger(&format!("Delete {users}")).value("action", action))
                    (Button::new("Disable instead").value("action", "disable")) (link(&url, "Cancel"))
                }
            };
            return Ok(session.page(
                DashboardPage::new(Section::Users, &format!("Delete {users}?"), body).breadcrumbs([(url, "Users")]),
            ));
        }
        "disable" | "enable" => {
            let mut revision = 0;
            for name in &names {
                revision = admin
                    .update_user(
                        &call,
                        name,
                        UserPatch {
                            disabled: Some(action == "disable"),
                            ..UserPatch::default()
                        },
                    )
                    .await?
                    .revision;
            }
            if action == "disable" {
                let effect = if names.len() == 1 { "refuse it" } else { "refuse them" };
                let flash = session
                    .flash_with_receipt(format!("{users} disabled."), revision, effect)
                    .await;
                return Ok(session.warn_of_namesakes(flash, &owner, &names).redirect(&url));
            }
        }
        _ => return Err(PageError::invalid_request("Choose what to do with the users.")),
    }
    Ok(Flash::new(format!("{users} {action}d.")).redirect(&url))
}
